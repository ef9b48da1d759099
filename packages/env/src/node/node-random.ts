import { randomBytes, randomFillSync } from 'node:crypto'
import type { Random } from '../ports/random'

/**
 * How many random 32-bit words to fetch from the operating system at a time. Fetching each word
 * alone would take a microsecond.
 */
const poolWords = 1024

export class NodeRandom implements Random {
  private readonly pool = new Uint32Array(poolWords)
  private next = poolWords

  u32(): number {
    if (this.next === poolWords) {
      randomFillSync(this.pool)
      this.next = 0
    }
    return this.pool[this.next++]!
  }

  unit(): number {
    // 53 random bits, which is the precision of a double below 1.
    return ((this.u32() >>> 5) * 2 ** 26 + (this.u32() >>> 6)) / 2 ** 53
  }

  bytes(length: number): Buffer {
    return randomBytes(length)
  }
}
