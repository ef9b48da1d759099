import { CELL_STAMP_AT, cellSize, compareStamps, invariant } from '@cassiopeia/protocol'
import type { TableDamage } from '../../jobs/job'
import { Find, type LoadWaiter, type Table } from '../../table/table'
import { isReference, locationOf, reconcileStored } from '../../values/reference'
import type { MemtableWithLog } from '../memtable-with-log'
import type { ValueFile } from '../versions/value-files'
import type { Version } from '../versions/version'
import type { CellCache } from './cell-cache'

/** The result of `Lookup.step`, which continues the search for one key. */
export const Step = Object.freeze({
  /** `Lookup.best` is the newest cell; undefined when the key has none. */
  done: 0,
  /** `Lookup.source` must load something before the next step. */
  load: 1,
  /** The block or value that the search needs is damaged. */
  damaged: 2,
})
export type Step = (typeof Step)[keyof typeof Step]

/** A table or a value file, which can load the data that a lookup lacks. */
export interface Loadable {
  load(waiter: LoadWaiter): void
  loadSync(): void
}

const NO_KEY = Buffer.alloc(0)
const NO_SLOT = -1

/**
 * Searches for the newest cell of one key, in memory and in tables. The newest stamp wins wherever
 * it is found, so tables that cannot have a newer stamp are skipped. Reused for many searches.
 */
export class Lookup {
  best: Buffer | undefined
  bestAt = 0
  /** The table or value file that must load something before the next step. */
  source: Loadable | undefined
  /** The table or the value file that `source` was last set to. */
  private table: Table | undefined
  private values: ValueFile | undefined
  version!: Version
  private key: Buffer = NO_KEY
  private from = 0
  private to = 0
  private partition = 0
  private hash = 0
  private nextRun = 0
  private ownKey = NO_KEY
  private scratch = NO_KEY

  begin(
    version: Version,
    key: Buffer,
    from: number,
    to: number,
    partition: number,
    hash: number,
  ): void {
    this.version = version
    this.key = key
    this.from = from
    this.to = to
    this.partition = partition
    this.hash = hash
    this.nextRun = 0
    this.best = undefined
    this.values = undefined
  }

  lookIn({ memtable }: MemtableWithLog): void {
    const slot = memtable.find(this.hash, this.key, this.from, this.to)
    if (slot !== NO_SLOT) this.offer(memtable.cellOf(slot), memtable.offsetOf(slot))
  }

  /** @returns whether the cache has the key. */
  lookInCache(cells: CellCache): boolean {
    const at = cells.find(this.hash, this.partition, this.key, this.from, this.to)
    if (at < 0) return false
    // The cell may refer to a value file. It is stale if a merge has since moved the value.
    const { memory } = cells
    const { valueFiles } = this.version
    if (isReference(memory, at) && !valueFiles.has(locationOf(memory, at).file)) return false
    this.best = memory
    this.bestAt = at
    this.nextRun = this.version.runs.length
    return true
  }

  /** Caches the cell found in tables. If it refers to a value file, the value is not cached. */
  addToCache(cells: CellCache): void {
    if (this.values !== undefined) cells.add(this.hash, this.scratch, 0)
    else if (this.best !== undefined) cells.add(this.hash, this.best, this.bestAt)
  }

  /** Considers a cell of the key. Its memory must not change during the search. */
  offer(cell: Buffer, at: number): void {
    if (this.best !== undefined && reconcileStored(cell, at, this.best, this.bestAt) <= 0) return
    this.best = cell
    this.bestAt = at
  }

  /** Searches the remaining runs, until the lookup is done, needs a load or meets damage. */
  step(): Step {
    const { runs } = this.version
    for (; this.nextRun < runs.length; this.nextRun += 1) {
      const run = runs[this.nextRun]!
      if (!this.mayImprove(run.maxStamp)) continue
      const table = run.find(this.partition, this.key, this.from, this.to)
      if (table === undefined) continue
      const at = table.find(this.partition, this.hash, this.key, this.from, this.to)
      if (at >= 0) this.offerFrom(table, at)
      else if (at !== Find.absent) {
        this.table = table
        this.source = table
        return at === Find.load ? Step.load : Step.damaged
      }
    }
    const { best } = this
    return best !== undefined && isReference(best, this.bestAt) ? this.stepValue(best) : Step.done
  }

  /** Replaces the reference that was found by the cell to which it refers. */
  private stepValue(reference: Buffer): Step {
    // The next use of the block cache may overwrite the reference, so copy it.
    this.copyBest(reference, this.bestAt)
    const location = locationOf(this.scratch, 0)
    const values = this.version.valueFiles.get(location.file)
    invariant(values !== undefined, 'a version has all value files to which its tables refer')
    this.values = values
    this.source = values
    const entry = values.find(location)
    if (entry < 0) return entry === Find.load ? Step.load : Step.damaged
    this.best = values.cache.buffers[entry]!
    this.bestAt = values.cache.bases[entry]!
    return Step.done
  }

  /** Size of the value that `step` is waiting for; 0 if it waits for a table's data instead. */
  get wantedBytes(): number {
    return this.source === this.values ? (this.values?.wantedBytes ?? 0) : 0
  }

  /** The damage that the last step has found, and its table. */
  get damage(): { readonly table: number; readonly value: TableDamage | undefined } {
    const { values, partition, key, from, to } = this
    if (this.source !== values || values === undefined) {
      return { table: this.table!.info.number, value: undefined }
    }
    const location = locationOf(this.scratch, 0)
    const table = this.version.runs
      .map((run) => run.find(partition, key, from, to)?.info)
      .find((info) => info?.values?.some(({ file }) => file === location.file))
    const number = table?.number ?? 0
    const what = values.fault
    const { at, bytes } = location
    return { table: number, value: { table: number, at, bytes, what, partition } }
  }

  /** Copies the key and the best cell, so the search can go on after the caller has returned. */
  detach(): void {
    if (this.best !== undefined) this.copyBest(this.best, this.bestAt)
    const length = this.to - this.from
    if (this.ownKey.length < length) this.ownKey = Buffer.allocUnsafeSlow(Math.max(64, length))
    this.key.copy(this.ownKey, 0, this.from, this.to)
    this.key = this.ownKey
    this.from = 0
    this.to = length
  }

  /** Releases the results. */
  clear(): void {
    this.best = undefined
    this.source = undefined
    this.table = undefined
    this.values = undefined
    this.key = NO_KEY
    if (this.scratch.length > SCRATCH_KEPT_BYTES_MAX) this.scratch = NO_KEY
  }

  private mayImprove(maxStamp: Buffer): boolean {
    const { best } = this
    return best === undefined || compareStamps(best, this.bestAt + CELL_STAMP_AT, maxStamp, 0) <= 0
  }

  private offerFrom(table: Table, at: number): void {
    const { block } = table
    const before = this.best
    this.offer(block, at)
    if (this.best === before || !this.mayImproveLater()) return
    // The next call into a table may overwrite the block, so copy the cell.
    this.copyBest(block, at)
  }

  /** Copies the best cell to `scratch`. */
  private copyBest(cell: Buffer, at: number): void {
    if (cell === this.scratch) return
    const size = cellSize(cell, at)
    if (this.scratch.length < size) this.scratch = Buffer.allocUnsafeSlow(Math.max(4_096, size))
    cell.copy(this.scratch, 0, at, at + size)
    this.best = this.scratch
    this.bestAt = 0
  }

  private mayImproveLater(): boolean {
    const { runs } = this.version
    for (let i = this.nextRun + 1; i < runs.length; i += 1) {
      if (this.mayImprove(runs[i]!.maxStamp)) return true
    }
    return false
  }
}

const SCRATCH_KEPT_BYTES_MAX = 64 * 1024
