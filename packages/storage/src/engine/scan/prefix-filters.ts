import { sleep, type Timers } from '@cassiopeia/env'
import { CELL_HEADER_BYTES, cellKeyLength } from '@cassiopeia/protocol'
import { commonPrefix } from '../../memtable/key-bytes'
import { PrefixFilter } from '../../table/filters/prefix-filter'
import type { Table } from '../../table/table'
import { SortedRun } from '../versions/version'
import type { ScanSpan } from './scan-span'

/**
 * A scan for a range of keys must search a table in every partition. That costs as much as reading
 * this many cells. A table gets a prefix filter once such scans have cost as much as building one.
 */
const CELLS_PER_SCAN = 40_000
/** Cells that are read in one go, about a millisecond, and the pause after that. */
const STEP_CELLS = 2_000
const PAUSE_MS = 3

/**
 * Excludes tables of format 1 that have no keys in a range. Otherwise a scan searches each of
 * thousands of partitions, even when it finds nothing. Format 2 has outlines instead.
 */
export class PrefixFilters {
  private readonly scans = new WeakMap<Table, number>()
  private isMaking = false

  /** @param check Throws when the store has been closed. */
  constructor(
    private readonly timers: Timers,
    private readonly check: () => void,
  ) {}

  /**
   * @returns the run with only those tables that may have keys of the span; undefined when there
   *   are none.
   */
  narrow(run: SortedRun, span: ScanSpan): SortedRun | undefined {
    if (!span.isBounded) return run
    const { lower, upper } = span
    const prefix = commonPrefix(lower, upper)
    const tables = run.tables.filter(({ table }) => {
      if (table.prefixFilter !== undefined) return table.prefixFilter.mayHave(lower, upper, prefix)
      if (table.info.format === undefined) this.count(table)
      return true
    })
    if (tables.length === run.tables.length) return run
    return tables.length === 0 ? undefined : new SortedRun(run.number, tables)
  }

  private count(table: Table): void {
    const scans = (this.scans.get(table) ?? 0) + 1
    this.scans.set(table, scans)
    if (this.isMaking || scans * CELLS_PER_SCAN < table.info.cells) return
    if (!table.hasRoomForPrefixFilter()) return
    // If the cache drops the filter, scans must pay for the next one again.
    this.scans.delete(table)
    this.isMaking = true
    void this.make(table).finally(() => {
      this.isMaking = false
    })
  }

  private async make(table: Table): Promise<void> {
    table.retain()
    const cursor = table.cursor()
    try {
      const prefixFilter = new PrefixFilter(table.info.cells)
      await cursor.seek(undefined)
      for (let cells = 1; !cursor.ended; cells += 1) {
        const { buffer, at } = cursor
        const from = at + CELL_HEADER_BYTES
        prefixFilter.add(buffer, from, from + cellKeyLength(buffer, at))
        if (cells % STEP_CELLS === 0) await this.pause()
        if (!cursor.advance()) await cursor.load()
      }
      table.keepPrefixFilter(prefixFilter)
    } catch {
      // The table is damaged, or the store is closing. Scans work without the filter, and much
      // later another attempt follows.
      this.scans.set(table, -table.info.cells)
    } finally {
      await cursor.close().catch(() => {})
      table.release()
    }
  }

  private async pause(): Promise<void> {
    await sleep(this.timers, PAUSE_MS)
    this.check()
  }
}
