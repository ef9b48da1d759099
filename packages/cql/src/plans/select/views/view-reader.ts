import { CqlError, CqlErrorCode, invalid } from '../../../common/errors'
import { groupBy } from '../../../common/group-by'
import {
  CellVersion,
  invalidCursor,
  isWholeToken,
  type LiveValue,
  OVERSIZED_TERM,
  type PartitionRead,
  parseCursor,
  placeOfRow,
  type Read,
  type Row,
  type RowPage,
  readClustering,
  type TextSpan,
  type TokenRead,
  VIEW_TAG,
  type ViewAnswer,
  type ViewKey,
  type ViewRequest,
  viewKeyOf,
  viewPrefixOf,
} from '../../../rows'
import { splitPartitionKey, tokenOf } from '../../../types'
import { CqlLevel, type Execution, type TableReader } from '../../plan'
import { ALL_ROWS, isInRanges } from '../../where/clustering-ranges'
import { partitionOfCandidate, readCandidates, textOfToken } from '../candidate-rows'
import { Waves } from '../waves'
import { behind, boundPast, cut, PostingQueue, spansFrom } from './posting-queue'
import type { KeyTest, PreparedView } from './prepared-view'
import { ViewPage, type ViewRow } from './view-page'

/** The most rows of a page. Each costs a read, and a result can end early only between pages. */
const PAGE_ROWS_MAX = 512
/** The reader pauses after this many postings and rows, since a node's own store never waits. */
const TURN_STEPS = 512
/** A whole token is read in pages of this many rows. */
const TOKEN_ROWS = 64
const ALL_TOKENS = Object.freeze({ lowest: -(2n ** 63n), highest: 2n ** 63n - 1n })
/** These rows have no token in the view. A scan looks for them last, and fails if it finds one. */
const OVERSIZED: TextSpan = [OVERSIZED_TERM, behind(OVERSIZED_TERM)]

/**
 * Reads a materialized view as if it were a table. For each page:
 *
 * 1. Fetch the postings behind the cursor from the replicas (`PostingQueue`).
 * 2. Read the table's rows that they name, in `Waves` of concurrent reads.
 * 3. Keep a row under its present key. If that has another term than these postings, the row waits
 *    until the postings have passed that term, since its new posting may be younger than step 1.
 * 4. End the page only where the next posting has another term than the last row. Rows with one
 *    cut term come in any order, so all are read, and `ViewPage` keeps the first ones.
 *
 * A row is found, because the cell that decides on its key lies on some asked replica, and that
 * replica has the cell's posting. It can be missed only if its key changes between two fetches.
 */
export class ViewReader implements TableReader {
  private readonly test: KeyTest | undefined
  /** The execution, with the consistency level at which postings and rows are read. */
  private readonly reading: Execution
  private readonly waves: Waves
  private steps = 0

  constructor(
    private readonly reader: TableReader,
    private readonly prepared: PreparedView,
    private readonly execution: Execution,
  ) {
    this.test = prepared.bindTest?.(execution)
    this.reading = withoutSerial(execution)
    this.waves = new Waves(this.reading)
  }

  async readPartition(read: PartitionRead): Promise<RowPage> {
    const prefix = this.prefixOf(read.partitionKey)
    const boundOf = (values: readonly Buffer[], isBehind: boolean) => {
      const term = prefix + placeOfRow(read.table, values).toString('latin1')
      return isBehind ? behind(term) : term
    }
    const spans = read.ranges.map(
      ({ start, includesStart, end, includesEnd }): TextSpan => [
        boundOf(start, !includesStart),
        boundOf(end, includesEnd),
      ],
    )
    const passed = this.passedBy(read, false)
    if (passed?.startsWith(prefix) === false) throw invalidCursor()
    return this.page({ ...read, partitionRowsMax: Infinity }, spans, passed)
  }

  async readTokens(read: TokenRead): Promise<RowPage> {
    const termOf = (token: bigint) => VIEW_TAG + textOfToken(token)
    // An empty key, which only a view can have, has the lowest token. Tools scan the ring from above
    // that token, and Cassandra shows them the key.
    const lowest = read.lowest - 1n === ALL_TOKENS.lowest ? ALL_TOKENS.lowest : read.lowest
    const span = [termOf(lowest), behind(termOf(read.highest))] as const
    const passed = this.passedBy(read, read.skipsPartition)
    return this.page({ ...read, isReverse: false }, [span, OVERSIZED], passed)
  }

  private prefixOf(partitionKey: Buffer): string {
    return viewPrefixOf(this.prepared.index.definition, partitionKey)
  }

  /** Returns the term of the cursor's row, or the prefix of its partition. */
  private passedBy({ table, after }: Read, skipsPartition: boolean): string | undefined {
    if (after === undefined) return undefined
    const { partitionKey, place } = parseCursor(table, after)
    return this.prefixOf(partitionKey) + (place && !skipsPartition ? place.toString('latin1') : '')
  }

  private async page(
    read: Read & { readonly isReverse: boolean; readonly partitionRowsMax: number },
    all: readonly TextSpan[],
    passed: string | undefined,
  ): Promise<RowPage> {
    const { table: view, isReverse } = read
    const terms = passed ? spansFrom(all, boundPast(passed, isReverse), isReverse) : all
    // A stale posting may name a row that now lies between the read's tokens and `OVERSIZED`.
    const end = all.findLast((span) => span !== OVERSIZED)?.[1]
    const isWanted = ({ term, clustering }: ViewKey) =>
      term >= terms[0]![0] &&
      term < terms.at(-1)![1] &&
      (term < end! || term === OVERSIZED_TERM) &&
      isInRanges(view.clustering, read.ranges, clustering)
    const rowsMax = Math.min(read.rowsMax, PAGE_ROWS_MAX)
    const { memory } = this.execution
    const page = new ViewPage(rowsMax, isReverse, memory)
    const moved = new ViewPage(rowsMax, isReverse, memory)
    const { id: kept, wholeId: index = kept } = this.prepared.index
    const queue = new PostingQueue(terms, isReverse, rowsMax + 1, memory, (spans, count) =>
      this.ask({ kind: 'view', index, kept, spans, isReverse, count }),
    )
    for (let taken = 0; queue.postings.length > 0 || !queue.isComplete; ) {
      // One posting stays in the queue, for step 4.
      const ready = queue.postings.length - (queue.isComplete ? 0 : 1)
      if (ready <= 0) {
        await queue.fetch()
        continue
      }
      const useful = Math.max(1, rowsMax - page.rows.length, taken - page.rows.length)
      const wave = queue.postings.splice(0, Math.min(ready, useful, this.waves.width))
      const named = new Set(wave.map(([term]) => term))
      const rows = wave.map(([, row]) => row)
      const add = (row: ViewRow) => (named.has(cut(row.key.term)) ? page : moved).add(row)
      if (!(await this.readWave(rows, isWanted, add))) {
        queue.postings.unshift(...wave)
        continue
      }
      taken += wave.length
      for (const row of moved.takeBefore(queue.postings[0]?.[0])) page.add(row)
      const last = page.rows.at(-1)?.key
      if (last?.term === OVERSIZED_TERM) throw this.oversized(page.rows.at(-1)!.tableKey)
      if (last === undefined || cut(last.term) === queue.postings[0]?.[0]) continue
      if (page.isFull || this.execution.isLate?.()) break
      const surplus = page.rows.at(-1 - read.partitionRowsMax)?.key.partitionKey
      if (surplus?.equals(last.partitionKey)) queue.skip(this.prefixOf(surplus))
    }
    queue.release()
    moved.takeBefore()
    return page.finish(view, queue.postings.length > 0 || !queue.isComplete)
  }

  private oversized(tableKey: Buffer): CqlError {
    const { table, view } = this.prepared
    return invalid(
      `The materialized view ${view.name} cannot show a row of ${table.name}, because its partition ` +
        `key in the view would exceed 65535 bytes. Shorten or delete that row; its token in ` +
        `${table.name} is ${tokenOf(tableKey)}.`,
    )
  }

  private async ask(request: ViewRequest): Promise<ViewAnswer[]> {
    const { reader, reading } = this
    const { table, view } = this.prepared
    const answers = await reader.indexes?.ask<ViewAnswer>(table, ALL_TOKENS, request, reading)
    this.execution.onProgress?.()
    if (answers !== undefined) return answers
    throw new CqlError(
      CqlErrorCode.unavailable,
      `The materialized view ${view.keyspace}.${view.name} is still being built: too few replicas ` +
        'have it for this consistency level. `cassio status` shows the progress.',
      { consistency: reading.level, required: 1, received: 0 },
    )
  }

  /** Steps 2 and 3. @returns false if the rows must be read again, in narrower waves. */
  private async readWave(
    rows: readonly string[],
    keeps: (key: ViewKey) => boolean,
    add: (row: ViewRow) => void,
  ): Promise<boolean> {
    await this.pace(rows.length)
    const passing = [...new Set(rows)].filter((row) => this.mayPass(row))
    const groups = groupBy(passing.sort(), partitionOfCandidate)
    const take = ({ partitions, bytes }: RowPage) => {
      this.execution.work?.reset(bytes)
      for (const { partitionKey: tableKey, rows: found } of partitions) {
        this.steps += found.length
        const kept = found.flatMap((row) => {
          const key = this.keyOf(tableKey, row)
          return key !== undefined && keeps(key) ? [{ key, row }] : []
        })
        const share = Math.ceil(bytes / kept.length)
        for (const { key, row } of kept) {
          const id = row.cursor.toString('latin1')
          const keyBytes = key.partitionKey.length + key.place.length + key.term.length + id.length
          add({ key, id, content: row.content, tableKey, bytes: share + keyBytes })
        }
      }
    }
    const firsts = await this.waves.read(groups, (group, execution) =>
      this.readGroup(group, undefined, execution),
    )
    if (firsts === undefined) return false
    for (const page of firsts) take(page)
    // Few groups have further pages.
    for (const [at, { next }] of firsts.entries()) {
      let left = groups[at]!
      for (let after = next; after !== undefined; await this.pace(1)) {
        const passed = after.toString('latin1')
        left = left.filter((row) => isWholeToken(row) || row > passed)
        if (left.length === 0) break
        const page: RowPage = await this.readGroup(left, after, this.reading)
        take(page)
        after = page.next
      }
    }
    return true
  }

  /** Reads a page of a whole token, or of some rows of one partition of the table. */
  private readGroup(
    group: readonly string[],
    after: Buffer | undefined,
    execution: Execution,
  ): RowPage | Promise<RowPage> {
    const limits = { rowsMax: TOKEN_ROWS, partitionRowsMax: Infinity, skipsPartition: false }
    const read = { table: this.prepared.table, ranges: ALL_ROWS, after, ...limits }
    return readCandidates(this.reader, group, read, execution)
  }

  private pace(steps: number): Promise<void> | undefined {
    this.steps += steps
    if (this.steps < TURN_STEPS) return undefined
    this.steps = 0
    this.execution.work?.reset()
    this.execution.onProgress?.()
    return this.execution.pause?.()
  }

  /** Applies the view's `WHERE` to a posting, which spares the read of its row. */
  private mayPass(row: string): boolean {
    if (this.test === undefined || isWholeToken(row)) return true
    const { table } = this.prepared
    const { partitionKey, place } = parseCursor(table, Buffer.from(row, 'latin1'))
    const key = splitPartitionKey(partitionKey, table.partitionKey.length)
    return this.test(key, readClustering(table, { bytes: place!, at: 0 }))
  }

  /** @returns undefined if this row of the table is not in the view. */
  private keyOf(partitionKey: Buffer, { clustering, content }: Row): ViewKey | undefined {
    const { table, index } = this.prepared
    const key = splitPartitionKey(partitionKey, table.partitionKey.length)
    if (this.test?.(key, clustering) === false) return undefined
    const column = table.columnsByNumber.get(index.definition.column.number)!
    if (column.position >= 0) return viewKeyOf(index.definition, [...key, ...clustering])
    const live = content[column.index] as LiveValue | undefined
    // A row's cells may spell its clustering differently, as 1.0 and 1.00. The posting has this one.
    const spelled = (live instanceof CellVersion && live.source.clustering) || clustering
    return live && viewKeyOf(index.definition, [...key, ...spelled, live.value])
  }
}

/** No condition is decided in a view's partition, so SERIAL means a quorum, as in Cassandra. */
function withoutSerial(execution: Execution): Execution {
  const { level } = execution
  if (level !== CqlLevel.SERIAL && level !== CqlLevel.LOCAL_SERIAL) return execution
  return Object.create(execution, { level: { value: CqlLevel.QUORUM } })
}
