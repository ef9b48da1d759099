import { DataType, ITEMS_TYPE_AT } from '@cassiopeia/protocol'
import { Items, wrongType } from '../items'
import { type Collection, PAGE_ELEMENTS_MAX, type Steps } from '../large/collection'
import { ReadLimit } from '../large/read-limit'
import { forEachMember } from '../large/set'
import { compareTexts, pause, sortInSteps } from '../large/steps'
import { ScoredItems } from '../scored-items'
import { wholeValue } from './whole-value'

/** An element for SORT, with its sort key. Strings hold bytes as latin1. */
interface Sortable {
  readonly element: string
  /** The sort key, a number or a text. Elements whose sort key is undefined come first. */
  readonly by: number | string | Buffer | undefined
}

/** The elements of a list, or the members of a set or sorted set, in stored order. */
export interface SortSource {
  readonly count: number
  at(index: number): Buffer
}

/** @throws ReplyError for other types. */
export function sortSourceOf(present: Buffer | undefined): SortSource {
  const type = present?.[ITEMS_TYPE_AT] ?? DataType.list
  if (type === DataType.list || type === DataType.set) return new Items(type, present)
  if (type !== DataType.sortedSet) throw wrongType()
  const set = new ScoredItems(present)
  return { count: set.count, at: (index) => set.memberOf(index) }
}

/**
 * Reads a whole large collection for SORT. Runs inside `Collection.scan`.
 * @param isOrdered Whether to sort a set's members by their bytes, as they are in a small set.
 * @throws CassioError if the collection exceeds the `ReadLimit`.
 */
export function* readSortSource(large: Collection, isOrdered: boolean): Steps<SortSource> {
  if (large.type === DataType.hash || large.type === DataType.stream) throw wrongType()
  const advice = 'keep the elements in a sorted set, and read them with ZRANGE'
  new ReadLimit(advice).take(large.bytes, large.count)
  if (large.type !== DataType.set) return sortSourceOf(yield* wholeValue(large))
  const members: string[] = []
  yield* forEachMember(large, (member) => members.push(member.toString('latin1')))
  const texts = isOrdered ? yield* sortInSteps(large, members, compareTexts) : members
  return { count: texts.length, at: (index) => Buffer.from(texts[index]!, 'latin1') }
}

/**
 * Sorts elements by the key that `byOf` returns. Elements with equal numeric keys are sorted by
 * their bytes. Elements with equal text keys keep their order.
 * @param large The collection whose `scan` runs this sort, if any.
 */
export function* sorted(
  large: Collection | undefined,
  source: SortSource,
  byOf: (element: Buffer) => number | Buffer | undefined,
  isDescending: boolean,
): Steps<SortSource> {
  const sortables: Sortable[] = []
  for (let i = 0; i < source.count; i += 1) {
    const bytes = source.at(i)
    const element = bytes.toString('latin1')
    const by = byOf(bytes)
    sortables.push({ element, by: by === bytes ? element : by })
    if (large !== undefined && sortables.length % PAGE_ELEMENTS_MAX === 0) yield* pause(large)
  }
  const sign = isDescending ? -1 : 1
  const inOrder = yield* sortInSteps(large, sortables, (a, b) => sign * compare(a, b))
  return { count: source.count, at: (index) => Buffer.from(inOrder[index]!.element, 'latin1') }
}

function compare(a: Sortable, b: Sortable): number {
  if (typeof a.by === 'number' && typeof b.by === 'number') {
    if (a.by === b.by) return compareTexts(a.element, b.element)
    return a.by < b.by ? -1 : 1
  }
  if (typeof a.by === 'string' && typeof b.by === 'string') return compareTexts(a.by, b.by)
  const [left, right] = [a.by, b.by] as (Buffer | undefined)[]
  if (left !== undefined && right !== undefined) return Buffer.compare(left, right)
  return Number(left !== undefined) - Number(right !== undefined)
}
