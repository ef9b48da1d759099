import {
  allocateValue,
  copyBytes,
  ITEMS_COUNT_AT,
  ITEMS_HEADER_BYTES,
  ITEMS_TYPE_AT,
  ITEMS_WIDTH_AT,
  itemsWidthFor,
  writeUint16,
  writeUint32,
} from '@cassiopeia/protocol'
import type { Items } from './items'

/** A command's reply and its effect on a small collection, which is stored as a single value. */
export interface Change<Reply> {
  /**
   * The new bytes. Undefined if nothing changes; null if the value is now empty, so that the key is
   * deleted.
   */
  readonly next: Buffer | null | undefined
  readonly reply: Reply
}

/** Replaces `removed` items, beginning with index `at`, by `added`. */
export interface Edit {
  readonly at: number
  readonly removed: number
  readonly added: readonly Uint8Array[]
}

/**
 * Applies edits to a value.
 * @param edits Sorted by `at`, an index into the items before the change. They must not overlap.
 * @param version The new value's format.
 */
export function change<Reply>(
  items: Items,
  edits: readonly Edit[],
  reply: Reply,
  version: number = items.version,
): Change<Reply> {
  return { next: edits.length === 0 ? undefined : edited(items, edits, version), reply }
}

function edited(items: Items, edits: readonly Edit[], version: number): Buffer | null {
  let { count } = items
  let dataBytes = items.bytes.length - items.dataAt
  let from = 0
  for (const { at, removed, added } of edits) {
    // `sizeOf` validates the offsets of the items that stay, so `dataBytes` cannot go negative.
    items.sizeOf(from, at)
    from = at + removed
    count += added.length - removed
    dataBytes -= items.sizeOf(at, from)
    for (const each of added) dataBytes += each.length
  }
  items.sizeOf(from, items.count)
  if (count === 0) return null
  const writer = new ItemWriter(items, count, dataBytes, version)
  from = 0
  for (const { at, removed, added } of edits) {
    writer.copy(from, at)
    for (const each of added) writer.add(each)
    from = at + removed
  }
  writer.copy(from, items.count)
  return writer.bytes
}

/** Builds a new value of known size: a header, a table of the items' end offsets, and the items. */
class ItemWriter {
  readonly bytes: Buffer
  private readonly width: number
  private readonly dataAt: number
  private tableAt = ITEMS_HEADER_BYTES
  private at: number

  constructor(
    private readonly source: Items,
    count: number,
    dataBytes: number,
    version: number,
  ) {
    this.width = itemsWidthFor(dataBytes)
    this.dataAt = ITEMS_HEADER_BYTES + count * this.width
    this.at = this.dataAt
    // The memory need not be zeroed, because the items fill it completely.
    this.bytes = allocateValue(this.dataAt + dataBytes)
    this.bytes[0] = version
    this.bytes[ITEMS_TYPE_AT] = source.type
    this.bytes[ITEMS_WIDTH_AT] = this.width
    this.bytes[3] = 0
    writeUint32(this.bytes, ITEMS_COUNT_AT, count)
  }

  add(item: Uint8Array): void {
    this.bytes.set(item, this.at)
    this.at += item.length
    this.writeEnd(this.at - this.dataAt)
  }

  /** Copies the source's items from index `from` up to, but not including, `to`. */
  copy(from: number, to: number): void {
    if (from === to) return
    const { source, width } = this
    const start = source.startOf(from)
    const end = start + source.sizeOf(from, to)
    const shift = this.at - this.dataAt - (start - source.dataAt)
    copyBytes(source.bytes, start, end, this.bytes, this.at)
    this.at += end - start
    if (shift === 0 && width === source.width) {
      const tableFrom = ITEMS_HEADER_BYTES + from * width
      const tableTo = ITEMS_HEADER_BYTES + to * width
      copyBytes(source.bytes, tableFrom, tableTo, this.bytes, this.tableAt)
      this.tableAt += tableTo - tableFrom
    } else if (width === 4 && source.width === 4) this.copyEnds(from, to, shift)
    else for (let i = from; i < to; i += 1) this.writeEnd(source.endOf(i) + shift)
  }

  /** Copies 4-byte end offsets, adding `shift`. This is the hot loop for large values. */
  private copyEnds(from: number, to: number, shift: number): void {
    const view = viewOf(this.bytes)
    const theirs = viewOf(this.source.bytes)
    const by = this.tableAt - (ITEMS_HEADER_BYTES + from * 4)
    for (let at = ITEMS_HEADER_BYTES + from * 4; at < ITEMS_HEADER_BYTES + to * 4; at += 4) {
      view.setUint32(at + by, theirs.getUint32(at) + shift)
    }
    this.tableAt += (to - from) * 4
  }

  private writeEnd(end: number): void {
    const { bytes, tableAt } = this
    if (this.width === 2) writeUint16(bytes, tableAt, end)
    else writeUint32(bytes, tableAt, end)
    this.tableAt += this.width
  }
}

function viewOf({ buffer, byteOffset, length }: Buffer): DataView {
  return new DataView(buffer, byteOffset, length)
}
