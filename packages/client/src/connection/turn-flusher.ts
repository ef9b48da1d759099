import type { Ports } from '@cassiopeia/env'
import type { NodeConnection } from './node-connection'

const STEP_MS = 1

/**
 * Sends each connection's output once, at the end of the event-loop turn, however many calls were
 * made in that turn. Large output is sent earlier.
 */
export class TurnFlusher {
  private outputs: NodeConnection[] = []
  private turnMs = 0

  constructor(
    private readonly ports: Pick<Ports, 'clock' | 'timers'>,
    /** The epoch of the cluster map in use; 0 before there is one. */
    private readonly epoch: () => number,
  ) {}

  /** Schedules a flush of the connection. Call it at most once between two flushes. */
  request(connection: NodeConnection): void {
    if (this.outputs.push(connection) > 1) return
    this.turnMs = this.ports.clock.monotonicMs()
    this.ports.timers.soon(this.flush)
  }

  /** Sends what a connection has enqueued so far, without waiting for the end of the turn. */
  push(connection: NodeConnection): void {
    this.turnMs = this.ports.clock.monotonicMs()
    connection.push(this.turnMs, this.epoch())
  }

  /**
   * The current time. While a flush is pending it advances in steps of `STEP_MS`, which is exact
   * enough for calls, and saves each of them a reading of the wall clock (see `WakeDetector`).
   */
  nowMs(): number {
    const nowMs = this.ports.clock.monotonicMs()
    if (this.outputs.length === 0 || nowMs - this.turnMs >= STEP_MS) this.turnMs = nowMs
    return this.turnMs
  }

  private readonly flush = (): void => {
    const { outputs } = this
    this.outputs = []
    const nowMs = this.ports.clock.monotonicMs()
    const epoch = this.epoch()
    for (const connection of outputs) connection.flush(nowMs, epoch)
  }
}
