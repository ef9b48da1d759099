import type { Ports } from '@cassiopeia/env'
import { BoundedMap, invariant } from '@cassiopeia/protocol'
import { type CellStore, DIGEST_BYTES, type PartitionDigest, rootOf } from '@cassiopeia/storage'
import type { RepairCutoffs } from '../replica/repair-cutoffs'
import { DEFAULT_LIMITS } from './repair-limits'

/**
 * The cached root hash of a partition, and the time limits for which it was computed (see
 * `DigestRequest`). The leaves of the hash tree are not kept with the root: they are needed only if
 * the root differs from another replica's.
 */
interface Kept {
  readonly root: Buffer
  readonly cutoffMs: number
  readonly judgedMs: number
  readonly provenMs: number
  /**
   * How many cells had arrived in the partition just before the root was computed. The root covers
   * all these cells.
   */
  readonly arrivals: number
  /** Whether the partition had dead cells, and cells above the cutoff: see `PartitionDigest`. */
  readonly hasDead: boolean
  readonly hasAbove: boolean
  /** The lowest `judgedMs` at which one of the live cells would count as dead. */
  readonly expiryMs: number
}

export interface Roots {
  /** The partitions' root hashes, one after the other, `DIGEST_BYTES` each. */
  readonly roots: Buffer
  readonly damaged: readonly number[]
}

export interface DigestOptions {
  readonly buggify?: Ports['buggify']
  /** Whether root hashes are cached for later comparisons. */
  readonly keepsRoots: boolean
  /** Leaves are cached for this many partitions. */
  readonly leavesMax: number
}

const USUAL_OPTIONS: DigestOptions = { keepsRoots: true, leavesMax: DEFAULT_LIMITS.cachedLeaves }
const EMPTY_ROOT = Buffer.alloc(DIGEST_BYTES)

/**
 * Caches the root hashes of this node's partitions between repair comparisons. A root is computed
 * again only if cells have arrived in the partition, or if the comparison's time limits (cutoff,
 * proof, and the time at which expiry is judged) would change the result.
 */
export class PartitionDigests {
  private readonly kept = new Map<number, Kept>()
  /**
   * The leaves of the most recently hashed partitions, oldest first. If the roots differ, the
   * leader of the comparison asks for the leaves next.
   */
  private readonly leavesOf: BoundedMap<{ readonly leaves: Uint8Array | undefined }, number>

  constructor(
    private readonly store: Pick<CellStore, 'digest' | 'sync'>,
    private readonly cutoffs: RepairCutoffs,
    private readonly options: DigestOptions = USUAL_OPTIONS,
  ) {
    this.leavesOf = new BoundedMap({ entriesMax: options.leavesMax })
  }

  /**
   * Returns the root hash of each partition, from the cache if possible.
   *
   * @param partitions In rising order. @param provenMs One for each partition.
   * @param judgedMs The time at which expiry is judged: see `DigestRequest`.
   * @throws the errors of `CellStore.digest`.
   */
  async roots(
    partitions: readonly number[],
    cutoffMs: number,
    provenMs: readonly number[],
    judgedMs: number = cutoffMs,
  ): Promise<Roots> {
    invariant(provenMs.length === partitions.length, 'each partition has a proven limit')
    const { keepsRoots, buggify } = this.options
    const mayReuse = keepsRoots && buggify?.('repair.forget-roots') !== true
    const missing = partitions.filter((partition, i) => {
      const kept = mayReuse ? this.kept.get(partition) : undefined
      return kept === undefined || !this.isValid(kept, partition, cutoffMs, provenMs[i]!, judgedMs)
    })
    const damaged = new Set<number>()
    if (missing.length > 0) {
      const provenOf = new Map(partitions.map((partition, i) => [partition, provenMs[i]!]))
      const proven = missing.map((partition) => provenOf.get(partition)!)
      for (const digest of await this.build(missing, cutoffMs, proven, judgedMs)) {
        if (digest.damaged) damaged.add(digest.partition)
      }
    }
    const roots = Buffer.alloc(partitions.length * DIGEST_BYTES)
    partitions.forEach((partition, i) => {
      this.kept.get(partition)?.root.copy(roots, i * DIGEST_BYTES)
    })
    return { roots, damaged: [...damaged] }
  }

  /**
   * The leaves of one partition; undefined if all are zero, or the partition is damaged. Cached
   * leaves may lack the latest cells, which is harmless: they only show where to look for
   * differences.
   */
  async leaves(
    partition: number,
    cutoffMs: number,
    provenMs: number,
    judgedMs: number = cutoffMs,
  ): Promise<Uint8Array | undefined> {
    const kept = this.leavesOf.get(partition)
    if (kept !== undefined) return kept.leaves
    const [digest] = await this.build([partition], cutoffMs, [provenMs], judgedMs)
    return digest?.leaves
  }

  private async build(
    partitions: readonly number[],
    cutoffMs: number,
    provenMs: readonly number[],
    judgedMs: number,
  ): Promise<PartitionDigest[]> {
    const arrivals = partitions.map((partition) => this.cutoffs.arrivals[partition]!)
    // After this, all cells that have arrived so far are visible, and part of the digests.
    await this.store.sync()
    const digests = await this.store.digest({ partitions, cutoffMs, judgedMs, provenMs })
    invariant(digests.length === partitions.length, 'the store hashes each partition')
    digests.forEach((digest, i) => {
      const { partition, leaves, dead, above, expiryMs, damaged } = digest
      invariant(partition === partitions[i], 'digests come in the order of their partitions')
      this.leavesOf.setNewest(partition, { leaves })
      if (damaged) this.kept.delete(partition)
      else {
        this.kept.set(partition, {
          root: leaves === undefined ? EMPTY_ROOT : Buffer.from(rootOf(leaves)),
          cutoffMs,
          judgedMs,
          provenMs: provenMs[i]!,
          arrivals: arrivals[i]!,
          hasDead: dead > 0,
          hasAbove: above > 0,
          expiryMs,
        })
      }
    })
    return digests
  }

  /** Whether hashing the partition with these time limits would give the cached root again. */
  private isValid(
    kept: Kept,
    partition: number,
    cutoffMs: number,
    provenMs: number,
    judgedMs: number,
  ): boolean {
    if (kept.arrivals !== this.cutoffs.arrivals[partition]) return false
    if (provenMs !== kept.provenMs && (kept.hasDead || provenMs < kept.provenMs)) return false
    // The root is of no use for an earlier `judgedMs`: a value that it counts as expired may be
    // live then.
    if (judgedMs < kept.judgedMs || judgedMs >= kept.expiryMs) return false
    return cutoffMs === kept.cutoffMs || (cutoffMs > kept.cutoffMs && !kept.hasAbove)
  }
}
