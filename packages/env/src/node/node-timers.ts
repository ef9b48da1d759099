import type { Timer, Timers } from '../ports/timers'
import { realTime } from '../real-time'

/** The longest delay that setTimeout accepts. It turns a longer one into 1 ms. */
const delayMaxMs = 2 ** 31 - 1
/** A delay this long or longer gets 1 ms extra, because setTimeout may fire slightly early. */
const delayLongMs = 5

export class NodeTimers implements Timers {
  after(delayMs: number, run: () => void): Timer {
    return new NodeTimer(delayMs, run)
  }

  soon(run: () => void): void {
    realTime.setImmediate(run)
  }
}

class NodeTimer implements Timer {
  private readonly dueMs: number
  private handle: NodeJS.Timeout

  constructor(
    delayMs: number,
    private readonly run: () => void,
  ) {
    this.dueMs = realTime.monotonicMs() + delayMs
    this.handle = this.arm(delayMs < delayLongMs ? delayMs : Math.ceil(delayMs) + 1)
  }

  cancel(): void {
    realTime.clearTimeout(this.handle)
  }

  unref(): void {
    this.handle.unref()
  }

  private arm(delayMs: number): NodeJS.Timeout {
    return realTime.setTimeout(() => this.fire(), Math.min(delayMs, delayMaxMs))
  }

  private fire(): void {
    // setTimeout counts whole milliseconds from the beginning of the turn, so it may fire early.
    // `after` must never be early.
    const earlyMs = this.dueMs - realTime.monotonicMs()
    if (earlyMs <= 0) {
      this.run()
      return
    }
    const hadRef = this.handle.hasRef()
    this.handle = this.arm(earlyMs)
    if (!hadRef) this.handle.unref()
  }
}
