import type { Disk } from '@cassiopeia/env'
import {
  CELL_STAMP_AT,
  compareStamps,
  isLocalPartition,
  STAMP_BYTES,
  stampMs,
} from '@cassiopeia/protocol'
import { NOTHING_PURGED, type PurgeConditions, type Purged, type TableRef } from '../jobs/job'
import { cellKeyHash } from '../memtable/key-bytes'
import { OverlapChecker } from './overlap-checker'
import { PurgeRule } from './purge-rule'
import { PurgeTimes } from './purge-times'

/**
 * Decides which dead cells (tombstones and expired values) a job purges, that is, leaves out for
 * good, and counts them. A purge job asks about tombstones, and a merge about expired values. Each
 * cell must be the newest of its key in the job's inputs, and cells must come in key order.
 *
 * A dead cell is purged if:
 *
 * 1. `PurgeRule` finds that every replica is proven to have the cell, and that the memtables hold
 *    only newer cells;
 * 2. `OverlapChecker` finds that no data table outside the job's inputs may hold an older version;
 * 3. `PurgeGate` then lets the store install the job's outputs.
 *
 * Why a merge may purge: an expired cell counts as a tombstone with the same stamp. A merge could
 * write that tombstone, and a purge job could remove it under the same three conditions. Doing both
 * in one step therefore reaches no state that the two jobs could not reach. In detail:
 *
 * - **No older version reappears.** Older versions in the inputs are removed together with the
 *   cell. An older version in memory, the commit log or another table prevents the purge, by
 *   conditions 1 and 2. Hints and repairs that bring an older version later are refused (see
 *   `tombstone-proof.ts`). An older tombstone may remain, but hides nothing new.
 * - **The replicas' digests stay equal.** They leave out dead cells that all replicas are proven to
 *   have, so it does not matter whether a replica has the value, its tombstone or neither.
 * - **Atomic operations** learn from `TombstoneProof.beforePurge`, under condition 3, that the key
 *   may have had a cell. Locked cells never expire.
 * - **Nothing expires early.** Merges use `TombstoneProof.passedMs`, not the wall clock.
 */
export class Purger {
  private readonly rule: PurgeRule
  private readonly overlaps: OverlapChecker
  private count = 0
  private maxStamp = Buffer.alloc(STAMP_BYTES)
  private times: PurgeTimes | undefined

  /** @param isExact Whether tables are read if their filters cannot tell. Then call `close`. */
  constructor(
    disk: Disk,
    directory: string,
    inputs: readonly TableRef[],
    conditions: PurgeConditions,
    private readonly isExact = false,
  ) {
    this.rule = new PurgeRule(conditions)
    const maxStamp = largest(inputs.map(({ info }) => info.maxStamp))
    this.overlaps = new OverlapChecker(disk, directory, conditions.data, maxStamp)
  }

  /**
   * @returns whether the dead cell is purged; a promise if a table or its filter must be read.
   * @throws the disk's own errors.
   */
  purges(cell: Buffer, at: number, partition: number): boolean | Promise<boolean> {
    const { rule, overlaps } = this
    if (!rule.allows(cell, at, partition)) return false
    if (!overlaps.mustReach(cell, at, partition)) return this.purgesProven(cell, at, partition)
    return overlaps.reach(cell, at, partition).then(() => this.purgesProven(cell, at, partition))
  }

  /** Returns the totals of the cells purged since the last call, and resets them. */
  take(): Purged {
    const { count, maxStamp, times } = this
    if (count === 0) return NOTHING_PURGED
    this.count = 0
    this.maxStamp = Buffer.alloc(STAMP_BYTES)
    this.times = undefined
    return { purged: count, purgedMaxStamp: maxStamp, purgeTimes: times?.slots }
  }

  close(): Promise<void> {
    return this.overlaps.close()
  }

  private purgesProven(cell: Buffer, at: number, partition: number): boolean | Promise<boolean> {
    const { overlaps } = this
    if (!overlaps.mayCover(cell, at, partition)) return this.notePurged(cell, at, partition)
    if (!this.isExact) return false
    return overlaps
      .covers(cell, at, partition)
      .then((is) => !is && this.notePurged(cell, at, partition))
  }

  private notePurged(cell: Buffer, at: number, partition: number): true {
    this.count += 1
    const stampAt = at + CELL_STAMP_AT
    // Local keys would fill the sketch, and so make retries of atomic operations fail.
    if (!isLocalPartition(partition)) {
      this.times ??= new PurgeTimes()
      this.times.note(cellKeyHash(cell, at), stampMs(cell, stampAt))
    }
    if (compareStamps(cell, stampAt, this.maxStamp, 0) > 0) {
      cell.copy(this.maxStamp, 0, stampAt, stampAt + STAMP_BYTES)
    }
    return true
  }
}

function largest(stamps: readonly Buffer[]): Buffer {
  return stamps.reduce(
    (most, stamp) => (compareStamps(stamp, 0, most, 0) > 0 ? stamp : most),
    Buffer.alloc(STAMP_BYTES),
  )
}
