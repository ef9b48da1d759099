import { type ResultValue, viewOf } from '../../common/bytes'
import { invalid } from '../../common/errors'
import type { Work } from '../../common/work'
import type { SelectedRow } from '../../terms'
import { type ColumnSpec, compareValues, type Value } from '../../types'
import { PackedRows } from '../../wire/packed-rows'
import type { RowsResult } from '../plan'
import type { Order } from './order-and-groups'
import type { Query } from './query'

/** A page ends early at this size on the wire, unless `Execution.pageBytesMax` allows more. */
export const PAGE_BYTES_MAX = 8 * 2 ** 20
/** The size above which a result without pages is refused, since it is held in memory at once. */
export const RESULT_BYTES_MAX = 64 * 2 ** 20
/** Sorted rows may exceed that size until those beyond the `LIMIT` are dropped. */
const UNTRIMMED_BYTES_MAX = 1.25 * RESULT_BYTES_MAX
/** What each value of a sorted row takes in memory beside its bytes, and the row itself twice. */
const SORTED_VALUE_BYTES = 128

interface SortedRow {
  readonly values: readonly ResultValue[]
  /** Undefined for a partition that has only static columns. */
  readonly clustering: readonly Buffer[] | undefined
}

/** Returns the size of a row on the wire. */
function sizeOf(values: readonly ResultValue[]): number {
  let bytes = 4 * values.length
  for (let at = 0; at < values.length; at++) bytes += values[at]?.length ?? 0
  return bytes
}

/** Like `sizeOf`. @throws if the row does not fit into a result beside `otherBytes`. */
export function checkedSize(values: readonly ResultValue[], otherBytes: number): number {
  const bytes = sizeOf(values)
  if (otherBytes + bytes <= RESULT_BYTES_MAX) return bytes
  throw invalid(
    `The result is larger than ${RESULT_BYTES_MAX / 2 ** 20} MiB. Use a lower LIMIT or fewer ` +
      'columns. A page size helps too, but not for ANN OF, or for IN with ORDER BY.',
  )
}

/** The native protocol encodes `storedRows`, so only other callers pay for the views of `rows`. */
class StoredResult implements RowsResult {
  private views: Value[][] | undefined

  constructor(
    readonly columns: readonly ColumnSpec[],
    readonly packedRows: PackedRows | undefined,
    readonly storedRows: readonly (readonly ResultValue[])[],
    readonly pagingState: Buffer | undefined,
  ) {}

  get rows(): readonly (readonly Value[])[] {
    this.views ??= [
      ...(this.packedRows?.unpack() ?? []),
      ...this.storedRows.map((row) => row.map(viewOf)),
    ]
    return this.views
  }
}

/** The rows of one answer. */
export class ResultRows {
  /** The size of the rows on the wire. */
  bytes = 0
  private packed: PackedRows | undefined
  private rows: (readonly ResultValue[])[] = []
  private sorted: SortedRow[] | undefined

  /**
   * @param limit How many rows are kept if they are sorted.
   * @param isPaged Whether the caller ends the result by its size. Then only each row is limited.
   */
  constructor(
    private readonly query: Query,
    private readonly limit: number,
    private readonly isPaged: boolean,
    private readonly work: Work | undefined,
  ) {}

  /** The memory that the rows take once they are packed. */
  get heldBytes(): number {
    const { selection, table } = this.query
    const values = 2 + selection.resultColumns.length + table.clustering.length
    return this.bytes + (this.sorted?.length ?? 0) * values * SORTED_VALUE_BYTES
  }

  /** @param first The row from which the values come, or the first row of their group. */
  add(selected: ResultValue[], first: SelectedRow | undefined): void {
    const { toJsonRow } = this.query.selection
    const order = this.query.sortOrder
    // The size is checked before any copy, since a selection may name a large value many times.
    let values = selected
    let bytes = this.checkedSize(values)
    if (toJsonRow !== undefined) {
      values = toJsonRow(values.map(viewOf), this.work)
      bytes = this.checkedSize(values)
    } else if (order) values = values.map((value) => value && Buffer.from(viewOf(value)!))
    this.bytes += bytes
    if (order === undefined) {
      this.rows.push(values)
      return
    }
    this.sorted ??= []
    const clustering = first?.row?.clustering.map((value) => Buffer.from(value))
    this.sorted.push({ values, clustering })
    if (this.sorted.length >= 2 * this.limit || this.bytes > UNTRIMMED_BYTES_MAX) {
      this.trim(order, this.sorted)
    }
  }

  /** Copies the rows out of their pages of the store, which they would otherwise keep in memory. */
  pack(): void {
    if (this.rows.length === 0) return
    this.packed ??= new PackedRows(this.query.selection.resultColumns.length)
    this.packed.add(this.rows, this.bytes - this.packed.bytes)
    this.rows = []
  }

  finish(pagingState: Buffer | undefined): RowsResult {
    const { sortOrder, selection } = this.query
    let { rows } = this
    if (sortOrder !== undefined && this.sorted !== undefined) {
      this.trim(sortOrder, this.sorted)
      rows = this.sorted.map(({ values }) => values)
    }
    return new StoredResult(selection.resultColumns, this.packed, rows, pagingState)
  }

  private checkedSize(values: readonly ResultValue[]): number {
    return checkedSize(values, this.isPaged || this.query.sortOrder ? 0 : this.bytes)
  }

  /** The sort is stable, so equal rows stay in the order of their partitions, as in Cassandra. */
  private trim(order: Order, rows: SortedRow[]): void {
    const sign = order.isReverse ? -1 : 1
    rows.sort((a, b) => sign * compareRows(order, a.clustering, b.clustering, this.work))
    for (const { values } of rows.splice(this.limit)) this.bytes -= sizeOf(values)
    checkedSize([], this.bytes)
  }
}

function compareRows(
  { columns }: Order,
  a: readonly Buffer[] | undefined,
  b: readonly Buffer[] | undefined,
  work: Work | undefined,
): number {
  if (a === undefined || b === undefined) return Number(a !== undefined) - Number(b !== undefined)
  for (const { type, position, isDescending } of columns) {
    const order = compareValues(type, a[position] as Buffer, b[position] as Buffer, work)
    if (order !== 0) return isDescending ? -order : order
  }
  return 0
}
