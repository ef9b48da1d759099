import {
  type Collection,
  inconsistent,
  PAGE_ELEMENTS_MAX,
  type ScanInput,
  type Steps,
} from '../../../replication/headers/collection'
import { DataType, Items } from './items'
import { MemberTable, memberOf, NOTHING, sortKeyAfter } from './large/member-table'
import { ReadLimit } from './large/read-limit'
import { pause, runSteps, sortInSteps } from './large/steps'
import { storedItems } from './stored-form'

/**
 * Union, intersection and difference of sets in any form. An intersection reads its smallest set,
 * and a difference its first one; both only look these members up in the other sets.
 */
export type Combination = 'sinter' | 'sunion' | 'sdiff'

/** A small set's value, a large set, or undefined for a key without a value. */
export type SetSource = Buffer | Collection | undefined

const ALTERNATIVE = 'read the sets in pages with SSCAN, or count with SINTERCARD'

export function combine(how: Combination, sources: readonly SetSource[]): Set<Buffer> {
  return run([how], sources, function* (sets) {
    const members = new Set<Buffer>()
    yield* sets.collect(how, (member) => members.add(member))
    return members
  })
}

/** @returns the result as a small set, which is undefined without members. */
export function combineToValue(
  how: Combination,
  sources: readonly SetSource[],
): Buffer | undefined {
  return run([how, 'store'], sources, function* (sets) {
    const members: Buffer[] = []
    yield* sets.collect(how, (member) => members.push(member))
    if (members.length === 0) return undefined
    return storedItems(DataType.set, yield* sortInSteps(sets.large, members, Buffer.compare))
  })
}

/** @param limit May be infinite. */
export function sintercard(sources: readonly SetSource[], limit: number): number {
  return run(['sintercard', limit], sources, function* (sets) {
    let count = 0
    for (const parts = sets.partsOf('sinter'); count < limit; ) {
      const part = yield* parts.next()
      if (part === undefined) break
      count += part.length
    }
    return Math.min(count, limit)
  })
}

function run<Result>(
  inputs: readonly ScanInput[],
  sources: readonly SetSource[],
  steps: (sets: Sets) => Steps<Result>,
): Result {
  const sets = new Sets(sources)
  return runSteps(sets.large, [...inputs, ...sources], () => steps(sets))
}

/** Returns members in parts, which may be empty, and then undefined. */
export interface Parts {
  next(): Steps<readonly Buffer[] | undefined>
}

export class Sets {
  /** One of the large sets. */
  readonly large: Collection | undefined
  private readonly sets: readonly (Items | MemberTable)[]

  /** @throws ReplyError WRONGTYPE. */
  constructor(sources: readonly SetSource[]) {
    this.large = sources.find(isLarge)
    this.sets = sources.map((source) =>
      isLarge(source) ? new MemberTable(source) : new Items(DataType.set, source),
    )
  }

  /** Returns the members of the result. Those of a union may repeat. */
  partsOf(how: Combination): Parts {
    const sets = how === 'sinter' ? this.sets.toSorted((a, b) => a.count - b.count) : this.sets
    const unread = (how === 'sunion' ? sets : sets.slice(0, 1)).map((set) => this.read(set))
    const others = how === 'sunion' ? [] : sets.slice(1)
    let at = 0
    return {
      *next() {
        if (at === unread.length) return undefined
        let members = yield* unread[at]!.next()
        if (members === undefined) {
          at += 1
          return []
        }
        for (const other of others) {
          if (members.length > 0) members = yield* filter(members, other, how === 'sinter')
        }
        return members
      },
    }
  }

  /** Visits each member of the result once. @throws CassioError beyond the `ReadLimit`. */
  *collect(how: Combination, visit: (member: Buffer) => void): Steps<void> {
    const limit = this.large && new ReadLimit(ALTERNATIVE)
    const seen = how === 'sunion' && this.sets.length > 1 ? new Set<string>() : undefined
    if (how === 'sunion') for (const set of this.sets) checkFits(set)
    const parts = this.partsOf(how)
    for (let part = yield* parts.next(); part !== undefined; part = yield* parts.next()) {
      for (const member of part) {
        if (seen !== undefined && seen.size === seen.add(member.toString('latin1')).size) continue
        limit?.take(member.length)
        // A view would keep a whole page, of which few members may be in the result.
        visit(limit === undefined ? member : Buffer.from(member))
      }
    }
  }

  private read(set: Items | MemberTable): Parts {
    const { large } = this
    let [count, from] = [0, NOTHING]
    return {
      *next() {
        if (count === set.count) return undefined
        let members: Buffer[]
        if (set instanceof Items) {
          if (large !== undefined && count > 0) yield* pause(large)
          members = set.slice(count, Math.min(set.count, count + PAGE_ELEMENTS_MAX))
        } else {
          const page = yield* set.page(from, set.count - count)
          if (page.length === 0) throw inconsistent()
          from = sortKeyAfter(page.at(-1)!)
          members = page.map(memberOf)
        }
        count += members.length
        return members
      },
    }
  }
}

/** Keeps the members that a set contains, or those that it lacks. */
function* filter(
  members: readonly Buffer[],
  set: Items | MemberTable,
  isContained: boolean,
): Steps<readonly Buffer[]> {
  if (set instanceof Items) return members.filter((each) => set.find(each) >= 0 === isContained)
  const found = yield* set.lookUp(members)
  return members.filter((_, i) => (found[i] !== undefined) === isContained)
}

/** Refuses a union before anything is read, if one of its sets is too large already. */
function checkFits(set: Items | MemberTable): void {
  if (set instanceof MemberTable) new ReadLimit(ALTERNATIVE).take(set.collection.bytes, set.count)
}

function isLarge(source: SetSource): source is Collection {
  return source !== undefined && !(source instanceof Uint8Array)
}
