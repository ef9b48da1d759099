import type { Side } from '../list'
import type { Collection } from './collection'
import {
  bytesOf,
  countOf,
  decodeSummary,
  elementName,
  encodeSummary,
  type ListSummary,
  ORIGIN,
  type Part,
} from './list-encoding'
import { ListReader, locationIn } from './list-reader'
import { ListTree, type Point, runOf } from './list-tree'

/**
 * A run is a stretch of list elements in consecutive cells. Pushes stop extending a run at these
 * sizes, because a trim may have to read half a run.
 */
const RUN_ELEMENTS_MAX = 1_024
const RUN_BYTES_MAX = 1024 * 1024
/**
 * A command that removes elements deletes at most this many cells for them. The remaining cells are
 * left over, and later commands delete them.
 */
const OWN_DELETES_MAX = 1_024
/** Each change also deletes this many leftover cells. Few, as a script may make thousands. */
const LATER_DELETES = 16
/** A push deletes one leftover cell per added element, up to this many, to bound wasted space. */
const PUSH_DELETES_MAX = 65_536

/**
 * A large list during one command. Each element has a cell, named by the element's position: a
 * number that grows from left to right. The list is a piece table: a sequence of runs of
 * consecutive cells, where each run records the number and the size of its elements.
 *
 * - A push extends the first or the last run. Both runs are stored in the collection's header.
 * - A removal splits the runs at both ends of the removed span, and moves the runs in between to a
 *   second sequence, `removed`. The cells of that sequence are deleted gradually, from its front.
 *   Pushes avoid the range of positions that `removed` covers, so a deferred delete never hits a
 *   newer element, and a push never brings a removed element back.
 * - An insert splits a run, and adds a run of one cell. That cell is named by a new id instead of a
 *   position.
 *
 * No element ever moves. A rejected design divides the positions into fixed blocks, and counts the
 * gaps in each block. There, an insert would move elements, and a trim would have to read all
 * removed elements to learn their size. Also, in a list used as a queue, one stuck job would keep a
 * count alive for every block that the queue has passed since.
 */
export class LargeList {
  private readonly summary: ListSummary
  private readonly tree: ListTree
  /** How many cells this command has added, and how many elements it has removed. */
  private added = 0
  private dropped = 0

  constructor(readonly collection: Collection) {
    this.summary = decodeSummary(collection.summary)
    this.tree = new ListTree(collection, this.summary)
  }

  /** Returns a reader that is valid until the next change. */
  reader(): ListReader {
    return new ListReader(this.collection, this.summary.parts)
  }

  get hasRemoved(): boolean {
    return this.summary.removed.length > 0
  }

  push(side: Side, elements: readonly Buffer[]): void {
    const { parts } = this.summary
    const isLeft = side === 'left'
    const bounds = this.bounds()
    let edge = isLeft ? bounds.lower : bounds.upper
    for (let from = 0; from < elements.length; ) {
      const end = isLeft ? parts[0] : parts.at(-1)
      const isExtended = end !== undefined && canExtend(end, edge, isLeft)
      let { count, bytes } = isExtended ? end : { count: 0, bytes: 0 }
      const origin = runOf(edge, 0, 0)
      let added = 0
      for (; from < elements.length && hasSpace(count, bytes); added += 1, count += 1) {
        const element = elements[from++]!
        this.collection.put(elementName(origin, isLeft ? -1 - added : added), element)
        bytes += element.length
      }
      edge += isLeft ? -added : added
      const run = runOf(isLeft ? edge : edge - count, count, bytes)
      if (isExtended) parts[isLeft ? 0 : parts.length - 1] = run
      else if (isLeft) parts.unshift(run)
      else parts.push(run)
    }
    this.added += elements.length
  }

  insert(point: Point, element: Buffer): void {
    const { summary } = this
    if (point.index === 0 || point.index === countOf(summary.parts)) {
      this.push(point.index === 0 ? 'left' : 'right', [element])
      return
    }
    const [left, right] = this.tree.split(summary.parts, [point]) as [Part[], Part[]]
    const run = runOf(endOf(this.tree.last(left)!), 1, element.length, ++summary.lastId)
    this.collection.put(elementName(run, 0), element)
    summary.parts = [...left, run, ...right]
    this.added += 1
  }

  replace(index: number, element: Buffer): void {
    const reader = this.reader()
    const location = reader.locate(index)
    const growth = element.length - reader.elementAt(location).length
    this.collection.put(elementName(location.part, location.index), element)
    for (const { parts } = this.summary; growth !== 0; ) {
      const { at, part } = locationIn(parts, index)
      if (part.height === 0) {
        parts[at] = runOf(part.start, part.count, Math.max(0, part.bytes + growth), part.id)
        return
      }
      this.tree.openAt(parts, at)
    }
  }

  /** Removes the elements between the first and second point, the third and fourth, and so on. */
  remove(points: readonly Point[]): void {
    const { summary } = this
    const { lower, upper } = this.bounds()
    summary.lower = lower
    summary.upper = upper
    const pieces = this.tree.split(summary.parts, points)
    summary.parts = []
    for (let i = 0; i < pieces.length; i += 1) {
      for (const part of pieces[i]!) {
        if (i % 2 === 0) summary.parts.push(part)
        else {
          summary.removed.push(part)
          this.dropped += part.count
        }
      }
    }
  }

  /**
   * Writes the changed list back to the collection. Call it at the end of a command.
   * @param deletes The most cells of removed elements to delete.
   */
  save(deletes: number = this.deletesDue()): void {
    const { collection, summary, tree } = this
    collection.count = countOf(summary.parts)
    collection.bytes = bytesOf(summary.parts)
    // An empty list's key is deleted, and all its cells die with the key.
    if (collection.count === 0) return
    this.deleteRemoved(deletes)
    summary.parts = tree.pack(summary.parts)
    summary.removed = tree.pack(summary.removed)
    tree.close()
    collection.summary = encodeSummary(summary)
  }

  private deletesDue(): number {
    const own = Math.min(this.dropped, OWN_DELETES_MAX)
    return own + Math.min(this.added, PUSH_DELETES_MAX) + LATER_DELETES
  }

  private deleteRemoved(limit: number): void {
    const { removed } = this.summary
    let at = 0
    for (let left = limit; left > 0 && at < removed.length; ) {
      const part = removed[at]!
      if (part.height > 0) {
        this.tree.openAt(removed, at)
        continue
      }
      const count = Math.min(left, part.count)
      for (let i = 0; i < count; i += 1) this.collection.delete(elementName(part, i))
      left -= count
      if (count === part.count) at += 1
      else removed[at] = runOf(part.start + count, part.count - count, 0)
    }
    removed.splice(0, at)
  }

  /** Returns the range of positions that have a cell, including cells of removed elements. */
  private bounds(): { readonly lower: number; readonly upper: number } {
    const { summary, tree } = this
    const [first, last] = [tree.first(summary.parts), tree.last(summary.parts)]
    if (first === undefined) return this.hasRemoved ? summary : { lower: ORIGIN, upper: ORIGIN }
    const [lower, upper] = [first.start, endOf(last!)]
    if (!this.hasRemoved) return { lower, upper }
    return { lower: Math.min(lower, summary.lower), upper: Math.max(upper, summary.upper) }
  }
}

/** Returns the position after a run. An inserted element (`id` is not 0) takes up no position. */
function endOf(run: Part): number {
  return run.id === 0 ? run.start + run.count : run.start
}

function canExtend(run: Part, edge: number, isLeft: boolean): boolean {
  const isAtEdge = edge === (isLeft ? run.start : endOf(run))
  return run.id === 0 && isAtEdge && hasSpace(run.count, run.bytes)
}

function hasSpace(count: number, bytes: number): boolean {
  return count < RUN_ELEMENTS_MAX && bytes < RUN_BYTES_MAX
}
