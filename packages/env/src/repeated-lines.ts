import type { LogFields, Logger } from './ports/logger'
import type { Timer, Timers } from './ports/timers'

/** How long repetitions are counted before the next line. */
const INTERVAL_MS = 10_000

interface Kind {
  readonly event: string
  fields: LogFields
  repeated: number
  timer: Timer
}

/**
 * Limits warnings that may come by the thousand, such as one for each refused connection. The first
 * of a kind is logged at once. Of those that follow only the last is logged at the end of each
 * interval, with their number.
 */
export class RepeatedLines {
  private readonly kinds = new Map<string, Kind>()

  constructor(
    private readonly logger: Logger,
    private readonly timers: Timers,
  ) {}

  /** @param name The kind of the warning. There must be few kinds. */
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

  /** Logs what was counted. */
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
