/** A measurement of one partition. */
export interface Measured {
  readonly partition: number
  /** How many cells the partition had received before the measurement began. */
  readonly arrivals: number
  readonly bytes: number
  /** When the first of its values expires; Infinity if none does. */
  readonly expiryMs: number
}

/** When a sample is added, earlier samples keep this share of their weight in the estimate. */
const KEPT_WEIGHT = 0.5

/**
 * Estimates the live bytes in some partitions of one keyspace. Pure.
 *
 * A partition's last measurement is exact until a cell arrives or a value expires. Then the
 * partition is *stale*. Stale partitions are measured a few at a time, in random *samples*. A
 * sample shows by how much an average arriving cell changes the size: new keys add to it,
 * overwrites do not, and deletes lower it. That rate is applied to the other stale partitions.
 * Partitions that were never measured count as average. The result is exact once no partition is
 * stale.
 *
 * Rejected: the sizes of table files. They include overwritten and deleted values until the next
 * compaction, so a keyspace would stay above its quota after its keys were deleted.
 */
export class SizeEstimate {
  private readonly measured = new Map<number, Measured>()
  private grownBytes = 0
  private changes = 0

  /** @param arrivalsOf Returns how many cells a partition has received, modulo 2^32. */
  constructor(private readonly arrivalsOf: (partition: number) => number) {}

  /** Returns the stale partitions, and the time at which the next one becomes stale by expiry. */
  staleAmong(partitions: readonly number[], wallMs: number): { stale: number[]; untilMs: number } {
    const stale: number[] = []
    let untilMs = Number.POSITIVE_INFINITY
    for (const partition of partitions) {
      const known = this.measured.get(partition)
      if (known === undefined || this.changesSince(known, wallMs) > 0) stale.push(partition)
      else untilMs = Math.min(untilMs, known.expiryMs)
    }
    return { stale, untilMs }
  }

  /** @param sample Partitions that were chosen at random among the stale ones. */
  add(sample: readonly Measured[], wallMs: number): void {
    this.grownBytes *= KEPT_WEIGHT
    this.changes *= KEPT_WEIGHT
    for (const each of sample) {
      const known = this.measured.get(each.partition)
      this.measured.set(each.partition, each)
      if (known === undefined) continue
      this.grownBytes += each.bytes - known.bytes
      this.changes += changesBetween(known, each.arrivals, wallMs)
    }
  }

  bytesOf(partitions: readonly number[], wallMs: number): number {
    const rate = this.changes === 0 ? 0 : this.grownBytes / this.changes
    let bytes = 0
    let count = 0
    for (const partition of partitions) {
      const known = this.measured.get(partition)
      if (known === undefined) continue
      bytes += known.bytes + rate * this.changesSince(known, wallMs)
      count += 1
    }
    return count === 0 ? 0 : Math.max(0, Math.round((bytes * partitions.length) / count))
  }

  private changesSince(known: Measured, wallMs: number): number {
    return changesBetween(known, this.arrivalsOf(known.partition), wallMs)
  }
}

function changesBetween(known: Measured, arrivals: number, wallMs: number): number {
  return ((arrivals - known.arrivals) >>> 0) + Number(known.expiryMs <= wallMs)
}
