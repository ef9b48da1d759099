import { COLOCATED_TOKEN_AT } from '@cassiopeia/protocol'
import { CqlError, CqlErrorCode } from '../../common/errors'
import {
  BEHIND_PARTS,
  BEHIND_SUFFIX,
  type CandidatesAnswer,
  isWholeToken,
  KeyPart,
  keyWithin,
  mergeCandidates,
  type PartitionRead,
  type PartitionRows,
  type Predicate,
  parseCursor,
  partitionPrefix,
  placeOfRow,
  type RowPage,
  TOKEN_BYTES,
  type TokenRead,
  WHOLE_TOKEN_BYTES,
} from '../../rows'
import { tokenOf } from '../../types'
import type { Execution, IndexAccess, TableReader } from '../plan'
import { ALL_ROWS } from '../where/clustering-ranges'
import type { PreparedPredicate } from '../where/predicates'
import {
  EMPTY_PAGE,
  partitionOfCandidate,
  readCandidates,
  textOfToken,
  tokenOfCandidate,
} from './candidate-rows'
import { Waves } from './waves'

/** Scanning a row costs about as much as walking this many postings. */
const ROW_POSTINGS = 8
/** A larger row counts as several in a scan. */
const ROW_BYTES = 1024
/** A look-up walks at most this many postings of a range, which takes about a second. */
const BUDGET_MAX = 2 ** 20
/** Beside an equality, a larger range costs more than the rows of one answer that it could save. */
const EQUALITY_BUDGET_MAX = 2 ** 14
/** Reading a candidate by its key costs about as much as scanning this many rows. */
const CANDIDATE_ROWS = 4
/** A candidate's request and answer cost about this many bytes beside its row. */
const CANDIDATE_BYTES = 256
/** A node's own store answers without a turn of the event loop, so the reader pauses itself. */
const TURN_READS = 256

/**
 * Returns the same pages as another reader, but leaves out rows that cannot pass the query's
 * filter. It serves one attempt at one page of a result.
 *
 * 1. Ask the replicas for the candidates behind the cursor.
 * 2. Read the candidates in `Waves` of concurrent reads. Each wave is a page.
 * 3. Replicas walk a whole range for each request, or decline it. So scan about as long as they
 *    have searched before the next request, and double a budget that was too small. A range then
 *    costs only a few times as much as the cheaper of the two ways.
 * 4. A scan needs far fewer round trips than waves do. So try one after many reads, and go on
 *    scanning while the candidates are dense. Otherwise double the reads before the next trial.
 *    The rows between the candidates may be large, so the first trial is short, and all end once
 *    a scan costs far more bytes than waves do.
 *
 * A page may have up to twice `rowsMax` rows, so that it need not end within a CQL partition.
 * Order and cursors are those of a scan, so a query may change between both ways at any row.
 */
export class IndexedReader implements TableReader {
  private readonly predicates: readonly Predicate[]
  private readonly hasEquality: boolean
  private budget: number
  /** The candidates that are still to be read, the last one first. */
  private queue: string[] = []
  /** Each matching row below this bound was returned, or is in the queue. */
  private frontier = ''
  private readonly waves: Waves
  private reads = 0
  /** Step 3. It is infinite if no index is built. */
  private rowsToScan = 0
  /** Step 3. The first scan reads no more rows than the query wants, because they may be large. */
  private scanRowsMax: number
  private isLarge = false
  /** Step 4. The reads of all waves, and their number at which a scan is tried. */
  private allReads = 0
  private trialReads: number
  private allBytes = 0
  private hasTried = false
  /** Step 4. The last scan has paid if it has left at most this many candidates in the queue. */
  private leftMax = Infinity

  constructor(
    private readonly reader: TableReader,
    readonly indexes: IndexAccess,
    prepared: readonly PreparedPredicate[],
    private readonly execution: Execution,
    limit: number,
  ) {
    this.predicates = prepared.map(({ bind }) => bind(execution))
    this.hasEquality = !prepared[0]!.isRange
    this.budget = indexes.firstBudget * (this.hasEquality ? 1 : ROW_POSTINGS)
    this.trialReads = CANDIDATE_ROWS * indexes.firstBudget
    this.scanRowsMax = limit
    this.waves = new Waves(execution, limit)
  }

  readTokens(read: TokenRead): Promise<RowPage> {
    const to = textOfToken(read.highest) + BEHIND_SUFFIX
    // A scan that returns a part of each partition takes the wide ones one after the other.
    const isCapped = read.partitionRowsMax !== Infinity && read.table.clustering.length > 0
    if (isCapped || read.ranges !== ALL_ROWS) this.trialReads = Infinity
    const scan = (part: TokenRead) => this.reader.readTokens(part, this.execution)
    return this.page(read, textOfToken(read.lowest), to, scan, false)
  }

  /** Most partitions are small, and are read without the index. */
  async readPartition(read: PartitionRead): Promise<RowPage> {
    const { reader, execution } = this
    const { table, partitionKey, ranges } = read
    if (!this.isLarge) {
      const rowsMax = Math.min(read.rowsMax, 2 * this.indexes.firstBudget)
      const page = await reader.readPartition({ ...read, rowsMax, rowsAhead: 0 }, execution)
      if (page.next === undefined) return page
      this.isLarge = true
    }
    const scan = ({ rowsMax, snapshot }: TokenRead) =>
      reader.readPartition({ ...read, rowsMax, snapshot }, execution)
    const token = tokenOf(partitionKey)
    const rows = keyWithin(partitionPrefix(table, partitionKey), KeyPart.rows)
    const textOf = (values: readonly Buffer[]) =>
      Buffer.concat([rows, placeOfRow(table, values)]).toString('latin1', COLOCATED_TOKEN_AT)
    const to = textOf(ranges.at(-1)!.end) + BEHIND_SUFFIX
    const rest = {
      lowest: token,
      highest: token,
      skipsPartition: false,
      partitionRowsMax: Infinity,
    }
    return this.page({ ...read, ...rest }, textOf(ranges[0]!.start), to, scan, true)
  }

  private async page(
    read: TokenRead,
    lowest: string,
    to: string,
    scan: (read: TokenRead) => Promise<RowPage>,
    isOnePartition: boolean,
  ): Promise<RowPage> {
    const { execution } = this
    this.skipTo(lowest)
    if (read.after !== undefined) {
      parseCursor(read.table, read.after)
      const after = read.after.toString('latin1')
      this.skipTo((read.skipsPartition ? partitionOfCandidate(after) : after) + BEHIND_SUFFIX)
    }
    if (this.queue.length > this.leftMax) {
      this.trialReads = Math.max(this.trialReads, 2 * this.allReads)
    }
    this.leftMax = Infinity
    for (let pass = 0; this.queue.length > 0 || this.frontier < to; pass += 1) {
      if (pass > 1) execution.onProgress?.()
      if (this.reads >= TURN_READS) {
        this.reads = 0
        await execution.pause?.()
      }
      const first = this.queue.at(-1)
      if (first !== undefined && (this.queue.length >= read.rowsMax || !this.isCut(first, to))) {
        // A token may have several partitions.
        if (isOnePartition && isWholeToken(first)) return scan(read)
        if (this.allReads >= this.trialReads && this.queue.length >= this.indexes.firstBudget) {
          const wanted = this.hasTried
            ? CANDIDATE_ROWS * this.queue.length
            : this.indexes.firstBudget / 2
          const rowsMax = Math.min(read.rowsMax, Math.ceil(wanted))
          this.hasTried = true
          this.leftMax = this.queue.length - rowsMax / CANDIDATE_ROWS
          try {
            const page = await scan({ ...read, rowsMax, lowest: tokenOfCandidate(first) })
            const candidateBytes = CANDIDATE_BYTES + this.allBytes / this.allReads
            if (page.bytes / rowsMax > CANDIDATE_ROWS * candidateBytes) this.trialReads = Infinity
            return page
          } catch (error) {
            if (!(error instanceof CqlError) || error.code !== CqlErrorCode.invalid) throw error
            // A row is too large, but may be no candidate. The snapshot has dropped its cells.
            this.trialReads = Infinity
            this.leftMax = Infinity
            return this.page({ ...read, snapshot: undefined }, lowest, to, scan, isOnePartition)
          }
        }
        const page = await this.wave(read, to)
        if (page !== undefined) return page
        continue
      }
      // Only a read yields a cursor, at which a late page can end.
      if (pass > 1 && execution.isLate?.()) this.rowsToScan ||= 1
      if (this.rowsToScan > 0 && this.queue.length === 0) {
        const rowsMax = Math.min(read.rowsMax, this.rowsToScan, this.scanRowsMax)
        this.scanRowsMax = Infinity
        const page = await scan({ ...read, rowsMax, lowest: tokenOfCandidate(this.frontier) })
        const cost = Math.max(rowsMax, Math.floor(page.bytes / ROW_BYTES))
        this.rowsToScan = Math.max(0, this.rowsToScan - cost)
        return page
      }
      await this.ask(read, to)
    }
    return EMPTY_PAGE
  }

  /** Steps 1 and 3. */
  private async ask({ table, highest }: TokenRead, to: string): Promise<void> {
    const { frontier: from, budget, predicates, hasEquality } = this
    const tokens = { lowest: tokenOfCandidate(from), highest }
    const request = { kind: 'candidates', predicates, from, to, budget } as const
    const answers = await this.indexes.ask<CandidatesAnswer>(table, tokens, request, this.execution)
    const found = answers && mergeCandidates(answers)
    if (found === undefined || (hasEquality && budget < EQUALITY_BUDGET_MAX)) {
      this.budget = Math.min(BUDGET_MAX, 2 * budget)
    }
    if (found === undefined || !hasEquality) {
      this.rowsToScan = answers ? Math.ceil(budget / ROW_POSTINGS) : Infinity
    }
    if (found === undefined) return
    // A candidate below `from` is the whole token, which includes the rows in the queue.
    this.queue = found.rows.toReversed().concat(found.rows[0]! < from ? [] : this.queue)
    this.frontier = found.frontier
  }

  /** Whether the replicas should name more rows of a candidate's partition before it is read. */
  private isCut(candidate: string, to: string): boolean {
    const { frontier } = this
    return (
      this.rowsToScan === 0 && frontier < to && frontier.startsWith(partitionOfCandidate(candidate))
    )
  }

  /** Forgets the rows below a bound. */
  private skipTo(bound: string): void {
    const { queue } = this
    while (queue.length > 0 && endOf(queue.at(-1)!) <= bound) queue.pop()
    if (bound > this.frontier) this.frontier = bound
  }

  /** Step 2. @returns undefined if the wave has found neither a row nor a cursor. */
  private async wave(read: TokenRead, to: string): Promise<RowPage | undefined> {
    const groups = this.nextGroups(read.rowsMax, to)
    this.reads += groups.length
    this.allReads += groups.length
    const open = read.snapshot && partitionOfCandidate(read.after!.toString('latin1'))
    const fresh = { ...read, snapshot: undefined }
    const pages = await this.waves.read(groups, (group, execution) => {
      const continues = open && (isWholeToken(group[0]!) || group[0]!.startsWith(open))
      return readCandidates(this.reader, group, continues ? read : fresh, execution)
    })
    if (pages === undefined) return undefined
    const bytes = pages.reduce((sum, page) => sum + page.bytes, 0)
    this.allBytes += bytes
    const partitions: PartitionRows[] = []
    for (const page of pages) {
      partitions.push(...page.partitions)
      if (page.next === undefined) continue
      // The later pages are dropped, and their candidates stay in the queue.
      this.waves.width = 1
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
  private nextGroups(rowsMax: number, to: string): string[][] {
    const { queue } = this
    const groups: string[][] = []
    let partition: string | undefined
    for (let at = queue.length - 1; at >= 0 && groups.at(-1)?.length !== rowsMax; at -= 1) {
      const row = queue[at]!
      if (partition === undefined || !row.startsWith(partition)) {
        const isFull = groups.length === this.waves.width || queue.length - at > rowsMax
        if (isFull || (groups.length > 0 && this.isCut(row, to))) break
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
