import { KeyMap } from '@cassiopeia/protocol'
import { Work } from '../../common/work'
import { columnValue, type Row, type RowContent, type RowWrite } from '../../rows'
import type { Column, Table } from '../../schema'
import {
  CONTAINS_COST,
  type CollectionType,
  type CqlType,
  compareValues,
  splitPartitionKey,
  splitParts,
  type Value,
} from '../../types'
import {
  type Condition,
  type FoundRows,
  type PartitionChange,
  type RowCheck,
  rowName,
} from './change'
import { columnNumbered, completeEntries, type ListEnds } from './edits'
import { itemsOf } from './operations'

export type ChangeDecision =
  | { readonly kind: 'applied'; readonly writes: readonly RowWrite[] }
  | { readonly kind: 'failed'; readonly rows: readonly (readonly Value[])[] }
  /** A check has failed, and the answer shows the partition's first row: see `shownRows`. */
  | { readonly kind: 'needs-first-row' }

/** Returns the clusterings of the rows that `decideChange` will ask for. Some may be repeated. */
export function rowsReadBy({ table, checks, effects }: PartitionChange): (readonly Buffer[])[] {
  const rows = checks.flatMap(({ clustering }) => (clustering === undefined ? [] : [clustering]))
  for (const { target, edits } of effects) {
    // The delete of a counter must get a timestamp above the counter's.
    if (target.kind === 'row' && (edits.length > 0 || table.hasCounters)) {
      rows.push(target.clustering)
    }
  }
  return rows
}

/**
 * Tests the conditions of a change, and returns its writes if all of them hold. Pure.
 * @throws CqlError if the change does not fit the rows or the table, or uses up `work`. It has no
 * effect then.
 */
export function decideChange(
  change: PartitionChange,
  found: FoundRows,
  timestamp: bigint,
  work: Work = new Work(),
): ChangeDecision {
  const { table, partitionKey, checks, effects } = change
  if (!checks.every((check) => holds(table, check, found, work))) return shownRows(change, found)
  const writes: RowWrite[] = []
  const ends: ListEnds = new KeyMap()
  for (const each of effects) {
    const { target, edits } = each
    const isRowRead = edits.length > 0 && target.kind === 'row'
    const content = isRowRead ? found.row(target.clustering)?.content : found.statics
    const entries = completeEntries(change, each, content, ends, work)
    if (entries.length === 0) continue
    // A conditional change deletes a range or a partition one microsecond below its timestamp, so
    // that a batch can write new rows there, as it can in Cassandra. Such a delete still hides all
    // earlier changes, because a delete hides the entries that have its own timestamp.
    const isEarlier = checks.length > 0 && (target.kind === 'range' || target.kind === 'partition')
    const own = isEarlier ? timestamp - 1n : timestamp
    writes.push({ table, partitionKey, target, timestamp: own, entries })
  }
  return { kind: 'applied', writes }
}

function holds(
  table: Table,
  { clustering, test }: RowCheck,
  found: FoundRows,
  work: Work,
): boolean {
  const content = clustering === undefined ? found.statics : found.row(clustering)?.content
  if (typeof test === 'string') return (content !== undefined) === (test === 'EXISTS')
  const values = new Map<Column, StoredColumn>()
  return test.every((condition) => {
    const column = columnNumbered(table, condition.column)
    const stored =
      values.get(column) ?? new StoredColumn(column.type, columnValue(column, content), work)
    values.set(column, stored)
    return stored.meets(condition)
  })
}

/** The value of a column. It is split only once, however many conditions test its elements. */
class StoredColumn {
  private split: Buffer[] | undefined

  constructor(
    private readonly type: CqlType,
    private readonly value: Value,
    private readonly work: Work,
  ) {}

  meets({ key, field, operator, values }: Condition): boolean {
    const part = this.partAt(key, field)
    if (operator === 'CONTAINS' || operator === 'CONTAINS KEY') {
      return part.contains(values[0]!, operator === 'CONTAINS KEY')
    }
    const { type, value, work } = part
    const equals = (given: Value) =>
      value === null || given === null
        ? value === given
        : compareValues(type, value, given, work) === 0
    if (operator === '=' || operator === 'IN') return values.some(equals)
    if (operator === '!=') return !equals(values[0]!)
    if (value === null) return false
    const order = compareValues(type, value, values[0]!, work)
    return order === 0 ? operator.endsWith('=') : order < 0 === operator.startsWith('<')
  }

  private get items(): Buffer[] {
    this.split ??= itemsOf(this.type as CollectionType, this.value)
    return this.split
  }

  private partAt(key: Buffer | undefined, field: number | undefined): StoredColumn {
    const { type, value, work } = this
    if (type.kind === 'user' && field !== undefined) {
      return new StoredColumn(type.parts[field]!, (value && splitParts(value)[field]) ?? null, work)
    }
    if (type.kind === 'list' && key !== undefined) {
      return new StoredColumn(type.element, this.items[key.readInt32BE(0)] ?? null, work)
    }
    if (type.kind !== 'map' || key === undefined) return this
    const at = this.search(type.key, key, 2)
    return new StoredColumn(type.value, at < 0 ? null : this.items[at + 1]!, work)
  }

  private contains(wanted: Buffer, isKey: boolean): boolean {
    const type = this.type as CollectionType
    if (type.kind === 'set') return this.search(type.element, wanted, 1) >= 0
    if (type.kind === 'map' && isKey) return this.search(type.key, wanted, 2) >= 0
    const { items, work } = this
    work.countCost(CONTAINS_COST * items.length)
    const isList = type.kind === 'list'
    const itemType = isList ? type.element : type.value
    const isWanted = (item: Buffer) => compareValues(itemType, item, wanted, work) === 0
    return items.some((item, at) => (isList || at % 2 === 1) && isWanted(item))
  }

  /** Returns the index of a set's element or a map's key among the sorted items, or -1. */
  private search(type: CqlType, wanted: Buffer, stride: number): number {
    const { items } = this
    let [low, high] = [0, items.length / stride]
    while (low < high) {
      const middle = (low + high) >>> 1
      const order = compareValues(type, items[middle * stride]!, wanted, this.work)
      if (order === 0) return middle * stride
      if (order < 0) low = middle + 1
      else high = middle
    }
    return -1
  }
}

/**
 * Returns the rows that Cassandra shows after a failed check. These are the checked rows that
 * exist, or the partition's first row if only static columns were checked. Without any such row,
 * it is a row of the static columns, if one of them has a value.
 */
function shownRows(change: PartitionChange, found: FoundRows): ChangeDecision {
  const { table, checks } = change
  const { statics, first } = found
  const columns = change.shown.map((number) => columnNumbered(table, number))
  const visible = new Set(change.visible)
  const hasStatics = table.columns.some(
    ({ index, number }) => statics?.[index] !== undefined && visible.has(number),
  )
  const named = checks.flatMap(({ clustering }) => (clustering === undefined ? [] : [clustering]))
  let rows = named
    .flatMap((clustering) => found.row(clustering) ?? [])
    .map((row) => ({ row, name: rowName(table, row.clustering) }))
    .sort((a, b) => (a.name < b.name ? -1 : 1))
    .map(({ row }): Row | undefined => row)
  if (named.length === 0 && !(hasStatics && columns.every(({ kind }) => kind === 'static'))) {
    if (first === undefined) return { kind: 'needs-first-row' }
    if (first !== null) rows = [first]
  }
  if (rows.length === 0 && hasStatics) rows = [undefined]
  const key = splitPartitionKey(change.partitionKey, table.partitionKey.length)
  const valueIn = (row: Row | undefined, column: Column): Value => {
    if (column.kind === 'partition') return key[column.position]!
    if (column.kind === 'clustering') return row?.clustering[column.position] ?? null
    const content: RowContent | undefined = column.kind === 'static' ? statics : row?.content
    return visible.has(column.number) ? columnValue(column, content) : null
  }
  return { kind: 'failed', rows: rows.map((row) => columns.map((each) => valueIn(row, each))) }
}
