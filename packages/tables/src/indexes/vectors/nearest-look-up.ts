import {
  checkedPoint,
  dotOf,
  marginOf,
  type NearestAnswer,
  type NearestRequest,
  type Neighbour,
  readPostedPoint,
  scoreOf,
  scratchPointOf,
  type VectorIndex,
} from '@cassiopeia/cql'
import { cellSize, copyOf } from '@cassiopeia/protocol'
import type { LookUp } from '../look-up'
import type { StoredIndex } from '../stored-index'
import { rowAtOf, rowEndOf, rowOfPosting } from '../walk'
import type { LoadedCodes } from './loaded-codes'
import { HASHES, hashOfRow, keyOfHash, readPostings } from './posting-keys'
import { type RowFilter, SET_ROWS_MAX } from './row-filter'
import { TopScores } from './top-scores'

/** The first scan keeps this many codes for each wanted row. Each further one keeps 8 times more. */
const CODES_PER_ROW = 12
const WIDTH_MAX = 2 ** 16
/** Beyond this many postings, vectors that their codes cannot tell apart are not worth the time. */
const RANKED_MAX = 16_384
/** The postings that are read at the same time. */
const BATCH = 16
/** The probes for one wanted row of each match cost about as much as walking this many postings. */
const PROBE_POSTINGS = 16
/** The work for a page of codes, and for reading a posting by its key, in cells of a walk. */
const PAGE_CELLS = 16
const READ_CELLS = 8
/** The cleaner gets at most this many postings of a repeated request. */
const SUSPECTS_MAX = 512
/** The kernel computes in floats, whose underflow can lower a score by at most this much. */
const UNDERFLOW = 2 ** -126

/**
 * Finds a replica's best candidates for one request:
 *
 * 1. Scan all codes, and keep the best ones that the filter admits. Their scores are optimistic.
 * 2. In that order, probe the filter, and rank the postings. Stop at the first code whose score is
 *    below those of the wanted number of postings. So data that codes describe badly costs time
 *    instead of recall. If the kept codes run out before, scan again for more.
 * 3. Rank all postings that have no code.
 */
export class NearestLookUp {
  private readonly space: VectorIndex
  private readonly query: Float64Array
  private readonly queryLength: number
  private readonly best: TopScores
  private readonly neighbours: Neighbour[] = []
  /** The highest score with which each row has entered `best`. */
  private readonly entered = new Map<string, number>()
  private readonly tried = new Set<number>()
  private readonly suspects: Buffer[] = []
  private ranked = 0

  constructor(
    private readonly lookUp: LookUp,
    private readonly index: StoredIndex,
    private readonly request: NearestRequest,
    private readonly filter: RowFilter,
    private readonly codes: LoadedCodes | undefined,
  ) {
    this.space = index.definition as VectorIndex
    this.query = checkedPoint(this.space, request.vector)
    this.queryLength = Math.sqrt(dotOf(this.query, this.query))
    this.best = new TopScores(request.count)
  }

  async run(): Promise<NearestAnswer> {
    const { codes, index, lookUp, filter } = this
    if (codes !== undefined && !(await this.searchCodes(codes))) return 'scarce'
    const covered = codes?.covered ?? 0
    if (covered < HASHES) {
      await filter.collect(codes ? SET_ROWS_MAX : PROBE_POSTINGS * this.request.count)
      const visit = (cells: Buffer, at: number) => {
        const rowAt = rowAtOf(cells, at)
        const rowHash = hashOfRow(cells, rowAt, rowEndOf(cells, at))
        if (filter.admits(cells.readInt32BE(rowAt), rowHash)) this.rank(cells, at)
        return true
      }
      await lookUp.walk(index, [{ lower: keyOfHash(index, covered), upper: undefined, visit }])
    }
    if (this.suspects.length > 0) lookUp.cleaner.suspectPostings(index, this.suspects)
    return Array.from(this.best.finish().items, (at) => this.neighbours[at]!)
  }

  /** Steps 1 and 2. @returns false if the widest scan has not found enough rows. */
  private async searchCodes(codes: LoadedCodes): Promise<boolean> {
    const { filter, lookUp } = this
    const { table } = codes
    const query = table.coder.prepare(this.query)
    for (let rows = this.request.count; ; rows *= 8) {
      const isLast = CODES_PER_ROW * rows >= WIDTH_MAX
      // A set of m rows costs m, and probes cost PROBE_POSTINGS * rows * size / m.
      await filter.collect(isLast ? SET_ROWS_MAX : Math.sqrt(PROBE_POSTINGS * rows * table.size))
      filter.chooseFewTokens(table.size)
      const rarity = filter.probes.reduce(
        (all, { postings }) => all * Math.max(1, table.size / (postings + 1)),
        1,
      )
      const width = Math.min(
        Math.ceil(CODES_PER_ROW * rows * Math.max(1, rarity / 2)),
        WIDTH_MAX,
        table.size + 1,
      )
      const top = new TopScores(width)
      for (let page = 0; page < table.pages; page++) {
        table.scan(page, query, filter, top)
        const pause = lookUp.pace(PAGE_CELLS)
        if (pause !== undefined) await pause
      }
      const { items, scores } = top.finish()
      for (let at = 0; at < items.length; at += BATCH) {
        const { floor } = this.best
        if (scores[at]! + query.shift + UNDERFLOW <= floor) return true
        if (this.ranked >= RANKED_MAX && floor > -Infinity) return true
        await this.trySlots(codes, items.subarray(at, at + BATCH))
      }
      if (items.length < width) return true
      if (isLast) return this.best.floor > -Infinity
    }
  }

  private async trySlots(codes: LoadedCodes, slots: Int32Array): Promise<void> {
    const { lookUp, tried } = this
    const fresh: Buffer[] = []
    for (const slot of slots) {
      const key = tried.has(slot) ? undefined : codes.table.keyOf(slot)
      if (key !== undefined) fresh.push(key)
      tried.add(slot)
    }
    const keys = await this.filter.probe(fresh)
    const found = await readPostings(lookUp.parts.store, this.index, keys, this.rank)
    // A refused write leaves a code without a posting.
    if (found.includes(false)) void codes.onRemoved(keys.filter((_, at) => !found[at]))
    await lookUp.pace(READ_CELLS * fresh.length)
  }

  private readonly rank = (cells: Buffer, at: number): void => {
    const { space, best, suspects } = this
    const point = scratchPointOf(space)
    const unit = readPostedPoint(cells, rowEndOf(cells, at) + 1, point)
    const score = scoreOf(space, this.query, point)
    const margin = marginOf(space, this.queryLength, score, unit)
    const upper = score + margin
    this.lookUp.parts.turns.count(point.length >> 8)
    if (upper >= (this.request.below ?? Infinity)) return
    this.ranked += 1
    if (upper <= best.floor) return
    if (this.request.isRepeat && suspects.length < SUSPECTS_MAX) {
      suspects.push(copyOf(cells, at, at + cellSize(cells, at)))
    }
    const row = rowOfPosting(cells, at)
    if (upper <= (this.entered.get(row) ?? -Infinity)) return
    this.entered.set(row, upper)
    best.add(this.neighbours.push([row, score - 3 * margin, upper]) - 1, upper)
  }
}
