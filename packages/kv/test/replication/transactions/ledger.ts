/** Numbers are set to multiples of this, and only raised by one in between. */
export const SET_STEP = 10_000

/** What answers have shown of numbers that only rise, and what follows for later answers. */
export class Ledger {
  readonly faults: string[] = []
  private readonly shown = new Map<string, number>()
  private readonly sums = new Map<string, number[]>()
  /** Calls without an answer, which may have raised a number. */
  private readonly unknown = new Map<string, number>()

  /** The highest value that an answer has shown. */
  shownOf(key: string): number {
    return this.shown.get(key) ?? 0
  }

  /** A call that raises each key by one and returns the sums. */
  async raise(name: string, keys: readonly string[], call: () => Promise<readonly unknown[]>) {
    try {
      const sums = await this.follow(name, keys, 1, call)
      for (const [i, key] of keys.entries()) {
        this.sums.set(key, [...(this.sums.get(key) ?? []), sums[i]!])
      }
    } catch (error) {
      for (const key of keys) this.unknown.set(key, (this.unknown.get(key) ?? 0) + 1)
      throw error
    }
  }

  /** @returns what a call has found of each key, as numbers: none is less than was shown when it began. */
  read(name: string, keys: readonly string[], call: () => Promise<readonly unknown[]>) {
    return this.follow(name, keys, 0, call)
  }

  /** A call that sets a key and succeeds. */
  async set(key: string, value: number, call: () => Promise<unknown>): Promise<void> {
    await call()
    this.show(key, value)
  }

  /** Each call that raised a number has a sum of its own, and all sums are there. */
  checkSums(): void {
    for (const [key, sums] of this.sums) {
      let missing = 0
      let before = 0
      for (const sum of sums.toSorted((a, b) => a - b)) {
        const begins = Math.max(before, sum - (sum % SET_STEP))
        if (sum === before) this.faults.push(`${key}: two calls have raised it to ${sum}`)
        else missing += sum - begins - 1
        before = sum
      }
      const unknown = this.unknown.get(key) ?? 0
      if (missing > unknown) {
        this.faults.push(
          `${key}: nobody has seen ${missing} sums, and ${unknown} calls have failed`,
        )
      }
    }
  }

  private async follow(
    name: string,
    keys: readonly string[],
    atLeast: number,
    call: () => Promise<readonly unknown[]>,
  ): Promise<readonly number[]> {
    const before = keys.map((key) => this.shownOf(key))
    const found = (await call()).map(Number)
    for (const [i, key] of keys.entries()) {
      if (!(found[i]! >= before[i]! + atLeast)) {
        this.faults.push(`${name}: ${key} is ${found[i]}, and was ${before[i]} before the call`)
      }
      this.show(key, found[i]!)
    }
    return found
  }

  private show(key: string, value: number): void {
    this.shown.set(key, Math.max(this.shownOf(key), value))
  }
}
