import { DataType } from '@cassiopeia/protocol'
import { wrongType } from '../../items'
import type { ScoredMember } from '../../scored-items'
import { type Collection, inconsistent, type Steps } from '../collection'
import { MemberTable, memberOf, NOTHING, sortKeyAfter } from '../member-table'
import { scoredOf } from './entries'
import { LargeSortedSet } from './large-sorted-set'

/** A set or sorted set as ZUNION, ZINTER and ZDIFF read it. */
export interface Source {
  readonly count: number
  /**
   * Visits all members, some at a time, until `visit` returns false.
   * @returns false if `visit` returned false.
   */
  visitAll(visit: (members: readonly ScoredMember[]) => Steps<boolean> | boolean): Steps<boolean>
  scoresOf(members: readonly Buffer[]): Steps<readonly (number | undefined)[]>
}

/** @throws ReplyError if the collection is neither a sorted set nor a set. */
export function largeSource(collection: Collection): Source {
  if (collection.type === DataType.set) return setSource(new MemberTable(collection))
  if (collection.type !== DataType.sortedSet) throw wrongType()
  const set = new LargeSortedSet(collection)
  const { count } = set
  const reader = set.newReader()
  return {
    count,
    visitAll: (visit) =>
      reader.visitSpan({ from: 0, to: count }, (some) => visit(some.map(scoredOf))),
    scoresOf: (members) => set.scoresOf(members, reader),
  }
}

function setSource(table: MemberTable): Source {
  return {
    count: table.count,
    *visitAll(visit) {
      for (let from = NOTHING, left = table.count; left > 0; ) {
        const page = yield* table.page(from, left)
        if (page.length === 0) throw inconsistent()
        const result = visit(page.map((element) => ({ member: memberOf(element), score: 1 })))
        if (!(typeof result === 'boolean' ? result : yield* result)) return false
        from = sortKeyAfter(page.at(-1)!)
        left -= page.length
      }
      return true
    },
    *scoresOf(members) {
      return (yield* table.lookUp(members)).map((data) => data && 1)
    },
  }
}
