/** How many samples are kept. They come about once a second. */
const SAMPLES = 16
/** This many of them must reach a delay before it counts, so that single pauses do not. */
const REPEATS = 4

/** Finds the delay that recurs among the latest samples: their upper quartile. Pure. */
export class RecentDelays {
  /** In milliseconds; 0 until there are enough samples. */
  recurringMs = 0
  private readonly samples: number[] = []

  /** 0 without samples. */
  get latestMs(): number {
    return this.samples.at(-1) ?? 0
  }

  add(delayMs: number): void {
    if (this.samples.push(delayMs) > SAMPLES) this.samples.shift()
    this.recurringMs = [...this.samples].sort((a, b) => b - a)[REPEATS - 1] ?? 0
  }
}
