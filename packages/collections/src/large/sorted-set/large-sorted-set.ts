import { formatScore } from '@cassiopeia/protocol'
import type { Span } from '../../arguments'
import { seededUnit } from '../../picks'
import { POSITIONS, type ScanPage, type ScanRequest, wantedOf } from '../../scan-items'
import type { ScoredMember } from '../../scored-items'
import type { MemberState, SortedMembers } from '../../sorted-members'
import { type Collection, inconsistent, type Steps } from '../collection'
import { TIDY_ELEMENTS_MAX } from '../collection-form'
import { visitPage } from '../member-pages'
import { MemberTable, memberOf, type TableState, valueOfField } from '../member-table'
import { ITEM_BYTES, READ_BYTES_MAX, ReadLimit } from '../read-limit'
import { pause, sortInSteps } from '../steps'
import { compareEntries, type Entry, entryOf, SCORE_BYTES, scoredOf, sizeOf } from './entries'
import { OrderReader, runNow } from './order-reader'
import type { OrderTree } from './order-tree'
import { OrderWriter } from './order-writer'
import { pickMembers } from './picks'
import { storeSummary, summaryOf } from './summary'

/** A longer range is read with `Collection.scan`, and removed by a trim (see the class). */
const SHORT_MEMBERS_MAX = 256
const SHORT_BYTES_MAX = 256 * 1024
/** A scan looks up this many members in the score-ordered tree before it lets other work run. */
const SEARCHES_MAX = 512
/**
 * `tidy` cleans up in steps after the removal of a long range. A command runs one step for every
 * `TIDY_EVERY_BYTES` that it adds, up to `TIDIES_MAX` steps. A step can free a whole tree leaf,
 * which is more than that many bytes. So a set that is used as a sliding window does not grow.
 */
const TIDY_EVERY_BYTES = 1_024
const TIDIES_MAX = 4

/**
 * A large sorted set has two parts: a table from each member to its score (`member-table.ts`), and
 * a tree of the members in score order (`order-tree.ts`).
 *
 * A *trim* removes a long range from the tree only, and `tidy` deletes those members from the table
 * later. Until then a member in the table counts only if the tree has it, with the same score.
 */
export class LargeSortedSet implements SortedMembers {
  private tree: OrderTree
  private readonly tableState: TableState
  private readonly table: MemberTable
  private shortReader: OrderReader | undefined

  constructor(private readonly collection: Collection) {
    const { tree, table } = summaryOf(collection)
    this.tree = tree
    this.tableState = table
    this.table = new MemberTable(collection, table)
  }

  get count(): number {
    return this.tree.root.count
  }

  statesOf(members: readonly Buffer[]): StoredState[] {
    const stored = this.table.count === 0 ? [] : this.table.getAll(members)
    let scores: readonly (number | undefined)[] = stored.map(scoreIn)
    if (this.tree.trimmed !== 0) {
      const found = scores
      const inputs = ['untrimmed', ...members, ...found]
      scores = this.collection.scan(inputs, () => untrimmed(this.newReader(), members, found))
    }
    return members.map((member, i) => {
      const score = scores[i]
      return { member, stored: stored[i], scoreBefore: score, score }
    })
  }

  /** Returns the scores of members, within a scan. */
  *scoresOf(members: readonly Buffer[], reader: OrderReader): Steps<(number | undefined)[]> {
    const scores = (yield* this.table.lookUp(members)).map(scoreIn)
    return this.tree.trimmed === 0 ? scores : yield* untrimmed(reader, members, scores)
  }

  indexOf(member: Buffer): number {
    const score = scoreIn(this.table.get(member))
    if (score === undefined) return -1
    const index = runNow(this.reader.indexOf(entryOf(score, member)))
    if (index < 0 && this.tree.trimmed === 0) throw inconsistent()
    return index
  }

  indexAfterScore(bound: number, isEqualBefore: boolean): number {
    if (isEqualBefore && bound === Number.POSITIVE_INFINITY) return this.count
    if (!isEqualBefore && bound === Number.NEGATIVE_INFINITY) return 0
    const isBefore = ({ score }: Entry) => (isEqualBefore ? score <= bound : score < bound)
    return runNow(this.reader.search(isBefore)).count
  }

  indexAfterMember(bound: Buffer, isEqualBefore: boolean): number {
    const { count } = this
    const isBefore = (entry: Entry, score: number) =>
      compareEntries(entry, entryOf(score, bound)) < Number(isEqualBefore)
    const { score } = runNow(this.reader.at(0))
    if (score === runNow(this.reader.at(count - 1)).score) {
      // All members have `score`. Separator keys in the tree may have other scores: ignore those.
      return runNow(this.reader.search((entry) => isBefore(entry, score))).count
    }
    // With mixed scores, Redis leaves the result unspecified. Search as a small sorted set does.
    const newReader = () => this.newReader()
    return this.collection.scan(['bisect', bound, isEqualBefore], function* () {
      const reader = newReader()
      let low = 0
      for (let high = count; low < high; ) {
        const middle = Math.floor((low + high) / 2)
        const entry = yield* reader.at(middle)
        if (isBefore(entry, entry.score)) low = middle + 1
        else high = middle
      }
      return low
    })
  }

  scored(from: number, to: number): ScoredMember[] {
    const span = { from, to }
    const entries = this.readShort(span)
    if (entries !== undefined) return entries.map(scoredOf)
    return this.collection.scan(['range', from, to], () => this.readLong(span)).slice()
  }

  random(count: number, seed: number): readonly ScoredMember[] {
    if (count >= this.count) return this.scored(0, this.count)
    return this.collection.scan(['random', count, seed], () =>
      pickMembers(this.newReader(), count, seededUnit(seed)),
    )
  }

  update(states: readonly StoredState[]): undefined {
    const changes: Entry[] = []
    const removed: Buffer[] = []
    const tidyUnits = () => Math.floor(this.tableState.bytes / TIDY_EVERY_BYTES)
    const tidyUnitsBefore = tidyUnits()
    for (const { member, stored, scoreBefore, score } of states) {
      if (score === scoreBefore) continue
      if (scoreBefore !== undefined) changes.push(entryOf(scoreBefore, member, -1))
      if (score === undefined) removed.push(member)
      else {
        changes.push(entryOf(score, member))
        this.table.set(member, scoreBytes(score), stored)
      }
    }
    if (changes.length === 0) return
    let tidies = Math.min(tidyUnits() - tidyUnitsBefore, TIDIES_MAX)
    this.change(changes, removed)
    while (tidies > 0 && this.tidy()) tidies -= 1
  }

  remove(span: Span): undefined {
    if (span.from >= span.to) return
    if (span.to - span.from === this.count) {
      // An empty set's key is deleted, and all its cells die with the key.
      this.collection.count = 0
      return
    }
    const entries = this.readShort(span)
    if (entries === undefined) this.store(this.newWriter().trim(span))
    else {
      const members = entries.map((entry) => scoredOf(entry).member)
      const changes = entries.map(({ score }, i) => entryOf(score, members[i]!, -1))
      this.change(changes, members)
    }
  }

  /**
   * Deletes some trimmed members from the table, except those that were added again.
   * @returns whether more are left.
   */
  tidy(): boolean {
    if (this.tree.trimmed === 0) return false
    const { tree, entries } = this.newWriter().takeTrimmed(TIDY_ELEMENTS_MAX)
    const members = entries.map((entry) => scoredOf(entry).member)
    const stored = this.table.getAll(members)
    const gone = members.filter((_, i) => {
      const entry = entries[i]!
      return scoreIn(stored[i]) === entry.score && runNow(this.reader.indexOf(entry)) < 0
    })
    this.table.remove(gone, gone.length * SCORE_BYTES)
    this.store(tree)
    return tree.trimmed !== 0
  }

  /** Returns a page of ZSCAN. @param args The arguments from which `request` was parsed. */
  scan(request: ScanRequest, args: readonly Buffer[]): ScanPage {
    if (request.cursor >= POSITIONS) return { next: 0, items: [] }
    return this.collection.scan(['zscan', ...args], () => this.readPage(request))
  }

  /** Returns a new reader. Each scan needs its own. */
  newReader(): OrderReader {
    return new OrderReader(this.collection, this.tree.root)
  }

  /** The shared reader for reads outside scans. */
  private get reader(): OrderReader {
    this.shortReader ??= this.newReader()
    return this.shortReader
  }

  private newWriter(): OrderWriter {
    return new OrderWriter(this.collection, this.tree)
  }

  private change(changes: readonly Entry[], removed: readonly Buffer[]): void {
    this.table.remove(removed, removed.length * SCORE_BYTES)
    this.store(this.newWriter().apply(changes))
  }

  private store(tree: OrderTree): void {
    this.tree = tree
    this.shortReader = undefined
    storeSummary(this.collection, { tree, table: this.tableState })
  }

  /** Reads a span without a scan. Returns undefined if it exceeds the `SHORT_` limits. */
  private readShort(span: Span): Entry[] | undefined {
    if (span.to - span.from > SHORT_MEMBERS_MAX) return undefined
    const found: Entry[] = []
    let bytes = 0
    const steps = this.reader.visitSpan(span, (entries) => {
      for (const entry of entries) bytes += sizeOf(entry)
      found.push(...entries)
      return bytes <= SHORT_BYTES_MAX
    })
    runNow(steps)
    return found.length === span.to - span.from ? found : undefined
  }

  private *readLong(span: Span): Steps<ScoredMember[]> {
    const limit = new ReadLimit('ask for a shorter range, with indexes or LIMIT')
    limit.take(0, span.to - span.from)
    const found: ScoredMember[] = []
    yield* this.newReader().visitSpan(span, (entries) => {
      for (const entry of entries) {
        limit.take(sizeOf(entry), 0)
        found.push(scoredOf(entry))
      }
      return true
    })
    return found
  }

  private *readPage(request: ScanRequest): Steps<ScanPage> {
    const { cursor, matches } = request
    const members: Buffer[] = []
    const stored: (number | undefined)[] = []
    const limits = { count: wantedOf(this.table.count, request), bytes: READ_BYTES_MAX }
    const next = yield* visitPage(this.table, cursor, limits, (element) => {
      const member = memberOf(element)
      if (matches !== undefined && !matches(member)) return 0
      members.push(member)
      stored.push(scoreIn(valueOfField(element)))
      return member.length + SCORE_BYTES + 2 * ITEM_BYTES
    })
    const isExact = this.tree.trimmed === 0
    const scores = isExact ? stored : yield* untrimmed(this.newReader(), members, stored)
    const items = scores.flatMap((score, i) =>
      score === undefined ? [] : [members[i]!, Buffer.from(formatScore(score))],
    )
    return { next, items }
  }
}

interface StoredState extends MemberState {
  /** The member's encoded score in the table. A trimmed member may still have a stale one. */
  readonly stored: Buffer | undefined
}

/** Returns `scores`, with undefined for members that were trimmed from the tree. */
function* untrimmed(
  reader: OrderReader,
  members: readonly Buffer[],
  scores: readonly (number | undefined)[],
): Steps<(number | undefined)[]> {
  const { collection } = reader
  const found = [...scores]
  const stored = [...scores.keys()].filter((i) => scores[i] !== undefined)
  const compare = (a: number, b: number) =>
    scores[a]! - scores[b]! || Buffer.compare(members[a]!, members[b]!)
  // Search in tree order, so that each search finds most of its pages already decoded.
  for (const [done, i] of (yield* sortInSteps(collection, stored, compare)).entries()) {
    if ((yield* reader.indexOf(entryOf(scores[i]!, members[i]!))) < 0) found[i] = undefined
    if ((done + 1) % SEARCHES_MAX === 0) yield* pause(collection)
  }
  return found
}

function scoreIn(data: Buffer | undefined): number | undefined {
  if (data !== undefined && data.length !== SCORE_BYTES) throw inconsistent()
  return data?.readDoubleBE(0)
}

function scoreBytes(score: number): Buffer {
  const bytes = Buffer.allocUnsafe(SCORE_BYTES)
  bytes.writeDoubleBE(score + 0)
  return bytes
}
