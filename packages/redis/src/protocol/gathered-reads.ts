import { invariant } from '@cassiopeia/protocol'

/** The maximum number of GETs in a batch, which is as many keys as a memtable can prefetch. */
export const GATHERED_MAX = 64

/**
 * Collects consecutive GETs of one pipeline that this node can answer itself. The store then
 * prefetches all their keys together, so that the CPU's cache misses overlap. All connections share
 * one instance, which is empty between socket events. Pure.
 */
export class GatheredReads {
  count = 0
  /** Key i is `source[from[i]..to[i])`. */
  source: Buffer = Buffer.alloc(0)
  readonly from = new Uint32Array(GATHERED_MAX)
  readonly to = new Uint32Array(GATHERED_MAX)
  readonly partitions = new Uint32Array(GATHERED_MAX)
  readonly hashes = new Float64Array(GATHERED_MAX)

  constructor(private readonly countMax: number) {
    invariant(countMax >= 1 && countMax <= GATHERED_MAX, 'the gathered reads fit in their lists')
  }

  /** @returns whether the list is now full. */
  add(from: number, to: number, partition: number, hash: number): boolean {
    const { count } = this
    this.from[count] = from
    this.to[count] = to
    this.partitions[count] = partition
    this.hashes[count] = hash
    this.count = count + 1
    return this.count === this.countMax
  }
}
