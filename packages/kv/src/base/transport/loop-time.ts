import type { Clock } from '@cassiopeia/env'

/**
 * The monotonic time of the latest event. The clock is read once for each chunk of messages, not
 * for each message. That is exact enough for deadlines, and saves a call on the hot path.
 */
export class LoopTime {
  nowMs: number
  /** Counts the calls of `refresh`, so that callers can tell whether a cached result is stale. */
  reading = 0
  private lastWallMs = 0
  private wallReading = -1
  /** Returns `Stamper.hybridMs`, the time of the node's stamps. It is sent to peers and clients. */
  hybridMs: () => number = () => 0

  constructor(private readonly clock: Clock) {
    this.nowMs = clock.monotonicMs()
  }

  /** Call it for every event from outside: bytes that arrive, a timer that fires. */
  refresh(): number {
    this.nowMs = this.clock.monotonicMs()
    this.reading += 1
    return this.nowMs
  }

  /** The wall clock at the latest event. */
  get wallMs(): number {
    if (this.wallReading !== this.reading) {
      this.lastWallMs = this.clock.wallMs()
      this.wallReading = this.reading
    }
    return this.lastWallMs
  }
}
