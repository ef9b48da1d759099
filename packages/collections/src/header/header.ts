import {
  collectionSizeOf,
  HEADER_KIND,
  HEADER_VERSION,
  HeaderField,
  headerFault,
  keyspaceIdOfKey,
  NO_STAMP,
  STAMP_BYTES,
  type StampText,
  type StoredValue,
  stampText,
  writeLatin1,
  writeVarint,
} from '@cassiopeia/protocol'
import { ChangeList, changeBytes, type ElementChange } from './change-list'
import { Generation } from './generation'

/**
 * The fields of a `Header`, except its list of recent element changes. The generation identifies
 * the cells that hold the collection's elements.
 */
export interface HeaderFields {
  readonly type: number
  readonly generation: Generation
  /** The stamp of the latest change. */
  readonly latest: StampText
  /**
   * All changes up to this stamp have been written to the elements' cells, on a quorum. The header
   * lists all later changes. `NO_STAMP` if no cell of the generation is known to be written.
   */
  readonly written: StampText
  readonly count: number
  readonly bytes: number
  /** Fields that only the collection's data type understands. */
  readonly summary: Buffer
}

/** The bytes that precede each group of changes with one stamp: the stamp and a 4-byte count. */
const GROUP_BYTES = STAMP_BYTES + 4

/**
 * The value under a large collection's key: the collection's size and summary, and the latest
 * element changes, whose cells may not be written yet. A `Header` is one immutable version.
 *
 * Decoding and encoding are lazy, because one Paxos round may run many commands, and only the
 * version after the last command is stored.
 * @see docs/internals/formats/collections.md
 */
export class Header {
  private constructor(
    readonly fields: HeaderFields,
    /** The size of the listed changes. Includes their stamps only if `decode` made the header. */
    readonly listedBytes: number,
    private list: ChangeList | undefined,
    /** Versions share `list`. The first `length` entries of its `log` belong to this version. */
    private length: number,
    private stored: Buffer | undefined,
  ) {}

  /** Changes that are added to `changes` later are not part of this header. */
  static of(fields: HeaderFields, changes: ChangeList): Header {
    return new Header(fields, changes.bytes, changes, changes.log.length, undefined)
  }

  /**
   * @param stored Must not be changed afterwards.
   * @param key The header's key, which gives the keyspace of the elements. Default: keyspace 0.
   * @throws RangeError if `stored` is not a valid header.
   */
  static decode(stored: Buffer, key?: Buffer): Header {
    const { type, count, bytes } = collectionSizeOf(stored)
    const idAt = HeaderField.generation
    const id = stored.toString('latin1', idAt, idAt + STAMP_BYTES)
    const listedBytes = listedBytesOf(stored)
    if (listedBytes < 0) throw headerFault('the summary is cut off')
    const fields = {
      type,
      generation: new Generation(
        stored.readUInt32BE(HeaderField.token),
        id,
        key && keyspaceIdOfKey(key),
      ),
      latest: stampText(stored, HeaderField.latest),
      written: stampText(stored, HeaderField.written),
      count,
      bytes,
      summary: stored.subarray(HeaderField.summary, stored.length - listedBytes),
    }
    return new Header(fields, listedBytes, undefined, 0, stored)
  }

  /** The listed changes; a command may append to them. @throws RangeError if they are invalid. */
  get changes(): ChangeList {
    if (this.list === undefined) {
      this.list = decodeChanges(this.stored!, this.stored!.length - this.listedBytes)
      this.length = this.list.log.length
    }
    this.list = this.list.at(this.length)
    return this.list
  }

  /** The size of `encoded`, without encoding. May leave out stamps: see `listedBytes`. */
  get size(): number {
    return HeaderField.summary + this.fields.summary.length + this.listedBytes
  }

  get encoded(): Buffer {
    this.stored ??= encode(this.fields, this.changes.all())
    return this.stored
  }

  /** Whether no cell of the generation is known to be written. */
  get isNew(): boolean {
    return this.fields.written === NO_STAMP
  }
}

/** A stored value that holds a header. The header is encoded when `bytes` is first read. */
export class HeaderValue implements StoredValue {
  readonly kind = HEADER_KIND

  constructor(
    readonly header: Header,
    readonly expiryMs: number,
  ) {}

  get bytes(): Buffer {
    return this.header.encoded
  }
}

/** Returns the header of a value of `HEADER_KIND`, as `Header.decode` does. */
export function headerOf(value: StoredValue, key?: Buffer): Header {
  return (value as Partial<HeaderValue>).header ?? Header.decode(value.bytes, key)
}

/** Returns the size of any value, without encoding a header. */
export function valueBytesOf(value: StoredValue | null | undefined): number {
  return (value as Partial<HeaderValue> | undefined)?.header?.size ?? value?.bytes.length ?? 0
}

/** Returns the size of the changes that an encoded header lists. */
export function listedBytesOf(stored: Buffer): number {
  return stored.length - HeaderField.summary - stored.readUInt16BE(HeaderField.summaryBytes)
}

function encode(fields: HeaderFields, changes: readonly ElementChange[]): Buffer {
  const { summary, generation } = fields
  let at = HeaderField.summary + summary.length
  let size = at
  changes.forEach((change, i) => {
    size += changeBytes(change) + (changes[i - 1]?.stamp === change.stamp ? 0 : GROUP_BYTES)
  })
  const out = Buffer.allocUnsafe(size)
  out.writeUInt32BE(((HEADER_VERSION << 8) | fields.type) << 16, HeaderField.version)
  out.writeUInt32BE(generation.token, HeaderField.token)
  writeLatin1(out, HeaderField.generation, generation.id)
  out.write(fields.latest + fields.written, HeaderField.latest, 'hex')
  // `count` and `bytes` can be negative after data loss, if more was removed than was counted.
  out.writeUIntBE(Math.max(0, fields.count), HeaderField.count, 6)
  out.writeUIntBE(Math.max(0, fields.bytes), HeaderField.bytes, 6)
  out.writeUInt16BE(summary.length, HeaderField.summaryBytes)
  out.set(summary, HeaderField.summary)
  for (let from = 0, to = 0; from < changes.length; from = to) {
    const { stamp } = changes[from]!
    while (changes[to]?.stamp === stamp) to += 1
    at += out.write(stamp, at, 'hex')
    at = out.writeUInt32BE(to - from, at)
    for (let i = from; i < to; i += 1) at = writeChange(out, at, changes[i]!)
  }
  return out
}

function writeChange(out: Buffer, from: number, { name, value }: ElementChange): number {
  const nameAt = writeVarint(out, writeVarint(out, from, name.length), (value?.length ?? -1) + 1)
  writeLatin1(out, nameAt, name)
  if (value !== undefined) out.set(value, nameAt + name.length)
  return nameAt + name.length + (value?.length ?? 0)
}

function decodeChanges(stored: Buffer, from: number): ChangeList {
  const list = new ChangeList()
  let at = from
  const skip = (bytes: number): number => {
    at += bytes
    if (at > stored.length) throw headerFault('a change is cut off')
    return at - bytes
  }
  const varint = (): number => {
    for (let number = 0, shift = 0; shift < 28; shift += 7) {
      const byte = stored[skip(1)]!
      number |= (byte & 0x7f) << shift
      if (byte < 0x80) return number
    }
    throw headerFault('a change is too long')
  }
  while (at < stored.length) {
    const stamp = stampText(stored, skip(STAMP_BYTES))
    for (let left = stored.readUInt32BE(skip(4)); left > 0; left -= 1) {
      const nameBytes = varint()
      const valueBytes = varint() - 1
      const name = stored.toString('latin1', skip(nameBytes), at)
      const value = valueBytes < 0 ? undefined : stored.subarray(skip(valueBytes), at)
      list.add({ name, value, stamp })
    }
  }
  return list
}
