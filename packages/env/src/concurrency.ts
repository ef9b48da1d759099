/**
 * Calls `work` for each item, for at most `limit` items at a time. Once a call has failed or
 * `shouldStop` returns true, no more calls are started.
 * @returns the errors that the calls threw, in order of occurrence, once all calls have ended.
 */
export async function forEachLimited<Item>(
  items: Iterator<Item, unknown> | AsyncIterator<Item, unknown>,
  limit: number,
  work: (item: Item, index: number) => Promise<unknown>,
  shouldStop: () => boolean = () => false,
): Promise<readonly unknown[]> {
  const errors: unknown[] = []
  let started = 0
  let isAtEnd = false
  const runWorker = async (): Promise<void> => {
    while (!isAtEnd && errors.length === 0 && !shouldStop()) {
      try {
        const step = items.next()
        const next = step instanceof Promise ? await step : (step as IteratorResult<Item, unknown>)
        if (next.done === true) isAtEnd = true
        if (next.done === true || errors.length > 0) return
        started += 1
        await work(next.value, started - 1)
      } catch (error) {
        errors.push(error)
      }
    }
  }
  await Promise.all(Array.from({ length: limit }, runWorker))
  return errors
}

/**
 * Limits how many calls run at the same time. Further calls wait in a FIFO queue, whose length the
 * callers must bound.
 */
export class ConcurrencyLimit {
  private readonly waiting: (() => void)[] = []
  private running = 0

  /** @param max The limit, or a function that returns the current one. */
  constructor(private readonly max: number | (() => number)) {}

  async run<Result>(call: () => Promise<Result>): Promise<Result> {
    const { max } = this
    if (this.running < (typeof max === 'number' ? max : max())) this.running += 1
    else await new Promise<void>((resolve) => this.waiting.push(resolve))
    try {
      return await call()
    } finally {
      const next = this.waiting.shift()
      // Hand the slot directly to the next waiter, so that no new call overtakes it.
      if (next === undefined) this.running -= 1
      else next()
    }
  }
}
