import { isUtf8 } from 'node:buffer'
import { isUint8Array } from 'node:util/types'
import { ValueKind } from '../cells/cell'
import { copyOf } from '../common/bytes'
import { messagePackFault, pack, unpack } from './message-pack'
import { checkNotOmitted } from './omitted-collection'
import { storableForm } from './storable-form'
import { DataType, groupsIn, ITEMS_TYPE_AT, itemsFault, StoredItems } from './stored-items'

/** The stored form of a user's value. */
export interface EncodedValue {
  readonly kind: ValueKind
  readonly bytes: Buffer
}

/**
 * Encodes a value. Strings become UTF-8 text; Buffers and Uint8Arrays stay bytes, which are not
 * copied; anything else becomes MessagePack. The kind is stored with the bytes, so a value is read
 * back with its original type.
 *
 * Exceptions: a Uint8Array is read as a Buffer, -0 as 0, and a hole in an array as undefined. An
 * instance of a class is read as a plain object of its own properties, or as what its `toJSON`
 * returns. An instance of a subclass of a built-in class, such as Map, is read as that built-in.
 * @throws TypeError for a value that would change in other ways, which `storableForm` finds.
 */
export function encodeValue(value: unknown): EncodedValue {
  if (typeof value === 'string') return { kind: ValueKind.text, bytes: encodeText(value, 'value') }
  if (value instanceof Uint8Array || (ArrayBuffer.isView(value) && isUint8Array(value))) {
    const bytes = Buffer.from(value.buffer, value.byteOffset, value.byteLength)
    return { kind: ValueKind.bytes, bytes }
  }
  if (value === undefined) {
    throw new TypeError('undefined cannot be stored; use del() to remove a key')
  }
  const bytes = packStorable(storableForm(value))
  const fault = messagePackFault(bytes)
  if (fault !== undefined) throw new TypeError(`the value cannot be stored: ${fault}`)
  return { kind: ValueKind.messagePack, bytes }
}

function packStorable(form: unknown): Buffer {
  try {
    return pack(form)
  } catch (cause) {
    throw new TypeError(`the value cannot be stored: ${String(cause)}`, { cause })
  }
}

/**
 * Decodes `buffer[from..to)`. Text and bytes need no view of that range.
 * @returns the value. Buffers in it are copies.
 * @throws RangeError when the bytes are damaged; CassioError CASSIO_VALUE_TOO_LARGE when they are
 * only the placeholder for a collection that is too large to send.
 */
export function decodeValue(
  kind: number,
  buffer: Buffer,
  from = 0,
  to: number = buffer.length,
): unknown {
  if (kind === ValueKind.text) return buffer.toString('utf8', from, to)
  if (kind === ValueKind.bytes) return copyOf(buffer, from, to)
  const bytes = to - from === buffer.length ? buffer : buffer.subarray(from, to)
  if (kind === ValueKind.untyped) return textOrBytes(bytes)
  return kind === ValueKind.dataType ? decodeDataType(bytes) : unpack(bytes)
}

/**
 * Decodes a data type of Redis: a hash becomes an object, a list an array, a set a Set, a sorted
 * set a Map from members to scores, a stream an array of `{ id, fields }`. UTF-8 becomes text,
 * anything else a Buffer; names of fields are always text.
 */
function decodeDataType(bytes: Buffer): unknown {
  checkNotOmitted(ValueKind.dataType, bytes)
  const items = decodeItems(bytes)
  const type = bytes[ITEMS_TYPE_AT]
  if (type === DataType.hash) return Object.fromEntries(items as [string, unknown][])
  if (type === DataType.sortedSet) return new Map(items as [unknown, number][])
  return type === DataType.set ? new Set(items) : items
}

/**
 * Decodes the items of a data type: `[name, value]` for a hash, `[member, score]` for a sorted set,
 * `{ id, fields }` for a stream, otherwise the elements. UTF-8 becomes text, anything else a
 * Buffer.
 * @throws RangeError when the bytes are damaged.
 */
export function decodeItems(bytes: Buffer): unknown[] {
  const items = new StoredItems(DataType.list, bytes)
  const { type, count } = items
  if (type === DataType.hash) {
    const values = items.slice(1, count, 2).map(textOrBytes)
    return items.slice(0, count, 2).map((name, i) => [textOrBytes(name), values[i]])
  }
  if (type === DataType.sortedSet) {
    return items.slice().map((each) => [textOrBytes(each.subarray(8)), each.readDoubleBE(0)])
  }
  if (type === DataType.stream) return items.slice(1, count - groupsIn(items)).map(decodeEntry)
  return items.slice().map(textOrBytes)
}

/** Decodes an entry of a stream: its id, and its fields by name. */
function decodeEntry(item: Buffer): unknown {
  if (item.length < 16) throw itemsFault('entry without an id')
  const parts: (string | Buffer)[] = []
  for (let at = 16; at + 4 <= item.length; ) {
    const to = at + 4 + item.readUInt32BE(at)
    parts.push(textOrBytes(item.subarray(at + 4, to)))
    at = to
  }
  const names = parts.filter((_, i) => i % 2 === 0)
  const fields = Object.fromEntries(names.map((name, i) => [String(name), parts[2 * i + 1]]))
  return { id: `${item.readBigUInt64BE()}-${item.readBigUInt64BE(8)}`, fields }
}

function textOrBytes(bytes: Buffer): string | Buffer {
  return isUtf8(bytes) ? bytes.toString('utf8') : Buffer.from(bytes)
}

/**
 * Encodes text as UTF-8.
 * @throws TypeError when it has a lone surrogate, which would not be read back.
 */
export function encodeText(text: string, what: 'key' | 'value'): Buffer {
  const bytes = Buffer.from(text, 'utf8')
  // The text is ASCII if it has as many bytes as characters. Encoding replaces a lone surrogate
  // with U+FFFD, so only bytes that contain U+FFFD need the full comparison.
  if (bytes.length === text.length) return bytes
  if (bytes.includes('\ufffd') && bytes.toString('utf8') !== text) {
    throw new TypeError(`the ${what} has a lone surrogate, which UTF-8 cannot carry`)
  }
  return bytes
}

/** A value as it is stored. */
export interface StoredValue {
  readonly bytes: Buffer
  readonly kind: ValueKind
  /** Milliseconds since the Unix epoch; 0 if the value never expires. */
  readonly expiryMs: number
  /** Only in a write: the value marks the key as deleted, so the key leaves its lease. */
  readonly isDeletion?: boolean
}

/** A value that a client stores. */
export interface GivenValue extends StoredValue {
  /**
   * Time to live in milliseconds, in place of `expiryMs`. Infinity: the value does not expire, even
   * if its keyspace has a time to live.
   */
  readonly ttlMs?: number
}

/**
 * A special value of `expiryMs`, for a write that the node makes without stating an expiry. The
 * written value then gets its keyspace's time to live, if any. This marker is never sent or stored.
 */
export const DEFAULT_EXPIRY = -1
