import { VECTOR_TERM_BYTES, VECTOR_TERM_TAG } from '@cassiopeia/cql'
import { copyBytes, readUint32, writeUint32 } from '@cassiopeia/protocol'
import type { CodedQuery, CodeMemory } from './code-memory'
import type { Coder } from './coders'
import { HASH_AT, hashOfRow, ROW_AT } from './posting-keys'
import type { TopScores } from './top-scores'

/** The integers of a slot. `NEXT` links the slots of a bucket, or else the free slots. */
const TOKEN = 0
const ROW_HASH = 1
const VECTOR_HASH = 2
const NEXT = 3
const FIELDS = 4
/** The fields of a slot, and its share of the buckets. */
const SLOT_BYTES = 4 * FIELDS + 4
const NONE = -1

/** The slots of one page of codes. */
interface Chunk {
  readonly page: number
  readonly fields: Int32Array
  /** For each slot `stride` bytes: the length of its row, which is 0 if it is free, and the row. */
  rows: Buffer
  stride: number
}

export interface RowSieve {
  /** Set if few rows are admitted: a bitmap of the lowest 16 bits of their tokens. */
  readonly fewTokens?: Int32Array | undefined
  /** @param token The first four bytes of the row, as a signed integer. */
  admits(token: number, rowHash: number): boolean
}

/**
 * The codes of one index, as a hash table by the keys of their postings. It has no object for each
 * posting, since millions of them would slow the garbage collector. A code never changes its slot,
 * so a search that pauses cannot miss it.
 */
export class CodeTable {
  size = 0
  private chunks: Chunk[] = []
  private buckets = Int32Array.of(NONE)
  private firstFree = NONE

  constructor(
    private readonly memory: CodeMemory,
    readonly coder: Coder,
    private readonly prefix: Buffer,
  ) {}

  get pages(): number {
    return this.chunks.length
  }

  /** Does nothing if the key has a code. @returns false if there is no memory. */
  add(key: Buffer, point: Float64Array): boolean {
    if (this.find(key) !== NONE) return true
    if (this.firstFree === NONE && !this.grow()) return false
    const slot = this.firstFree
    const chunk = this.chunkOf(slot)!
    const at = slot % this.coder.slots
    const rowEnd = key.length - 1
    if (rowEnd - ROW_AT >= chunk.stride) this.widen(chunk, rowEnd - ROW_AT + 1)
    this.firstFree = this.get(slot, NEXT)
    chunk.rows[at * chunk.stride] = rowEnd - ROW_AT
    copyBytes(key, ROW_AT, rowEnd, chunk.rows, at * chunk.stride + 1)
    this.set(slot, TOKEN, readUint32(key, ROW_AT))
    this.set(slot, ROW_HASH, hashOfRow(key, ROW_AT, rowEnd))
    this.set(slot, VECTOR_HASH, readUint32(key, HASH_AT))
    this.link(slot)
    this.coder.write(this.memory, chunk.page, at, point)
    this.size += 1
    return true
  }

  delete(key: Buffer): void {
    const slot = this.find(key)
    if (slot !== NONE) this.release(slot)
  }

  /** Deletes the codes of the vectors with at least this hash. */
  deleteFrom(hash: number): void {
    for (let slot = this.pages * this.coder.slots - 1; slot >= 0; slot--) {
      if (this.get(slot, VECTOR_HASH) >>> 0 >= hash && this.rowBytes(slot) > 0) this.release(slot)
    }
  }

  clear(): void {
    for (const { page, rows } of this.chunks.splice(0)) {
      this.memory.usedBytes -= rows.length + SLOT_BYTES * this.coder.slots
      this.memory.free(page)
    }
    this.size = 0
    this.buckets = Int32Array.of(NONE)
    this.firstFree = NONE
  }

  /** Returns the key of a slot's posting; undefined if the slot is free. */
  keyOf(slot: number): Buffer | undefined {
    const length = this.rowBytes(slot)
    if (length === 0) return undefined
    const { rows, stride } = this.chunkOf(slot)!
    const from = (slot % this.coder.slots) * stride + 1
    const key = Buffer.allocUnsafe(ROW_AT + length + 1)
    copyBytes(this.prefix, 0, this.prefix.length, key, 0)
    key[HASH_AT - 1] = VECTOR_TERM_TAG
    writeUint32(key, HASH_AT, this.get(slot, VECTOR_HASH) >>> 0)
    copyBytes(rows, from, from + length, key, ROW_AT)
    key[ROW_AT + length] = VECTOR_TERM_BYTES
    return key
  }

  /** Offers the slots of the nth page to `top`, with the kernel's scores. */
  scan(nth: number, query: CodedQuery, sieve: RowSieve, top: TopScores): void {
    const { page, fields, rows, stride } = this.chunks[nth]!
    const { slots } = this.coder
    const { memory } = this
    const { scores, picked } = memory
    const { fewTokens } = sieve
    if (fewTokens === undefined) memory.score(query, page, 0, slots)
    const count = fewTokens
      ? pickByTokens(fields, fewTokens, picked)
      : memory.pick(slots, top.floor)
    for (let each = 0; each < count; each++) {
      const at = picked[each]!
      if (!sieve.admits(fields[FIELDS * at + TOKEN]!, fields[FIELDS * at + ROW_HASH]!)) continue
      if (!rows[at * stride]) continue
      if (fewTokens !== undefined) memory.score(query, page, at, at + 1)
      const score = scores[at]!
      if (score < top.floor) continue
      // If a float has overflowed, the posting decides.
      top.add(nth * slots + at, score > -Infinity ? score : Infinity)
    }
  }

  private find(key: Buffer): number {
    const hash = key.readInt32BE(HASH_AT)
    const mixed = hash ^ key.readInt32BE(ROW_AT) ^ hashOfRow(key, ROW_AT, key.length - 1)
    let slot = this.buckets[mixed & (this.buckets.length - 1)]!
    while (
      slot !== NONE &&
      !(this.get(slot, VECTOR_HASH) === hash && key.equals(this.keyOf(slot)!))
    ) {
      slot = this.get(slot, NEXT)
    }
    return slot
  }

  private bucketOf(slot: number): number {
    const mixed = this.get(slot, VECTOR_HASH) ^ this.get(slot, TOKEN) ^ this.get(slot, ROW_HASH)
    return mixed & (this.buckets.length - 1)
  }

  private link(slot: number): void {
    const bucket = this.bucketOf(slot)
    this.set(slot, NEXT, this.buckets[bucket]!)
    this.buckets[bucket] = slot
  }

  private release(slot: number): void {
    const bucket = this.bucketOf(slot)
    let before = this.buckets[bucket]!
    if (before === slot) this.buckets[bucket] = this.get(slot, NEXT)
    else {
      while (this.get(before, NEXT) !== slot) before = this.get(before, NEXT)
      this.set(before, NEXT, this.get(slot, NEXT))
    }
    const { rows, stride } = this.chunkOf(slot)!
    rows[(slot % this.coder.slots) * stride] = 0
    this.set(slot, NEXT, this.firstFree)
    this.firstFree = slot
    this.size -= 1
  }

  /** Adds a page. No slot is free before. */
  private grow(): boolean {
    const { memory, size } = this
    const { slots } = this.coder
    const page = memory.allocate()
    if (page === undefined) return false
    memory.usedBytes += SLOT_BYTES * slots
    const buckets = 2 ** Math.floor(Math.log2(size + slots))
    if (buckets > this.buckets.length) {
      this.buckets = new Int32Array(buckets).fill(NONE)
      for (let slot = 0; slot < size; slot++) this.link(slot)
    }
    const fields = new Int32Array(FIELDS * slots)
    this.chunks.push({ page, fields, rows: Buffer.alloc(0), stride: 0 })
    for (let slot = size + slots - 1; slot >= size; slot--) {
      this.set(slot, NEXT, this.firstFree)
      this.firstFree = slot
    }
    return true
  }

  private widen(chunk: Chunk, stride: number): void {
    const { slots } = this.coder
    this.memory.usedBytes += slots * (stride - chunk.stride)
    const rows = Buffer.alloc(slots * stride)
    for (let at = 0; at < slots; at++) {
      copyBytes(chunk.rows, at * chunk.stride, (at + 1) * chunk.stride, rows, at * stride)
    }
    Object.assign(chunk, { rows, stride })
  }

  private chunkOf(slot: number): Chunk | undefined {
    return this.chunks[(slot / this.coder.slots) | 0]
  }

  private rowBytes(slot: number): number {
    const chunk = this.chunkOf(slot)
    return chunk?.rows[(slot % this.coder.slots) * chunk.stride] ?? 0
  }

  private get(slot: number, field: number): number {
    return this.chunkOf(slot)!.fields[FIELDS * (slot % this.coder.slots) + field]!
  }

  private set(slot: number, field: number, value: number): void {
    this.chunkOf(slot)!.fields[FIELDS * (slot % this.coder.slots) + field] = value
  }
}

/** Like `CodeMemory.pick`, for `RowSieve.fewTokens`. */
function pickByTokens(fields: Int32Array, bitmap: Int32Array, picked: Uint16Array): number {
  let count = 0
  for (let at = 0, slots = fields.length / FIELDS; at < slots; at++) {
    const token = fields[FIELDS * at + TOKEN]!
    if ((bitmap[(token & 0xffff) >> 5]! & (1 << token)) !== 0) picked[count++] = at
  }
  return count
}
