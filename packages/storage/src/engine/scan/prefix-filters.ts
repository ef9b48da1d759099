import { sleep, type Timers } from '@cassiopeia/env'
import { CELL_HEADER_BYTES, cellKeyLength } from '@cassiopeia/protocol'
import { commonPrefix } from '../../memtable/key-bytes'
import { PrefixFilter } from '../../table/filters/prefix-filter'
import type { Table } from '../../table/table'
import { SortedRun } from '../versions/version'
import type { ScanSpan } from './scan-span'

/**
 * A scan for a range of keys must search each partition of a table, which in total costs as much as
 * reading this many cells. A filter of key prefixes can save that search. A table gets such a
 * filter once its scans have cost as much as building the filter would.
 */
const CELLS_PER_SCAN = 40_000
/** Building a filter reads this many cells at a time (about 1 ms), with a pause in between. */
const STEP_CELLS = 2_000
const PAUSE_MS = 3

/**
 * Builds prefix filters for tables of format 1, and uses them to skip tables that have no keys in a
 * range. Without a filter, a scan searches thousands of partitions, even when it finds nothing.
 * Tables of format 2 have such filters built in (`table/filters/outline`).
 */
export class PrefixFilters {
  private readonly scans = new WeakMap<Table, number>()
  /** Set while a filter is being made. It never rejects. */
  making: Promise<void> | undefined

  /** @param check Throws when the store has been closed. */
  constructor(
    private readonly timers: Timers,
    private readonly check: () => void,
  ) {}

  /** Returns the run without tables that have no key in the span; undefined if no table is left. */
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
    if (this.making !== undefined || scans * CELLS_PER_SCAN < table.info.cells) return
    if (!table.hasRoomForPrefixFilter()) return
    // Reset the count: if the cache evicts the filter, scans must justify the next one anew.
    this.scans.delete(table)
    this.making = this.make(table).finally(() => {
      this.making = undefined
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
      // The table is damaged, or the store is closing. Scans work without the filter. The negative
      // count puts off the next attempt for a long time.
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
