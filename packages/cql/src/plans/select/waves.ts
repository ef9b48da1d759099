import type { Execution, ReadMemory } from '../plan'
import { AHEAD_BYTES_MAX, CONCURRENT_READS_MAX } from './read-pages'

/** The most reads of a wave. Each wave costs a round trip, which may cross datacenters. */
const WIDTH_MAX = 128
/** A wide wave aims at `AHEAD_BYTES_MAX` of rows, but holds the cells of several replicas. */
const WIDE_BYTES_MAX = 4 * AHEAD_BYTES_MAX
const TOO_LARGE = new Error('the rows of a wide wave are too large')

/**
 * Reads the rows that an index or a view has named, in *waves* of concurrent reads. Waves double
 * while their rows are small.
 *
 * Large rows may follow small ones, and a row's size is unknown until it arrives. So a *wide* wave,
 * with more than `CONCURRENT_READS_MAX` reads, refuses cells beyond `WIDE_BYTES_MAX`. It then drops
 * what it has, and the caller reads its rows again in narrow waves.
 */
export class Waves {
  /** The most reads of the next wave. */
  width: number

  constructor(
    private readonly execution: Execution,
    firstWidth = CONCURRENT_READS_MAX,
  ) {
    this.width = Math.min(firstWidth, CONCURRENT_READS_MAX)
  }

  /**
   * Runs one read for each item. The results count as memory until all have arrived.
   * @returns undefined if the items must be read again, by the new `width`.
   */
  async read<Item, Result extends { readonly bytes: number }>(
    items: readonly Item[],
    readOne: (item: Item, execution: Execution) => Result | Promise<Result>,
  ): Promise<Result[] | undefined> {
    const wide = items.length > CONCURRENT_READS_MAX && new WideMemory(this.execution.memory)
    const origin = this.execution
    const execution: Execution = wide
      ? Object.create(origin, { memory: { value: wide }, origin: { value: origin } })
      : origin
    let bytes = 0
    const reads = items.map(async (item) => {
      const found = readOne(item, execution)
      const result = 'then' in found ? await found : found
      bytes += result.bytes
      execution.memory?.charge(result.bytes)
      return result
    })
    try {
      const results = await Promise.all(reads)
      // From here on, the plan counts what it keeps of the results.
      execution.memory?.charge(-bytes)
      const fitting = Math.ceil((items.length * AHEAD_BYTES_MAX) / (bytes + 1))
      if (items.length > 0) this.width = Math.min(2 * this.width, WIDTH_MAX, fitting)
      return results
    } catch (error) {
      if (!wide || error !== TOO_LARGE) throw error
      await Promise.allSettled(reads)
      wide.release()
      this.width = CONCURRENT_READS_MAX
      return undefined
    }
  }
}

/** Passes the charges of a wide wave on, until they exceed its limit. Then it refuses all. */
class WideMemory implements ReadMemory {
  private bytes = 0
  private isOver = false

  constructor(private readonly memory: ReadMemory | undefined) {}

  charge(bytes: number): void {
    this.isOver ||= this.bytes + bytes > WIDE_BYTES_MAX
    if (!this.isOver) {
      this.bytes += bytes
      this.memory?.charge(bytes)
    } else if (bytes > 0) throw TOO_LARGE
  }

  keep(bytes: number): void {
    this.memory?.keep(bytes)
  }

  release(): void {
    this.memory?.charge(-this.bytes)
  }
}
