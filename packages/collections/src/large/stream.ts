import { readUint32, readUint48, writeUint32, writeUint48 } from '@cassiopeia/protocol'
import { fieldsBytes, fieldsIn, headIn, headItem, withFields } from '../stored-stream'
import { compareIds, ID_MIN, type StreamId } from '../stream-id'
import type { EntryRange, Stream, StreamEdit, StreamEntry, StreamHead } from '../stream-port'
import {
  type Collection,
  forEachElement,
  inconsistent,
  PAGE_ELEMENTS_MAX,
  type Steps,
  valuesOf,
} from './collection'
import { allOf, ElementKind } from './element-names'
import { ReadLimit } from './read-limit'
import { numberedName } from './record-tree'
import { entryBytes, idIn, StreamEntries } from './stream-entries'
import { groupElementName, LargeGroup, REPLY_ITEMS, sweepGroup } from './stream-group'
import { StreamSummary } from './stream-summary'

/** Limits `StreamSummary.idleGroups`, because every change of the stream writes the summary. */
const IDLE_NAMES_BYTES_MAX = 512
/** A lookup by ids reads the entries in batches of about this size. */
const BATCH_BYTES = 1024 * 1024
const SWEEP_PREFIX = Buffer.of(ElementKind.sweep)
const SweepField = Object.freeze({ group: 0, end: 4, name: 10 })
const NOTHING = Buffer.alloc(0)

/**
 * A large stream. Its entries are in `stream-entries.ts`, its groups in `stream-group.ts`, and
 * `stream-form.ts` converts it to and from pages.
 *
 * If a removed group or consumer has too many cells to delete in one step, the rest is queued as a
 * **sweep**. Each sweep is an element, and `tidy` works through them in order.
 */
export class LargeStream implements Stream {
  readonly summary: StreamSummary
  readonly entries: StreamEntries

  constructor(private readonly collection: Collection) {
    this.summary = new StreamSummary(collection.summary)
    this.entries = new StreamEntries(collection, this.summary)
  }

  get length(): number {
    return this.collection.count
  }

  get isCounted(): boolean {
    return this.summary.isCounted
  }

  get head(): StreamHead {
    return headIn(this.summary.head, this.isCounted, this.length)
  }

  get firstId(): StreamId {
    return this.length === 0 ? ID_MIN : idIn(this.summary.first)
  }

  get topId(): StreamId {
    return this.length === 0 ? ID_MIN : idIn(this.summary.top)
  }

  range<Item>(range: EntryRange, convert: (entry: StreamEntry) => Item): readonly Item[] {
    const [lower, upper] = [this.entries.nameOf(range.from), this.entries.nameOf(range.to)]
    const inputs = ['stream range', convert.name, lower, upper, range.count, range.isReverse]
    return this.collection.scan(inputs, () => this.collect(lower, upper, range, convert))
  }

  /** @param isJustId Leaves out the fields, so that they do not count towards the reply's limit. */
  entriesOf(ids: readonly StreamId[], isJustId = false): readonly (StreamEntry | undefined)[] {
    if (ids.length === 0) return []
    const names = ids.map((id) => this.entries.nameOf(id))
    const inputs = [isJustId ? 'stream ids' : 'stream entries', Buffer.concat(names)]
    return this.collection.scan(inputs, () => this.find(names, isJustId))
  }

  countBelow(id: StreamId): number {
    return this.entries.countBelow(this.entries.nameOf(id))
  }

  edit({ head, isCounted = this.isCounted, trimmed = 0, deleted, added }: StreamEdit): undefined {
    const { entries, summary } = this
    let mayTidy = trimmed > 0
    if (trimmed > 0) entries.trim(trimmed)
    if (deleted !== undefined) {
      entries.delete(deleted.map(({ id, bytes }) => ({ name: entries.nameOf(id), bytes: bytes! })))
    }
    if (added !== undefined) mayTidy = this.push(added.id, withFields(0, added.fields)) || mayTidy
    if (head !== undefined) {
      // `lastId` was lowered, so new entries may reuse the ids of trimmed entries whose cells still
      // exist. A new epoch gives the new entries' cells different names.
      if (this.length === 0 && compareIds(head.lastId, this.head.lastId) < 0) summary.epoch += 1
      this.setHead(head, isCounted)
    }
    if (mayTidy && entries.isUntidy) entries.tidy()
    this.save()
  }

  group(name: Buffer): LargeGroup | undefined {
    const value = this.isCounted ? this.collection.get(groupElementName(name)) : undefined
    return value && new LargeGroup(this.collection, value)
  }

  groups(): LargeGroup[] {
    if (this.head.groups === 0) return []
    return this.collection
      .scan(['groups'], () => this.collectGroups())
      .map((value) => new LargeGroup(this.collection, value))
      .sort((a, b) => Buffer.compare(a.name, b.name))
  }

  isKnownIdle(name: Buffer): boolean {
    return this.summary.idleGroups.some((each) => each.equals(name))
  }

  addGroup(name: Buffer, lastId: StreamId, entriesRead: bigint): undefined {
    const group = this.newGroup(name)
    group.lastId = lastId
    group.entriesRead = entriesRead
    this.saveGroup(group)
  }

  /** Creates a group and counts it in the head. The caller must call `saveGroup`. */
  newGroup(name: Buffer): LargeGroup {
    const { head } = this
    this.setHead({ ...head, groups: head.groups + 1 }, true)
    return LargeGroup.create(this.collection, name, this.summary.nextGroup++)
  }

  saveGroup(group: LargeGroup): undefined {
    if (group.hasDead) group.sweep()
    if (group.needsSweep) this.addSweep(group.number, 0, group.name)
    group.save()
    this.setIdle(group.name, compareIds(group.lastId, this.topId) >= 0)
    this.save()
  }

  removeGroup({ name, number, numbersEnd }: LargeGroup): undefined {
    const { head, collection } = this
    collection.delete(groupElementName(name))
    const end = sweepGroup(collection, number, numbersEnd)
    if (end > 0) this.addSweep(number, end, NOTHING)
    this.setHead({ ...head, groups: head.groups - 1 }, true)
    this.setIdle(name, false)
    this.save()
  }

  /** Does one step of deleting trimmed entries, or of a sweep. Returns whether work is left. */
  tidy(): boolean {
    const { summary } = this
    const hasWork = () => summary.trimmedCount > 0 || summary.sweepFrom < summary.sweepTo
    if (!hasWork()) return false
    if (summary.trimmedCount > 0) this.entries.tidy()
    else this.sweep()
    this.save()
    return hasWork()
  }

  /**
   * Adds an entry, without changing the head.
   * @param value The entry's encoded fields.
   * @returns whether the entry starts a new block.
   */
  push(id: StreamId, value: Buffer): boolean {
    this.summary.idleGroups.length = 0
    return this.entries.push(this.entries.nameOf(id), value)
  }

  setHead(head: StreamHead, isCounted: boolean): void {
    this.summary.isCounted = isCounted
    this.summary.head = headItem(head, isCounted)
  }

  save(): void {
    this.entries.save()
    this.collection.summary = this.summary.encode()
  }

  private *collect<Item>(
    lower: Buffer,
    upper: Buffer,
    range: EntryRange,
    convert: (entry: StreamEntry) => Item,
  ): Steps<Item[]> {
    const limit = new ReadLimit('read the stream in pages with COUNT')
    const found: Item[] = []
    yield* this.entries.visit(lower, upper, range, ({ name, value }) => {
      limit.take(entryBytes(value), REPLY_ITEMS)
      found.push(convert({ id: idIn(name), fields: fieldsIn(value, 0) }))
    })
    return found
  }

  private *find(names: readonly Buffer[], isJustId: boolean): Steps<(StreamEntry | undefined)[]> {
    const { collection, entries } = this
    const limit = new ReadLimit('name fewer ids, or ask for a lower COUNT')
    const found: (StreamEntry | undefined)[] = names.map(() => undefined)
    const indexes = [...names.keys()].filter((index) => entries.mayHave(names[index]!))
    const fitting = Math.ceil((BATCH_BYTES * collection.count) / collection.bytes)
    const batch = Math.max(1, Math.min(PAGE_ELEMENTS_MAX, fitting))
    for (let from = 0; from < indexes.length; from += batch) {
      const some = indexes.slice(from, from + batch)
      const wanted = some.map((index) => names[index]!)
      for (const [i, value] of (yield* valuesOf(collection, wanted)).entries()) {
        if (value === undefined) continue
        const [id, bytes] = [idIn(wanted[i]!), entryBytes(value)]
        limit.take(isJustId ? 0 : bytes, REPLY_ITEMS)
        found[some[i]!] = isJustId ? { id, fields: [], bytes } : { id, fields: fieldsIn(value, 0) }
      }
    }
    return found
  }

  private *collectGroups(): Steps<Buffer[]> {
    const limit = new ReadLimit('delete unused groups with XGROUP DESTROY')
    const values: Buffer[] = []
    const range = { ...allOf(ElementKind.group), limit: this.head.groups }
    yield* forEachElement(this.collection, range, ({ value }) => {
      limit.take(value.length)
      values.push(value)
    })
    return values
  }

  private setIdle(name: Buffer, isIdle: boolean): void {
    const others = this.summary.idleGroups.filter((each) => !each.equals(name))
    const fits = fieldsBytes([...others, name]) <= IDLE_NAMES_BYTES_MAX
    this.summary.idleGroups = isIdle && fits ? [...others, name] : others
  }

  /**
   * @param end For a removed group, where `sweepGroup` continues. 0 to sweep removed consumers.
   * @param name For a sweep of removed consumers, the name of their group.
   */
  private addSweep(group: number, end: number, name: Buffer): void {
    this.putSweep(this.summary.sweepTo++, group, end, name)
  }

  private putSweep(number: number, group: number, end: number, name: Buffer): void {
    const value = Buffer.allocUnsafe(SweepField.name + name.length)
    writeUint32(value, SweepField.group, group)
    writeUint48(value, SweepField.end, end)
    value.set(name, SweepField.name)
    this.collection.put(numberedName(SWEEP_PREFIX, number), value)
  }

  /** Does one step of the oldest sweep. */
  private sweep(): void {
    const { collection, summary } = this
    const name = numberedName(SWEEP_PREFIX, summary.sweepFrom)
    const value = collection.get(name)
    if (value === undefined) throw inconsistent()
    const number = readUint32(value, SweepField.group)
    const end = readUint48(value, SweepField.end)
    if (end > 0) {
      const next = sweepGroup(collection, number, end)
      if (next > 0) {
        this.putSweep(summary.sweepFrom, number, next, NOTHING)
        return
      }
    } else {
      const group = this.group(value.subarray(SweepField.name))
      if (group?.number === number && group.hasDead) {
        group.sweep()
        group.save()
        if (group.hasDead) return
      }
    }
    collection.delete(name)
    summary.sweepFrom += 1
  }
}
