/**
 * Reads pages from the store until the collector is full or the rows end. A page of the store may
 * be short or empty, so one page of a result can take many. When the request's time is nearly
 * over, the result's page ends where it is, or behind its first row. A request without pages
 * goes on until a read fails at the deadline, which `Execution.onProgress` may move.
 */
import type { ClusteringRange, PartitionSnapshot, RowPage } from '../../rows'
import { tokenOf } from '../../types'
import type { Execution, RowsResult, TableReader } from '../plan'
import type { TokenRange } from '../where/key-values'
import { badPagingState, type Position } from './paging-state'
import type { Query } from './query'
import { isSameKey, type RowCollector } from './row-collector'

/** The most partitions of an `IN` that are read at the same time. Each may hold a page. */
export const CONCURRENT_READS_MAX = 16
/** How many are read at the same time while nothing is known about their sizes. */
const FIRST_CONCURRENT_READS = 4
/** Fewer partitions are read at the same time if their pages would exceed this size. */
export const AHEAD_BYTES_MAX: number = 4 * 2 ** 20

/** One execution of a query. */
export interface Reading {
  readonly query: Query
  readonly execution: Execution
  readonly reader: TableReader
  readonly ranges: readonly ClusteringRange[]
  readonly collector: RowCollector
  /** Where the previous page has ended. */
  readonly start: Position | undefined
  /** How often this page has begun again, because a partition changed between two of its reads. */
  readonly restarts: number
}

function ignore(): void {}

/** Reads the first pages of the partitions behind the present one. */
class PagesAhead {
  /** The size of the pages that have arrived. */
  bytes = 0
  /** A page is undefined if it was dropped, because the others were too large already. */
  readonly pages: Promise<RowPage | undefined>[] = []

  add(reading: Reading, partitionKey: Buffer): void {
    const { memory } = reading.execution
    const early = readPartition(reading, partitionKey).then((page) => {
      if (this.bytes > AHEAD_BYTES_MAX) return undefined
      this.bytes += page.bytes
      memory?.keep(reading.collector.result.heldBytes + this.bytes)
      return page
    })
    // Its failure counts only if the result needs its rows.
    early.catch(ignore)
    this.pages.push(early)
  }
}

function keep({ collector, execution }: Reading, pageBytes: number): void {
  execution.memory?.keep(collector.result.heldBytes + pageBytes)
}

function readPartition(
  reading: Reading,
  partitionKey: Buffer,
  after?: Buffer,
  snapshot?: PartitionSnapshot,
): Promise<RowPage> {
  const { query, collector, ranges, restarts } = reading
  const { table, isReverse } = query
  const rowsMax = Math.min(collector.rowsToRead(), collector.partitionRowsMax)
  const rowsAhead = collector.rowsAhead()
  const read = {
    table,
    partitionKey,
    ranges,
    isReverse,
    after,
    rowsMax,
    rowsAhead,
    snapshot,
    restarts,
  }
  return reading.reader.readPartition(read, reading.execution)
}

/** Takes the rest of a page of the store whose rows are too dear for one turn. */
async function takeRest(reading: Reading, page: RowPage): Promise<void> {
  const { collector, execution } = reading
  for (let rest: RowPage | undefined = page; rest !== undefined; rest = collector.take(rest)) {
    keep(reading, page.bytes)
    execution.onProgress?.()
    await execution.pause?.()
    if (execution.isLate?.()) collector.endSoon()
  }
}

/** Ends a late page of the result before the next read, whose position the arguments give. */
function beforeNextRead(reading: Reading, key: Buffer | undefined, after: Buffer | undefined) {
  const { collector, execution } = reading
  if (collector.isFull) return
  collector.result.pack()
  execution.onProgress?.()
  if (execution.isLate?.()) collector.endEarly(key, after)
}

/** Reads the partitions in the order of `keys`. */
export async function readKeys(reading: Reading, keys: readonly Buffer[]): Promise<RowsResult> {
  const { query, collector, start } = reading
  let at = 0
  let after = start?.after
  if (start !== undefined) {
    at = keys.findIndex((key) => start.partitionKey && isSameKey(start.partitionKey, key))
    if (at < 0) throw badPagingState()
    if (collector.isPartitionFinished) {
      collector.closePartition()
      after = undefined
      at++
    }
  }
  const ahead = new PagesAhead()
  let pageBytes = 0
  const namesRows = query.where.clustering.prefixLength === query.table.clustering.length
  let expectedRows = Math.min(
    collector.partitionRowsMax,
    namesRows ? reading.ranges.length : collector.rowsToRead() / FIRST_CONCURRENT_READS,
  )
  let rows = 0
  let snapshot: PartitionSnapshot | undefined
  while (at < keys.length && !collector.isFull) {
    const key = keys[at] as Buffer
    const early = after === undefined ? ahead.pages.shift() : undefined
    const next = early ?? readPartition(reading, key, after, snapshot)
    if (after === undefined) {
      const useful = Math.min(collector.rowsToRead() / expectedRows, keys.length - at)
      const reads = Math.min(CONCURRENT_READS_MAX, AHEAD_BYTES_MAX / pageBytes, useful)
      while (ahead.pages.length + 1 < reads) ahead.add(reading, keys[at + ahead.pages.length + 1]!)
    }
    let page: RowPage | undefined = await next
    if (page === undefined) page = await readPartition(reading, key)
    else if (early !== undefined) ahead.bytes -= page.bytes
    pageBytes = Math.max(page.bytes, pageBytes / 2)
    const rest = collector.take(page)
    if (rest !== undefined) await takeRest(reading, rest)
    keep(reading, page.bytes + ahead.bytes)
    if (collector.isFull) break
    const pause = collector.pauseIfDue()
    if (pause !== undefined) await pause
    rows += page.partitions[0]?.rows.length ?? 0
    after = collector.isPartitionFinished ? undefined : page.next
    snapshot = after && page.snapshot
    if (after === undefined) {
      collector.closePartition()
      expectedRows = Math.max(1, rows)
      rows = 0
      at++
    }
    if (at < keys.length) beforeNextRead(reading, keys[at], after)
  }
  return collector.finish(keys[keys.length - 1])
}

/** Reads the partitions of a range of tokens, in the order of their tokens. */
export async function readTokens(reading: Reading, tokens: TokenRange): Promise<RowsResult> {
  const { query, collector, execution, ranges, start } = reading
  const { highest } = tokens
  let { lowest } = tokens
  let after = start?.after
  // A partition that has only static columns has no cursor. The scan begins again at its token.
  let passedKey = after === undefined ? start?.partitionKey : undefined
  if (passedKey !== undefined && tokenOf(passedKey) > lowest) lowest = tokenOf(passedKey)
  let snapshot: PartitionSnapshot | undefined
  while (!collector.isFull && lowest <= highest) {
    const page: RowPage = await reading.reader.readTokens(
      {
        table: query.table,
        lowest,
        highest,
        ranges,
        after,
        skipsPartition: after !== undefined && collector.isPartitionFinished,
        rowsMax: collector.rowsToRead(),
        rowsAhead: collector.rowsAhead(),
        snapshot,
        restarts: reading.restarts,
        partitionRowsMax: collector.partitionRowsMax,
      },
      execution,
    )
    let { partitions } = page
    while (passedKey !== undefined && partitions[0] !== undefined) {
      const key = partitions[0].partitionKey
      if (isBehind(key, passedKey)) {
        passedKey = undefined
      } else {
        collector.skipPartition(key)
        partitions = partitions.slice(1)
      }
    }
    const rest = collector.take(partitions === page.partitions ? page : { ...page, partitions })
    if (rest !== undefined) await takeRest(reading, rest)
    keep(reading, page.bytes)
    after = page.next
    snapshot = page.snapshot
    if (after === undefined) break
    const pause = collector.pauseIfDue()
    if (pause !== undefined) await pause
    beforeNextRead(reading, page.openPartitionKey, after)
  }
  return collector.finish(undefined)
}

/** Partitions are ordered by their tokens, then by the lengths and bytes of their keys. */
function isBehind(key: Buffer, other: Buffer): boolean {
  const distance = tokenOf(key) - tokenOf(other)
  return distance === 0n ? (key.length - other.length || key.compare(other)) > 0 : distance > 0n
}
