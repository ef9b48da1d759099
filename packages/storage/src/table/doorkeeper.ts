import { mix32 } from '@cassiopeia/protocol'

/** With this many bits for each block, one block in 32 is admitted at its first miss. */
const BITS_PER_BLOCK = 16

/**
 * Remembers which blocks a full cache has missed lately, so that it admits only those that are
 * missed twice. It sets one bit for each miss, and forgets all misses when they are as many as the
 * cache has frames: a block that is read less often would be evicted before its next read. Pure.
 *
 * @see Einziger, Friedman, Manes, "TinyLFU: A Highly Efficient Cache Admission Policy", 2017.
 */
export class Doorkeeper {
  private readonly words: Int32Array
  private misses = 0

  /** @param blocks How many blocks fit into the cache; at least 1. */
  constructor(private readonly blocks: number) {
    this.words = new Int32Array(Math.ceil((blocks * BITS_PER_BLOCK) / 32))
  }

  /** Notes a miss, and returns whether it is a repeat. `seed` is the table's checksum seed. */
  admits(seed: number, block: number): boolean {
    const { words } = this
    const hash = mix32(seed ^ block)
    const word = (hash >>> 5) % words.length
    const bit = 1 << (hash & 31)
    if ((words[word]! & bit) !== 0) return true
    if (this.misses === this.blocks) {
      words.fill(0)
      this.misses = 0
    }
    this.misses += 1
    words[word]! |= bit
    return false
  }
}
