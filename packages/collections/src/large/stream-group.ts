import { KeyMap, readUint32, readUint48, writeUint32, writeUint48 } from '@cassiopeia/protocol'
import {
  ownerAt,
  type Pending,
  type PendingQuery,
  PendingSelection,
  RECORD_BYTES,
  readPending,
  writePending,
} from '../pending-entries'
import { fieldsIn, withFields } from '../stored-stream'
import { ID_BYTES, idBytes, readIdAt, type StreamId, writeId } from '../stream-id'
import type { Consumer, CountedConsumer, Group } from '../stream-port'
import {
  type Collection,
  type Element,
  forEachElement,
  inconsistent,
  PAGE_ELEMENTS_MAX,
  type Steps,
  valuesOf,
} from './collection'
import { TIDY_ELEMENTS_MAX } from './collection-form'
import { ElementKind, shortName } from './element-names'
import { ReadLimit } from './read-limit'
import { EMPTY_ROOT, numberedName, RecordTree, type TreeShape, type TreeSpace } from './record-tree'

/**
 * A consumer group of a large stream. The group and each consumer are stored as elements of the
 * stream's collection. Each pending entry is a record in two `RecordTree`s: the group's tree and
 * the tree of the entry's consumer. While consumers keep up, each tree is just a root, stored in
 * the element of the group or the consumer. A delivery or an acknowledgement then rewrites these
 * two elements, and creates no tombstone.
 *
 * The names of the elements contain group and consumer numbers, which are never reused. So a group
 * or consumer of any size can be removed immediately, and `sweepGroup` or `sweep` deletes its cells
 * later. Until then the group lists a removed consumer as *dead*, and ignores that consumer's
 * records in the group's tree.
 *
 * @see docs/internals/formats/collections.md
 */
const PENDING: TreeShape = {
  keyBytes: ID_BYTES,
  recordBytes: RECORD_BYTES,
  isWeighted: false,
  rootRecordsMax: 16,
  nodeRecordsMax: 64,
}
const GroupField = Object.freeze({
  number: 0,
  lastId: 4,
  entriesRead: 20,
  consumerCount: 28,
  nextConsumer: 32,
  pendingCount: 36,
  nextNode: 42,
  parts: 48,
})
const ConsumerField = Object.freeze({ seenMs: 0, pendingCount: 6, parts: 12 })
/** A consumer has two elements: `BY_NUMBER` holds its data, `BY_NAME` holds its number. */
const BY_NUMBER = 0
const BY_NAME = 1
/**
 * One step of `sweepGroup` covers a range of this many numbers. Up to three elements belong to each
 * number: the tree node with that number, and both elements of the consumer with that number.
 */
const SWEPT_NUMBERS = Math.floor(TIDY_ELEMENTS_MAX / 3)
/** A stream entry or a pending entry in a reply counts as this many items for the `ReadLimit`. */
export const REPLY_ITEMS = 4

/** A consumer in memory, decoded from its element or newly added. */
interface OpenConsumer {
  readonly number: number
  readonly name: Buffer
  readonly pending: RecordTree
  seenMs: number
  pendingCount: number
  isChanged: boolean
}

export function groupElementName(name: Buffer): Buffer {
  return Buffer.concat([Buffer.of(ElementKind.group), shortName(name)])
}

export class LargeGroup implements Group {
  lastId: StreamId
  entriesRead: bigint
  readonly name: Buffer
  readonly number: number
  consumerCount: number
  pendingCount: number
  private nextConsumer: number
  private nextNode: number
  private readonly dead: number[]
  private readonly hadDead: boolean
  private readonly space: TreeSpace
  private readonly pending: RecordTree
  /** Cached consumers, by number and by name. Null means that no consumer has the name. */
  private readonly consumers = new Map<number, OpenConsumer>()
  private readonly named = new KeyMap<OpenConsumer | null>()
  /** Whether the group had no consumers when it was read, so that `named` is complete. */
  private readonly isNew: boolean

  /** @param value The value of the group's element. */
  constructor(
    private readonly collection: Collection,
    value: Buffer,
  ) {
    const [name, root, ...dead] = fieldsIn(value, GroupField.parts)
    if (name === undefined || root === undefined) throw inconsistent()
    this.name = name
    this.number = readUint32(value, GroupField.number)
    this.lastId = readIdAt(value, GroupField.lastId)
    this.entriesRead = value.readBigInt64BE(GroupField.entriesRead)
    this.consumerCount = readUint32(value, GroupField.consumerCount)
    this.nextConsumer = readUint32(value, GroupField.nextConsumer)
    this.pendingCount = readUint48(value, GroupField.pendingCount)
    this.nextNode = readUint48(value, GroupField.nextNode)
    this.dead = dead.map((each) => readUint32(each, 0))
    this.hadDead = dead.length > 0
    this.isNew = this.consumerCount === 0
    this.space = { collection, prefix: nodePrefix(this.number), newNumber: () => this.nextNode++ }
    this.pending = new RecordTree(PENDING, this.space, root)
  }

  static create(collection: Collection, name: Buffer, number: number): LargeGroup {
    const value = withFields(GroupField.parts, [name, EMPTY_ROOT]).fill(0, 0, GroupField.parts)
    writeUint32(value, GroupField.number, number)
    return new LargeGroup(collection, value)
  }

  /** Whether removed consumers still have cells or records to sweep. */
  get hasDead(): boolean {
    return this.dead.length > 0
  }

  /** Whether this command removed a consumer while the group had no other dead ones. */
  get needsSweep(): boolean {
    return this.hasDead && !this.hadDead
  }

  /** All tree nodes and consumers of the group have numbers below this. */
  get numbersEnd(): number {
    return Math.max(this.nextNode, this.nextConsumer)
  }

  consumer(name: Buffer): OpenConsumer | undefined {
    this.loadConsumers([name])
    return this.named.get(name.toString('latin1')) ?? undefined
  }

  /** Reads consumers together, so that they share their round trips. */
  loadConsumers(names: readonly Buffer[]): void {
    if (this.isNew) return
    const missing = names.filter((name) => !this.named.has(name.toString('latin1')))
    const numbers = missing.map((name) => {
      const value = this.collection.get(consumerByName(this.number, name))
      return value && readUint32(value, 0)
    })
    this.load(numbers.filter((number) => number !== undefined))
    for (const [i, name] of missing.entries()) {
      this.named.set(name.toString('latin1'), this.consumers.get(numbers[i] ?? -1) ?? null)
    }
  }

  allConsumers(): readonly CountedConsumer[] {
    if (this.consumerCount === 0) return []
    const values = this.collection.scan(['consumers', this.number], () => this.collectConsumers())
    for (const [number, value] of values) this.consumers.set(number, this.decode(number, value))
    return [...values.keys()].map((number) => this.owner(number))
  }

  /** Visits the consumers' elements from a number on, until `visit` returns false. */
  *visitConsumers(from: number, visit: (number: number, value: Buffer) => unknown): Steps<void> {
    if (this.consumerCount === 0) return
    const prefix = consumerPrefix(this.number, BY_NUMBER)
    const [lower, upper] = [numberedName(prefix, from), numberedName(prefix, this.nextConsumer)]
    const range = { lower, upper, limit: this.consumerCount + this.dead.length }
    yield* forEachElement(this.collection, range, ({ name, value }) => {
      const number = readUint48(name, prefix.length)
      return this.dead.includes(number) || visit(number, value)
    })
  }

  ownersOf(pending: readonly Pending[]): ReadonlyMap<number, Consumer> {
    const numbers = [...new Set(pending.map(({ owner }) => owner))]
    const inputs = ['owners', this.number, numbers.join()]
    return this.collection.scan(inputs, () => this.consumersOf(numbers))
  }

  *consumersOf(numbers: readonly number[]): Steps<Map<number, Consumer>> {
    const found = new Map<number, Consumer>()
    for (let from = 0; from < numbers.length; from += PAGE_ELEMENTS_MAX) {
      const some = numbers.slice(from, from + PAGE_ELEMENTS_MAX)
      const names = some.map((number) => consumerByNumber(this.number, number))
      const values = yield* valuesOf(this.collection, names)
      for (const [i, number] of some.entries()) found.set(number, this.decode(number, values[i]))
    }
    return found
  }

  see(name: Buffer, seenMs: number): number {
    const consumer = this.consumer(name) ?? this.addConsumer(name)
    consumer.seenMs = Math.floor(seenMs)
    consumer.isChanged = true
    return consumer.number
  }

  forget(number: number): number {
    const { name, pendingCount } = this.owner(number)
    this.collection.delete(consumerByName(this.number, name))
    this.named.set(name.toString('latin1'), null)
    this.consumerCount -= 1
    this.pendingCount -= pendingCount
    this.dead.push(number)
    return pendingCount
  }

  pendingIn(query: PendingQuery): readonly Pending[] {
    const { from, to, owner, deliveredMsMax } = query
    const holder = owner === undefined ? undefined : this.owner(owner)
    // Cap the count at the entries that exist, so that the walk reads no node after the last.
    const count = Math.min(query.count, (holder ?? this).pendingCount)
    if (count < 1) return []
    const bounds = [idBytes(from), to && idBytes(to)]
    const inputs = ['pending', this.number, ...bounds, count, owner, deliveredMsMax]
    const tree = holder?.pending ?? this.pending
    return this.collection.scan(inputs, () => this.select(tree, { ...query, count }))
  }

  /** Visits the records from an id on, until `visit` returns false. */
  visitPending(
    from: StreamId,
    visit: (records: Buffer, at: number) => boolean,
    tree: RecordTree = this.pending,
  ): Steps<void> {
    const key = idBytes(from)
    let isBefore = true
    return tree.walk(key, false, (records, at) => {
      isBefore &&= key.compare(records, at, at + ID_BYTES) > 0
      return isBefore || this.isDead(records, at) || visit(records, at)
    })
  }

  lastPending(): Pending | undefined {
    if (this.pendingCount === 0) return undefined
    return this.collection.scan(['last pending', this.number], () => this.findLast())
  }

  pendingOf(ids: readonly StreamId[]): (Pending | undefined)[] {
    const keys = ids.map(idBytes)
    this.pending.load(keys)
    return keys.map((key) => {
      const record = this.pending.get(key)
      return record === undefined || this.isDead(record, 0) ? undefined : readPending(record, 0)
    })
  }

  putPending(pending: readonly Pending[]): void {
    const records = pending.map((each) => {
      const record = Buffer.allocUnsafe(RECORD_BYTES)
      writePending(record, 0, each)
      return record
    })
    this.pending.load(records)
    const taken: Buffer[] = []
    for (const record of records) {
      const replaced = this.pending.put(record)
      if (replaced === undefined || this.isDead(replaced, 0)) this.pendingCount += 1
      else if (ownerAt(replaced, 0) !== ownerAt(record, 0)) taken.push(replaced)
    }
    this.changeOwners(taken, (tree, record) => (tree.remove(record) ? -1 : 0))
    this.changeOwners(records, (tree, record) => (tree.put(record) ? 0 : 1))
  }

  removePending(ids: readonly StreamId[]): number {
    const keys = ids.map(idBytes)
    this.pending.load(keys)
    const removed: Buffer[] = []
    for (const key of keys) {
      const record = this.pending.remove(key)
      if (record !== undefined && !this.isDead(record, 0)) removed.push(record)
    }
    this.pendingCount -= removed.length
    this.changeOwners(removed, (tree, record) => (tree.remove(record) ? -1 : 0))
    return removed.length
  }

  /** Removes some records of the newest dead consumer. After the last, deletes its element. */
  sweep(): void {
    const consumer = this.owner(this.dead.at(-1)!)
    const records: Buffer[] = []
    // Only half the limit: each record may also change a different node of the group's tree.
    while (!consumer.pending.isEmpty && records.length < TIDY_ELEMENTS_MAX / 2) {
      const record = consumer.pending.remove(consumer.pending.end(false)!)
      if (record === undefined) throw inconsistent()
      records.push(record)
    }
    this.pending.load(records)
    for (const record of records) {
      const found = this.pending.get(record)
      if (found !== undefined && ownerAt(found, 0) === consumer.number) this.pending.remove(record)
    }
    consumer.isChanged = !consumer.pending.isEmpty
    if (consumer.isChanged) return
    this.collection.delete(consumerByNumber(this.number, consumer.number))
    this.dead.pop()
  }

  /** Writes the group, and its consumers and nodes that have changed. */
  save(): void {
    for (const consumer of this.consumers.values()) {
      if (!consumer.isChanged) continue
      const value = withFields(ConsumerField.parts, [consumer.name, consumer.pending.save()])
      writeUint48(value, ConsumerField.seenMs, consumer.seenMs)
      writeUint48(value, ConsumerField.pendingCount, consumer.pendingCount)
      this.collection.put(consumerByNumber(this.number, consumer.number), value)
      consumer.isChanged = false
    }
    const parts = [this.name, this.pending.save(), ...this.dead.map(uint32)]
    const value = withFields(GroupField.parts, parts)
    writeUint32(value, GroupField.number, this.number)
    writeId(value, GroupField.lastId, this.lastId)
    value.writeBigInt64BE(this.entriesRead, GroupField.entriesRead)
    writeUint32(value, GroupField.consumerCount, this.consumerCount)
    writeUint32(value, GroupField.nextConsumer, this.nextConsumer)
    writeUint48(value, GroupField.pendingCount, this.pendingCount)
    writeUint48(value, GroupField.nextNode, this.nextNode)
    this.collection.put(groupElementName(this.name), value)
  }

  private *collectConsumers(): Steps<Map<number, Buffer>> {
    const limit = new ReadLimit('delete unused consumers with XGROUP DELCONSUMER')
    const found = new Map<number, Buffer>()
    yield* this.visitConsumers(0, (number, value) => {
      limit.take(value.length)
      found.set(number, value)
    })
    return found
  }

  private *select(tree: RecordTree, query: PendingQuery): Steps<Pending[]> {
    const limit = new ReadLimit('ask for a lower count')
    const selection = new PendingSelection(query)
    const offer = (records: Buffer, at: number) => {
      const before = selection.found.length
      const isWanted = selection.offer(records, at)
      if (selection.found.length > before) limit.take(RECORD_BYTES, REPLY_ITEMS)
      return isWanted
    }
    yield* this.visitPending(query.from, offer, tree)
    return selection.found
  }

  private *findLast(): Steps<Pending> {
    let last: Pending | undefined
    yield* this.pending.walk(Buffer.alloc(ID_BYTES, 0xff), true, (records, at) => {
      if (!this.isDead(records, at)) last = readPending(records, at)
      return last === undefined
    })
    if (last === undefined) throw inconsistent()
    return last
  }

  /** @param change Applies a record to its consumer's tree, and returns the change in count. */
  private changeOwners(
    records: readonly Buffer[],
    change: (tree: RecordTree, record: Buffer) => number,
  ): void {
    const byOwner = new Map<number, Buffer[]>()
    for (const record of records) {
      const owner = ownerAt(record, 0)
      if (byOwner.get(owner)?.push(record) === undefined) byOwner.set(owner, [record])
    }
    this.load([...byOwner.keys()])
    for (const [number, own] of byOwner) {
      const consumer = this.owner(number)
      consumer.pending.load(own)
      for (const record of own) consumer.pendingCount += change(consumer.pending, record)
      consumer.isChanged = true
    }
  }

  private addConsumer(name: Buffer): OpenConsumer {
    const number = this.nextConsumer++
    const pending = new RecordTree(PENDING, this.space, EMPTY_ROOT)
    const consumer = { number, name, pending, seenMs: 0, pendingCount: 0, isChanged: true }
    this.consumerCount += 1
    this.consumers.set(number, consumer)
    this.named.set(name.toString('latin1'), consumer)
    this.collection.put(consumerByName(this.number, name), uint32(number))
    return consumer
  }

  private owner(number: number): OpenConsumer {
    if (!this.consumers.has(number)) this.load([number])
    return this.consumers.get(number)!
  }

  private load(numbers: readonly number[]): void {
    const missing = numbers.filter((number) => !this.consumers.has(number))
    const values = missing.map((each) => this.collection.get(consumerByNumber(this.number, each)))
    for (const [i, number] of missing.entries()) {
      this.consumers.set(number, this.decode(number, values[i]))
    }
  }

  /** Decodes a consumer's element. */
  decode(number: number, value: Buffer | undefined): OpenConsumer {
    const [name, root] = value === undefined ? [] : fieldsIn(value, ConsumerField.parts)
    if (name === undefined || root === undefined) throw inconsistent()
    return {
      number,
      name,
      pending: new RecordTree(PENDING, this.space, root),
      seenMs: readUint48(value!, ConsumerField.seenMs),
      pendingCount: readUint48(value!, ConsumerField.pendingCount),
      isChanged: false,
    }
  }

  private isDead(records: Buffer, at: number): boolean {
    return this.dead.length > 0 && this.dead.includes(ownerAt(records, at))
  }
}

/**
 * Does one step of cleaning up after a removed group. It deletes the tree nodes and consumers
 * numbered [end - SWEPT_NUMBERS, end). A fixed range bounds the tombstones that a step skips.
 * @returns the `end` for the next step; 0 if nothing is left.
 */
export function sweepGroup(collection: Collection, group: number, end: number): number {
  if (end === 0) return 0
  const from = Math.max(0, end - SWEPT_NUMBERS)
  const within = (prefix: Buffer): Element[] => {
    const [lower, upper] = [numberedName(prefix, from), numberedName(prefix, end)]
    return collection.range({ lower, upper, limit: end - from })
  }
  const nodes = within(nodePrefix(group))
  const consumers = within(consumerPrefix(group, BY_NUMBER))
  for (const { name } of [...nodes, ...consumers]) collection.delete(name)
  for (const { value } of consumers) {
    collection.delete(consumerByName(group, fieldsIn(value, ConsumerField.parts)[0]!))
  }
  return from
}

function nodePrefix(group: number): Buffer {
  const prefix = Buffer.allocUnsafe(5)
  prefix[0] = ElementKind.pending
  writeUint32(prefix, 1, group)
  return prefix
}

function consumerPrefix(group: number, part: number): Buffer {
  const prefix = Buffer.allocUnsafe(6)
  prefix[0] = ElementKind.consumer
  writeUint32(prefix, 1, group)
  prefix[5] = part
  return prefix
}

function consumerByNumber(group: number, number: number): Buffer {
  return numberedName(consumerPrefix(group, BY_NUMBER), number)
}

function consumerByName(group: number, name: Buffer): Buffer {
  return Buffer.concat([consumerPrefix(group, BY_NAME), shortName(name)])
}

function uint32(number: number): Buffer {
  const bytes = Buffer.allocUnsafe(4)
  writeUint32(bytes, 0, number)
  return bytes
}
