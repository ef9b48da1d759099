import { compareRanges } from '@cassiopeia/protocol'
import { fault } from './items'
import { ID_BYTES, ID_MAX, idBytes, readIdAt, type StreamId, writeId } from './stream-id'

/**
 * A stream entry is pending when it was delivered to a consumer but is not acknowledged yet. Its
 * record holds the id, delivery time, delivery count and consumer number, at these offsets.
 */
const DELIVERED_AT = ID_BYTES
const TIMES_AT = DELIVERED_AT + 8
const OWNER_AT = TIMES_AT + 8
export const RECORD_BYTES: number = OWNER_AT + 4
/** A time in milliseconds occupies 8 bytes, of which only the lower 6 are used. */
export const TIME_BYTES = 8
const TIME_USED_BYTES = 6

export function readTime(bytes: Buffer, at: number): number {
  return bytes.readUIntBE(at + TIME_BYTES - TIME_USED_BYTES, TIME_USED_BYTES)
}

/** @returns the offset after the time. */
export function writeTime(bytes: Buffer, at: number, ms: number): number {
  bytes.writeUInt16BE(0, at)
  return bytes.writeUIntBE(Math.floor(ms), at + TIME_BYTES - TIME_USED_BYTES, TIME_USED_BYTES)
}

export interface Pending {
  readonly id: StreamId
  readonly deliveredMs: number
  /** How many times the entry was delivered. */
  readonly times: bigint
  /** The consumer's number in its group. */
  readonly owner: number
}

export function readPending(records: Buffer, at: number): Pending {
  return {
    id: readIdAt(records, at),
    deliveredMs: deliveredMsAt(records, at),
    times: records.readBigUInt64BE(at + TIMES_AT),
    owner: ownerAt(records, at),
  }
}

export function writePending(records: Buffer, at: number, pending: Pending): void {
  writeId(records, at, pending.id)
  writeTime(records, at + DELIVERED_AT, pending.deliveredMs)
  records.writeBigUInt64BE(pending.times, at + TIMES_AT)
  records.writeUInt32BE(pending.owner, at + OWNER_AT)
}

export function ownerAt(records: Buffer, at: number): number {
  return records.readUInt32BE(at + OWNER_AT)
}

function deliveredMsAt(records: Buffer, at: number): number {
  return readTime(records, at + DELIVERED_AT)
}

/** Selects the first `count` pending entries that match. */
export interface PendingQuery {
  readonly from: StreamId
  /** The last id to include. Default: the highest id. */
  readonly to?: StreamId
  readonly count: number
  readonly owner?: number | undefined
  /** Leaves out entries that were delivered after this time. */
  readonly deliveredMsMax?: number | undefined
}

/** Collects the matches of a query. The caller offers records in id order, from `query.from`. */
export class PendingSelection {
  readonly found: Pending[] = []
  private readonly to: Buffer | undefined

  constructor(private readonly query: PendingQuery) {
    this.to = query.to === undefined || query.to === ID_MAX ? undefined : idBytes(query.to)
  }

  /** Keeps the record at offset `at` if it matches. Returns false once the search is over. */
  offer(records: Buffer, at: number): boolean {
    const { found, to } = this
    const { count, owner, deliveredMsMax } = this.query
    if (found.length >= count) return false
    if (to !== undefined && to.compare(records, at, at + ID_BYTES) < 0) return false
    if (owner !== undefined && ownerAt(records, at) !== owner) return true
    if (deliveredMsMax !== undefined && deliveredMsAt(records, at) > deliveredMsMax) return true
    return found.push(readPending(records, at)) < count
  }
}

/**
 * The pending entries of a consumer group, sorted by id. They stay encoded, because a group may
 * have tens of thousands of them, and a command needs only a few.
 */
export class PendingEntries {
  count: number

  /**
   * @param isOwn Whether `records` may be changed in place. If not, it is copied first.
   * @throws RangeError if the last record is incomplete.
   */
  constructor(
    private records: Buffer,
    private isOwn = false,
  ) {
    this.count = records.length / RECORD_BYTES
    if (!Number.isInteger(this.count)) throw fault('pending entry is cut off')
  }

  get bytes(): Buffer {
    return this.records.subarray(0, this.count * RECORD_BYTES)
  }

  at(index: number): Pending {
    return readPending(this.records, index * RECORD_BYTES)
  }

  ownerAt(index: number): number {
    return ownerAt(this.records, index * RECORD_BYTES)
  }

  select(query: PendingQuery): Pending[] {
    const selection = new PendingSelection(query)
    let index = this.indexFrom(query.from)
    while (index < this.count && selection.offer(this.records, index * RECORD_BYTES)) index += 1
    return selection.found
  }

  /** Returns the index of the first record whose id is not below `id`. */
  indexFrom(id: StreamId): number {
    const wanted = idBytes(id)
    let low = 0
    let high = this.count
    while (low < high) {
      const middle = (low + high) >>> 1
      if (this.compare(middle, wanted) < 0) low = middle + 1
      else high = middle
    }
    return low
  }

  /** @returns the index of the record; undefined if the entry is not pending. */
  find(id: StreamId): number | undefined {
    const index = this.indexFrom(id)
    return index < this.count && this.compare(index, idBytes(id)) === 0 ? index : undefined
  }

  /** Adds a record, or replaces the one with the same id. */
  put(pending: Pending): void {
    const index = this.indexFrom(pending.id)
    const isNew = index === this.count || this.compare(index, idBytes(pending.id)) !== 0
    this.own(isNew ? 1 : 0)
    const { records } = this
    const at = index * RECORD_BYTES
    if (isNew) {
      records.copyWithin(at + RECORD_BYTES, at, this.count * RECORD_BYTES)
      this.count += 1
    }
    writePending(records, at, pending)
  }

  /** Sets each record's consumer to `owner(index)`, or removes the record if that is undefined. */
  reassign(owner: (index: number) => number | undefined): void {
    this.own(0)
    const { records } = this
    let kept = 0
    for (let index = 0; index < this.count; index += 1) {
      const next = owner(index)
      if (next === undefined) continue
      const from = index * RECORD_BYTES
      const at = kept * RECORD_BYTES
      if (kept !== index) records.copyWithin(at, from, from + RECORD_BYTES)
      records.writeUInt32BE(next, at + OWNER_AT)
      kept += 1
    }
    this.count = kept
  }

  /** @param indexes Sorted. */
  remove(indexes: readonly number[]): void {
    if (indexes.length === 0) return
    this.own(0)
    const { records } = this
    let at = indexes[0]! * RECORD_BYTES
    for (const [i, index] of indexes.entries()) {
      const from = (index + 1) * RECORD_BYTES
      const to = (indexes[i + 1] ?? this.count) * RECORD_BYTES
      records.copyWithin(at, from, to)
      at += to - from
    }
    this.count -= indexes.length
  }

  private compare(index: number, wanted: Buffer): number {
    const at = index * RECORD_BYTES
    return compareRanges(this.records, at, at + ID_BYTES, wanted, 0, ID_BYTES)
  }

  /**
   * Ensures that `records` is a private copy with space for `more` records. When records are being
   * added, the new buffer gets 50% spare space, so that adding many one by one stays cheap.
   */
  private own(more: number): void {
    const needed = (this.count + more) * RECORD_BYTES
    if (this.isOwn && needed <= this.records.length) return
    const grown = Buffer.allocUnsafe(needed + (more > 0 ? needed >>> 1 : 0))
    grown.set(this.bytes)
    this.records = grown
    this.isOwn = true
  }
}
