import { COLOCATED_TOKEN_AT, sumOf } from '@cassiopeia/protocol'
import {
  BEHIND_PARTS,
  BEHIND_SUFFIX,
  type CandidatesAnswer,
  isWholeToken,
  keyWithin,
  mergeCandidates,
  type PartitionRead,
  type PartitionRows,
  type Predicate,
  parseCursor,
  partitionPrefix,
  type RowPage,
  TOKEN_BYTES,
  type TokenRead,
  WHOLE_TOKEN_BYTES,
} from '../../rows'
import { tokenOf } from '../../types'
import type { Execution, IndexAccess, TableReader } from '../plan'
import type { PreparedPredicate } from '../where/predicates'
import {
  EMPTY_PAGE,
  partitionOfCandidate,
  readCandidates,
  textOfToken,
  tokenOfCandidate,
} from './candidate-rows'
import { AHEAD_BYTES_MAX, CONCURRENT_READS_MAX } from './read-pages'

/** Scanning a row costs about as much as walking this many postings. */
const ROW_POSTINGS = 8
/** A look-up walks at most this many postings of a range, which takes about a second. */
const BUDGET_MAX = 2 ** 20
/** A node's own store answers without a turn of the event loop, so the reader pauses itself. */
const TURN_READS = 256

/**
 * Returns the same pages as another reader, but leaves out rows that cannot pass the query's
 * filter. It serves one attempt at one page of a result.
 *
 * 1. Ask the replicas for the candidates behind the cursor. Each request doubles the budget.
 * 2. Read the candidates in *waves* of concurrent reads. Each wave is a page.
 * 3. If the replicas have declined, scan about as long as they have searched, and ask again. So a
 *    range costs only a few times as much as the cheaper of the two ways.
 *
 * Order and cursors are those of a scan, so a query may change between both ways at any row.
 */
export class IndexedReader implements TableReader {
  private readonly predicates: readonly Predicate[]
  private budget: number
  /** The candidates that are still to be read, the last one first. */
  private queue: string[] = []
  /** Each matching row below this bound was returned, or is in the queue. */
  private frontier = ''
  private width: number
  private reads = 0
  /** Step 3. It is infinite if no index is built. */
  private rowsToScan = 0
  private hasReadPartition = false

  constructor(
    private readonly reader: TableReader,
    private readonly indexes: IndexAccess,
    prepared: readonly PreparedPredicate[],
    private readonly execution: Execution,
    limit: number,
  ) {
    this.predicates = prepared.map(({ bind }) => bind(execution))
    this.budget = indexes.firstBudget * (prepared[0]!.isRange ? ROW_POSTINGS : 1)
    this.width = Math.min(limit, CONCURRENT_READS_MAX)
  }

  readTokens(read: TokenRead): Promise<RowPage> {
    const to = textOfToken(read.highest) + BEHIND_SUFFIX
    const scan = (rowsMax: number, lowest: bigint) =>
      this.reader.readTokens({ ...read, lowest, rowsMax }, this.execution)
    return this.page(read, textOfToken(read.lowest), to, scan, false)
  }

  /** Most partitions are small, so the first page is read without the index. */
  readPartition(read: PartitionRead): Promise<RowPage> {
    const { table, partitionKey } = read
    const scan = (rowsMax: number) =>
      this.reader.readPartition({ ...read, rowsMax, rowsAhead: 0 }, this.execution)
    if (!this.hasReadPartition) {
      this.hasReadPartition = true
      return scan(Math.min(read.rowsMax, 2 * this.indexes.firstBudget))
    }
    const token = tokenOf(partitionKey)
    const prefix = partitionPrefix(table, partitionKey).toString('latin1', COLOCATED_TOKEN_AT)
    const rest = {
      lowest: token,
      highest: token,
      skipsPartition: false,
      partitionRowsMax: Infinity,
    }
    return this.page({ ...read, ...rest }, prefix, prefix + BEHIND_SUFFIX, scan, true)
  }

  private async page(
    read: TokenRead,
    lowest: string,
    to: string,
    scan: (rowsMax: number, lowest: bigint) => Promise<RowPage>,
    isOnePartition: boolean,
  ): Promise<RowPage> {
    const { execution, predicates } = this
    this.skipTo(lowest)
    if (read.after !== undefined) {
      parseCursor(read.table, read.after)
      const after = read.after.toString('latin1')
      this.skipTo((read.skipsPartition ? partitionOfCandidate(after) : after) + BEHIND_SUFFIX)
    }
    for (let round = 0; this.queue.length > 0 || this.frontier < to; round += 1) {
      if (round > 1) execution.onProgress?.()
      if (this.reads >= TURN_READS) {
        this.reads = 0
        await execution.pause?.()
      }
      if (this.queue.length > 0) {
        // A token may have several partitions.
        if (isOnePartition && isWholeToken(this.queue[0]!)) return scan(read.rowsMax, read.lowest)
        const page = await this.wave(read, to)
        if (page !== undefined) return page
        continue
      }
      const { frontier: from, budget } = this
      const tokens = { lowest: tokenOfCandidate(from), highest: read.highest }
      if (this.rowsToScan > 0) {
        const page = await scan(Math.min(read.rowsMax, this.rowsToScan), tokens.lowest)
        this.rowsToScan -=
          sumOf(page.partitions, ({ rows }) => rows.length + 1) + page.hiddenCells + 1
        return page
      }
      const request = { kind: 'candidates', predicates, from, to, budget } as const
      const answers = await this.indexes.ask<CandidatesAnswer>(
        read.table,
        tokens,
        request,
        execution,
      )
      this.budget = Math.min(BUDGET_MAX, 2 * budget)
      const found = answers && mergeCandidates(answers)
      if (found === undefined) {
        this.rowsToScan = answers ? Math.ceil(budget / ROW_POSTINGS) : Infinity
        continue
      }
      this.queue = found.rows.toReversed()
      this.frontier = found.frontier
    }
    return EMPTY_PAGE
  }

  /** Forgets the rows below a bound. */
  private skipTo(bound: string): void {
    const { queue } = this
    while (queue.length > 0 && endOf(queue.at(-1)!) <= bound) queue.pop()
    if (bound > this.frontier) this.frontier = bound
  }

  /** Step 2. @returns undefined if the wave has found neither a row nor a cursor. */
  private async wave(read: TokenRead, to: string): Promise<RowPage | undefined> {
    const { execution, reader } = this
    const groups = this.nextGroups(read.rowsMax)
    this.reads += groups.length
    const open = read.snapshot && partitionOfCandidate(read.after!.toString('latin1'))
    const fresh = { ...read, snapshot: undefined }
    let bytes = 0
    const pages = await Promise.all(
      groups.map(async (group) => {
        const continues = open && (isWholeToken(group[0]!) || group[0]!.startsWith(open))
        const found = readCandidates(reader, group, continues ? read : fresh, execution)
        const page = 'then' in found ? await found : found
        bytes += page.bytes
        execution.memory?.charge(page.bytes)
        return page
      }),
    )
    // From here on, the plan counts what it keeps of the page.
    execution.memory?.charge(-bytes)
    const fitting = Math.ceil((groups.length * AHEAD_BYTES_MAX) / (bytes + 1))
    this.width = Math.min(2 * this.width, CONCURRENT_READS_MAX, fitting)
    const partitions: PartitionRows[] = []
    for (const page of pages) {
      partitions.push(...page.partitions)
      if (page.next === undefined) continue
      // The later pages are dropped, and their candidates stay in the queue.
      this.width = 1
      return { ...page, partitions, bytes }
    }
    const last = groups.at(-1)!.at(-1)!
    this.skipTo(endOf(last))
    const page = { ...EMPTY_PAGE, partitions, bytes }
    if (this.queue.length === 0 && this.frontier >= to) return page
    if (!isWholeToken(last)) {
      const next = Buffer.from(last, 'latin1')
      const openPartitionKey = next.subarray(WHOLE_TOKEN_BYTES, partitionOfCandidate(last).length)
      return { ...page, next, openPartitionKey }
    }
    if (partitions.length === 0) return undefined
    const prefix = partitionPrefix(read.table, partitions.at(-1)!.partitionKey)
    return { ...page, next: keyWithin(prefix, BEHIND_PARTS).subarray(COLOCATED_TOKEN_AT) }
  }

  /** Divides the next candidates by their CQL partitions, so that each is read at one moment. */
  private nextGroups(rowsMax: number): string[][] {
    const { queue } = this
    const groups: string[][] = []
    let partition: string | undefined
    for (let at = queue.length - 1; at >= Math.max(0, queue.length - rowsMax); at -= 1) {
      const row = queue[at]!
      if (partition === undefined || !row.startsWith(partition)) {
        if (groups.length === this.width) break
        partition = partitionOfCandidate(row)
        groups.push([])
      }
      groups.at(-1)!.push(row)
    }
    return groups
  }
}

/** Returns the bound behind all rows of a candidate. */
function endOf(candidate: string): string {
  if (!isWholeToken(candidate)) return candidate + BEHIND_SUFFIX
  // A look-up from a bound within the token would return the whole token again.
  const token = tokenOfCandidate(candidate)
  const isLast = BigInt.asIntN(64, token + 1n) < token
  return isLast ? candidate.slice(0, TOKEN_BYTES) + BEHIND_SUFFIX : textOfToken(token + 1n)
}
