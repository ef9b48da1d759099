import type { DataType } from '@cassiopeia/protocol'
import {
  allocateValue,
  copyBytes,
  ITEMS_COUNT_AT,
  ITEMS_HEADER_BYTES,
  ITEMS_TYPE_AT,
  ITEMS_VERSION,
  ITEMS_WIDTH_AT,
  itemsWidthFor,
  writeUint16,
  writeUint32,
} from '@cassiopeia/protocol'

const FIRST_BYTES = 1_024

/**
 * Builds a small collection's value from items that arrive in stored order, when their number and
 * size are unknown. Each item is copied on arrival. A list of buffers would cost 200 bytes per
 * item, and copying a few hundred thousand items at the end would block the event loop.
 */
export class ItemCollector {
  /** The size of the items so far. */
  bytes = 0
  private data = Buffer.allocUnsafe(FIRST_BYTES)
  private readonly ends: number[] = []

  get count(): number {
    return this.ends.length
  }

  add(item: Buffer): void {
    const end = this.bytes + item.length
    if (end > this.data.length) {
      const larger = Buffer.allocUnsafe(Math.max(end, 2 * this.data.length))
      this.data.copy(larger, 0, 0, this.bytes)
      this.data = larger
    }
    copyBytes(item, 0, item.length, this.data, this.bytes)
    this.ends.push(end)
    this.bytes = end
  }

  /** @returns undefined if there are no items. */
  toValue(type: DataType): Buffer | undefined {
    const { count, bytes, ends } = this
    if (count === 0) return undefined
    const width = itemsWidthFor(bytes)
    const dataAt = ITEMS_HEADER_BYTES + count * width
    const value = allocateValue(dataAt + bytes).fill(0, 0, ITEMS_HEADER_BYTES)
    value[0] = ITEMS_VERSION
    value[ITEMS_TYPE_AT] = type
    value[ITEMS_WIDTH_AT] = width
    writeUint32(value, ITEMS_COUNT_AT, count)
    const write = width === 2 ? writeUint16 : writeUint32
    for (let i = 0; i < count; i += 1) write(value, ITEMS_HEADER_BYTES + i * width, ends[i]!)
    this.data.copy(value, dataAt, 0, bytes)
    return value
  }
}
