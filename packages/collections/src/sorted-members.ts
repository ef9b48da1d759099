import type { Span } from './arguments'
import { type Change, change } from './change'
import { pickCounted, seededUnit } from './picks'
import { compareScored, ScoredItems, type ScoredMember, scoredItem } from './scored-items'

/** The result of a change: a small set's new bytes. Undefined if a large set changed in place. */
export type Next = Change<unknown>['next']

/**
 * The operations that commands need from a sorted set, small or large. A member's index is the
 * number of members before it.
 */
export interface SortedMembers {
  readonly count: number
  /** Looks up the members' scores, and returns a new `MemberState` for each member. */
  statesOf(members: readonly Buffer[]): MemberState[]
  /** @returns -1 if there is no such member. */
  indexOf(member: Buffer): number
  /**
   * Returns the index of the first member whose score is at least `score`.
   * @param isEqualBefore Whether to skip the members whose score equals `score`.
   */
  indexAfterScore(score: number, isEqualBefore: boolean): number
  /** Like `indexAfterScore`, but compares the members' bytes, as if all scores were equal. */
  indexAfterMember(bound: Buffer, isEqualBefore: boolean): number
  /** Returns a new array of the members with indexes in [from, to). */
  scored(from: number, to: number): ScoredMember[]
  /**
   * Picks `count` random members. A negative count picks `-count` members and allows repeats.
   * @param seed Must stay the same when a command is run again, so that it reads the same elements.
   */
  random(count: number, seed: number): readonly ScoredMember[]
  /** Stores the new scores. @param states At most one state per member. */
  update(states: readonly MemberState[]): Next
  remove(span: Span): Next
}

/** A member's score before and during a command. Undefined means that it is not in the set. */
export interface MemberState {
  readonly member: Buffer
  readonly scoreBefore: number | undefined
  score: number | undefined
}

/** A key's current value: a small sorted set's bytes, an opened set, or undefined for none. */
export type Present = Buffer | undefined | SortedMembers

/** @throws ReplyError if the value has another type. */
export function sortedMembersOf(present: Present): SortedMembers {
  return present === undefined || present instanceof Uint8Array
    ? new SmallSortedSet(present)
    : present
}

interface IndexedState extends MemberState {
  /** The member's index before the command; negative if it was not in the set. */
  readonly index: number
}

class SmallSortedSet extends ScoredItems implements SortedMembers {
  statesOf(members: readonly Buffer[]): IndexedState[] {
    return this.indexesOf(members).map((index, i) => {
      const score = index < 0 ? undefined : this.scoreOf(index)
      return { member: members[i]!, index, scoreBefore: score, score }
    })
  }

  indexAfterScore(score: number, isEqualBefore: boolean): number {
    return this.firstWhere((index) =>
      isEqualBefore ? this.scoreOf(index) > score : this.scoreOf(index) >= score,
    )
  }

  indexAfterMember(bound: Buffer, isEqualBefore: boolean): number {
    return this.firstWhere((index) => {
      const order = this.compareMember(index, bound)
      return isEqualBefore ? order > 0 : order >= 0
    })
  }

  random(count: number, seed: number): ScoredMember[] {
    const indexes = pickCounted(this.count, count, seededUnit(seed))
    return indexes.map((index) => ({ member: this.memberOf(index), score: this.scoreOf(index) }))
  }

  update(states: readonly IndexedState[]): Next {
    const changed = states.filter((state) => state.score !== state.scoreBefore)
    const added = changed
      .filter((state): state is IndexedState & ScoredMember => state.score !== undefined)
      .sort(compareScored)
      .map((each) => ({ at: this.insertionIndexOf(each), removed: 0, added: [scoredItem(each)] }))
    const removed = changed
      .filter((state) => state.index >= 0)
      .map((state) => ({ at: state.index, removed: 1, added: [] }))
    // The sort is stable: at the same index, an insertion stays before a removal.
    const edits = [...added, ...removed].sort((a, b) => a.at - b.at)
    return change(this, edits, undefined).next
  }

  remove({ from, to }: Span): Next {
    const edits = from < to ? [{ at: from, removed: to - from, added: [] }] : []
    return change(this, edits, undefined).next
  }
}
