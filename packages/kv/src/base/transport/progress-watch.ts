import type { Connection, Timer, Timers } from '@cassiopeia/env'
import { TransferProgress } from '@cassiopeia/protocol'

export interface Progress {
  readonly closed: boolean
  /** This side has stopped reading. */
  readonly paused: boolean
  /** Whether a message has partly arrived. `messages` counts the complete messages. */
  readonly assembling: boolean
  readonly messages: number
  /** Grows while a message arrives. Without it, only complete messages count as progress. */
  readonly arrivedBytes?: number
  /** Bytes that the other side has not read yet. */
  readonly outputBytes: number
  readonly connection: Pick<Connection, 'sentBytes'>
  /** The other side gets no more answers until it has read some of the output. */
  readonly isFull: boolean
}

/**
 * A caller (the other side) has stalled when it has read nothing for this many checks, which are
 * `frameTimeoutMs` apart. A caller gets more time to read than to send, because the operating
 * system may report progress only when a whole batch of output has been sent.
 */
const STALLED_CHECKS_MAX = 6

/**
 * Checks a connection every `frameTimeoutMs`. An incoming message is late if it had begun by the
 * last check and has hardly grown, unless this side has stopped reading. A caller has stalled if
 * it has read nothing for several checks, while the output is full or the connection is closed.
 */
export class ProgressWatch {
  private readonly input = new TransferProgress()
  private sentAtLastCheck = -1
  private stalledChecks = 0
  private timer: Timer

  /** Calls either `onLate` or `onStalled`, and only once. */
  constructor(
    private readonly timers: Timers,
    private readonly frameTimeoutMs: number,
    private readonly progress: Progress,
    private readonly onLate: () => void,
    private readonly onStalled: () => void,
  ) {
    this.timer = this.arm()
  }

  cancel(): void {
    this.timer.cancel()
  }

  private arm(): Timer {
    return this.timers.after(this.frameTimeoutMs, () => this.check())
  }

  private check(): void {
    const { assembling, messages, paused, outputBytes, isFull, closed } = this.progress
    const { sentBytes } = this.progress.connection
    // A closed connection is watched until the other side has read the remaining output.
    if (closed && outputBytes === 0) return
    const isStalled = (isFull || closed) && outputBytes > 0 && sentBytes === this.sentAtLastCheck
    this.stalledChecks = isStalled ? this.stalledChecks + 1 : 0
    if (this.stalledChecks > STALLED_CHECKS_MAX) {
      this.onStalled()
      return
    }
    const { arrivedBytes = 0 } = this.progress
    const isAwaited = assembling && !paused
    if (!this.input.hasAdvanced(isAwaited ? messages : -1, arrivedBytes) && isAwaited) {
      this.onLate()
      return
    }
    this.sentAtLastCheck = sentBytes
    this.timer = this.arm()
  }
}
