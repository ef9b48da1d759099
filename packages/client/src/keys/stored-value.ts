import { isUint8Array } from 'node:util/types'
import { recognizeCopies, ValueKind } from '@cassiopeia/protocol'

/**
 * How to read a stored value's bytes. 'text' is UTF-8. Redis clients write two kinds: 'untyped'
 * (text if it is UTF-8, otherwise bytes) and 'dataType' (a hash, list, set, sorted set or stream).
 */
export type StoredKind = 'bytes' | 'text' | 'messagePack' | 'untyped' | 'dataType'

const KINDS: readonly StoredKind[] = Object.keys(ValueKind) as (keyof typeof ValueKind)[]

/**
 * A value as the cluster stores it. `get`, `getEntry`, `scan` and `watch` return it with
 * `valueEncoding: 'stored'`, and `set` stores it again without any change. So values can be copied
 * and compared without being decoded: what a Redis client wrote stays untyped, and MessagePack is
 * not packed again.
 */
export class StoredValue {
  /**
   * Wraps bytes, and neither copies nor checks them.
   * @throws RangeError for an unknown kind.
   */
  constructor(
    /** How to read the bytes. */
    readonly kind: StoredKind,
    /** The encoded value. */
    readonly bytes: Buffer,
  ) {
    if (!KINDS.includes(kind)) throw new RangeError(`kind must be one of ${KINDS.join(', ')}`)
    if (!isUint8Array(bytes)) throw new TypeError('bytes must be a Buffer')
  }
}

recognizeCopies(StoredValue, 'StoredValue')

/** @param code The kind's code in a cell. */
export function storedKind(code: number): StoredKind {
  return KINDS.find((kind) => ValueKind[kind] === code)!
}
