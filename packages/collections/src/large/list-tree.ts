import type { Collection } from './collection'
import {
  bytesOf,
  countOf,
  decodeNode,
  encodeNode,
  type ListSummary,
  nodeName,
  type Part,
} from './list-encoding'

/**
 * A large list is a B-tree of parts. A part is a run of elements in consecutive cells, or a node
 * that lists further parts. The root has at most this many, because every command decodes it.
 */
export const ROOT_PARTS_MAX = 12
const NODE_PARTS_MAX = 64
/** Fewer parts than this get no node of their own. They join the parts of a neighbouring node. */
const NODE_PARTS_MIN = 16

/** A boundary between two elements: the number and the size of all elements to its left. */
export interface Point {
  readonly index: number
  readonly offset: number
}

/**
 * Edits the B-trees of a large list. A tree's root is an array of parts in the list's header.
 *
 * 1. A command *opens* the nodes that it needs: each is replaced in the root by its child parts.
 * 2. The command changes only the root.
 * 3. `pack` shrinks the root again, by writing new nodes from the lowest height upwards.
 *
 * So splitting, joining and cutting off subtrees need no code of their own.
 */
export class ListTree {
  /** The ids of opened nodes. New nodes reuse these ids, which saves tombstones. */
  private readonly freeIds: number[] = []

  constructor(
    private readonly collection: Collection,
    private readonly ids: Pick<ListSummary, 'lastId'>,
  ) {}

  openAt(parts: Part[], at: number): void {
    parts.splice(at, 1, ...this.open(parts[at]!))
  }

  /** Opens nodes until the first part is a run, and returns it. */
  first(parts: Part[]): Part | undefined {
    while (parts.length > 0 && parts[0]!.height > 0) this.openAt(parts, 0)
    return parts[0]
  }

  /** Opens nodes until the last part is a run, and returns it. */
  last(parts: Part[]): Part | undefined {
    while (parts.length > 0 && parts.at(-1)!.height > 0) this.openAt(parts, parts.length - 1)
    return parts.at(-1)
  }

  /**
   * Cuts a sequence of parts at n points into n + 1 pieces. Pieces may be empty.
   * @param points In ascending order.
   */
  split(parts: readonly Part[], points: readonly Point[]): Part[][] {
    let piece: Part[] = []
    const pieces = [piece]
    const pending = parts.toReversed()
    for (let index = 0, offset = 0; pending.length > 0; ) {
      const point = points[pieces.length - 1]
      if (point !== undefined && point.index <= index) {
        piece = []
        pieces.push(piece)
        continue
      }
      const part = pending.pop()!
      if (point === undefined || point.index >= index + part.count) {
        piece.push(part)
        index += part.count
        offset += part.bytes
      } else if (part.height > 0) pending.push(...this.open(part).reverse())
      else {
        const count = point.index - index
        // If reads returned wrong guesses (see `Collection`), the offset may lie outside the run.
        const bytes = Math.max(0, Math.min(part.bytes, point.offset - offset))
        pending.push(
          runOf(part.start + count, part.count - count, part.bytes - bytes),
          runOf(part.start, count, bytes),
        )
      }
    }
    while (pieces.length <= points.length) pieces.push([])
    return pieces
  }

  /** Returns the same sequence in at most `ROOT_PARTS_MAX` parts, with a run at each end. */
  pack(parts: Part[]): Part[] {
    const [first, last] = [this.first(parts), this.last(parts)]
    if (parts.length <= ROOT_PARTS_MAX) return parts
    let middle = parts.slice(1, -1)
    while (middle.length > ROOT_PARTS_MAX - 2) {
      const height = middle.reduce((lowest, part) => Math.min(lowest, part.height), Infinity)
      middle = this.grouped(this.widened(middle, height), height)
    }
    return [first!, ...middle, last!]
  }

  /** Deletes the cells of opened nodes whose ids were not reused. */
  close(): void {
    while (this.freeIds.length > 0) this.collection.delete(nodeName(this.freeIds.pop()!))
  }

  private open(node: Part): Part[] {
    this.freeIds.push(node.id)
    return decodeNode(node, this.collection.get(nodeName(node.id)))
  }

  /** Opens neighbouring nodes until parts of `height` form stretches long enough for a node. */
  private widened(parts: readonly Part[], height: number): Part[] {
    const result: Part[] = []
    const pending = parts.toReversed()
    let stretch = 0
    while (pending.length > 0) {
      const part = pending.pop()!
      if (part.height > height && stretch > 0 && stretch < NODE_PARTS_MIN) {
        pending.push(...this.open(part).reverse())
      } else {
        result.push(part)
        stretch = part.height === height ? stretch + 1 : 0
      }
    }
    // The last stretch has a neighbour only on its left.
    while (stretch > 0 && stretch < Math.min(NODE_PARTS_MIN, result.length)) {
      const at = result.length - stretch - 1
      if (result[at]!.height === height) stretch += 1
      else this.openAt(result, at)
    }
    return result
  }

  /** Replaces each stretch of parts of `height` by nodes of about equal size. */
  private grouped(parts: readonly Part[], height: number): Part[] {
    const result: Part[] = []
    for (let from = 0; from < parts.length; ) {
      let to = from
      while (parts[to]?.height === height) to += 1
      if (to === from) result.push(parts[from++]!)
      for (let nodes = Math.ceil((to - from) / NODE_PARTS_MAX); nodes > 0; nodes -= 1) {
        const size = Math.ceil((to - from) / nodes)
        result.push(this.write(parts.slice(from, from + size)))
        from += size
      }
    }
    return result
  }

  private write(parts: readonly Part[]): Part {
    const id = this.freeIds.pop() ?? ++this.ids.lastId
    this.collection.put(nodeName(id), encodeNode(parts))
    const { height, start } = parts[0]!
    return { height: height + 1, start, count: countOf(parts), bytes: bytesOf(parts), id }
  }
}

export function runOf(start: number, count: number, bytes: number, id = 0): Part {
  return { height: 0, start, count, bytes, id }
}
