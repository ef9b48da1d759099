import type { Span } from '../../arguments'
import { type Collection, inconsistent, type Steps, valuesOf } from '../collection'
import { pause } from '../steps'
import { compareEntries, type Entry } from './entries'
import { entriesIn, type Part, pageName, partOf, partsIn, type Subtree } from './order-tree'

/** A reader keeps this many decoded pages: enough for a few paths from the root to a leaf. */
const KEPT_PAGES_MAX = 32
/** A branch's leaves are fetched in one read if their entries total at most this size. */
const TOGETHER_BYTES_MAX = 256 * 1024
/** A scan gives way to other work after this many entries. */
const STEP_ENTRIES = 1_024

/** The result of a search: the entries that lie before the bound. */
export interface Prefix {
  readonly count: number
  /** The last of these entries, if it is in the leaf where the search ended. */
  readonly last: Entry | undefined
}

/**
 * Reads one version of a sorted set's tree. A read of a page may return a guess from the local
 * replica, which may be outdated (see `Collection`). A reader caches its pages, so each scan needs
 * its own reader.
 */
export class OrderReader {
  private readonly root: Part
  private readonly kept = new Map<number, Part[] | Entry[]>()
  /** How many entries `visitSpan` has visited since its last pause. */
  private visited = 0

  constructor(
    readonly collection: Collection,
    root: Subtree,
  ) {
    this.root = partOf(root)
  }

  /** @param isBefore Is true for all entries and separators up to a bound, and for no others. */
  *search(isBefore: (entry: Entry) => boolean): Steps<Prefix> {
    let part = this.root
    let count = 0
    while (part.subtree.height > 0) {
      const parts = (yield* this.open(part)) as Part[]
      let at = 0
      for (; at + 1 < parts.length && isBefore(parts[at + 1]!.subtree.low); at += 1) {
        count += parts[at]!.count
      }
      part = parts[at]!
      if (part.count === 0) return { count, last: undefined }
    }
    const entries = (yield* this.open(part)) as Entry[]
    let low = 0
    for (let high = entries.length; low < high; ) {
      const middle = (low + high) >>> 1
      if (isBefore(entries[middle]!)) low = middle + 1
      else high = middle
    }
    return { count: count + low, last: low === 0 ? undefined : entries[low - 1] }
  }

  /** @returns -1 if the tree does not have the entry. */
  *indexOf(entry: Entry): Steps<number> {
    const { count, last } = yield* this.search((each) => compareEntries(each, entry) <= 0)
    return last !== undefined && compareEntries(last, entry) === 0 ? count - 1 : -1
  }

  *at(index: number): Steps<Entry> {
    if (index >= this.root.count) throw inconsistent()
    let part = this.root
    let rest = index
    while (part.subtree.height > 0) {
      const parts = (yield* this.open(part)) as Part[]
      let at = 0
      for (; rest >= parts[at]!.count; at += 1) rest -= parts[at]!.count
      part = parts[at]!
    }
    return ((yield* this.open(part)) as Entry[])[rest]!
  }

  /**
   * Visits the entries of a span in order, some at a time, until `visit` returns false.
   * @returns false if `visit` returned false.
   */
  *visitSpan(
    { from, to }: Span,
    visit: (entries: readonly Entry[]) => Steps<boolean> | boolean,
    part: Part = this.root,
  ): Steps<boolean> {
    if (from >= to) return true
    const content = yield* this.open(part)
    if (part.subtree.height === 0) {
      const result = visit((content as Entry[]).slice(from, to))
      return typeof result === 'boolean' ? result : yield* result
    }
    const wanted: { readonly part: Part; readonly span: Span }[] = []
    let start = 0
    for (const each of content as Part[]) {
      const span = { from: Math.max(0, from - start), to: Math.min(each.count, to - start) }
      if (span.from < span.to) wanted.push({ part: each, span })
      start += each.count
    }
    if (part.subtree.height === 1 && wanted.length > 1 && part.bytes <= TOGETHER_BYTES_MAX) {
      yield* this.load(wanted.map((each) => each.part))
    }
    for (const each of wanted) {
      if (!(yield* this.visitSpan(each.span, visit, each.part))) return false
      if (each.part.subtree.height === 0) this.visited += each.span.to - each.span.from
      if (this.visited < STEP_ENTRIES) continue
      this.visited = 0
      yield* pause(this.collection)
    }
    return true
  }

  /** Returns the parts of a branch, or the entries of a leaf. */
  private *open(part: Part): Steps<Part[] | Entry[]> {
    const { page } = part.subtree
    if (page === 0) return entriesIn(part, undefined)
    if (!this.kept.has(page)) yield* this.load([part])
    return this.kept.get(page)!
  }

  private *load(parts: readonly Part[]): Steps<void> {
    const names = parts.map(({ subtree }) => pageName(subtree.page))
    const pages = yield* valuesOf(this.collection, names)
    if (this.kept.size + parts.length > KEPT_PAGES_MAX) this.kept.clear()
    parts.forEach((part, i) => {
      const decode = part.subtree.height === 0 ? entriesIn : partsIn
      this.kept.set(part.subtree.page, decode(part, pages[i]))
    })
  }
}

/** Runs a scan's generator synchronously. For few reads, this is cheaper than a real scan. */
export function runNow<Result>(steps: Steps<Result>): Result {
  for (let step = steps.next(); ; ) {
    if (step.done) return step.value
    const read = step.value
    const { collection } = read
    step = steps.next(
      'names' in read
        ? read.names.map((name) => collection.get(name))
        : collection.range(read.range),
    )
  }
}
