import { viewOf } from '../../common/bytes'
import { type PartitionRows, readPoint, scoreOf, scratchPointOf } from '../../rows'
import { type SelectedRow, selectedValue } from '../../terms'
import { splitPartitionKey, type Value } from '../../types'
import type { Execution, RowsResult } from '../plan'
import { bindFilter, type RowTest } from '../where/row-filter'
import type { Query } from './query'
import { checkedSize, ResultRows } from './result-rows'
import { selectedValues } from './selection'

/** After work of about this many microseconds, other requests get a turn. */
const TURN_COST = 10_000

interface RankedRow {
  readonly id: string
  readonly score: number
  readonly values: Value[]
  readonly bytes: number
}

/** Filters rows, and keeps those whose vectors are nearest to a point. A row may come twice. */
export class BestRows {
  /** By falling scores. */
  private readonly rows: RankedRow[] = []
  private readonly ids = new Set<string>()
  private readonly test: RowTest | undefined
  private bytes = 0
  private spent = 0

  constructor(
    private readonly query: Query,
    private readonly execution: Execution,
    private readonly point: Float64Array,
    private readonly limit: number,
  ) {
    const { table, where } = query
    this.test = bindFilter(table, [...where.partitionFilter, ...where.rowFilter], execution)
  }

  /** The score that a further row must exceed. */
  get floor(): number {
    return this.rows[this.limit - 1]?.score ?? -Infinity
  }

  /** `Work` begins anew for each row, so it never refuses a query for the number of its rows. */
  async take(partitions: readonly PartitionRows[], storedBytes: number): Promise<void> {
    const { query, execution } = this
    for (const { partitionKey, statics, rows } of partitions) {
      const key = splitPartitionKey(partitionKey, query.table.partitionKey.length)
      for (const row of rows.length > 0 || query.where.restrictsRows ? rows : [undefined]) {
        execution.work?.reset(storedBytes)
        this.offer({ key, statics, row }, partitionKey)
        if (this.isTurnOver()) await execution.pause?.()
      }
    }
    execution.memory?.keep(this.bytes)
  }

  async finish(): Promise<RowsResult> {
    const { execution } = this
    const result = new ResultRows(this.query, this.limit, false, execution.work)
    for (const { values, bytes } of this.rows) {
      execution.work?.reset(bytes)
      result.add(values, undefined)
      if (this.isTurnOver()) await execution.pause?.()
    }
    execution.memory?.keep(result.bytes)
    return result.finish(undefined)
  }

  private isTurnOver(): boolean {
    this.spent += this.query.selection.terms + (this.execution.work?.cost ?? 0)
    if (this.spent < TURN_COST) return false
    this.spent = 0
    return true
  }

  private offer(selected: SelectedRow, partitionKey: Buffer): void {
    const { query, execution, rows } = this
    const { column, index } = query.nearest!
    const vector = this.test?.(selected) === false ? null : selectedValue(column, selected)
    const point = scratchPointOf(index.definition)
    if (vector === null || !readPoint(index.definition, vector, point)) return
    execution.work?.countBytes(vector.length)
    const score = scoreOf(index.definition, this.point, point)
    if (score <= this.floor) return
    const id = (selected.row?.cursor ?? partitionKey).toString('latin1')
    if (this.ids.has(id)) return
    const stored = selectedValues(query.selection, selected, execution)
    if (rows.length === this.limit) {
      const last = rows.pop()!
      this.ids.delete(last.id)
      this.bytes -= last.bytes
    }
    const bytes = checkedSize(stored, this.bytes)
    execution.work?.countBytes(bytes)
    // A view would keep its whole page of the store in memory.
    const values = stored.map((value) => value && Buffer.from(viewOf(value)!))
    rows.splice(rows.findLastIndex((row) => row.score >= score) + 1, 0, {
      id,
      score,
      values,
      bytes,
    })
    this.ids.add(id)
    this.bytes += bytes
  }
}
