import type { Timer } from '@cassiopeia/env'
import {
  CassioError,
  type ErrorCode,
  formatDuration,
  LEASE_CALL_MS_MAX,
} from '@cassiopeia/protocol'
import type { ClientPorts } from '../options'

export interface HeartbeatSender {
  send(timeoutMs: number): Promise<unknown>
  onLost(reason: Error): void
}

/** How many heartbeats are sent within the lease's time to live, `ttlMs`. */
const BEATS_PER_TTL = 3
/** An unanswered heartbeat is repeated after `ttlMs / 10`, but no later than after this time. */
const RETRY_MS_MAX = 1_000
/**
 * Heartbeats are sent at multiples of this time on the wall clock. So the heartbeats of all hosts
 * arrive together, and a node stores them with few messages and syncs. A wrong clock only loses
 * that saving.
 */
const GRID_MS = 500
/** A heartbeat moves back to the grid, or forward by up to this time, as timers are inexact. */
const GRID_SLACK_MS = 50

/** Whether a node's error code means that this holder's lease no longer exists. */
export function isLeaseGone(code: ErrorCode): boolean {
  return code === 'CASSIO_FENCED' || code === 'CASSIO_NO_KEYSPACE'
}

/**
 * Keeps a lease alive, and finds out by the monotonic clock when it may be lost. No node expires
 * the lease until `ttlMs` after an acknowledged heartbeat was sent. An acknowledgement that arrives
 * after that time does not help: a node may have decided to expire the lease in between.
 */
export class LeaseHeartbeats {
  private safeUntilMs = Number.POSITIVE_INFINITY
  private beatTimer: Timer | undefined
  private lossTimer: Timer | undefined
  private isStopped = false
  private stopListening: (() => void) | undefined

  constructor(
    private readonly ttlMs: number,
    private readonly ports: Pick<ClientPorts, 'clock' | 'timers' | 'skips'>,
    private readonly owner: HeartbeatSender,
  ) {}

  /** @param sentMs When the call that took the lease was sent. It counts as the first heartbeat. */
  start(sentMs: number): void {
    this.stopListening = this.ports.skips?.listen(async () => () => this.beat())
    this.extend(sentMs)
  }

  stop(): void {
    this.isStopped = true
    this.stopListening?.()
    this.beatTimer?.cancel()
    this.lossTimer?.cancel()
  }

  /** Reports the loss if the time is up. After a pause of the process, timers may not have run. */
  check(): void {
    if (this.isStopped || this.ports.clock.monotonicMs() < this.safeUntilMs) return
    const time = formatDuration(this.ttlMs)
    const message = `the lease may be lost: no beat was acknowledged for ${time}`
    this.owner.onLost(
      new CassioError('CASSIO_FENCED', message, { advice: 'Take the lease again.' }),
    )
  }

  private extend(sentMs: number): void {
    this.safeUntilMs = sentMs + this.ttlMs
    this.watchLoss()
    const pauseMs = this.ttlMs / BEATS_PER_TTL
    this.beatAt(pauseMs < 2 * GRID_MS ? sentMs + pauseMs : this.onGrid(sentMs + pauseMs))
  }

  /** Moves a monotonic time back to the nearest multiple of `GRID_MS` on the wall clock. */
  private onGrid(atMs: number): number {
    const { clock } = this.ports
    const latestMs = atMs + GRID_SLACK_MS
    return latestMs - ((latestMs - clock.monotonicMs() + clock.wallMs()) % GRID_MS)
  }

  private watchLoss(): void {
    const { timers, clock } = this.ports
    this.lossTimer?.cancel()
    this.lossTimer = timers.after(Math.max(1, this.safeUntilMs - clock.monotonicMs()), () => {
      this.check()
      // A timer may fire a little early.
      if (!this.isStopped) this.watchLoss()
    })
  }

  private beatAt(atMs: number): void {
    const { timers, clock } = this.ports
    this.beatTimer?.cancel()
    this.beatTimer = timers.after(Math.max(0, atMs - clock.monotonicMs()), () => void this.beat())
  }

  /** Sends a heartbeat. The next heartbeat is sent on time even if this one gets no answer. */
  private async beat(): Promise<void> {
    const { ttlMs, owner } = this
    this.check()
    if (this.isStopped) return
    const sentMs = this.ports.clock.monotonicMs()
    this.beatAt(sentMs + Math.min(ttlMs / 10, RETRY_MS_MAX))
    try {
      await owner.send(Math.min(ttlMs, LEASE_CALL_MS_MAX))
    } catch (error) {
      const { code } = error as CassioError
      const isLost = isLeaseGone(code) || code === 'CASSIO_FORBIDDEN'
      if (!this.isStopped && isLost) owner.onLost(error as Error)
      return
    }
    this.check()
    if (!this.isStopped && sentMs + ttlMs > this.safeUntilMs) this.extend(sentMs)
  }
}
