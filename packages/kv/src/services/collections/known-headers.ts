import {
  CELL_HEADER_BYTES,
  cellExpiryMs,
  cellKey,
  cellKeyLength,
  cellValue,
  compareKeyOf,
  generationPrefix,
  HeaderField,
  isHeaderCell,
  readUint48,
} from '@cassiopeia/protocol'
import { type GenerationPrefix, refersTo } from './generation-keys'

/** The most headers that are remembered. Twice as many are allowed for very large collections. */
const HEADERS_MAX = 8_192
const VERY_LARGE_BYTES = 1024 * 1024
/** Longer keys are not remembered, so that all entries together take a few megabytes. */
const KEY_BYTES_MAX = 512
/** Masks a hash to a small integer, which V8 stores in a map without allocating. */
const HASH_MASK = 0x3fff_ffff

interface KnownHeader {
  readonly key: Buffer
  readonly partition: number
  readonly prefix: GenerationPrefix
  expiryMs: number
}

/**
 * Remembers which keys in this node's replica hold the header of a large collection, to notice when
 * a header is deleted, is replaced or expires. A plain write cannot notice that itself, because it
 * does not read what it replaces. The sweeper's regular search finds what this class misses. Pure.
 */
export class KnownHeaders {
  private readonly byHash = new Map<number, KnownHeader>()
  private earliestExpiryMs = Number.POSITIVE_INFINITY

  /** @param onEnded Called for a collection that may be gone, with its header's partition. */
  constructor(private readonly onEnded: (prefix: GenerationPrefix, partition: number) => void) {}

  /** Called with every cell that the replica takes. */
  onCell(cell: Buffer, at: number, partition: number, hash: number): void {
    const isHeader = isHeaderCell(cell, at)
    if (!isHeader && this.byHash.size === 0) return
    const slot = hash & HASH_MASK
    const known = this.byHash.get(slot)
    if (known !== undefined) {
      if (compareKeyOf(cell, at, known.key) !== 0) return
      const valueAt = at + CELL_HEADER_BYTES + known.key.length
      if (isHeader && refersTo(cell, valueAt, known.prefix)) {
        this.setExpiry(known, cellExpiryMs(cell, at))
        return
      }
      this.end(slot, known)
    }
    if (isHeader) this.add(slot, cell, at, partition)
  }

  /** Reports the headers that have expired by `passedMs`. */
  expire(passedMs: number): void {
    if (this.earliestExpiryMs > passedMs) return
    this.earliestExpiryMs = Number.POSITIVE_INFINITY
    for (const [slot, known] of this.byHash) {
      if (known.expiryMs > 0 && known.expiryMs <= passedMs) this.end(slot, known)
      else this.setExpiry(known, known.expiryMs)
    }
  }

  get hasExpiring(): boolean {
    return this.earliestExpiryMs !== Number.POSITIVE_INFINITY
  }

  private add(slot: number, cell: Buffer, at: number, partition: number): void {
    const { size } = this.byHash
    if (size >= 2 * HEADERS_MAX || cellKeyLength(cell, at) > KEY_BYTES_MAX) return
    const header = cellValue(cell, at)
    if (header.length < HeaderField.summary) return
    if (size >= HEADERS_MAX && readUint48(header, HeaderField.bytes) < VERY_LARGE_BYTES) return
    const key = unpooled(cellKey(cell, at))
    const known = {
      key,
      partition,
      prefix: unpooled(generationPrefix(key, header)),
      expiryMs: 0,
    }
    this.setExpiry(known, cellExpiryMs(cell, at))
    this.byHash.set(slot, known)
  }

  private setExpiry(known: KnownHeader, expiryMs: number): void {
    known.expiryMs = expiryMs
    if (expiryMs > 0 && expiryMs < this.earliestExpiryMs) this.earliestExpiryMs = expiryMs
  }

  private end(slot: number, { prefix, partition }: KnownHeader): void {
    this.byHash.delete(slot)
    this.onEnded(prefix, partition)
  }
}

/** Returns a copy that does not keep a slab of Node's buffer pool alive. */
function unpooled(bytes: Buffer): Buffer {
  const copy = Buffer.allocUnsafeSlow(bytes.length)
  copy.set(bytes)
  return copy
}
