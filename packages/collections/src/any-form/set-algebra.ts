import type { RespReply as Reply } from '@cassiopeia/protocol'
import { DataType, KeySet } from '@cassiopeia/protocol'
import { ItemCollector } from '../item-collector'
import { Items } from '../items'
import {
  type Collection,
  inconsistent,
  PAGE_ELEMENTS_MAX,
  type ScanInput,
  type Steps,
} from '../large/collection'
import type { CollectionPage, PageLimits } from '../large/collection-form'
import { MemberTable, memberOf, NOTHING, sortKeyAfter } from '../large/member-table'
import { ReadLimit } from '../large/read-limit'
import { compareTexts, pause, runSteps, sortInSteps } from '../large/steps'
import { StringsReply } from '../large/strings-reply'

/**
 * Union, intersection and difference of small sets (one value) and large sets (a `Collection`). An
 * intersection reads only its smallest set, and a difference only its first set. Each member that
 * is read is then looked up in the other sets. Members are read in batches, called parts.
 */
export type Combination = 'sinter' | 'sunion' | 'sdiff'

/** A small set's value, a large set, or undefined for a key without a value. */
export type SetSource = Buffer | Collection | undefined

/** Says where the next part of a result begins. It is valid as long as the sets do not change. */
export interface PartCursor {
  /** `set` is the index of the set being read, and `count` how many of its members were read. */
  readonly set: number
  readonly count: number
  /** If that set is large: the sort key at which reading continues. */
  readonly from: Buffer
}

const FIRST_PART: PartCursor = Object.freeze({ set: 0, count: 0, from: NOTHING })

interface Part {
  /** May be empty. In a union, the same member may appear in several parts. */
  readonly members: readonly Buffer[]
  readonly next: PartCursor | undefined
}

const PAGE_PARTS_MAX = 32

type AnySet = Items | MemberTable

export class CombinedSets {
  /** The first large set, if any. All work runs in that set's `scan`, so that it can pause. */
  readonly large: Collection | undefined
  /** The sets whose members are read. Each member is then looked up in the sets in `filters`. */
  private readonly read: readonly AnySet[]
  private readonly filters: readonly AnySet[]

  /** @throws ReplyError WRONGTYPE. */
  constructor(
    private readonly how: Combination,
    private readonly sources: readonly SetSource[],
  ) {
    this.large = sources.find(isLarge)
    const sets = sources.map((source) =>
      isLarge(source) ? new MemberTable(source) : new Items(DataType.set, source),
    )
    if (how === 'sinter') sets.sort((a, b) => a.count - b.count)
    this.filters = how === 'sunion' ? [] : sets.splice(1)
    this.read = sets
  }

  /** Whether the sets are so large that combining them in one step would delay other clients. */
  isLong(page: PageLimits): boolean {
    let [count, bytes] = [0, 0]
    for (const set of this.read) {
      count += set.count
      bytes += set instanceof Items ? set.bytes.length : set.collection.bytes
    }
    return this.large !== undefined && (count > 2 * page.count || bytes > 2 * page.bytes)
  }

  /** Returns all members. Past the `ReadLimit`, throws a CassioError that carries `advice`. */
  members(advice: string): Reply {
    return this.run(['members'], () => this.list(advice))
  }

  /** Returns the result as a small set; undefined if it is empty. Throws like `members`. */
  value(advice: string): Buffer | undefined {
    return this.run(['value'], () => this.build(advice))
  }

  /** Counts an intersection or a difference. @param limit May be infinite. */
  count(limit: number): number {
    return this.run(['count', limit], () => this.countUpTo(limit))
  }

  /** Returns a page of the result. The pages of a union may have members in common. */
  page(given: PartCursor | undefined, limits: PageLimits): CollectionPage<PartCursor> {
    const cursor = given ?? FIRST_PART
    return this.run(['page', cursor.set, cursor.count], () => this.pageAt(cursor, limits))
  }

  private run<Result>(inputs: readonly ScanInput[], steps: () => Steps<Result>): Result {
    return runSteps(this.large, [this.how, ...inputs, ...this.sources], steps)
  }

  private *collect(advice: string, add: (member: Buffer) => void): Steps<void> {
    const limit = this.large && new ReadLimit(advice, this.read.length)
    if (this.how === 'sunion') for (const set of this.read) checkFits(set, advice)
    const seen = this.read.length > 1 ? new KeySet() : undefined
    for (let cursor: PartCursor | undefined = FIRST_PART; cursor !== undefined; ) {
      const part: Part = yield* this.partAt(cursor)
      for (const member of part.members) {
        if (seen !== undefined && seen.size === seen.add(member.toString('latin1')).size) continue
        limit?.take(member.length)
        // Copy the member: it is a slice of a page's buffer, and would keep all of that in memory.
        add(limit === undefined ? member : Buffer.from(member))
      }
      cursor = part.next
    }
  }

  private *list(advice: string): Steps<Reply> {
    const reply = new StringsReply('set')
    yield* this.collect(advice, (member) => reply.add(member))
    return reply.finish()
  }

  private *build(advice: string): Steps<Buffer | undefined> {
    const members: string[] = []
    yield* this.collect(advice, (member) => members.push(member.toString('latin1')))
    return yield* this.toValue(members)
  }

  /** Builds a page from several parts, because a filtered part may have few members left. */
  private *pageAt(first: PartCursor, limits: PageLimits): Steps<CollectionPage<PartCursor>> {
    const members = new KeySet()
    let next: PartCursor | undefined = first
    for (let [parts, bytes] = [0, 0]; next !== undefined && parts < PAGE_PARTS_MAX; parts += 1) {
      if (members.size >= limits.count || bytes >= limits.bytes) break
      const part: Part = yield* this.partAt(next, limits.count)
      for (const member of part.members) {
        members.add(member.toString('latin1'))
        bytes += member.length
      }
      next = part.next
    }
    return { value: yield* this.toValue([...members]), next }
  }

  /** @param members In latin1, without duplicates. */
  private *toValue(members: readonly string[]): Steps<Buffer | undefined> {
    if (members.length === 0) return undefined
    const { large } = this
    const items = new ItemCollector()
    for (const member of yield* sortInSteps(large, members, compareTexts)) {
      items.add(Buffer.from(member, 'latin1'))
      if (large !== undefined && items.count % PAGE_ELEMENTS_MAX === 0) yield* pause(large)
    }
    return items.toValue(DataType.set)
  }

  private *countUpTo(limit: number): Steps<number> {
    let count = 0
    for (let cursor: PartCursor | undefined = FIRST_PART; cursor !== undefined && count < limit; ) {
      const part: Part = yield* this.partAt(cursor)
      count += part.members.length
      cursor = part.next
    }
    return Math.min(count, limit)
  }

  private *partAt(cursor: PartCursor, countMax = PAGE_ELEMENTS_MAX): Steps<Part> {
    const set = this.read[cursor.set]!
    let { count, from } = cursor
    let members: readonly Buffer[]
    if (set instanceof Items) {
      if (this.large !== undefined && count > 0) yield* pause(this.large)
      members = set.slice(count, Math.min(set.count, count + countMax))
    } else {
      const page = yield* set.page(from, Math.min(set.count - count, countMax))
      if (page.length === 0) throw inconsistent()
      from = sortKeyAfter(page.at(-1)!)
      members = page.map(memberOf)
    }
    count += members.length
    for (const other of this.filters) {
      if (members.length > 0) members = yield* filter(members, other, this.how === 'sinter')
    }
    if (count < set.count) return { members, next: { set: cursor.set, count, from } }
    const isLast = cursor.set === this.read.length - 1
    return { members, next: isLast ? undefined : { ...FIRST_PART, set: cursor.set + 1 } }
  }
}

/** Keeps the members that `set` contains or, if `isContained` is false, that it lacks. */
function* filter(
  members: readonly Buffer[],
  set: AnySet,
  isContained: boolean,
): Steps<readonly Buffer[]> {
  if (set instanceof Items) return members.filter((each) => set.find(each) >= 0 === isContained)
  const found = yield* set.lookUp(members)
  return members.filter((_, i) => (found[i] !== undefined) === isContained)
}

/** Refuses a union before any read if `set` alone exceeds the `ReadLimit`. */
function checkFits(set: AnySet, advice: string): void {
  if (set instanceof MemberTable) new ReadLimit(advice).take(set.collection.bytes, set.count)
}

function isLarge(source: SetSource): source is Collection {
  return source !== undefined && !(source instanceof Uint8Array)
}
