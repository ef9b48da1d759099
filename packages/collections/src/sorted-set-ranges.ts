import { checkCount, type Span, spanOf } from './arguments'
import type { Change } from './change'
import type { ScoredMember } from './scored-items'
import { type Present, type SortedMembers, sortedMembersOf } from './sorted-members'

/** Commands on ranges of a sorted set: by rank, by score or, if all scores are equal, by member. */
export interface ScoreRange {
  readonly min: number
  readonly max: number
  readonly minExclusive?: boolean
  readonly maxExclusive?: boolean
}

/**
 * `-` comes before all members and `+` after all of them. Both may be used as `min` and as `max`.
 */
export interface LexRange {
  readonly min: Buffer | '-' | '+'
  readonly max: Buffer | '-' | '+'
  readonly minExclusive?: boolean
  readonly maxExclusive?: boolean
}

export interface RangeOptions {
  /** Returns the same members, the highest first. */
  readonly reverse?: boolean
  /** LIMIT: how many members to skip, and how many to return. A negative count means all. */
  readonly offset?: number
  readonly count?: number
}

/** @param reverse Whether the highest member has rank 0. */
export function zrange(
  present: Present,
  first: number,
  last: number,
  reverse = false,
): ScoredMember[] {
  const set = sortedMembersOf(present)
  const { from, to } = spanOf(first, last, set.count)
  return reverse ? set.scored(set.count - to, set.count - from).reverse() : set.scored(from, to)
}

export function zrangebyscore(
  present: Present,
  range: ScoreRange,
  options: RangeOptions = {},
): ScoredMember[] {
  const set = sortedMembersOf(present)
  return limited(set, scoreSpan(set, range), options)
}

export function zrangebylex(
  present: Present,
  range: LexRange,
  options: RangeOptions = {},
): ScoredMember[] {
  const set = sortedMembersOf(present)
  return limited(set, lexSpan(set, range), options)
}

export function zcount(present: Present, range: ScoreRange): number {
  const { from, to } = scoreSpan(sortedMembersOf(present), range)
  return to - from
}

export function zlexcount(present: Present, range: LexRange): number {
  const { from, to } = lexSpan(sortedMembersOf(present), range)
  return to - from
}

/** @returns the removed members, the lowest first. */
export function zpopmin(present: Present, count = 1): Change<ScoredMember[]> {
  checkCount(count)
  const set = sortedMembersOf(present)
  const span = { from: 0, to: Math.min(count, set.count) }
  const reply = set.scored(span.from, span.to)
  return { next: set.remove(span), reply }
}

/** @returns the removed members, the highest first. */
export function zpopmax(present: Present, count = 1): Change<ScoredMember[]> {
  checkCount(count)
  const set = sortedMembersOf(present)
  const span = { from: Math.max(0, set.count - count), to: set.count }
  const reply = set.scored(span.from, span.to).reverse()
  return { next: set.remove(span), reply }
}

/** The three ZREMRANGE commands reply with the number of removed members. */
export function zremrangebyrank(present: Present, first: number, last: number): Change<number> {
  const set = sortedMembersOf(present)
  return remove(set, spanOf(first, last, set.count))
}

export function zremrangebyscore(present: Present, range: ScoreRange): Change<number> {
  const set = sortedMembersOf(present)
  return remove(set, scoreSpan(set, range))
}

export function zremrangebylex(present: Present, range: LexRange): Change<number> {
  const set = sortedMembersOf(present)
  return remove(set, lexSpan(set, range))
}

function remove(set: SortedMembers, span: Span): Change<number> {
  return { next: set.remove(span), reply: span.to - span.from }
}

function limited(
  set: SortedMembers,
  { from, to }: Span,
  { reverse = false, offset = 0, count = -1 }: RangeOptions,
): ScoredMember[] {
  const size = to - from
  if (offset < 0 || offset >= size) return []
  const taken = count < 0 ? size - offset : Math.min(count, size - offset)
  if (reverse) return set.scored(to - offset - taken, to - offset).reverse()
  return set.scored(from + offset, from + offset + taken)
}

function scoreSpan(set: SortedMembers, range: ScoreRange): Span {
  const from = set.indexAfterScore(range.min, range.minExclusive === true)
  const to = set.indexAfterScore(range.max, range.maxExclusive !== true)
  return { from, to: Math.max(from, to) }
}

function lexSpan(set: SortedMembers, range: LexRange): Span {
  const from = lexIndex(set, range.min, range.minExclusive === true)
  const to = lexIndex(set, range.max, range.maxExclusive !== true)
  return { from, to: Math.max(from, to) }
}

function lexIndex(set: SortedMembers, bound: Buffer | '-' | '+', isEqualBefore: boolean): number {
  if (bound === '-') return 0
  if (bound === '+') return set.count
  return set.indexAfterMember(bound, isEqualBefore)
}
