import type { Timers } from '@cassiopeia/env'

/** The event loop stands still while answers are compressed. This still fits a large page. */
const TURN_BYTES_MAX = 4 * 1024 * 1024

/** Limits what all connections compress in one turn of the event loop. The rest is sent as it is. */
export class CompressionBudget {
  private usedBytes = 0

  constructor(private readonly timers: Timers) {}

  readonly take = (bytes: number): boolean => {
    if (this.usedBytes + bytes > TURN_BYTES_MAX) return false
    if (this.usedBytes === 0) {
      this.timers.soon(() => {
        this.usedBytes = 0
      })
    }
    this.usedBytes += bytes
    return true
  }
}
