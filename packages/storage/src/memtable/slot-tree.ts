import { CELL_HEADER_BYTES, cellKeyLength } from '@cassiopeia/protocol'
import type { ChunkPool } from './chunk-pool'
import { compareBytes, headOf, sharedBytes } from './key-bytes'
import type { Memtable } from './memtable'

/** Returned by a search or a walk that has passed the tree's first or last entry. */
export const NO_ENTRY = -1

/**
 * A tree node has 64 words: a header of four words, then one word per entry with 4 bytes of its key
 * (the *head*), then one word per entry with its memtable slot. `COUNT` to `SLOTS` below are word
 * offsets in a node, except for `ENTRIES_MAX`.
 */
const NODE_BITS = 6
const NODE_MASK = (1 << NODE_BITS) - 1
const COUNT = 0
/** The length of the prefix that all keys of the node share. */
const SHARED = 1
/** In a leaf: the addresses of its neighbours. */
const PREVIOUS = 2
const NEXT = 3
/** In an inner node: the address of an extra node that lists the children's addresses. */
const CHILDREN = 2
const HEADS = 4
const ENTRIES_MAX = 30
const SLOTS = HEADS + ENTRIES_MAX
const NO_NODE = -1
const NO_KEY: Buffer = Buffer.alloc(0)

/** Pages are as large as a memtable's bucket pages, so that the pool can reuse them for both. */
const PAGE_BITS = 12
const PAGE_MASK = (1 << PAGE_BITS) - 1
const PAGE_BYTES = 4 << PAGE_BITS

/** Memory for a memtable's trees. An address is a word's index, counted over all pages. Pure. */
export class TreePages {
  readonly pages: Int32Array[] = []
  private end = 0

  constructor(private readonly pool: ChunkPool) {}

  get bytes(): number {
    return this.pages.length * PAGE_BYTES
  }

  /** @returns the address of a new node, whose words are not initialized. */
  takeNode(): number {
    const node = this.end
    if ((node & PAGE_MASK) === 0) this.pages.push(new Int32Array(this.pool.take(PAGE_BYTES)))
    this.end += 1 << NODE_BITS
    return node
  }

  /** Returns the memory to the pool. No tree may be used afterwards. */
  release(): void {
    for (const { buffer } of this.pages) this.pool.give(buffer as ArrayBuffer)
    this.pages.length = 0
  }
}

/**
 * A B+ tree of a memtable's slots (one per key), in the order of their keys. A slot's key never
 * changes and slots are never removed, so the tree only grows. For each child, an inner node stores
 * the slot with that child's lowest key.
 *
 * The keys lie in the memtable's arena, where reading a key costs two cache misses. So a node
 * stores a *head* for each entry: the 4 key bytes after the prefix that all keys of the node share.
 * A search compares heads, and reads about one key in each node.
 *
 * Methods identify an *entry* by one number: its leaf's address plus its index in the leaf. That
 * number is valid until `size` changes. Pure.
 *
 * @see Graefe, Larson, "B-tree Indexes and CPU Caches", ICDE 2001.
 */
export class SlotTree {
  /** The number of slots. */
  size = 0
  private readonly pages: readonly Int32Array[]
  private root: number
  /** The number of levels above the leaves. */
  private height = 0
  /** The key of the running search or insertion. */
  private key = NO_KEY
  private from = 0
  private to = 0
  /**
   * The search key is known to share this many bytes with all entries of the last node that was
   * searched, and so with the lowest key of each child of that node.
   */
  private known = 0

  constructor(
    private readonly memtable: Memtable,
    private readonly memory: TreePages,
  ) {
    this.pages = memory.pages
    this.root = this.newNode(0)
  }

  /** Adds a slot that the tree does not have. */
  insert(slot: number): void {
    const at = this.memtable.offsetOf(slot)
    const cell = this.memtable.cellOf(slot)
    const from = at + CELL_HEADER_BYTES
    this.begin(cell, from, from + cellKeyLength(cell, at))
    this.size += 1
    const { root } = this
    const sibling = this.insertBelow(root, this.height, slot)
    if (sibling === NO_NODE) return
    this.height += 1
    this.root = this.newNode(this.height)
    this.put(this.root, 0, this.slotAt(root), root)
    this.put(this.root, 1, this.slotAt(sibling), sibling)
  }

  /** The first entry whose key is `key[from..to)` or above. */
  firstFrom(key: Buffer, from: number, to: number): number {
    const entry = this.search(key, from, to)
    const leaf = entry & ~NODE_MASK
    return entry - leaf < this.word(leaf + COUNT) ? entry : this.word(leaf + NEXT)
  }

  /** The last entry whose key is below `key`. */
  lastBelow(key: Buffer): number {
    return this.previous(this.search(key, 0, key.length))
  }

  next(entry: number): number {
    const leaf = entry & ~NODE_MASK
    return entry + 1 - leaf < this.word(leaf + COUNT) ? entry + 1 : this.word(leaf + NEXT)
  }

  previous(entry: number): number {
    if ((entry & NODE_MASK) > 0) return entry - 1
    const leaf = this.word(entry + PREVIOUS)
    return leaf === NO_NODE ? NO_ENTRY : leaf + this.word(leaf + COUNT) - 1
  }

  slotAt(entry: number): number {
    return this.word(entry + SLOTS)
  }

  private word(address: number): number {
    return this.pages[address >>> PAGE_BITS]![address & PAGE_MASK]!
  }

  private setWord(address: number, word: number): void {
    this.pages[address >>> PAGE_BITS]![address & PAGE_MASK] = word
  }

  private childOf(node: number, index: number): number {
    return this.word(this.word(node + CHILDREN) + index)
  }

  private begin(key: Buffer, from: number, to: number): void {
    this.key = key
    this.from = from
    this.to = to
    this.known = 0
  }

  /** @returns the entry at which the key would be inserted. It may be the end of its leaf. */
  private search(key: Buffer, from: number, to: number): number {
    this.begin(key, from, to)
    let node = this.root
    for (let level = this.height; level > 0; level -= 1) {
      node = this.childOf(node, Math.max(0, this.rank(node) - 1))
    }
    return node + this.rank(node)
  }

  /**
   * The number of a node's entries below the search key. The binary search assumes that the search
   * key begins with the node's shared prefix. This assumption is checked afterwards, against the
   * key of the entry found.
   */
  private rank(node: number): number {
    const { key, from, to, memtable, known } = this
    const page = this.pages[node >>> PAGE_BITS]!
    const at = node & PAGE_MASK
    const count = page[at + COUNT]!
    if (count === 0) return 0
    const shared = page[at + SHARED]!
    const head = headOf(key, from + shared, to)
    const end = Math.min(shared, to - from)
    let low = 0
    let high = end < shared ? 0 : count
    while (low < high) {
      const middle = (low + high) >>> 1
      const other = page[at + HEADS + middle]!
      const isBelow =
        other === head ? this.isBelow(page[at + SLOTS + middle]!, shared) : other < head
      if (isBelow) low = middle + 1
      else high = middle
    }
    this.known = end
    if (known >= end) return low
    const slot = page[at + SLOTS + Math.min(low, count - 1)]!
    const cell = memtable.cellOf(slot)
    const keyAt = memtable.offsetOf(slot) + CELL_HEADER_BYTES
    this.known = sharedBytes(key, from, cell, keyAt, known, end)
    if (this.known === end) return low
    return key[from + this.known]! < cell[keyAt + this.known]! ? 0 : count
  }

  /** Whether the slot's key is below the search key. Their first `shared` bytes must be equal. */
  private isBelow(slot: number, shared: number): boolean {
    const cell = this.memtable.cellOf(slot)
    const from = this.memtable.offsetOf(slot) + CELL_HEADER_BYTES
    const to = from + cellKeyLength(cell, from - CELL_HEADER_BYTES)
    return compareBytes(cell, from + shared, to, this.key, this.from + shared, this.to) < 0
  }

  /** @returns the new right sibling of the node if that was split; otherwise NO_NODE. */
  private insertBelow(node: number, level: number, slot: number): number {
    const rank = this.rank(node)
    if (level === 0) return this.add(node, level, rank, slot, NO_NODE)
    if (rank === 0) {
      this.setWord(node + SLOTS, slot)
      this.updateHeads(node, 0)
    }
    const index = Math.max(0, rank - 1)
    const sibling = this.insertBelow(this.childOf(node, index), level - 1, slot)
    if (sibling === NO_NODE) return NO_NODE
    return this.add(node, level, index + 1, this.slotAt(sibling), sibling)
  }

  /** Like `put`, but splits a full node. @returns the new right sibling, or NO_NODE. */
  private add(node: number, level: number, index: number, slot: number, child: number): number {
    if (this.word(node + COUNT) < ENTRIES_MAX) {
      this.put(node, index, slot, child)
      return NO_NODE
    }
    const half = ENTRIES_MAX / 2
    const sibling = this.split(node, level, half)
    if (index <= half) this.put(node, index, slot, child)
    else this.put(sibling, index - half, slot, child)
    return sibling
  }

  /** Moves the entries from index `kept` on to a new right sibling, and returns the sibling. */
  private split(node: number, level: number, kept: number): number {
    const sibling = this.newNode(level)
    for (let i = kept; i < ENTRIES_MAX; i += 1) {
      this.setWord(sibling + SLOTS + i - kept, this.slotAt(node + i))
      if (level > 0) this.setWord(this.word(sibling + CHILDREN) + i - kept, this.childOf(node, i))
    }
    this.setWord(node + COUNT, kept)
    this.setWord(sibling + COUNT, ENTRIES_MAX - kept)
    this.updateHeads(node, 0)
    this.updateHeads(sibling, 0)
    if (level > 0) return sibling
    const next = this.word(node + NEXT)
    if (next !== NO_NODE) this.setWord(next + PREVIOUS, sibling)
    this.setWord(sibling + NEXT, next)
    this.setWord(sibling + PREVIOUS, node)
    this.setWord(node + NEXT, sibling)
    return sibling
  }

  /** Inserts an entry into a node that has space. @param child NO_NODE in a leaf. */
  private put(node: number, index: number, slot: number, child: number): void {
    const page = this.pages[node >>> PAGE_BITS]!
    const at = node & PAGE_MASK
    const count = page[at + COUNT]!
    for (let i = at + count; i > at + index; i -= 1) {
      page[i + HEADS] = page[i + HEADS - 1]!
      page[i + SLOTS] = page[i + SLOTS - 1]!
    }
    page[at + SLOTS + index] = slot
    page[at + COUNT] = count + 1
    if (child !== NO_NODE) {
      const children = page[at + CHILDREN]!
      for (let i = count; i > index; i -= 1) this.setWord(children + i, this.word(children + i - 1))
      this.setWord(children + index, child)
    }
    if (index === 0 || index === count) this.updateHeads(node, index)
    else page[at + HEADS + index] = this.headOf(slot, page[at + SHARED]!)
  }

  /**
   * Called when the first or the last key of a node has changed. Computes the head of the entry at
   * `index`, or all heads if the shared prefix has changed too.
   */
  private updateHeads(node: number, index: number): void {
    const count = this.word(node + COUNT)
    const shared = this.sharedBytes(this.slotAt(node), this.slotAt(node + count - 1))
    const isSame = shared === this.word(node + SHARED)
    this.setWord(node + SHARED, shared)
    for (let i = isSame ? index : 0; i < (isSame ? index + 1 : count); i += 1) {
      this.setWord(node + HEADS + i, this.headOf(this.slotAt(node + i), shared))
    }
  }

  private headOf(slot: number, shared: number): number {
    const cell = this.memtable.cellOf(slot)
    const from = this.memtable.offsetOf(slot) + CELL_HEADER_BYTES
    return headOf(cell, from + shared, from + cellKeyLength(cell, from - CELL_HEADER_BYTES))
  }

  private sharedBytes(aSlot: number, bSlot: number): number {
    const { memtable } = this
    const a = memtable.cellOf(aSlot)
    const b = memtable.cellOf(bSlot)
    const aAt = memtable.offsetOf(aSlot)
    const bAt = memtable.offsetOf(bSlot)
    const length = Math.min(cellKeyLength(a, aAt), cellKeyLength(b, bAt))
    return sharedBytes(a, aAt + CELL_HEADER_BYTES, b, bAt + CELL_HEADER_BYTES, 0, length)
  }

  private newNode(level: number): number {
    const node = this.memory.takeNode()
    this.setWord(node + COUNT, 0)
    // No prefix has this length, so the first `updateHeads` computes all heads.
    this.setWord(node + SHARED, -1)
    this.setWord(node + NEXT, NO_NODE)
    if (level === 0) this.setWord(node + PREVIOUS, NO_NODE)
    else this.setWord(node + CHILDREN, this.memory.takeNode())
    return node
  }
}
