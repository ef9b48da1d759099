import { writeUint32 } from '@cassiopeia/protocol'
import { ROUGH_STEP } from '../stream'
import { ID_BYTES, readIdAt, type StreamId, writeId } from '../stream-id'
import {
  type Collection,
  type Element,
  type ElementRange,
  inconsistent,
  nameAfter,
  pageOf,
  rangeAfter,
  type Steps,
} from './collection'
import { TIDY_ELEMENTS_MAX } from './collection-form'
import { ElementKind } from './element-names'
import { READ_BYTES_MAX } from './read-limit'
import {
  type Located,
  RecordTree,
  readWeight,
  type TreeShape,
  WEIGHT_BYTES,
  type Weight,
  writeWeight,
} from './record-tree'
import type { StreamSummary } from './stream-summary'

/**
 * The entries of a large stream. Each entry is an element of the collection, named by the entry's
 * id. Consecutive entries form a **block**. A block's record holds the names of its first and last
 * entry, and the number and size of its entries. The newest block is called *open*, and its record
 * is in the stream's header (`summary`). The other blocks' records are in a weighted `RecordTree`.
 * Blocks serve two purposes:
 *
 * - A trim needs the stream's new first entry, and the number and size of the entries before that
 *   entry. One descent of the tree finds them. The trim then only moves `summary.first`. Trimmed
 *   entries stay in their blocks until `tidy` deletes them.
 * - A read that may meet tombstones left by XDEL goes from block to block. Empty blocks have no
 *   record, so the read skips at most one block's tombstones for each entry that it finds.
 */

/** XTRIM with `~` removes multiples of this many entries: whole blocks, so it reads no entry. */
const BLOCK_ENTRIES_MAX = ROUGH_STEP
/** A block gets no more entries once it has this size, so that one read can fetch it. */
const BLOCK_BYTES_MAX = 256 * 1024
const ID_AT = 5
const NAME_BYTES = ID_AT + ID_BYTES
const BLOCK_RECORD_BYTES = 2 * NAME_BYTES + WEIGHT_BYTES
/**
 * The shape of the tree of blocks. The root is tiny because every XADD writes it. Four levels hold
 * 200 million entries.
 */
const BLOCKS: TreeShape = {
  keyBytes: NAME_BYTES,
  recordBytes: BLOCK_RECORD_BYTES,
  isWeighted: true,
  rootRecordsMax: 2,
  nodeRecordsMax: 32,
}
const NODE_PREFIX = Buffer.of(ElementKind.count)
const NOTHING = Buffer.alloc(0)

interface Block extends Weight {
  readonly first: Buffer
  readonly last: Buffer
}

/** An entry's name, and the size of all entries before it, including trimmed ones. */
interface Position {
  readonly name: Buffer
  readonly bytes: number
}

export function idIn(name: Buffer): StreamId {
  return readIdAt(name, ID_AT)
}

/** The size of an entry, counted as in a small stream (one that is stored as one value). */
export function entryBytes(value: Buffer): number {
  return ID_BYTES + value.length
}

export class StreamEntries {
  private loaded: RecordTree | undefined

  constructor(
    private readonly collection: Collection,
    private readonly summary: StreamSummary,
  ) {}

  nameOf(id: StreamId): Buffer {
    const name = Buffer.allocUnsafe(NAME_BYTES)
    name[0] = ElementKind.entry
    writeUint32(name, 1, this.summary.epoch)
    writeId(name, ID_AT, id)
    return name
  }

  /** Whether a name lies between the first and the last entry. */
  mayHave(name: Buffer): boolean {
    const { first, top } = this.summary
    return this.collection.count > 0 && name.compare(first) >= 0 && name.compare(top) <= 0
  }

  /**
   * Visits up to `count` entries from `from` to `to`, both included, until `visit` returns false.
   * @param visit Must end the walk once the entries that it has seen exceed `bytesMax`.
   */
  *visit(
    from: Buffer,
    to: Buffer,
    { count, isReverse = false, bytesMax = READ_BYTES_MAX }: VisitOptions,
    visit: (entry: Element) => unknown,
  ): Steps<void> {
    const { first, top, gap } = this.summary
    const [lower, upper] = [later(from, first), earlier(to, top)]
    if (this.collection.count === 0 || count < 1 || lower.compare(upper) > 0) return
    const isDense = lower.compare(gap) > 0 || lower.equals(upper)
    const spans = isDense
      ? [{ first: lower, last: upper }]
      : yield* this.blocksFor(lower, upper, isReverse, { count, bytes: bytesMax })
    let limit = count
    for (const span of spans) {
      const [start, end] = [later(span.first, lower), earlier(span.last, upper)]
      let rest: ElementRange = { lower: start, upper: nameAfter(end), isReverse, limit }
      while (rest.limit > 0) {
        const page = yield* pageOf(this.collection, rest)
        if (page.length === 0) break
        for (const entry of page) if (visit(entry) === false) return
        limit -= page.length
        if (page.at(-1)!.name.equals(isReverse ? start : end)) break
        rest = rangeAfter(rest, page)
      }
    }
  }

  countBelow(name: Buffer): number {
    const { collection, summary } = this
    if (collection.count === 0 || name.compare(summary.first) <= 0) return 0
    if (name.compare(summary.top) > 0) return collection.count
    const found = this.locateKey(name)
    const block = blockIn(found.record)
    const before = found.count - summary.trimmedCount
    if (name.compare(block.last) > 0) return before + block.count
    const range = { lower: later(block.first, summary.first), upper: name, limit: block.count }
    const isEmpty = range.lower.compare(name) >= 0
    return Math.max(0, before) + (isEmpty ? 0 : collection.range(range).length)
  }

  /**
   * Appends an entry. `name` must be above the names of all other entries.
   * @returns whether the entry starts a new block.
   */
  push(name: Buffer, value: Buffer): boolean {
    const { collection, summary } = this
    const bytes = entryBytes(value)
    let open = summary.open.length === 0 ? undefined : blockIn(summary.open)
    if (open && (summary.openAdded >= BLOCK_ENTRIES_MAX || open.bytes >= BLOCK_BYTES_MAX)) {
      this.tree.put(summary.open)
      open = undefined
    }
    summary.openAdded = open === undefined ? 1 : summary.openAdded + 1
    const weight = { count: (open?.count ?? 0) + 1, bytes: (open?.bytes ?? 0) + bytes }
    summary.open = blockRecord(open?.first ?? name, name, weight)
    if (collection.count === 0) summary.first = name
    summary.top = name
    collection.put(name, value)
    collection.count += 1
    collection.bytes += bytes
    return open === undefined
  }

  /** Removes the oldest entries. Call it before any other change. */
  trim(count: number): void {
    const { collection, summary } = this
    let bytes = collection.bytes
    if (count < collection.count) {
      const position =
        count < BLOCK_ENTRIES_MAX ? this.positionAfter(count) : this.positionOfRank(count)
      summary.first = position.name
      bytes = position.bytes - summary.trimmedBytes
    }
    summary.trimmedCount += count
    summary.trimmedBytes += bytes
    collection.count -= count
    collection.bytes -= bytes
  }

  /** @param entries Must exist, and be sorted by name. */
  delete(entries: readonly { readonly name: Buffer; readonly bytes: number }[]): void {
    const { collection, summary } = this
    for (const { name, bytes } of entries) {
      collection.delete(name)
      collection.count -= 1
      collection.bytes -= bytes
    }
    const names = entries.map(({ name }) => name)
    if (!this.isOpen(names[0]!)) this.tree.load(names)
    for (let from = 0, to = 0; from < names.length; from = to) {
      const block = blockIn(this.locateKey(names[from]!).record)
      let bytes = 0
      for (; to < names.length && names[to]!.compare(block.last) <= 0; to += 1) {
        bytes += entries[to]!.bytes
      }
      if (to === from) throw inconsistent()
      this.shrink(block, { count: to - from, bytes }, names[from]!, names[to - 1]!)
    }
    summary.gap = later(summary.gap, names.at(-1)!)
    if (collection.count === 0) return
    if (names.at(-1)!.equals(summary.top)) {
      summary.top = blockIn(summary.open.length > 0 ? summary.open : this.tree.end(true)).last
    }
    if (names[0]!.equals(summary.first)) {
      const found = this.locateRank(summary.trimmedCount)
      const { first, last } = blockIn(found.record)
      summary.first =
        found.count === summary.trimmedCount ? first : this.end(names[0]!, last, false)
    }
  }

  /** Whether the trimmed entries fill a block, so that it is worth deleting them. */
  get isUntidy(): boolean {
    const { trimmedCount, trimmedBytes } = this.summary
    if (this.collection.count === 0) return trimmedCount > 0
    return trimmedCount >= BLOCK_ENTRIES_MAX || trimmedBytes >= BLOCK_BYTES_MAX
  }

  /** Deletes the cells of some trimmed entries, from at least one block. */
  tidy(): void {
    const { collection, summary } = this
    let [left, bytesLeft] = [TIDY_ELEMENTS_MAX, BLOCK_BYTES_MAX]
    do {
      const block = blockIn(this.locateRank(0).record)
      const limit = Math.min(block.count, summary.trimmedCount)
      if (limit > left) return
      const entries = collection.range({ lower: block.first, upper: nameAfter(block.last), limit })
      if (entries.length < limit || limit === 0) throw inconsistent()
      for (const { name } of entries) collection.delete(name)
      const bytes = sizeOf(entries)
      const rest = { count: block.count - limit, bytes: block.bytes - bytes }
      this.replace(block, { ...rest, first: summary.first, last: block.last })
      summary.trimmedCount -= limit
      summary.trimmedBytes -= bytes
      // The block counts as one more element, because changing it may rewrite nodes of the tree.
      left -= limit + 1
      bytesLeft -= bytes
    } while (this.isUntidy && bytesLeft > 0)
  }

  /** Writes the tree nodes that have changed. */
  save(): void {
    if (this.loaded !== undefined) this.summary.blocks = this.loaded.save()
  }

  private get tree(): RecordTree {
    const { collection, summary } = this
    const newNumber = () => summary.nextNode++
    this.loaded ??= new RecordTree(
      BLOCKS,
      { collection, prefix: NODE_PREFIX, newNumber },
      summary.blocks,
    )
    return this.loaded
  }

  /** Returns the range's blocks in reading order, enough to hold the `wanted` count or size. */
  private *blocksFor(
    lower: Buffer,
    upper: Buffer,
    isReverse: boolean,
    wanted: Weight,
  ): Steps<Block[]> {
    const { open } = this.summary
    const blocks: Block[] = []
    let [count, bytes] = [0, 0]
    const offer = (records: Buffer, at: number): boolean => {
      const block = blockIn(records.subarray(at, at + BLOCK_RECORD_BYTES))
      const [toLower, toUpper] = [block.first.compare(lower), block.last.compare(upper)]
      if (block.last.compare(lower) < 0) return !isReverse
      if (block.first.compare(upper) > 0) return isReverse
      blocks.push(block)
      if (isReverse ? toLower <= 0 : toUpper >= 0) return false
      // If reading starts inside a block, only one of its entries is sure to be in the range.
      const isWhole = isReverse ? toUpper <= 0 : toLower >= 0
      count += isWhole ? block.count : 1
      bytes += isWhole ? block.bytes : 0
      return count < wanted.count && bytes <= wanted.bytes
    }
    let isWanted = !isReverse || open.length === 0 || offer(open, 0)
    if (isWanted && !this.isOpen(lower)) {
      yield* this.tree.walk(isReverse ? upper : lower, isReverse, (records, at) => {
        isWanted = offer(records, at)
        return isWanted
      })
    }
    if (isWanted && !isReverse && open.length > 0) offer(open, 0)
    return blocks
  }

  /** Finds the entry at index `count` by reading all entries before it. For small counts. */
  private positionAfter(count: number): Position {
    return this.collection.scan(['stream position', count], () => this.stepsToPosition(count))
  }

  private *stepsToPosition(index: number): Steps<Position> {
    const { first, top, trimmedBytes } = this.summary
    const options = { count: index + 1, bytesMax: Number.POSITIVE_INFINITY }
    let [passed, bytes] = [0, trimmedBytes]
    let found: Buffer | undefined
    yield* this.visit(first, top, options, ({ name, value }) => {
      if (passed === index) found = name
      else bytes += entryBytes(value)
      passed += 1
    })
    if (found === undefined) throw inconsistent()
    return { name: found, bytes }
  }

  private positionOfRank(index: number): Position {
    const count = this.summary.trimmedCount + index
    const found = this.locateRank(count)
    const { first, last } = blockIn(found.record)
    if (found.count === count) return { name: first, bytes: found.bytes }
    const limit = count - found.count + 1
    const entries = this.collection.range({ lower: first, upper: nameAfter(last), limit })
    if (entries.length < limit) throw inconsistent()
    const { name } = entries.pop()!
    return { name, bytes: found.bytes + sizeOf(entries) }
  }

  /** Corrects a block after some of its entries, from `lowest` to `highest`, were deleted. */
  private shrink(block: Block, removed: Weight, lowest: Buffer, highest: Buffer): void {
    const count = block.count - removed.count
    let { first, last } = block
    if (count > 0 && lowest.equals(first)) first = this.end(first, last, false)
    if (count > 0 && highest.equals(last)) last = this.end(first, last, true)
    this.replace(block, { first, last, count, bytes: block.bytes - removed.bytes })
  }

  /** Returns the name of the first or the last entry in a part of a block. */
  private end(first: Buffer, last: Buffer, isReverse: boolean): Buffer {
    const [found] = this.collection.range({
      lower: first,
      upper: nameAfter(last),
      isReverse,
      limit: 1,
    })
    if (found === undefined) throw inconsistent()
    return found.name
  }

  private replace({ first }: Block, next: Block): void {
    const record = next.count > 0 ? blockRecord(next.first, next.last, next) : undefined
    if (this.isOpen(first)) this.summary.open = record ?? NOTHING
    else if (record === undefined) this.tree.remove(first)
    else this.tree.put(record, first)
  }

  /** Whether `name` is at or above the first name of the open (newest) block. */
  private isOpen(name: Buffer): boolean {
    const { open } = this.summary
    return open.length > 0 && name.compare(open, 0, NAME_BYTES) >= 0
  }

  private locateKey(name: Buffer): Located {
    const { tree } = this
    return this.isOpen(name) ? { ...tree.weight, record: this.summary.open } : tree.locateKey(name)
  }

  /** @param rank An entry's index, counting trimmed entries too. */
  private locateRank(rank: number): Located {
    const { weight } = this.tree
    return rank < weight.count
      ? this.tree.locateRank(rank)
      : { ...weight, record: this.summary.open }
  }
}

export interface VisitOptions {
  readonly count: number
  readonly isReverse?: boolean
  readonly bytesMax?: number
}

function blockIn(record: Buffer | undefined): Block {
  if (record?.length !== BLOCK_RECORD_BYTES) throw inconsistent()
  const { count, bytes } = readWeight(record, BLOCK_RECORD_BYTES)
  const last = record.subarray(NAME_BYTES, 2 * NAME_BYTES)
  return { first: record.subarray(0, NAME_BYTES), last, count, bytes }
}

function blockRecord(first: Buffer, last: Buffer, weight: Weight): Buffer {
  const record = Buffer.allocUnsafe(BLOCK_RECORD_BYTES)
  record.set(first)
  record.set(last, NAME_BYTES)
  writeWeight(record, BLOCK_RECORD_BYTES, weight)
  return record
}

function sizeOf(entries: readonly Element[]): number {
  return entries.reduce((sum, { value }) => sum + entryBytes(value), 0)
}

function later(a: Buffer, b: Buffer): Buffer {
  return a.compare(b) >= 0 ? a : b
}

function earlier(a: Buffer, b: Buffer): Buffer {
  return a.compare(b) <= 0 ? a : b
}
