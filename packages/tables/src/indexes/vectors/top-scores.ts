/** Keeps the integers with the highest scores, in a binary heap whose root is the lowest. */
export class TopScores {
  private readonly scores: Float64Array
  private readonly items: Int32Array

  constructor(count: number) {
    this.scores = new Float64Array(count).fill(-Infinity)
    this.items = new Int32Array(count).fill(-1)
  }

  /** The score that a further item must exceed. It is minus infinity until the heap is full. */
  get floor(): number {
    return this.scores[0]!
  }

  /** Replaces the lowest of the first `size` items. */
  add(item: number, score: number, size = this.scores.length): void {
    const { scores, items } = this
    let hole = 0
    while (2 * hole + 1 < size) {
      const left = 2 * hole + 1
      const lower = left + 1 < size ? left + +(scores[left + 1]! < scores[left]!) : left
      if (score <= scores[lower]!) break
      scores[hole] = scores[lower]!
      items[hole] = items[lower]!
      hole = lower
    }
    scores[hole] = score
    items[hole] = item
  }

  /** Returns the items by falling scores. The heap cannot be used afterwards. */
  finish(): { readonly items: Int32Array; readonly scores: Float64Array } {
    const { scores, items } = this
    for (let last = scores.length - 1; last > 0; last--) {
      const item = items[0]!
      const score = scores[0]!
      this.add(items[last]!, scores[last]!, last)
      items[last] = item
      scores[last] = score
    }
    return { items: items.includes(-1) ? items.subarray(0, items.indexOf(-1)) : items, scores }
  }
}
