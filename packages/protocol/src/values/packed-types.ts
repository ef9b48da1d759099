/// <reference path="./msgpackr-in-script.d.ts" />
import { addExtension } from 'msgpackr/index-no-eval'

/** The packer's extension types. `pack` writes no others, and `unpack` accepts no others. */
export const Extension = Object.freeze({
  undefined: 0x00,
  bigint: 0x42,
  /** Our own type, for a Map. An array of alternating keys and values follows the extension. */
  map: 0x4d,
  /** A Set. The array of its members follows the extension. */
  set: 0x73,
  /** A typed array, ArrayBuffer or DataView: one byte for its type, then its contents. */
  binary: 0x74,
  date: 0xff,
})

/**
 * Replaces a Map before packing, because the packer itself cannot distinguish it from an object.
 */
export class PackedMap {
  constructor(readonly keysAndValues: unknown[]) {}
}

addExtension({
  Class: PackedMap,
  type: Extension.map,
  write: (packed: PackedMap) => packed.keysAndValues,
  read: (keysAndValues: unknown) => {
    if (!Array.isArray(keysAndValues) || keysAndValues.length % 2 !== 0) {
      throw new RangeError('a map must be a list of alternating keys and values')
    }
    const map = new Map<unknown, unknown>()
    for (let i = 0; i < keysAndValues.length; i += 2)
      map.set(keysAndValues[i], keysAndValues[i + 1])
    return map
  },
})

/** An array's type is stored as its index here. Append new types once all readers know them. */
const TYPED_ARRAYS = [
  Int8Array,
  Uint8Array,
  Uint8ClampedArray,
  Int16Array,
  Uint16Array,
  Int32Array,
  Uint32Array,
  Float32Array,
  Float64Array,
  BigInt64Array,
  BigUint64Array,
] as const
const ARRAY_BUFFER = 16
const DATA_VIEW = 17

/** Returns the type of a typed array, whatever its class name or realm. */
const typedArrayName = Object.getOwnPropertyDescriptor(
  Object.getPrototypeOf(Uint8Array.prototype),
  Symbol.toStringTag,
)!.get!

/** Replaces typed arrays before packing, because the packer knows them only by class name. */
export class PackedBinary {
  private constructor(readonly bytes: Buffer) {}

  /** @returns undefined for a type that some supported versions of Node.js lack: Float16Array. */
  static ofView(view: ArrayBufferView): PackedBinary | undefined {
    const name = typedArrayName.call(view)
    const type =
      name === undefined ? DATA_VIEW : TYPED_ARRAYS.findIndex((each) => each.name === name)
    if (type < 0) return undefined
    return PackedBinary.of(type, view.buffer, view.byteOffset, view.byteLength)
  }

  static ofBuffer(buffer: ArrayBuffer): PackedBinary {
    return PackedBinary.of(ARRAY_BUFFER, buffer, 0, buffer.byteLength)
  }

  private static of(type: number, memory: ArrayBufferLike, at: number, length: number) {
    const bytes = Buffer.allocUnsafe(1 + length)
    bytes[0] = type
    bytes.set(new Uint8Array(memory, at, length), 1)
    return new PackedBinary(bytes)
  }
}

addExtension({
  Class: PackedBinary,
  type: Extension.binary,
  pack: (packed: PackedBinary) => packed.bytes,
  unpack: (bytes: Uint8Array) => {
    // Copied, because types with more than one byte need aligned memory.
    const { buffer } = new Uint8Array(bytes.subarray(1))
    const type = bytes[0]!
    if (type === ARRAY_BUFFER) return buffer
    if (type === DATA_VIEW) return new DataView(buffer)
    const TypedArray = TYPED_ARRAYS[type]
    if (TypedArray === undefined) throw new RangeError(`there is no typed array ${type}`)
    return new TypedArray(buffer)
  },
})

/**
 * Matches objects whose field `toJSON` holds data. The packer calls `toJSON` on any object whose
 * `constructor` is not the packer's own `Object`. So it would try to call this data if the object
 * is from another realm, or has a field named `constructor`.
 */
const WithToJsonField = Object.defineProperty(class {}, Symbol.hasInstance, {
  value: ({ toJSON }: { readonly toJSON?: unknown }) =>
    toJSON !== undefined && typeof toJSON !== 'function',
})

// This extension has no `type` and returns the value itself, so the packer writes a plain map.
addExtension({ Class: WithToJsonField, write: (value: object) => value })
