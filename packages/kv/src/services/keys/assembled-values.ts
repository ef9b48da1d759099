import { BoundedMap } from '@cassiopeia/protocol'
import type { FoundValue } from './key-operation'

/** The memory overhead of a cache entry, besides its key and value. */
const OVERHEAD_BYTES = 300

/**
 * Caches large collections that were assembled into one value, by key. Reading such a collection
 * again then costs one cell instead of all its elements, and watches, mirrors and views share the
 * work. An entry is never stale: it is found only by the stamp that a read of the key has returned.
 */
export class AssembledValues {
  /** The least recently used entry comes first. */
  private readonly values: BoundedMap<FoundValue>

  constructor(private readonly bytesMax: number) {
    this.values = new BoundedMap({ weightMax: bytesMax, weigh: sizeOf })
  }

  get bytes(): number {
    return this.values.weight
  }

  /** @returns a copy. */
  get(key: Buffer, stamp: Buffer): FoundValue | undefined {
    const name = key.toString('latin1')
    const value = this.values.get(name)
    if (value === undefined || !value.stamp.equals(stamp)) return undefined
    this.values.setNewest(name, value)
    return { ...value, bytes: Buffer.from(value.bytes) }
  }

  /** Stores a copy outside Node's buffer pool, so that it keeps no other memory alive. */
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
