/**
 * The most common `SELECT` names one key in a table without clustering columns. Its result has at
 * most one row, which no limit and no page size can cut off. So it needs no `RowCollector`.
 */
import type { OnlyRow } from '../../rows'
import { splitPartitionKey } from '../../types'
import type { Execution, RowsResult, TableReader } from '../plan'
import type { Query } from './query'
import { ResultRows } from './result-rows'
import { selectedValues } from './selection'

const NO_CLUSTERING: readonly Buffer[] = Object.freeze([])
const NO_CURSOR = Buffer.alloc(0)

/** Whether the query returns the row of a key as it is: without a filter and without groups. */
export function returnsOnlyRow({ table, where, isGrouped }: Query): boolean {
  const isFiltered = where.partitionFilter.length > 0 || where.rowFilter.length > 0
  return table.clustering.length === 0 && !isFiltered && !isGrouped
}

/** @returns undefined if the reader leaves this read to `readKeys`. */
export function readRowByKey(
  query: Query,
  key: Buffer,
  execution: Execution,
  reader: TableReader,
): RowsResult | Promise<RowsResult> | undefined {
  const found = reader.readOnlyRow?.(query.table, key, execution)
  if (found === undefined) return undefined
  if ('content' in found) return resultOf(query, key, execution, found)
  return found.then((row) => resultOf(query, key, execution, row))
}

function resultOf(
  query: Query,
  partitionKey: Buffer,
  execution: Execution,
  { content, bytes }: OnlyRow,
): RowsResult {
  const { selection, table } = query
  execution.work?.reset(bytes)
  const rows = new ResultRows(query, 1, false, execution.work)
  if (content !== undefined) {
    const key = splitPartitionKey(partitionKey, table.partitionKey.length)
    const row = { clustering: NO_CLUSTERING, content, cursor: NO_CURSOR }
    const selected = { key, statics: undefined, row }
    rows.add(selectedValues(selection, selected, execution), selected)
  }
  execution.memory?.keep(rows.bytes)
  return rows.finish(undefined)
}
