import { copyBytes, readUint32, readUint48, writeUint32, writeUint48 } from '@cassiopeia/protocol'
import { inconsistent } from '../collection'
import { ElementKind } from '../element-names'
import {
  applied,
  compareEntries,
  decodeEntries,
  type Entry,
  encodeEntries,
  LOWEST,
  NOTHING,
  readEntry,
  sizeOf,
  storedBytesOf,
  writeEntry,
} from './entries'

/**
 * The order tree keeps the members of a large sorted set in order. It is a B-tree with counts, in
 * which changes are buffered at each level on their way down (a Bε-tree). Each page is one element
 * of the collection, named by a number. The levels hold:
 *
 *     header      the root subtree: count, pending (buffered) changes
 *     branches    up to 24 subtrees, each with: separator, count, pending changes
 *     leaves      up to 4 KiB of entries (score and member), sorted
 *
 * A command appends its changes to the root's pending changes. When a subtree has too many pending
 * changes, they all move down into its page. So about thirty commands share the cost of reading and
 * writing one page on each level. A reader collects the pending changes on its way down, and
 * applies them to the leaf.
 *
 * A subtree's `count` and `bytes` include its own pending changes, but not those of higher levels.
 * No stored subtree has the count 0.
 *
 * Rejected: one element per entry, with counts for blocks of entries. Each change would write a
 * count on every level. Range reads would have to skip the tombstones of removed members. Storing
 * the lowest and highest entry would help only at the ends: in a job queue, one old job would stay
 * the lowest entry while tombstones pile up after it. And an element's name cannot hold a long
 * member, so long members would lose their order.
 *
 * @see Brodal and Fagerberg, "Lower bounds for external memory dictionaries", SODA 2003
 * @see docs/internals/formats/collections.md
 */
export interface Subtree {
  /** The number of its page; 0 for a leaf that has only pending changes. */
  readonly page: number
  /** 0 for a leaf. */
  readonly height: number
  /** The number of subtrees in its page; 0 for a leaf. */
  readonly width: number
  /** The separator: the subtree's lower bound. Unused for the first subtree of a page. */
  readonly low: Entry
  readonly count: number
  readonly bytes: number
  /** The pending changes, as encoded entries in any order. */
  readonly pending: Buffer
}

export interface OrderTree {
  readonly root: Subtree
  /** The highest number that a page ever had. */
  readonly lastPage: number
  /**
   * The number of the top page of a stack, or 0 if the stack is empty. The stack holds the subtrees
   * that were cut off by removing a long range (a trim), until they are deleted.
   */
  readonly trimmed: number
}

/** A subtree, with the pending changes of higher levels that fall into its range. */
export interface Part {
  readonly subtree: Subtree
  readonly changes: Entry[]
  /** `count` and `bytes` include `changes`. */
  count: number
  bytes: number
}

export const EMPTY_LEAF: Subtree = Object.freeze({
  page: 0,
  height: 0,
  width: 0,
  low: LOWEST,
  count: 0,
  bytes: 0,
  pending: NOTHING,
})

const Field = Object.freeze({ page: 0, height: 6, width: 7, count: 8, bytes: 14, pending: 20 })
const FIXED_BYTES = 24

export function pageName(page: number): Buffer {
  const name = Buffer.allocUnsafe(7)
  name[0] = ElementKind.order
  writeUint48(name, 1, page)
  return name
}

export function encodeBranch(subtrees: readonly Subtree[]): Buffer {
  const lowOf = (index: number) => (index === 0 ? LOWEST : subtrees[index]!.low)
  const size = subtrees.reduce(
    (sum, { pending }, i) => sum + FIXED_BYTES + storedBytesOf(lowOf(i)) + pending.length,
    0,
  )
  const page = Buffer.allocUnsafe(size)
  let at = 0
  subtrees.forEach((subtree, i) => {
    const { pending } = subtree
    writeUint48(page, at + Field.page, subtree.page)
    page[at + Field.height] = subtree.height
    page[at + Field.width] = subtree.width
    writeUint48(page, at + Field.count, subtree.count)
    writeUint48(page, at + Field.bytes, subtree.bytes)
    writeUint32(page, at + Field.pending, pending.length)
    at = writeEntry(page, at + FIXED_BYTES, lowOf(i))
    copyBytes(pending, 0, pending.length, page, at)
    at += pending.length
  })
  return page
}

/** @param firstLow The page's own separator, which becomes its first subtree's `low`. */
export function decodeBranch(page: Buffer | undefined, firstLow: Entry): Subtree[] {
  if (page === undefined || page.length === 0) throw inconsistent()
  const subtrees: Subtree[] = []
  for (let at = 0; at < page.length; ) {
    const low = readEntry(page, at + FIXED_BYTES)
    const end = low.to + readUint32(page, at + Field.pending)
    subtrees.push({
      page: readUint48(page, at + Field.page),
      height: page[at + Field.height]!,
      width: page[at + Field.width]!,
      low: at === 0 ? firstLow : low,
      count: readUint48(page, at + Field.count),
      bytes: readUint48(page, at + Field.bytes),
      pending: end === low.to ? NOTHING : page.subarray(low.to, end),
    })
    at = end
  }
  return subtrees
}

export function partOf(subtree: Subtree, changes: readonly Entry[] = []): Part {
  const part: Part = { subtree, changes: [], count: subtree.count, bytes: subtree.bytes }
  for (const change of changes) addChange(part, change)
  return part
}

function addChange(part: Part, change: Entry): void {
  part.changes.push(change)
  part.count += change.sign
  part.bytes += change.sign * sizeOf(change)
}

/** Returns the part's subtree, with the part's changes appended to its pending changes. */
export function withPending({ subtree, changes, count, bytes }: Part): Subtree {
  if (changes.length === 0) return subtree
  const { page, height, width, low } = subtree
  const pending = encodeEntries(changes, subtree.pending)
  return { page, height, width, low, count, bytes, pending }
}

/** Returns the parts of a branch, each with its share of the changes. */
export function partsIn(branch: Part, page: Buffer | undefined): Part[] {
  const { low, height, pending } = branch.subtree
  const parts = decodeBranch(page, low).map((subtree) => partOf(subtree))
  for (const changes of [decodeEntries(pending), branch.changes]) {
    for (const change of changes) addChange(parts[indexFor(parts, change)]!, change)
  }
  let count = 0
  for (const part of parts) {
    if (part.count < 0 || part.subtree.height !== height - 1) throw inconsistent()
    count += part.count
  }
  if (count !== branch.count) throw inconsistent()
  return parts
}

/** Returns the index of the part to which an entry belongs. */
function indexFor(parts: readonly Part[], entry: Entry): number {
  let low = 0
  for (let high = parts.length - 1; low < high; ) {
    const middle = (low + high + 1) >>> 1
    if (compareEntries(parts[middle]!.subtree.low, entry) <= 0) low = middle
    else high = middle - 1
  }
  return low
}

/** Returns the entries of a leaf, sorted, after all changes. */
export function entriesIn(leaf: Part, page: Buffer | undefined): Entry[] {
  if (page === undefined && leaf.subtree.page !== 0) throw inconsistent()
  const changes = decodeEntries(leaf.subtree.pending).concat(leaf.changes)
  const entries = applied(decodeEntries(page ?? NOTHING), changes)
  if (entries.length !== leaf.count) throw inconsistent()
  return entries
}
