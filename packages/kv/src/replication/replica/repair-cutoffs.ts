import {
  copyBytes,
  invariant,
  STAMP_BYTES,
  STAMP_COUNTER_MAX,
  STAMP_TAG_BYTES,
  stampMs,
  WriteMode,
  writeStamp,
} from '@cassiopeia/protocol'

/** The highest node tag. It makes a stamp higher than all others with the same time. */
const LAST_TAG = Buffer.alloc(STAMP_TAG_BYTES, 0xff)

/** How a cell that arrives is treated, given its stamp: see `RepairCutoffs` below. */
export const CutoffVerdict = Object.freeze({
  free: 0,
  /** Refuse the cell: it is too old. The answer names the stamp that a retry must exceed. */
  refused: 1,
  /** Ignore the cell: all replicas have already agreed on everything this old. */
  proven: 2,
})
export type CutoffVerdict = (typeof CutoffVerdict)[keyof typeof CutoffVerdict]

/**
 * For each partition, the stamps up to which this replica accepts no more cells. There are two
 * limits, both compared with a stamp's milliseconds. Both only rise, and 0 means none:
 *
 * - The **repair cutoff**: writes and hints up to it are refused. So while repair compares the
 *   replicas' cells up to the cutoff, no cell this old can arrive unnoticed. Replicas may still
 *   copy such cells from each other.
 * - The **proven limit**: all replicas have agreed on all cells up to this limit, and each replica
 *   has a durable repair cutoff at least this high. So tombstones up to the limit may be purged:
 *   the values that they hide exist nowhere, and cannot come back.
 *
 * The proven limit is never above the repair cutoff. Both limits apply to the present replicas of a
 * partition. A node that joins these replicas takes over the repair cutoff, and learns the proven
 * limit in the next comparison.
 */
export class RepairCutoffs {
  /**
   * Counts the cells that were written to each partition. What was learned by reading a
   * partition is outdated when this count has changed.
   */
  arrivals: Uint32Array
  /** The highest repair cutoff that any partition has had. */
  highestMs = 0
  /** The partitions that have changed. `RepairState` saves them and clears the set. */
  readonly changed = new Set<number>()
  /** The number of partitions in one keyspace. A keyspace's partitions are called a *block*. */
  readonly blockSize: number
  private repairCutoffMs: Float64Array
  private provenMs: Float64Array
  /** `provenMs` as stamps, 16 bytes for each partition. */
  private proofStamps: Buffer

  /** @param partitionsMax The most partitions to which `cover` may grow the arrays. */
  constructor(
    public partitions: number,
    readonly partitionsMax: number = partitions,
  ) {
    this.blockSize = partitions
    this.proofStamps = Buffer.alloc(partitions * STAMP_BYTES)
    this.arrivals = new Uint32Array(partitions)
    this.repairCutoffMs = new Float64Array(partitions)
    this.provenMs = new Float64Array(partitions)
  }

  /** Grows the arrays by whole blocks until they hold at least `count` partitions. */
  cover(count: number): void {
    if (count <= this.partitions) return
    invariant(count <= this.partitionsMax, 'the number of keyspaces is bounded')
    const partitions = Math.ceil(count / this.blockSize) * this.blockSize
    this.partitions = partitions
    const stamps = lengthened<Uint8Array>(Uint8Array, this.proofStamps, partitions * STAMP_BYTES)
    this.proofStamps = Buffer.from(stamps.buffer, 0, stamps.length)
    this.arrivals = lengthened(Uint32Array, this.arrivals, partitions)
    this.repairCutoffMs = lengthened(Float64Array, this.repairCutoffMs, partitions)
    this.provenMs = lengthened(Float64Array, this.provenMs, partitions)
  }

  /** @param stamps The cell's stamp begins at `stamps[at]`. */
  verdictOn(partition: number, mode: WriteMode, stamps: Buffer, at: number): CutoffVerdict {
    const ms = stampMs(stamps, at)
    // Most writes need not load their partition's cutoff, which is rarely in the processor's cache.
    if (ms > this.highestMs) return CutoffVerdict.free
    // A client may use the stamp 0. Without a repair cutoff such a write must pass.
    const repairCutoffMs = this.repairCutoffMs[partition]!
    if (ms > repairCutoffMs || repairCutoffMs === 0) return CutoffVerdict.free
    if (mode !== WriteMode.repair) return CutoffVerdict.refused
    const provenMs = this.provenMs[partition]!
    invariant(provenMs <= repairCutoffMs, 'the proven limit is never above the repair cutoff')
    return ms > provenMs || provenMs === 0 ? CutoffVerdict.free : CutoffVerdict.proven
  }

  cutoffOf(partition: number): number {
    return this.repairCutoffMs[partition]!
  }

  provenOf(partition: number): number {
    return this.provenMs[partition]!
  }

  /** Writes the stamp that a write must exceed to `target[at]`. */
  writeCutoff(partition: number, target: Buffer, at: number): void {
    invariant(
      this.repairCutoffMs[partition]! <= this.highestMs,
      'no repair cutoff is above the highest',
    )
    writeStamp(target, at, this.repairCutoffMs[partition]!, STAMP_COUNTER_MAX, LAST_TAG)
  }

  raise(partition: number, ms: number): void {
    if (ms <= this.repairCutoffMs[partition]!) return
    this.noteChange(partition)
    this.repairCutoffMs[partition] = ms
    this.highestMs = Math.max(this.highestMs, ms)
  }

  /** Records that all replicas have agreed up to `ms`. @returns whether this is new. */
  prove(partition: number, ms: number): boolean {
    if (!(ms > this.provenMs[partition]!)) return false
    this.noteChange(partition)
    this.provenMs[partition] = ms
    writeStamp(this.proofStamps, partition * STAMP_BYTES, ms, STAMP_COUNTER_MAX, LAST_TAG)
    this.raise(partition, ms)
    invariant(
      this.repairCutoffMs[partition]! >= ms,
      'the proven limit is never above the repair cutoff',
    )
    return true
  }

  /**
   * Resets the proven limit when this node gives the partition up, or begins to join it. Otherwise
   * the node would ignore copies of proven cells that it lacks.
   */
  forget(partition: number): void {
    this.noteChange(partition)
    this.provenMs[partition] = 0
    this.proofStamps.fill(0, partition * STAMP_BYTES, (partition + 1) * STAMP_BYTES)
  }

  /** Resets both limits, because the partition's keyspace was purged. */
  reset(partition: number): void {
    if (this.repairCutoffMs[partition]! > 0) this.forget(partition)
    this.repairCutoffMs[partition] = 0
    this.arrivals[partition]! += 1
  }

  noteChange(partition: number): void {
    this.changed.add(partition)
  }

  /** Returns the proven limits of the first `partitions` partitions, as stamps of 16 bytes. */
  proofs(partitions: number = this.partitions): Buffer {
    return Buffer.from(this.proofStamps.subarray(0, partitions * STAMP_BYTES))
  }

  /** Like `proofs`, for these partitions. */
  proofsOf(partitions: readonly number[]): Buffer {
    const stamps = Buffer.allocUnsafe(partitions.length * STAMP_BYTES)
    partitions.forEach((partition, i) => {
      const from = partition * STAMP_BYTES
      copyBytes(this.proofStamps, from, from + STAMP_BYTES, stamps, i * STAMP_BYTES)
    })
    return stamps
  }
}

/**
 * Returns `values` with zeros up to `length`. The array must have its memory to itself. That memory
 * doubles, so that not every new keyspace copies the state of all others.
 */
export function lengthened<Values extends Uint8Array | Uint32Array | Float64Array>(
  Kind: new (memory: ArrayBuffer, offset: number, length: number) => Values,
  values: Values,
  length: number,
): Values {
  const bytes = length * values.BYTES_PER_ELEMENT
  const memory = values.buffer as ArrayBuffer
  if (bytes <= memory.byteLength) return new Kind(memory, 0, length)
  const longer = new Kind(new ArrayBuffer(2 ** Math.ceil(Math.log2(bytes))), 0, length)
  longer.set(values)
  return longer
}
