import { jitteredBackoffMs, type Random } from '@cassiopeia/env'

/** Counts failures in a row, and returns a `jitteredBackoffMs` for each. */
export class Backoff {
  private failures = 0

  constructor(
    private readonly minMs: number,
    private readonly maxMs: number,
    private readonly random: Random,
  ) {}

  /** Milliseconds to wait after one more failure. */
  next(): number {
    this.failures += 1
    return jitteredBackoffMs(this.failures - 1, this.minMs, this.maxMs, this.random.unit())
  }

  reset(): void {
    this.failures = 0
  }
}
