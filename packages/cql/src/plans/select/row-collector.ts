/**
 * Turns pages of the store into one page of a result. For each partition:
 *
 * 1. Its key and static columns pass the partition's filter, or the partition is skipped.
 * 2. Each row that passes the filter of rows is added to the result, or to the open group.
 * 3. A group is added when a row of another group comes, or its partition ends.
 * 4. If the partition ends without any row, its static columns count as one row, unless the
 *    statement restricts rows.
 *
 * A page of the result ends only behind a row that was added, or where no group is open. So the
 * paging state never has to carry a part of an aggregate. As in Cassandra, a full page has a
 * paging state even if no row follows, unless a limit proves that.
 */
import {
  haveSameBytes,
  type PartitionRows,
  type Row,
  type RowContent,
  type RowPage,
} from '../../rows'
import type { Accumulator, SelectedRow } from '../../terms'
import { compareValues, splitPartitionKey, type Value } from '../../types'
import type { Execution, RowsResult } from '../plan'
import { comparePrefixes } from '../where/key-values'
import { bindFilter, type RowTest } from '../where/row-filter'
import { encodePagingState, type PagingState, type Position } from './paging-state'
import { type Query, UNLIMITED } from './query'
import { PAGE_BYTES_MAX, ResultRows } from './result-rows'
import { selectedValues } from './selection'

/** The most rows that one read asks the store for. The store also bounds its bytes. */
const STORE_PAGE_ROWS = 5000
/** Bounds the terms that are evaluated for one page of the store, and so the turn's length. */
const STORE_PAGE_TERMS = 200_000
/** The first read of a filter or of groups asks for at least this many rows. Later ones double. */
const FIRST_SPARSE_ROWS = 256
const NO_KEY: readonly Buffer[] = []

interface OpenPartition {
  readonly partitionKey: Buffer
  key: readonly Buffer[]
  statics: RowContent | undefined
  /** How many rows of the result it has given, on earlier pages too. */
  count: number
  hasRows: boolean
  /** Whether its further rows are of no use. */
  isFinished: boolean
}

interface Group {
  readonly accumulators: readonly Accumulator[]
  readonly first: SelectedRow | undefined
  readonly bucket: Value
  last: Row | undefined
}

export class RowCollector {
  /** Whether the page of the result has ended. */
  isFull = false
  /** The most rows that are needed of one partition. */
  readonly partitionRowsMax: number
  readonly result: ResultRows
  private readonly partitionTest: RowTest | undefined
  private readonly rowTest: RowTest | undefined
  private readonly isPaged: boolean
  private readonly bytesMax: number
  /** Whether the result may have far fewer rows than are read. */
  private readonly isSparse: boolean
  private readonly partitionLimit: number
  /** The rows that `LIMIT` still allows. */
  private remaining: number
  /** The rows that this page may still get. */
  private wanted: number
  private hasRows = false
  /** Whether the page ends behind its next row. `wanted` stays, since it sizes the reads. */
  private endsSoon = false
  private sparseRows = FIRST_SPARSE_ROWS
  /** What the pages since the last pause have cost, in terms. */
  private spent = 0
  /** How many rows of the store this page has looked at. */
  private rowsTaken = 0
  private open: OpenPartition | undefined
  private group: Group | undefined
  /** Where the next page would begin. Only kept up to date for groups, and when the page ends. */
  private position: Position | undefined

  constructor(
    private readonly query: Query,
    private readonly execution: Execution,
    limit: number,
    partitionLimit: number,
    state: PagingState | undefined,
  ) {
    const { where, isGrouped, sortOrder } = query
    this.partitionTest = bindFilter(query.table, where.partitionFilter, execution)
    this.rowTest = bindFilter(query.table, where.rowFilter, execution)
    this.isSparse = isGrouped || this.rowTest !== undefined || this.partitionTest !== undefined
    // A sorted result applies `LIMIT` at its end. No partition can give it more rows than that.
    this.remaining = sortOrder ? UNLIMITED : Math.min(limit, state?.remaining ?? limit)
    this.partitionLimit = sortOrder ? Math.min(limit, partitionLimit) : partitionLimit
    const isOneGroup = isGrouped && query.grouping === undefined
    this.isPaged = execution.pageSize > 0 && sortOrder === undefined && !isOneGroup
    this.result = new ResultRows(query, limit, this.isPaged, execution.work)
    this.bytesMax = this.isPaged ? (execution.pageBytesMax ?? PAGE_BYTES_MAX) : Infinity
    this.wanted = this.isPaged ? Math.min(execution.pageSize, this.remaining) : this.remaining
    this.isFull = this.wanted === 0
    if (query.hasOneRowPerPartition) this.partitionRowsMax = 1
    else if (isGrouped || this.rowTest || this.partitionLimit === UNLIMITED) {
      this.partitionRowsMax = Number.POSITIVE_INFINITY
    } else this.partitionRowsMax = this.partitionLimit
    if (state?.partitionKey !== undefined) {
      const open = this.openPartition(state.partitionKey)
      open.count = state.partitionCount
      open.hasRows = open.count > 0
      open.isFinished = state.isPartitionFinished || open.count >= this.partitionLimit
    }
  }

  /** Whether the rest of the partition in which the last page of the store ended is of no use. */
  get isPartitionFinished(): boolean {
    return this.open?.isFinished === true
  }

  /** How many rows the next read should ask for. */
  rowsToRead(): number {
    return Math.min(
      STORE_PAGE_ROWS,
      Math.ceil(STORE_PAGE_TERMS / this.query.selection.terms),
      this.isSparse ? Math.max(this.wanted, this.sparseRows) : this.wanted,
    )
  }

  /** How many rows of a large partition will probably be read after the next read. */
  rowsAhead(): number {
    if (this.partitionRowsMax !== Number.POSITIVE_INFINITY) return 0
    return Math.max(0, this.wanted - this.rowsToRead(), this.isSparse ? this.rowsTaken : 0)
  }

  /**
   * Takes rows until they have cost a turn of the event loop. So the limits of `Work` can refuse a
   * single row, but never a page for the number of its rows.
   * @returns the rest of the page, which the caller passes again after a pause.
   */
  take(page: RowPage): RowPage | undefined {
    const { partitions } = page
    this.execution.work?.reset(page.bytes)
    for (let at = 0; at < partitions.length; at++) {
      const partition = partitions[at]!
      const left = this.takePartition(partition)
      if (this.isFull) return undefined
      this.rowsTaken += partition.rows.length - left
      this.spent += (partition.rows.length || 1) * this.query.selection.terms
      if (left === 0 && !this.isTurnOver) continue
      const rest = partitions.slice(at + 1)
      if (left > 0) rest.unshift({ ...partition, rows: partition.rows.slice(-left) })
      if (rest.length === 0) break
      this.spent = 0
      return { ...page, partitions: rest }
    }
    this.spent += this.execution.work?.cost ?? 0
    if (page.next !== undefined && this.sparseRows < STORE_PAGE_ROWS) this.sparseRows *= 2
    const openKey = page.next === undefined ? undefined : page.openPartitionKey
    if (this.open !== undefined && !openKey?.equals(this.open.partitionKey)) this.closePartition()
    return undefined
  }

  /**
   * Returns a pause if the last pages were dear. The store pauses by the cells that it has read, so
   * it would hand over many small pages in one turn, each of which may use the whole `Work`.
   */
  pauseIfDue(): Promise<void> | undefined {
    if (this.spent < STORE_PAGE_TERMS) return undefined
    this.spent = 0
    return this.execution.pause?.()
  }

  /** Leaves out all rows of the partition that comes next. */
  skipPartition(partitionKey: Buffer): void {
    this.openPartition(partitionKey).isFinished = true
  }

  closePartition(): void {
    const { open, query } = this
    if (open === undefined) return
    this.open = undefined
    if (!open.hasRows && !open.isFinished && open.statics && !query.where.restrictsRows) {
      open.isFinished = true
      this.takeRow(open, { key: open.key, statics: open.statics, row: undefined })
    }
    if (query.grouping !== undefined && this.group !== undefined) this.closeGroup(open, this.group)
  }

  /**
   * Ends the page before it is full, if the client can continue it without losing all progress.
   * An empty page goes on to its first row, or to the deadline: the iterator of Node's driver and
   * `one()` of Python's take an empty page for the end of the result.
   * @param partitionKey The partition that would be read next, if it is known.
   * @param after The cursor from which it would be read.
   */
  endEarly(partitionKey: Buffer | undefined, after: Buffer | undefined): void {
    if (!this.isPaged) return
    if (!this.hasRows && this.execution.takesEmptyPages !== true) {
      this.endSoon()
      return
    }
    if (this.group === undefined) {
      this.position = {
        partitionKey,
        after,
        isPartitionFinished: this.isPartitionFinished,
        partitionCount: this.open?.count ?? 0,
      }
    }
    this.isFull = this.position !== undefined
  }

  /** Ends the page behind its next row. Unlike `endEarly`, it needs no cursor of the store. */
  endSoon(): void {
    this.endsSoon = this.isPaged
  }

  /** @param lastKey The last of the statement's partition keys; undefined for a scan. */
  finish(lastKey: Buffer | undefined): RowsResult {
    const { query, position } = this
    if (query.isGrouped && query.grouping === undefined) {
      const group = this.group ?? this.newGroup(undefined, null)
      this.result.add(resultsOf(group), group.first)
    }
    const hasMore =
      this.isFull &&
      position !== undefined &&
      this.remaining > 0 &&
      !(position.isPartitionFinished && lastKey && position.partitionKey?.equals(lastKey))
    const state = hasMore ? encodePagingState(query.table, position, this.remaining) : undefined
    if (hasMore && this.wanted > 0 && this.execution.takesEmptyPages !== true) {
      const limit = this.result.bytes >= this.bytesMax ? 'size' : 'time'
      this.execution.warn(
        `The page has reached the node's limit on its ${limit}, and has fewer rows than were ` +
          'asked for. Fetch the next page for the rest.',
      )
    }
    return this.result.finish(state)
  }

  private get isTurnOver(): boolean {
    const { work } = this.execution
    return work !== undefined && work.cost >= STORE_PAGE_TERMS
  }

  private openPartition(partitionKey: Buffer): OpenPartition {
    this.open = {
      partitionKey,
      key: NO_KEY,
      statics: undefined,
      count: 0,
      hasRows: false,
      isFinished: false,
    }
    return this.open
  }

  /** @returns how many of the rows are left for a later turn. */
  private takePartition({ partitionKey, statics, rows }: PartitionRows): number {
    if (this.open !== undefined && !isSameKey(this.open.partitionKey, partitionKey)) {
      this.closePartition()
      if (this.isFull) return 0
    }
    const open = this.open ?? this.openPartition(partitionKey)
    if (open.isFinished) return 0
    // The key is split only now, because that of a paging state is not to be trusted.
    const key = splitPartitionKey(partitionKey, this.query.table.partitionKey.length)
    open.key = key
    open.statics = statics
    if (this.partitionTest?.({ key, statics, row: undefined }) === false) {
      open.isFinished = true
      return 0
    }
    for (let at = 0; at < rows.length; at++) {
      if (at > 0 && this.isTurnOver) return rows.length - at
      open.hasRows = true
      const selected: SelectedRow = { key, statics, row: rows[at] }
      if (this.rowTest !== undefined && !this.rowTest(selected)) continue
      if (this.query.hasOneRowPerPartition) open.isFinished = true
      this.takeRow(open, selected)
      if (this.isFull || open.isFinished) break
    }
    return 0
  }

  private takeRow(open: OpenPartition, selected: SelectedRow): void {
    const { query, execution } = this
    if (!query.isGrouped) {
      this.result.add(selectedValues(query.selection, selected, execution), selected)
      this.count(open, selected.row)
      return
    }
    const bucket = (selected.row && query.grouping?.bucket?.evaluate(selected, execution)) ?? null
    if (this.group !== undefined && !this.belongsTo(this.group, selected, bucket)) {
      this.closeGroup(open, this.group)
      if (this.isFull || open.isFinished) return
    }
    this.group ??= this.newGroup(selected, bucket)
    this.group.last = selected.row
    for (const accumulator of this.group.accumulators) accumulator.add(selected)
  }

  private newGroup(first: SelectedRow | undefined, bucket: Value): Group {
    const accumulators = this.query.selection.selectors.map((one) => one.accumulate(this.execution))
    return { accumulators, first, bucket, last: undefined }
  }

  /** With `GROUP BY`, an open group is always of the row's partition. */
  private belongsTo(group: Group, { row }: SelectedRow, bucket: Value): boolean {
    const { grouping } = this.query
    if (grouping === undefined || row === undefined || group.last === undefined) return true
    const prefix = row.clustering.slice(0, grouping.columns.length)
    if (comparePrefixes(grouping.columns, prefix, group.last.clustering) !== 0) return false
    if (grouping.bucket === undefined || bucket === null || group.bucket === null) {
      return bucket === group.bucket
    }
    return compareValues(grouping.bucket.type, bucket, group.bucket) === 0
  }

  private closeGroup(open: OpenPartition, group: Group): void {
    this.group = undefined
    this.result.add(resultsOf(group), group.first)
    this.count(open, group.last)
  }

  /** Counts a row of the result against the limits. `last` is the last row that it covers. */
  private count(open: OpenPartition, last: Row | undefined): void {
    this.hasRows = true
    this.remaining--
    if (++open.count >= this.partitionLimit) open.isFinished = true
    const isLarge = this.result.bytes >= this.bytesMax
    this.isFull = --this.wanted === 0 || this.endsSoon || isLarge
    if (!this.isFull && !this.query.isGrouped) return
    this.position = {
      partitionKey: open.partitionKey,
      after: last?.cursor,
      isPartitionFinished: open.isFinished,
      partitionCount: open.count,
    }
  }
}

/** Nearly all keys that are compared differ, which a loop finds sooner than `equals` does. */
export function isSameKey(a: Buffer, b: Buffer): boolean {
  return a.length === b.length && haveSameBytes(a, b, 0, a.length)
}

function resultsOf(group: Group): Value[] {
  return group.accumulators.map((accumulator) => accumulator.result())
}
