import type { Span } from '../arguments'
import {
  type Collection,
  inconsistent,
  PAGE_ELEMENTS_MAX,
  pageOf,
  type Steps,
  valuesOf,
} from './collection'
import { decodeNode, elementName, nodeName, type Part } from './list-encoding'

/** For at least this many consecutive cells, a range read costs less than reading them by name. */
const RANGE_ELEMENTS_MIN = 8
/**
 * A run is a stretch of list elements in consecutive cells. Runs shorter than this are read
 * together with their neighbours, since each read may be a round trip.
 */
const LONG_RUN_ELEMENTS = 64
/** A read of cells by name covers several runs. It ends once those runs have this many bytes. */
const NAMED_BYTES_MAX = 1024 * 1024

/**
 * Where an element is: at `index` within `part`, which is `parts[at]`. A list is a B-tree of parts,
 * and each part is either a run or a tree node with further parts.
 */
export interface Location {
  readonly parts: readonly Part[]
  readonly at: number
  readonly part: Part
  readonly index: number
  /** The size of all elements before that part. */
  readonly offset: number
}

export interface VisitOptions {
  readonly isReverse?: boolean
  /** Whether the caller is likely to stop the visit early. The first pages are then short. */
  readonly isSearch?: boolean
}

/** Finds the part that holds the element at index `wanted`. Does not descend into tree nodes. */
export function locationIn(parts: readonly Part[], wanted: number, before = 0): Location {
  for (let at = 0, index = wanted, offset = before; at < parts.length; at += 1) {
    const part = parts[at]!
    if (index < part.count) return { parts, at, part, index, offset }
    index -= part.count
    offset += part.bytes
  }
  throw inconsistent()
}

/**
 * Reads a large list by index. It asks only for cells that hold elements, so it never has to skip
 * tombstones. Its generator methods must run in a scan, that is, inside `Collection.scan`.
 */
export class ListReader {
  /** The node that a scan has read last, for each height. */
  private readonly path: { readonly id: number; readonly parts: readonly Part[] }[] = []

  constructor(
    private readonly collection: Collection,
    private readonly root: readonly Part[],
  ) {}

  /** Finds the run that contains the element at `index`. For use outside a scan. */
  locate(index: number): Location {
    let location = locationIn(this.root, index)
    while (location.part.height > 0) {
      const { part, offset } = location
      const parts = decodeNode(part, this.collection.get(nodeName(part.id)))
      location = locationIn(parts, location.index, offset)
    }
    return location
  }

  /** Reads an element, outside a scan. */
  elementAt({ part, index }: Location): Buffer {
    return existing(this.collection.get(elementName(part, index)))
  }

  /** Like `locate`, within a scan. */
  *find(index: number): Steps<Location> {
    let location = locationIn(this.root, index)
    while (location.part.height > 0) {
      location = locationIn(yield* this.partsOf(location.part), location.index, location.offset)
    }
    return location
  }

  /** Returns the list index of the last run that starts before `position`, or 0. */
  *runBefore(position: number): Steps<number> {
    for (let parts = this.root, index = 0; ; ) {
      let at = 0
      while (at + 1 < parts.length && parts[at + 1]!.start < position) index += parts[at++]!.count
      const part = parts[at]
      if (part === undefined || part.height === 0) return index
      parts = yield* this.partsOf(part)
    }
  }

  /** Visits the elements of a span, until `visitor` returns false. */
  *visit(
    { from, to }: Span,
    visitor: (element: Buffer, index: number) => unknown,
    { isReverse = false, isSearch = false }: VisitOptions = {},
  ): Steps<void> {
    let limit = isSearch ? 2 : PAGE_ELEMENTS_MAX
    for (let [left, right] = [from, to]; left < right; ) {
      const location = yield* this.find(isReverse ? right - 1 : left)
      for (const element of yield* this.page(location, Math.min(limit, right - left), isReverse)) {
        if (visitor(element, isReverse ? --right : left++) === false) return
      }
      limit = Math.min(4 * limit, PAGE_ELEMENTS_MAX)
    }
  }

  private *partsOf(node: Part): Steps<readonly Part[]> {
    const { id, height } = node
    if (this.path[height]?.id !== id) {
      const [cell] = yield* valuesOf(this.collection, [nodeName(id)])
      this.path[height] = { id, parts: decodeNode(node, cell) }
    }
    return this.path[height]!.parts
  }

  /** Reads between one and `limit` elements: a range of one run, or several short runs. */
  private *page(
    { parts, at, index }: Location,
    limit: number,
    isReverse: boolean,
  ): Steps<Buffer[]> {
    const step = isReverse ? -1 : 1
    const names: Buffer[] = []
    for (let i = at, bytes = 0; names.length < limit && bytes < NAMED_BYTES_MAX; i += step) {
      const run = parts[i]
      if (run === undefined || run.height > 0) break
      const first = i === at ? index : isReverse ? run.count - 1 : 0
      const count = Math.min(limit - names.length, isReverse ? first + 1 : run.count - first)
      if (count >= (count === limit ? RANGE_ELEMENTS_MIN : LONG_RUN_ELEMENTS)) {
        if (i === at) return yield* this.range(run, first, count, isReverse)
        break
      }
      for (let k = 0; k < count; k += 1) names.push(elementName(run, first + k * step))
      bytes += run.bytes
    }
    return (yield* valuesOf(this.collection, names)).map(existing)
  }

  private *range(run: Part, first: number, limit: number, isReverse: boolean): Steps<Buffer[]> {
    const from = isReverse ? first + 1 - limit : first
    const [lower, upper] = [elementName(run, from), elementName(run, from + limit)]
    const page = yield* pageOf(this.collection, { lower, upper, isReverse, limit })
    // Detect a missing cell: the page would then end at a later cell than its length implies.
    const last = elementName(run, isReverse ? first + 1 - page.length : first + page.length - 1)
    if (page.at(-1)?.name.equals(last) !== true) throw inconsistent()
    return page.map(({ value }) => value)
  }
}

function existing(cell: Buffer | undefined): Buffer {
  if (cell === undefined) throw inconsistent()
  return cell
}
