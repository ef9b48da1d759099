import { DataType, GROUPS_VERSION, groupsIn, STREAM_GROUPS_AT } from '@cassiopeia/protocol'
import { change, type Edit } from './change'
import { ConsumerGroup, groupName } from './consumer-group'
import { fault, Items } from './items'
import {
  after,
  compareIds,
  ID_BYTES,
  ID_MAX,
  ID_MIN,
  idBytes,
  readIdAt,
  type StreamId,
  writeId,
} from './stream-id'
import type { EntryRange, Stream, StreamEdit, StreamEntry, StreamHead } from './stream-port'

/**
 * A small stream is stored as one value, which is a list of items: first a header (the head), then
 * the entries sorted by id, then the consumer groups sorted by name.
 *
 * If a stream never had a group, its head holds only the highest entry id ever used, so that no id
 * is used twice. With groups, the head also holds counters (`isCounted`), and the value has the
 * format version `GROUPS_VERSION`.
 *
 * @see docs/internals/formats/data-types.md
 */
const ADDED_AT = ID_BYTES
const DELETED_AT = ADDED_AT + 8
const HEAD_BYTES = STREAM_GROUPS_AT + 4
const LENGTH_BYTES = 4
const EMPTY_HEAD: StreamHead = { lastId: ID_MIN, added: 0n, deletedId: ID_MIN, groups: 0 }

export class StoredStream extends Items implements Stream {
  /** The index of the item after the last entry, where the groups begin. */
  readonly end: number

  constructor(present: Buffer | undefined) {
    super(DataType.stream, present)
    this.end = this.count - groupsIn(this)
  }

  get length(): number {
    return Math.max(0, this.end - 1)
  }

  get isCounted(): boolean {
    return this.version === GROUPS_VERSION
  }

  get head(): StreamHead {
    if (this.count === 0) return EMPTY_HEAD
    return headIn(this.at(0), this.isCounted, this.length)
  }

  get firstId(): StreamId {
    return this.length === 0 ? ID_MIN : this.idAt(1)
  }

  get topId(): StreamId {
    return this.length === 0 ? ID_MIN : this.idAt(this.end - 1)
  }

  range<Item>(range: EntryRange, convert: (entry: StreamEntry) => Item): Item[] {
    const { from, to, count, isReverse } = range
    const first = this.indexFrom(from)
    const end = compareIds(to, ID_MAX) === 0 ? this.end : this.indexFrom(after(to))
    const length = Math.max(0, Math.min(count, end - first))
    return Array.from({ length }, (_, i) =>
      convert(this.entryAt(isReverse ? end - 1 - i : first + i)),
    )
  }

  entriesOf(ids: readonly StreamId[]): (StreamEntry | undefined)[] {
    return ids.map((id) => {
      const index = this.indexFrom(id)
      const isThere = index < this.end && compareIds(this.idAt(index), id) === 0
      return isThere ? this.entryAt(index) : undefined
    })
  }

  countBelow(id: StreamId): number {
    return Math.max(0, this.indexFrom(id) - 1)
  }

  edit({ head, isCounted = this.isCounted, trimmed = 0, deleted = [], added }: StreamEdit): Buffer {
    const edits: Edit[] = deleted.map(({ id }) => ({
      at: this.indexFrom(id),
      removed: 1,
      added: [],
    }))
    if (trimmed > 0) edits.push({ at: 1, removed: trimmed, added: [] })
    if (added !== undefined) edits.push({ at: this.end, removed: 0, added: [streamItem(added)] })
    return this.edited(edits, head, isCounted)
  }

  group(name: Buffer): ConsumerGroup | undefined {
    const at = this.groupFrom(name)
    const isThere = at < this.count && groupName(this.at(at)).equals(name)
    return isThere ? ConsumerGroup.read(this.at(at)) : undefined
  }

  groups(): ConsumerGroup[] {
    return this.slice(this.end).map(ConsumerGroup.read)
  }

  isKnownIdle(): boolean {
    return false
  }

  addGroup(name: Buffer, lastId: StreamId, entriesRead: bigint): Buffer {
    const { head } = this
    const added = [new ConsumerGroup(name, lastId, entriesRead).encode()]
    const edit = { at: this.groupFrom(name), removed: 0, added }
    return this.edited([edit], { ...head, groups: head.groups + 1 }, true)
  }

  saveGroup(group: ConsumerGroup): Buffer {
    return this.edited([{ at: this.groupFrom(group.name), removed: 1, added: [group.encode()] }])
  }

  removeGroup({ name }: ConsumerGroup): Buffer {
    const { head } = this
    const edit = { at: this.groupFrom(name), removed: 1, added: [] }
    return this.edited([edit], { ...head, groups: head.groups - 1 })
  }

  private edited(edits: Edit[], head?: StreamHead, isCounted = this.isCounted): Buffer {
    if (head !== undefined) {
      edits.unshift({ at: 0, removed: Math.min(1, this.count), added: [headItem(head, isCounted)] })
    }
    return change(this, edits, null, isCounted ? GROUPS_VERSION : this.version).next!
  }

  private idAt(index: number): StreamId {
    return readIdAt(this.at(index), 0)
  }

  private entryAt(index: number): StreamEntry {
    const item = this.at(index)
    return { id: readIdAt(item, 0), fields: fieldsIn(item, ID_BYTES) }
  }

  /** Returns the index of the first entry whose id is not below `id`. */
  private indexFrom(id: StreamId): number {
    let low = Math.min(1, this.end)
    let high = this.end
    while (low < high) {
      const middle = (low + high) >>> 1
      if (compareIds(this.idAt(middle), id) < 0) low = middle + 1
      else high = middle
    }
    return low
  }

  /** Returns the index of the first group whose name is not below `name`. */
  private groupFrom(name: Buffer): number {
    let at = this.end
    while (at < this.count && Buffer.compare(groupName(this.at(at)), name) < 0) at += 1
    return at
  }
}

/** An opened stream, the bytes of a small stream, or undefined for a missing key. */
export type StreamValue = Stream | Buffer | undefined

/** @throws ReplyError if the bytes are another data type. */
export function streamIn(value: StreamValue): Stream {
  return value === undefined || Buffer.isBuffer(value) ? new StoredStream(value) : value
}

/** Decodes what `headItem` has encoded. */
export function headIn(item: Buffer, isCounted: boolean, length: number): StreamHead {
  const lastId = readIdAt(item, 0)
  if (!isCounted) return { lastId, added: BigInt(length), deletedId: ID_MIN, groups: 0 }
  const deletedId = readIdAt(item, DELETED_AT)
  const groups = item.readUInt32BE(STREAM_GROUPS_AT)
  return { lastId, added: item.readBigUInt64BE(ADDED_AT), deletedId, groups }
}

/**
 * Encodes the head, which is the stream's first item.
 * @param isCounted Whether to store the counters as well as the last id.
 */
export function headItem(head: StreamHead, isCounted: boolean): Buffer {
  if (!isCounted) return idBytes(head.lastId)
  const item = Buffer.allocUnsafe(HEAD_BYTES)
  writeId(item, 0, head.lastId)
  item.writeBigUInt64BE(head.added, ADDED_AT)
  writeId(item, DELETED_AT, head.deletedId)
  item.writeUInt32BE(head.groups, STREAM_GROUPS_AT)
  return item
}

export function streamItem({ id, fields }: StreamEntry): Buffer {
  const item = withFields(ID_BYTES, fields)
  writeId(item, 0, id)
  return item
}

export function fieldsBytes(fields: readonly Buffer[]): number {
  let bytes = 0
  for (const { length } of fields) bytes += LENGTH_BYTES + length
  return bytes
}

/** Encodes length-prefixed fields, leaving the first `from` bytes for the caller to fill. */
export function withFields(from: number, fields: readonly Buffer[]): Buffer {
  const item = Buffer.allocUnsafe(from + fieldsBytes(fields))
  let at = from
  for (const field of fields) {
    at = item.writeUInt32BE(field.length, at)
    item.set(field, at)
    at += field.length
  }
  return item
}

/** Returns views of the fields that `withFields` has encoded. */
export function fieldsIn(item: Buffer, from: number): Buffer[] {
  const fields: Buffer[] = []
  for (let at = from; at < item.length; ) {
    const start = at + LENGTH_BYTES
    at = start <= item.length ? start + item.readUInt32BE(at) : Number.POSITIVE_INFINITY
    if (at > item.length) throw fault('field of an entry is cut off')
    fields.push(item.subarray(start, at))
  }
  return fields
}
