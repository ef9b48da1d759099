import { DataType, refusal } from '@cassiopeia/protocol'
import { checkCount, spanOf } from './arguments'
import { type Change, change } from './change'
import { Items } from './items'

/** Commands on small lists, named as in Redis. `present` is the key's current value, if any. */
const open = (present: Buffer | undefined) => new Items(DataType.list, present)

export type Side = 'left' | 'right'

/** @returns the new length, like all commands that push. */
export function lpush(present: Buffer | undefined, elements: readonly Buffer[]): Change<number> {
  return insert(open(present), 0, elements.toReversed())
}

export function rpush(present: Buffer | undefined, elements: readonly Buffer[]): Change<number> {
  const list = open(present)
  return insert(list, list.count, elements)
}

/** LPUSHX and RPUSHX do nothing if the key does not exist. */
export function lpushx(present: Buffer | undefined, elements: readonly Buffer[]): Change<number> {
  return present === undefined ? { next: undefined, reply: 0 } : lpush(present, elements)
}

export function rpushx(present: Buffer | undefined, elements: readonly Buffer[]): Change<number> {
  return present === undefined ? { next: undefined, reply: 0 } : rpush(present, elements)
}

/** @returns one element; an array if `count` is given; null if there is no list. */
export function lpop(
  present: Buffer | undefined,
  count?: number,
): Change<Buffer | Buffer[] | null> {
  checkCount(count)
  const list = open(present)
  return take(list, 0, Math.min(count ?? 1, list.count), count)
}

/** Like `lpop`, from the other end: the last element comes first. */
export function rpop(
  present: Buffer | undefined,
  count?: number,
): Change<Buffer | Buffer[] | null> {
  checkCount(count)
  const list = open(present)
  const { next, reply } = take(list, Math.max(0, list.count - (count ?? 1)), list.count, count)
  return { next, reply: Array.isArray(reply) ? reply.reverse() : reply }
}

/** LMOVE within one list. */
export function rotate(present: Buffer | undefined, from: Side, to: Side): Change<Buffer | null> {
  const { next, reply } = from === 'left' ? lpop(present) : rpop(present)
  if (reply === null) return { next: undefined, reply: null }
  const element = Buffer.from(reply as Buffer)
  const push = to === 'left' ? lpush : rpush
  return { next: push(next ?? undefined, [element]).next, reply: element }
}

export function lrange(present: Buffer | undefined, first: number, last: number): Buffer[] {
  const list = open(present)
  const { from, to } = spanOf(first, last, list.count)
  return list.slice(from, to)
}

export function llen(present: Buffer | undefined): number {
  return open(present).count
}

export function lindex(present: Buffer | undefined, index: number): Buffer | null {
  const list = open(present)
  const at = indexIn(index, list.count)
  return at === undefined ? null : list.at(at)
}

/** Resolves a negative index, which counts from the end. Undefined if outside the list. */
export function indexIn(index: number, count: number): number | undefined {
  const at = index < 0 ? index + count : index
  return at >= 0 && at < count ? at : undefined
}

/** Like `indexIn`. @throws ReplyError instead of returning undefined. */
export function indexToSet(index: number, count: number): number {
  const at = indexIn(index, count)
  if (at === undefined) throw refusal('index out of range')
  return at
}

/** @returns null, for which the command replies OK. */
export function lset(present: Buffer | undefined, index: number, element: Buffer): Change<null> {
  if (present === undefined) throw refusal('no such key')
  const list = open(present)
  return change(list, [{ at: indexToSet(index, list.count), removed: 1, added: [element] }], null)
}

/**
 * Removes the elements that equal `element`.
 * @param count The most to remove; 0 for all. A negative count removes `-count` from the end.
 * @returns how many were removed.
 */
export function lrem(present: Buffer | undefined, count: number, element: Buffer): Change<number> {
  const list = open(present)
  const found = positions(list, element, removalSearch(count, list.count))
  if (count < 0) found.reverse()
  const edits = found.map((at) => ({ at, removed: 1, added: [] }))
  return change(list, edits, edits.length)
}

/**
 * Keeps only the elements between two indexes.
 * @returns null, for which the command replies OK.
 */
export function ltrim(present: Buffer | undefined, first: number, last: number): Change<null> {
  const list = open(present)
  const { from, to } = spanOf(first, last, list.count)
  const edits = [
    { at: 0, removed: from, added: [] },
    { at: to, removed: list.count - to, added: [] },
  ]
  return change(
    list,
    edits.filter((edit) => edit.removed > 0),
    null,
  )
}

/** @returns the new length; 0 if there is no list; -1 if the list does not contain `pivot`. */
export function linsert(
  present: Buffer | undefined,
  where: 'before' | 'after',
  pivot: Buffer,
  element: Buffer,
): Change<number> {
  const list = open(present)
  const [at] = positions(list, pivot, searchOf({}, list.count))
  if (at === undefined) return { next: undefined, reply: present === undefined ? 0 : -1 }
  return insert(list, where === 'before' ? at : at + 1, [element])
}

export interface PositionOptions {
  /** The match to start at: 1 is the first match from the left, -1 the first from the right. */
  readonly rank?: number
  /** How many matches to return; 0 for all. */
  readonly count?: number
  /** How many elements to compare; 0 for all. */
  readonly maxLength?: number
}

/** @returns an index or null; an array if the option `count` is given. */
export function lpos(
  present: Buffer | undefined,
  element: Buffer,
  options: PositionOptions = {},
): number | null | number[] {
  const { rank, count = 0, maxLength = 0 } = options
  checkRank(rank)
  if (count < 0) throw refusal("COUNT can't be negative")
  if (maxLength < 0) throw refusal("MAXLEN can't be negative")
  const list = open(present)
  return positionsReply(positions(list, element, searchOf(options, list.count)), options)
}

export function positionsReply(
  found: number[],
  { count }: PositionOptions,
): number | null | number[] {
  return count === undefined ? (found[0] ?? null) : found
}

/** A search for an element. It skips `skipped` matches, then returns up to `limit` matches. */
export interface Search {
  readonly isFromEnd: boolean
  readonly skipped: number
  readonly limit: number
  /** The maximum number of elements to compare. */
  readonly lookedAt: number
}

/** Converts the options of LPOS to a search. */
export function searchOf(
  { rank = 1, count = 1, maxLength = 0 }: PositionOptions,
  length: number,
): Search {
  const lookedAt = Math.min(maxLength || length, length)
  return { isFromEnd: rank < 0, skipped: Math.abs(rank) - 1, limit: count || length, lookedAt }
}

/** Converts the count of LREM to a search. */
export function removalSearch(count: number, length: number): Search {
  return searchOf({ rank: count < 0 ? -1 : 1, count: Math.abs(count) }, length)
}

/** @throws ReplyError if `rank` is 0. */
export function checkRank(rank: number | undefined): void {
  if (rank === 0) throw refusal(RANK_ZERO)
}

const RANK_ZERO =
  "RANK can't be zero: use 1 to start from the first match, 2 from the second ... " +
  'or use negative to start from the end of the list'

/** Returns the indexes of elements that equal `element`, in the order of the search. */
function positions(list: Items, element: Buffer, search: Search): number[] {
  const { isFromEnd, skipped, limit, lookedAt } = search
  const found: number[] = []
  for (let i = 0, matches = 0; i < lookedAt && found.length < limit; i += 1) {
    const index = isFromEnd ? list.count - 1 - i : i
    if (list.equals(index, element) && ++matches > skipped) found.push(index)
  }
  return found
}

function insert(list: Items, at: number, added: readonly Buffer[]): Change<number> {
  return change(list, [{ at, removed: 0, added }], list.count + added.length)
}

function take(
  list: Items,
  from: number,
  to: number,
  count: number | undefined,
): Change<Buffer | Buffer[] | null> {
  if (list.count === 0) return { next: undefined, reply: null }
  const elements = list.slice(from, to)
  const edits = from < to ? [{ at: from, removed: to - from, added: [] }] : []
  return change(list, edits, count === undefined ? elements[0]! : elements)
}
