import { invalid } from '../../common/errors'
import {
  type ClusteringRange,
  checkedPoint,
  type NearestAnswer,
  type NearestRequest,
  type Neighbour,
  type RowPage,
  SnapshotChanged,
  type TokenRead,
} from '../../rows'
import { tokenOf } from '../../types'
import type { CqlLevel, Execution, RowsResult, TableReader } from '../plan'
import type { TokenRange } from '../where/key-values'
import { BestRows } from './best-rows'
import { readCandidates, tokenOfCandidate } from './candidate-rows'
import type { Query } from './query'
import { Waves } from './waves'

/** The candidates of one answer. They take at most about 2 MiB. */
const COUNT_MAX = 4_096
/** After this many candidates, the scores that postings cannot tell apart count as equal. */
const TIES_FROM = 256
/** The ordinary read of a partition advances by this many rows for each candidate of a pass. */
const ROWS_PER_CANDIDATE = 4
const PAGE_ROWS = 1_024

export interface NearestReading {
  readonly query: Query
  readonly execution: Execution
  readonly reader: TableReader
  /** Returns a reader that may leave out rows which the filter would refuse. */
  readonly filteringReader: () => TableReader
  readonly ranges: readonly ClusteringRange[]
  /** A partition key, or else a range of tokens. */
  readonly within: Buffer | TokenRange
  readonly limit: number
  /** The consistency level at which the replicas are asked for candidates. */
  readonly searchLevel: CqlLevel
}

/** Reads and takes the next page of some rows. @returns whether further pages follow. */
type NextPage = (rowsMax: number) => Promise<boolean>

export async function readNearest(reading: NearestReading): Promise<RowsResult> {
  for (let restarts = 0; ; restarts += 1) {
    try {
      return await new NearestSearch(reading, restarts).run()
    } catch (error) {
      if (!(error instanceof SnapshotChanged)) throw error
    }
  }
}

/**
 * Executes `ORDER BY … ANN OF`. All rows come from ordinary reads, and are ranked exactly.
 *
 * 1. With a partition key, read some of the partition's rows. If they end, the result is exact.
 * 2. Ask the replicas for a few more candidates than the `LIMIT`.
 * 3. Read the candidates, the best first, while they may still enter the result.
 * 4. If a row that a replica has left out may enter it too, repeat with four times as many, or
 *    from `COUNT_MAX` on with the next ones.
 * 5. If matches are scarce, or the index is not built, read all rows that the filter may pass.
 */
class NearestSearch {
  private readonly vector: Buffer
  private readonly best: BestRows
  private readonly key: Buffer | undefined
  private readonly tokens: TokenRange
  private readonly waves: Waves
  private readonly seen = new Set<string>()

  constructor(
    private readonly reading: NearestReading,
    private readonly restarts: number,
  ) {
    const { query, execution, within, limit } = reading
    const { index, column, vector } = query.nearest!
    const value = vector(execution)
    if (!value) throw invalid(`Invalid null or unset value for ANN OF on column ${column.name}`)
    this.vector = value
    this.waves = new Waves(execution)
    this.best = new BestRows(query, execution, checkedPoint(index.definition, value), limit)
    this.key = 'lowest' in within ? undefined : within
    this.tokens =
      'lowest' in within ? within : { lowest: tokenOf(within), highest: tokenOf(within) }
  }

  async run(): Promise<RowsResult> {
    const { ranges } = this.reading
    if (ranges.length > 0 && this.tokens.lowest <= this.tokens.highest) await this.search()
    return this.best.finish()
  }

  private async search(): Promise<void> {
    const { execution, limit, filteringReader } = this.reading
    const { key } = this
    const reader = filteringReader()
    const readOn = this.pagesOf((read) =>
      key === undefined
        ? reader.readTokens(read, execution)
        : reader.readPartition({ ...read, partitionKey: key, isReverse: false }, execution),
    )
    let below: number | null = null
    for (let count = limit + 2 + (limit >> 2); ; count = Math.min(4 * count, COUNT_MAX)) {
      if (key !== undefined && !(await readOn(ROWS_PER_CANDIDATE * count))) return
      const lists = await this.ask(count, below)
      if (lists === undefined) break
      await this.readBest(lists.flat())
      const lasts = lists.filter(({ length }) => length >= count).map((list) => list.at(-1)!)
      const { floor } = this.best
      // `below` may have skipped rows with equal scores.
      if (below !== null && lasts.length === 0) break
      if (lasts.every(([, lower, upper]) => floor >= (count < TIES_FROM ? upper : lower))) return
      if (count === COUNT_MAX) below = Math.max(...lasts.map(([, , upper]) => upper))
      execution.onProgress?.()
    }
    while (await readOn(PAGE_ROWS)) execution.onProgress?.()
  }

  /** Step 2. @returns undefined if the replicas cannot help. */
  private async ask(
    count: number,
    below: number | null,
  ): Promise<(readonly Neighbour[])[] | undefined> {
    const { query, execution, reader, searchLevel } = this.reading
    const { tokens, vector } = this
    const topOf = (token: bigint) => Number(token >> 32n) + 2 ** 31
    for (let waits = false; reader.indexes?.servesFilters; waits = true) {
      const request: NearestRequest = {
        kind: 'nearest',
        index: query.nearest!.index.id,
        vector,
        count,
        below,
        predicates: query.where.predicates.map(({ bind }) => bind(execution)),
        tokens: [topOf(tokens.lowest), topOf(tokens.highest)],
        isRepeat: this.seen.size > 0,
        waits,
      }
      const asking = { level: searchLevel, deadlineMs: execution.deadlineMs }
      const lists = await reader.indexes.ask<NearestAnswer>(query.table, tokens, request, asking)
      if (lists?.every((list) => typeof list !== 'string')) return lists
      if (lists === undefined ? waits : lists.includes('scarce')) break
      execution.onProgress?.()
    }
    return undefined
  }

  /** Step 3. */
  private async readBest(neighbours: readonly Neighbour[]): Promise<void> {
    const { execution, reader, limit } = this.reading
    const { seen, best, tokens, waves } = this
    const isWithin = (row: string) =>
      tokenOfCandidate(row) >= tokens.lowest && tokenOfCandidate(row) <= tokens.highest
    const queue = neighbours.filter(([row]) => !seen.has(row)).sort((a, b) => b[2] - a[2])
    for (;;) {
      const width = Math.min(waves.width, Math.max(limit, seen.size))
      const wave = queue.slice(0, width).filter(([, , upper]) => upper > best.floor)
      if (wave.length === 0) return
      const rows = wave.map(([row]) => row).filter(isWithin)
      const firsts = await waves.read(rows, (row, given) =>
        readCandidates(reader, [row], this.readAfter(undefined, PAGE_ROWS), given),
      )
      if (firsts === undefined) continue
      for (const [row] of queue.splice(0, wave.length)) seen.add(row)
      for (const [at, first] of firsts.entries()) {
        const readOn = this.pagesOf((read) =>
          read.after === undefined ? first : readCandidates(reader, [rows[at]!], read, execution),
        )
        while (await readOn(PAGE_ROWS)) execution.onProgress?.()
      }
    }
  }

  private readAfter(last: RowPage | undefined, rowsMax: number): TokenRead {
    return {
      table: this.reading.query.table,
      lowest: this.tokens.lowest,
      highest: this.tokens.highest,
      ranges: this.reading.ranges,
      after: last?.next,
      snapshot: last?.snapshot,
      restarts: this.restarts,
      rowsMax,
      skipsPartition: false,
      partitionRowsMax: Infinity,
    }
  }

  private pagesOf(readPage: (read: TokenRead) => RowPage | Promise<RowPage>): NextPage {
    const { execution } = this.reading
    const { key } = this
    let last: RowPage | undefined
    /** The latest partition that has had rows. */
    let filled: Buffer | undefined
    return async (rowsMax) => {
      const page = await readPage(this.readAfter(last, rowsMax))
      // Static columns count as a row only if their partition has none on any page.
      const open = page.next && (key ?? page.openPartitionKey)
      const partitions = page.partitions.filter(({ partitionKey, rows }) => {
        if (rows.length > 0) filled = partitionKey
        else if (filled?.equals(partitionKey) || open?.equals(partitionKey)) return false
        return key?.equals(partitionKey) ?? true
      })
      execution.memory?.charge(page.bytes)
      await this.best.take(partitions, page.bytes)
      execution.memory?.charge(-page.bytes)
      last = page
      return page.next !== undefined
    }
  }
}
