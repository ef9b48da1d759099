import type { RespReply as Reply } from '@cassiopeia/protocol'
import { type Span, spanOf } from '../arguments'
import {
  indexIn,
  indexToSet,
  type PositionOptions,
  positionsReply,
  removalSearch,
  type Search,
  type Side,
  searchOf,
} from '../list'
import type { Collection, Steps } from './collection'
import { LargeList } from './large-list'
import type { Point } from './list-tree'
import { ReadLimit } from './read-limit'
import { StringsReply } from './strings-reply'

/** The commands of `../list.ts` on a large list, which is never empty. */

export function push(collection: Collection, side: Side, elements: readonly Buffer[]): number {
  const list = new LargeList(collection)
  list.push(side, elements)
  list.save()
  return collection.count
}

export function pop(collection: Collection, side: Side, count?: number): Buffer | Buffer[] {
  if (count === 0) return []
  const list = new LargeList(collection)
  const elements = take(list, side, Math.min(count ?? 1, collection.count))
  list.save()
  return count === undefined ? elements[0]! : elements
}

/** LMOVE within one list. */
export function rotate(collection: Collection, from: Side, to: Side): Buffer {
  const list = new LargeList(collection)
  const elements = take(list, from, 1)
  list.push(to, elements)
  list.save()
  return elements[0]!
}

export function lrange(collection: Collection, first: number, last: number): Reply {
  const span = spanOf(first, last, collection.count)
  const [list, advice] = [new LargeList(collection), 'read it in pages with LRANGE']
  if (span.to - span.from <= 1) return elementsIn(list, span, false, advice)
  return collection.scan(['lrange', span.from, span.to], function* () {
    const reply = new StringsReply('array')
    yield* collect(list, span, false, advice, (element) => reply.add(element))
    return reply.finish()
  })
}

export function lindex(collection: Collection, index: number): Buffer | null {
  const at = indexIn(index, collection.count)
  if (at === undefined) return null
  const reader = new LargeList(collection).reader()
  return reader.elementAt(reader.locate(at))
}

export function lset(collection: Collection, index: number, element: Buffer): null {
  const list = new LargeList(collection)
  list.replace(indexToSet(index, collection.count), element)
  list.save()
  return null
}

export function lrem(collection: Collection, count: number, element: Buffer): number {
  const list = new LargeList(collection)
  const search = removalSearch(count, collection.count)
  const found = matches(list, element, search, 'give LREM a lower count')
  if (found.length === 0) return 0
  const points: Point[] = []
  for (const point of search.isFromEnd ? found.toReversed() : found) {
    // Adjacent matches are removed as one piece.
    if (points.at(-1)?.index === point.index) points.pop()
    else points.push(point)
    points.push(after(point, element))
  }
  list.remove(points)
  list.save()
  return found.length
}

export function ltrim(collection: Collection, first: number, last: number): null {
  const { from, to } = spanOf(first, last, collection.count)
  if (to - from === collection.count) return null
  const list = new LargeList(collection)
  list.remove([START, pointAt(list, from), pointAt(list, to), endOf(collection)])
  list.save()
  return null
}

export function linsert(
  collection: Collection,
  where: 'before' | 'after',
  pivot: Buffer,
  element: Buffer,
): number {
  const list = new LargeList(collection)
  const [point] = matches(list, pivot, searchOf({}, collection.count))
  if (point === undefined) return -1
  list.insert(where === 'before' ? point : after(point, pivot), element)
  list.save()
  return collection.count
}

export function lpos(
  collection: Collection,
  element: Buffer,
  options: PositionOptions,
): number | null | number[] {
  const found = matches(new LargeList(collection), element, searchOf(options, collection.count))
  const indexes = found.map(({ index }) => index)
  return positionsReply(indexes, options)
}

const START: Point = Object.freeze({ index: 0, offset: 0 })

function endOf({ count, bytes }: Collection): Point {
  return { index: count, offset: bytes }
}

function after({ index, offset }: Point, element: Buffer): Point {
  return { index: index + 1, offset: offset + element.length }
}

/** Removes elements from one end. The outermost is returned first. */
function take(list: LargeList, side: Side, count: number): Buffer[] {
  const end = endOf(list.collection)
  const isRight = side === 'right'
  const from = isRight ? end.index - count : 0
  const elements = elementsIn(list, { from, to: from + count }, isRight, 'pop fewer at a time')
  let bytes = 0
  for (const { length } of elements) bytes += length
  if (isRight) list.remove([{ index: from, offset: end.offset - bytes }, end])
  else list.remove([START, { index: count, offset: bytes }])
  return elements
}

function elementsIn(list: LargeList, span: Span, isReverse: boolean, advice: string): Buffer[] {
  const { from, to } = span
  if (from === to) return []
  if (to - from === 1) {
    const reader = list.reader()
    return [reader.elementAt(reader.locate(from))]
  }
  return list.collection.scan(['list elements', from, to, isReverse], function* () {
    const elements: Buffer[] = []
    yield* collect(list, span, isReverse, advice, (element) => elements.push(element))
    return elements
  })
}

/** Visits elements for a reply, within the `ReadLimit`. */
function* collect(
  list: LargeList,
  span: Span,
  isReverse: boolean,
  advice: string,
  add: (element: Buffer) => void,
): Steps<void> {
  const limit = new ReadLimit(advice)
  limit.take(0, span.to - span.from)
  const visit = (element: Buffer) => {
    limit.take(element.length, 0)
    add(element)
  }
  yield* list.reader().visit(span, visit, { isReverse })
}

/** Returns the boundary before element `index`. Finding its byte offset may read elements. */
function pointAt(list: LargeList, index: number): Point {
  const { collection } = list
  if (index === 0) return START
  if (index === collection.count) return endOf(collection)
  const reader = list.reader()
  const { part: run, index: before, offset } = reader.locate(index)
  if (before === 0) return { index, offset }
  const isLeft = before <= run.count / 2
  const [from, to] = isLeft ? [index - before, index] : [index, index - before + run.count]
  const bytes = collection.scan(['list size', from, to], function* () {
    let sum = 0
    yield* reader.visit({ from, to }, ({ length }) => {
      sum += length
    })
    return sum
  })
  return { index, offset: offset + (isLeft ? bytes : run.bytes - bytes) }
}

/** Returns the boundary before each element that equals `wanted`, in the order of the search. */
function matches(
  list: LargeList,
  wanted: Buffer,
  { isFromEnd, skipped, limit, lookedAt }: Search,
  advice = 'give LPOS a lower COUNT',
): readonly Point[] {
  const { count, bytes } = list.collection
  const reader = list.reader()
  const from = isFromEnd ? count - lookedAt : 0
  function* steps(): Steps<Point[]> {
    const readLimit = new ReadLimit(advice)
    const found: Point[] = []
    let [passedBytes, passedMatches] = [0, 0]
    const compare = (element: Buffer, index: number) => {
      const { length } = element
      passedBytes += length
      if (length !== wanted.length || !element.equals(wanted)) return true
      if (++passedMatches <= skipped) return true
      readLimit.take(0)
      found.push({ index, offset: isFromEnd ? bytes - passedBytes : passedBytes - length })
      return found.length < limit
    }
    const options = { isReverse: isFromEnd, isSearch: limit < lookedAt }
    yield* reader.visit({ from, to: from + lookedAt }, compare, options)
    return found
  }
  return list.collection.scan(['list search', wanted, isFromEnd, skipped, limit, lookedAt], steps)
}
