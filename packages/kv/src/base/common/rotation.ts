import type { Random } from '@cassiopeia/env'

/**
 * Chooses a few items at a time, in a random order. Every item is chosen once before any item is
 * chosen again. Independent draws would leave some items out for a long time.
 */
export class Rotation<Item> {
  private rest: Item[] = []

  constructor(private readonly random: Random) {}

  /** Returns `count` distinct items of `items`, or all of them if there are at most `count`. */
  next(items: readonly Item[], count: number): readonly Item[] {
    if (items.length <= count) return items
    const chosen: Item[] = []
    while (chosen.length < count) {
      if (this.rest.length === 0) this.rest = items.filter((item) => !chosen.includes(item))
      const [item] = this.rest.splice(Math.floor(this.random.unit() * this.rest.length), 1)
      if (items.includes(item!)) chosen.push(item!)
    }
    return chosen
  }
}
