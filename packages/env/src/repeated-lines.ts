import type { LogFields, Logger } from './ports/logger'
import type { Timer, Timers } from './ports/timers'

/** How long repeats of a warning are counted before the count is logged. */
const INTERVAL_MS = 10_000

interface Kind {
  readonly event: string
  fields: LogFields
  repeated: number
  timer: Timer
}

/**
 * Rate-limits warnings that may come by the thousand, such as one per refused connection. The first
 * warning of a kind is logged immediately. Later ones are counted, and at the end of each interval
 * the last of them is logged with the count.
 */
export class RepeatedLines {
  private readonly kinds = new Map<string, Kind>()

  constructor(
    private readonly logger: Logger,
    private readonly timers: Timers,
  ) {}

  /** @param name The kind of the warning. Each kind has a timer, so there must be few kinds. */
  warn(event: string, fields: LogFields, name = event): void {
    const kind = this.kinds.get(name)
    if (kind === undefined) {
      this.logger.warn(event, fields)
      this.kinds.set(name, { event, fields, repeated: 0, timer: this.arm(name) })
    } else {
      kind.repeated += 1
      kind.fields = fields
    }
  }

  /** Cancels the timers, and logs the repetitions counted so far. */
  close(): void {
    for (const kind of this.kinds.values()) {
      kind.timer.cancel()
      this.logRepeated(kind)
    }
    this.kinds.clear()
  }

  private arm(name: string): Timer {
    return this.timers.after(INTERVAL_MS, () => this.endInterval(name))
  }

  private endInterval(name: string): void {
    const kind = this.kinds.get(name)!
    if (kind.repeated === 0) {
      this.kinds.delete(name)
      return
    }
    this.logRepeated(kind)
    kind.repeated = 0
    kind.timer = this.arm(name)
  }

  private logRepeated({ event, fields, repeated }: Kind): void {
    if (repeated > 0) this.logger.warn(event, { ...fields, repeated })
  }
}
