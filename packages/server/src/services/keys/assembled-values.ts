import { BoundedMap } from '@cassiopeia/protocol'
import type { FoundValue } from './key-operation'

/** An entry takes this much memory besides its key and value. */
const OVERHEAD_BYTES = 300

/**
 * The latest values that were assembled from large collections, by key. To read a collection again
 * then costs one cell instead of all its elements, and watches, mirrors and views share the work.
 * An entry is never out of date: it is found only by the stamp that a read of the key has returned.
 */
export class AssembledValues {
  /** The least recently used entry comes first. */
  private readonly values: BoundedMap<FoundValue>

  constructor(private readonly bytesMax: number) {
    this.values = new BoundedMap({ weightMax: bytesMax, weigh: sizeOf })
  }

  /** @returns a copy. */
  get(key: Buffer, stamp: Buffer): FoundValue | undefined {
    const name = key.toString('latin1')
    const value = this.values.get(name)
    if (value === undefined || !value.stamp.equals(stamp)) return undefined
    this.values.setNewest(name, value)
    return { ...value, bytes: Buffer.from(value.bytes) }
  }

  /** Keeps a copy, which shares its memory with no other buffer. */
  set(key: Buffer, value: FoundValue): void {
    const name = key.toString('latin1')
    this.values.delete(name)
    if (sizeOf(value, name) > this.bytesMax) return
    const own = Buffer.allocUnsafeSlow(value.bytes.length + value.stamp.length)
    const stampAt = value.bytes.copy(own)
    value.stamp.copy(own, stampAt)
    this.values.set(name, {
      ...value,
      bytes: own.subarray(0, stampAt),
      stamp: own.subarray(stampAt),
    })
  }
}

function sizeOf({ bytes }: FoundValue, name: string): number {
  return name.length + bytes.length + OVERHEAD_BYTES
}
