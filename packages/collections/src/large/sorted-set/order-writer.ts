import type { CassioError } from '@cassiopeia/protocol'
import type { Span } from '../../arguments'
import type { Collection } from '../collection'
import {
  type Entry,
  encodeEntries,
  LOWEST,
  NOTHING,
  separatorOf,
  sizeOf,
  storedBytesOf,
  storedBytesOfAll,
} from './entries'
import {
  decodeBranch,
  EMPTY_LEAF,
  encodeBranch,
  entriesIn,
  type OrderTree,
  type Part,
  pageName,
  partOf,
  partsIn,
  type Subtree,
  withPending,
} from './order-tree'

/** Limits a subtree's buffer. It is small because every command rewrites the root's buffer. */
const PENDING_BYTES_MAX = 768
/** The size limit of a leaf with more than one entry. A full leaf decodes in a few microseconds. */
const LEAF_BYTES_MAX = 4_096
/** The most subtrees in a branch. Ten million short members need four levels of branches. */
const WIDTH_MAX = 24
/** A branch whose separators exceed this size is split, but keeps at least two subtrees. */
const SEPARATORS_BYTES_MAX = 16 * 1024

/** Makes one change of the order tree: writes its pages, and returns the new tree. */
export class OrderWriter {
  private readonly root: Subtree
  private lastPage: number
  private trimmed: number

  constructor(
    private readonly collection: Collection,
    tree: OrderTree,
  ) {
    this.root = tree.root
    this.lastPage = tree.lastPage
    this.trimmed = tree.trimmed
  }

  /** @param changes Each adds an entry that is absent, or removes one that is present. */
  apply(changes: readonly Entry[]): OrderTree {
    return this.finish(this.push(partOf(this.root, changes)))
  }

  /** Removes a span of any length. Only the pages at the span's two ends are rewritten. */
  trim(span: Span): OrderTree {
    return this.finish(this.cut(partOf(this.root), span))
  }

  /**
   * Takes up to `limit` entries that `trim` has cut off, and deletes their pages. Cut-off subtrees
   * are kept in a stack of branch pages. In each of these pages, the first subtree is only a link
   * to the next page.
   */
  takeTrimmed(limit: number): { readonly tree: OrderTree; readonly entries: Entry[] } {
    const name = pageName(this.trimmed)
    const [link, ...subtrees] = decodeBranch(this.collection.get(name), LOWEST)
    this.collection.delete(name)
    this.trimmed = link!.page
    const part = partOf(subtrees.pop()!)
    let entries: Entry[] = []
    if (part.subtree.height > 0) subtrees.push(...this.takeParts(part).map(withPending))
    else entries = this.takeEntries(part)
    if (entries.length > limit) subtrees.push(looseLeaf(entries.slice(limit)))
    this.discard(subtrees)
    return { tree: this.finish([this.root]), entries: entries.slice(0, limit) }
  }

  private finish(top: readonly Subtree[]): OrderTree {
    let level = top
    while (level.length > 1) level = this.writeBranches(level, LOWEST, 0)
    let root = level[0] ?? EMPTY_LEAF
    while (root.width === 1) root = withPending(this.takeParts(partOf(root))[0]!)
    return { root, lastPage: this.lastPage, trimmed: this.trimmed }
  }

  /** Applies a part's changes. Returns its replacement: no subtree if empty, several if split. */
  private push(part: Part): Subtree[] {
    if (!isDue(part)) return [withPending(part)]
    const { height, low, page } = part.subtree
    const stored = this.read(page)
    if (height === 0) return this.writeLeaves(entriesIn(part, stored), low, page)
    return this.writeBranches(this.pushAll(partsIn(part, stored)), low, page)
  }

  private pushAll(parts: readonly Part[]): Subtree[] {
    const pushed = this.pushEach(parts)
    const subtrees: Subtree[] = []
    let wasWritten = false
    for (const [i, part] of parts.entries()) {
      const isWritten = isDue(part)
      const next = pushed[i]!
      const last = subtrees.at(-1)
      if ((isWritten || wasWritten) && last && next.length === 1 && areSparse(last, next[0]!)) {
        subtrees.splice(-1, 1, ...this.join(last, next[0]!))
      } else for (const each of next) subtrees.push(each)
      wasWritten = isWritten
    }
    return subtrees
  }

  /**
   * Pushes each part. A page that is not fetched yet looks missing, so `push` throws. The page is
   * then fetched, and the command runs again. The error is rethrown only after all parts were
   * tried, so that all missing pages of a level are fetched in one round trip.
   */
  private pushEach(parts: readonly Part[]): Subtree[][] {
    let missing: unknown
    const pushed = parts.map((part) => {
      try {
        return this.push(part)
      } catch (error) {
        if ((error as CassioError).code !== 'CASSIO_CORRUPT') throw error
        missing = error
        return []
      }
    })
    if (missing !== undefined) throw missing
    return pushed
  }

  private join(left: Subtree, right: Subtree): Subtree[] {
    const [first, second] = [partOf(left), partOf(right)]
    const stored = this.read(left.page)
    if (left.height === 0) {
      const entries = entriesIn(first, stored).concat(this.takeEntries(second))
      return this.writeLeaves(entries, left.low, left.page)
    }
    const parts = partsIn(first, stored).concat(this.takeParts(second))
    return this.writeBranches(this.pushAll(parts), left.low, left.page)
  }

  /** Removes a span from a part. The span counts from the part's start, and may overhang it. */
  private cut(part: Part, { from, to }: Span): Subtree[] {
    const { height, low, page } = part.subtree
    const stored = this.read(page)
    if (height === 0) {
      const entries = entriesIn(part, stored)
      const first = Math.max(0, from)
      this.discard([looseLeaf(entries.slice(first, to))])
      return this.writeLeaves(entries.slice(0, first).concat(entries.slice(to)), low, page)
    }
    const kept: Subtree[] = []
    const gone: Subtree[] = []
    let start = 0
    for (const each of partsIn(part, stored)) {
      const end = start + each.count
      if (end <= from || start >= to) kept.push(...this.push(each))
      else if (start >= from && end <= to) gone.push(withPending(each))
      else kept.push(...this.cut(each, { from: from - start, to: to - start }))
      start = end
    }
    this.discard(gone)
    return this.writeBranches(kept, low, page)
  }

  private discard(subtrees: readonly Subtree[]): void {
    // Short pages keep each step of `takeTrimmed` cheap.
    for (let at = 0; at < subtrees.length; at += WIDTH_MAX) {
      const link = { ...EMPTY_LEAF, page: this.trimmed }
      const some = subtrees.slice(at, at + WIDTH_MAX).map((each) => ({ ...each, low: LOWEST }))
      this.trimmed = this.write(0, encodeBranch([link, ...some]))
    }
  }

  /** @param page Is reused for the first leaf, or deleted if there are no entries. */
  private writeLeaves(entries: readonly Entry[], low: Entry, page: number): Subtree[] {
    if (entries.length === 0) this.delete(page)
    const total = storedBytesOfAll(entries)
    const even = total / Math.ceil(total / LEAF_BYTES_MAX)
    const leaves: Subtree[] = []
    for (let from = 0, to = 0; from < entries.length; from = to) {
      let bytes = 0
      for (let filled = 0; to < entries.length && filled < even; to += 1) {
        filled += storedBytesOf(entries[to]!)
        if (filled > LEAF_BYTES_MAX && to > from) break
        bytes += sizeOf(entries[to]!)
      }
      leaves.push({
        page: this.write(from === 0 ? page : 0, encodeEntries(entries.slice(from, to))),
        height: 0,
        width: 0,
        low: from === 0 ? low : separatorOf(entries[from - 1]!, entries[from]!),
        count: to - from,
        bytes,
        pending: NOTHING,
      })
    }
    return leaves
  }

  /** @param page Is reused for the first branch, or deleted if there are no subtrees. */
  private writeBranches(subtrees: readonly Subtree[], low: Entry, page: number): Subtree[] {
    const { length } = subtrees
    if (length === 0) this.delete(page)
    const separators = subtrees.reduce((sum, each) => sum + sizeOf(each.low), 0)
    const forSeparators = Math.min(length >>> 1, Math.ceil(separators / SEPARATORS_BYTES_MAX))
    const pieces = Math.max(Math.ceil(length / WIDTH_MAX), forSeparators)
    const startOf = (piece: number) => Math.floor((piece * length) / pieces)
    return Array.from({ length: pieces }, (_, i) => {
      const some = subtrees.slice(startOf(i), startOf(i + 1))
      return {
        page: this.write(i === 0 ? page : 0, encodeBranch(some)),
        height: some[0]!.height + 1,
        width: some.length,
        low: i === 0 ? low : some[0]!.low,
        count: some.reduce((sum, each) => sum + each.count, 0),
        bytes: some.reduce((sum, each) => sum + each.bytes, 0),
        pending: NOTHING,
      }
    })
  }

  private takeEntries(leaf: Part): Entry[] {
    const entries = entriesIn(leaf, this.read(leaf.subtree.page))
    this.delete(leaf.subtree.page)
    return entries
  }

  private takeParts(branch: Part): Part[] {
    const parts = partsIn(branch, this.read(branch.subtree.page))
    this.delete(branch.subtree.page)
    return parts
  }

  private read(page: number): Buffer | undefined {
    return page === 0 ? undefined : this.collection.get(pageName(page))
  }

  /**
   * @param page 0 for a new page.
   * @returns the page's number.
   */
  private write(page: number, bytes: Buffer): number {
    if (page === 0) this.lastPage += 1
    const number = page || this.lastPage
    this.collection.put(pageName(number), bytes)
    return number
  }

  private delete(page: number): void {
    if (page !== 0) this.collection.delete(pageName(page))
  }
}

/** Whether a part's changes must move into its page. */
function isDue({ subtree, changes, count }: Part): boolean {
  if (changes.length === 0) return false
  return count === 0 || subtree.pending.length + storedBytesOfAll(changes) > PENDING_BYTES_MAX
}

/** Whether two neighbours together would fill at most half of a page. */
function areSparse(left: Subtree, right: Subtree): boolean {
  if (left.height > 0) return left.width + right.width <= WIDTH_MAX / 2
  return left.bytes + right.bytes <= LEAF_BYTES_MAX / 2
}

/** Returns a leaf that has no page, and holds `entries` as pending changes. */
function looseLeaf(entries: readonly Entry[]): Subtree {
  return withPending(partOf(EMPTY_LEAF, entries))
}
