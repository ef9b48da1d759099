import { fault } from './items'
import {
  type Pending,
  PendingEntries,
  type PendingQuery,
  readTime,
  TIME_BYTES,
  writeTime,
} from './pending-entries'
import { ID_BYTES, readIdAt, type StreamId, writeId } from './stream-id'
import type { Consumer, CountedConsumer, Group, NumberedConsumer } from './stream-port'

const LENGTH_BYTES = 4
const COUNT_BYTES = 8

/**
 * A consumer group, decoded for a command that changes it. It is stored as an item of its stream.
 */
export class ConsumerGroup implements Group {
  lastId: StreamId
  entriesRead: bigint
  /** A consumer's number is its index here. Pending entries refer to their consumer by number. */
  consumers: Consumer[]

  constructor(
    readonly name: Buffer,
    lastId: StreamId,
    entriesRead: bigint,
    consumers: Consumer[] = [],
    readonly pending = new PendingEntries(Buffer.alloc(0)),
  ) {
    this.lastId = lastId
    this.entriesRead = entriesRead
    this.consumers = consumers
  }

  /** @throws RangeError if the bytes are not a valid group. */
  static read(item: Buffer): ConsumerGroup {
    const name = groupName(item)
    let at = LENGTH_BYTES + name.length
    const lastId = readIdAt(item, at)
    at += ID_BYTES
    checkLength(item, at + COUNT_BYTES + LENGTH_BYTES)
    const entriesRead = item.readBigInt64BE(at)
    const count = item.readUInt32BE(at + COUNT_BYTES)
    at += COUNT_BYTES + LENGTH_BYTES
    const consumers: Consumer[] = []
    for (let i = 0; i < count; i += 1) {
      checkLength(item, at + TIME_BYTES)
      const consumer = readText(item, at + TIME_BYTES)
      consumers.push({ name: consumer, seenMs: readTime(item, at) })
      at += TIME_BYTES + LENGTH_BYTES + consumer.length
    }
    const pending = new PendingEntries(item.subarray(at))
    for (let i = 0; i < pending.count; i += 1) {
      if (pending.ownerAt(i) >= count) throw fault('pending entry without a consumer')
    }
    return new ConsumerGroup(name, lastId, entriesRead, consumers, pending)
  }

  get consumerCount(): number {
    return this.consumers.length
  }

  get pendingCount(): number {
    return this.pending.count
  }

  consumer(name: Buffer): NumberedConsumer | undefined {
    const number = this.consumers.findIndex((each) => each.name.equals(name))
    return number < 0 ? undefined : { name, seenMs: this.consumers[number]!.seenMs, number }
  }

  allConsumers(): CountedConsumer[] {
    const counts = this.pendingCounts()
    return this.consumers.map((each, number) => ({
      ...each,
      number,
      pendingCount: counts[number]!,
    }))
  }

  ownersOf(): Map<number, Consumer> {
    return new Map(this.consumers.entries())
  }

  /** Records when a consumer was last seen, creating it if it is new. Returns its number. */
  see(name: Buffer, seenMs: number): number {
    const number = this.consumer(name)?.number ?? this.consumers.length
    this.consumers[number] = { name, seenMs }
    return number
  }

  /** Removes a consumer and its pending entries. Returns how many entries were pending. */
  forget(number: number): number {
    const before = this.pending.count
    this.pending.reassign((index) => {
      const owner = this.pending.ownerAt(index)
      if (owner === number) return undefined
      return owner > number ? owner - 1 : owner
    })
    this.consumers.splice(number, 1)
    return before - this.pending.count
  }

  /** Returns how many entries are pending for each consumer, by its number. */
  pendingCounts(): number[] {
    const counts = this.consumers.map(() => 0)
    for (let i = 0; i < this.pending.count; i += 1) counts[this.pending.ownerAt(i)]! += 1
    return counts
  }

  pendingIn(query: PendingQuery): Pending[] {
    return this.pending.select(query)
  }

  lastPending(): Pending | undefined {
    const { pending } = this
    return pending.count === 0 ? undefined : pending.at(pending.count - 1)
  }

  pendingOf(ids: readonly StreamId[]): (Pending | undefined)[] {
    return ids.map((id) => {
      const index = this.pending.find(id)
      return index === undefined ? undefined : this.pending.at(index)
    })
  }

  putPending(pending: readonly Pending[]): void {
    for (const each of pending) this.pending.put(each)
  }

  removePending(ids: readonly StreamId[]): number {
    const indexes = new Set(ids.map((id) => this.pending.find(id)))
    indexes.delete(undefined)
    this.pending.remove([...(indexes as Set<number>)].sort((a, b) => a - b))
    return indexes.size
  }

  encode(): Buffer {
    const { name, lastId, consumers, pending } = this
    const namesBytes = consumers.reduce(
      (sum, each) => sum + TIME_BYTES + LENGTH_BYTES + each.name.length,
      0,
    )
    const headBytes = 2 * LENGTH_BYTES + name.length + ID_BYTES + COUNT_BYTES
    const item = Buffer.allocUnsafe(headBytes + namesBytes + pending.bytes.length)
    let at = writeText(item, 0, name)
    writeId(item, at, lastId)
    at = item.writeBigInt64BE(this.entriesRead, at + ID_BYTES)
    at = item.writeUInt32BE(consumers.length, at)
    for (const each of consumers) {
      at = writeText(item, writeTime(item, at, each.seenMs), each.name)
    }
    item.set(pending.bytes, at)
    return item
  }
}

/** Reads the name of an encoded group without decoding the rest. */
export function groupName(item: Buffer): Buffer {
  return readText(item, 0)
}

function writeText(item: Buffer, at: number, text: Buffer): number {
  const from = item.writeUInt32BE(text.length, at)
  item.set(text, from)
  return from + text.length
}

function readText(item: Buffer, at: number): Buffer {
  checkLength(item, at + LENGTH_BYTES)
  const from = at + LENGTH_BYTES
  const to = from + item.readUInt32BE(at)
  checkLength(item, to)
  return item.subarray(from, to)
}

function checkLength(item: Buffer, bytes: number): void {
  if (item.length < bytes) throw fault('consumer group is cut off')
}
