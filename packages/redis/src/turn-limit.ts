import { nextTurn } from '@cassiopeia/env'
import type { TransportPorts } from '@cassiopeia/kv'
import { CassioError, formatDuration } from '@cassiopeia/protocol'

/** An atomic transaction is stopped after this long, which is a request's default time limit. */
const ATOMIC_MS_MAX = 5_000

/** Bounds how long the commands of one transaction keep a node from serving others. */
export class TurnLimit {
  private readonly beganMs: number
  private endMs: number

  constructor(private readonly ports: Pick<TransportPorts, 'time' | 'timers' | 'turnClock'>) {
    this.beganMs = ports.time.refresh()
    this.endMs = ports.turnClock.endOfSlice(this.beganMs)
  }

  /** Whether to call `yield` before the next command. */
  get isDue(): boolean {
    return this.ports.turnClock.isOver(this.endMs)
  }

  async yield(): Promise<void> {
    await nextTurn(this.ports.timers)
    this.endMs = this.ports.turnClock.endOfSlice(this.ports.time.refresh())
  }

  /**
   * Call this between the commands of an atomic transaction, which cannot yield.
   * @throws CassioError CASSIO_INVALID if the commands have taken too long.
   */
  check(): void {
    if (this.ports.time.refresh() - this.beganMs <= ATOMIC_MS_MAX) return
    const limit = formatDuration(ATOMIC_MS_MAX)
    const message = `the transaction was stopped and undone: it took more than ${limit}; split it`
    throw new CassioError('CASSIO_INVALID', message)
  }
}
