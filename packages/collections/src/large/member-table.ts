import { positionOf } from '../scan-items'
import {
  type Collection,
  type Element,
  inconsistent,
  nameAfter,
  PAGE_ELEMENTS_MAX,
  pageOf,
  type Steps,
  valuesOf,
} from './collection'
import {
  dataIn,
  ElementKind,
  memberIn,
  memberValue,
  shortName,
  WHOLE_NAME_BYTES_MAX,
} from './element-names'
import { ReadLimit } from './read-limit'

/**
 * The members of a large set, or the fields of a large hash with their values. Each member is one
 * element of the collection. The element's name has three parts:
 *
 * - The element kind.
 * - A *lap* number. Each lap is a separate range of names.
 * - The member's *sort key*: its *position*, which is a 32-bit hash, followed by its bytes.
 *
 * Because of the hash order, removed members leave tombstones scattered among the live members, and
 * range reads must skip them. So the live members are moved away from the tombstones. When
 * tombstones outnumber members three to one, a *sweep* begins: commands that remove members also
 * move a few live members to the next lap. The sort key that the sweep has reached is `bound`.
 *
 *     lap + 1:  [ members        )
 *     lap:        never read     [ members and tombstones         ]
 *                              bound ->
 *
 * Members whose sort key is below `bound` are in the next lap, so a lookup reads one cell even
 * during a sweep. On average one member is moved for every three removals, and a range read skips a
 * few tombstones per member.
 *
 * Rejected: a dense array of the members beside the table. It makes random picks exact, but every
 * addition would write two cells and every removal four, and scans would still pass the tombstones.
 *
 * @see docs/internals/formats/collections.md
 */

const SORT_KEY_AT = 5
const MEMBER_AT = 9
const SummaryField = Object.freeze({ lap: 0, removed: 4, bound: 10 })
/** Lap numbers wrap around here, so that `lap + 1`, a range's upper bound, fits in 4 bytes. */
const LAPS = 2 ** 32 - 1

/** A sweep begins when there are this many tombstones for each member, and `SWEEP_MIN` more. */
const TOMBSTONES_PER_MEMBER = 3
const SWEEP_MIN = 32
/** A sweep moves `BATCH_MEMBERS` at a time, once per this many removals, to save range reads. */
const BATCH_REMOVALS = 8
const BATCH_MEMBERS = 16
/** One command moves at most this many members, and stops after this many bytes. */
const MOVED_MAX = 256
const MOVED_BYTES_MAX = 128 * 1024

/** The empty buffer. It serves as the lowest sort key, and as the data of a set's members. */
export const NOTHING: Buffer = Buffer.alloc(0)

/** The table's count, size and summary. A sorted set nests them in the collection's summary. */
export type TableState = Pick<Collection, 'count' | 'bytes' | 'summary'>

export class MemberTable {
  private lap = 0
  /** The number of removals since the latest sweep began. */
  private removed = 0
  /** Members with a lower sort key are in the next lap. Empty between sweeps. */
  private bound = NOTHING

  constructor(
    readonly collection: Collection,
    private readonly state: TableState = collection,
  ) {
    const { summary } = state
    if (summary.length === 0) return
    this.lap = summary.readUInt32BE(SummaryField.lap)
    this.removed = summary.readUIntBE(SummaryField.removed, 6)
    if (summary.length > SummaryField.bound) this.bound = summary.subarray(SummaryField.bound)
  }

  get count(): number {
    return this.state.count
  }

  /** Returns a member's data, such as a field's value; undefined if there is no such member. */
  get(member: Buffer): Buffer | undefined {
    const name = this.nameOf(member)
    const value = this.collection.get(name)
    return value && dataIn(name, value, MEMBER_AT)
  }

  /** Like `get`, for any number of members. */
  getAll(members: readonly Buffer[]): readonly (Buffer | undefined)[] {
    if (members.length <= PAGE_ELEMENTS_MAX) return members.map((member) => this.get(member))
    return this.collection.scan(['members', ...members], () => this.lookUp(members))
  }

  /** Like `getAll`, within a scan. */
  *lookUp(members: readonly Buffer[]): Steps<(Buffer | undefined)[]> {
    const found: (Buffer | undefined)[] = []
    const limit = new ReadLimit('name fewer fields at a time')
    for (let from = 0; from < members.length; from += PAGE_ELEMENTS_MAX) {
      const names = members.slice(from, from + PAGE_ELEMENTS_MAX).map((each) => this.nameOf(each))
      const values = yield* valuesOf(this.collection, names)
      for (const [i, value] of values.entries()) {
        limit.take(value?.length ?? 0, 0)
        found.push(value && dataIn(names[i]!, value, MEMBER_AT))
      }
    }
    return found
  }

  /** @param before The member's present data, as `get` has returned it. */
  set(member: Buffer, data: Buffer, before: Buffer | undefined): void {
    if (before?.equals(data) === true) return
    const { collection, state } = this
    collection.put(this.nameOf(member), memberValue(member, data))
    if (before === undefined) state.count += 1
    state.bytes += data.length + (before === undefined ? member.length : -before.length)
  }

  /**
   * Removes members that exist, and continues the sweep.
   * @param members Without duplicates.
   * @param dataBytes The size of their data.
   */
  remove(members: readonly Buffer[], dataBytes = 0): void {
    if (members.length === 0) return
    const { collection, state } = this
    if (members.length > state.count) throw inconsistent()
    state.count -= members.length
    // The key is deleted with its last member, so the cells need no deletes of their own.
    if (state.count === 0) return
    let bytes = dataBytes
    for (const member of members) {
      collection.delete(this.nameOf(member))
      bytes += member.length
    }
    if (bytes > state.bytes) throw inconsistent()
    state.bytes -= bytes
    this.sweep(members.length)
    this.writeSummary()
  }

  /** Returns a page of elements from the sort key `from` on. An empty page means the end. */
  *page(from: Buffer, limit: number): Steps<readonly Element[]> {
    const { collection, bound, nextLap } = this
    const isSwept = Buffer.compare(from, bound) < 0
    if (isSwept) {
      const range = { lower: nameIn(nextLap, from), upper: nameIn(nextLap, bound), limit }
      const page = yield* pageOf(collection, range)
      if (page.length > 0) return page
    }
    return yield* pageOf(collection, { ...this.unswept(isSwept ? bound : from), limit })
  }

  /**
   * Visits elements in the order of their sort keys, until `visit` returns false.
   * @param limit The most elements to visit. May be infinite.
   * @returns how many it has visited.
   */
  *visitFrom(from: Buffer, limit: number, visit: (element: Element) => unknown): Steps<number> {
    let visited = 0
    for (let next = from; visited < limit; ) {
      const page = yield* this.page(next, limit - visited)
      if (page.length === 0) break
      for (const element of page) {
        visited += 1
        if (visit(element) === false) return visited
      }
      next = sortKeyAfter(page.at(-1)!)
    }
    return visited
  }

  /** Visits all elements. @throws CassioError CASSIO_CORRUPT if some are missing. */
  *visitAll(visit: (element: Element) => void): Steps<void> {
    const { count } = this
    const visited = yield* this.visitFrom(NOTHING, count, (element) => void visit(element))
    if (visited < count) throw inconsistent()
  }

  private get nextLap(): number {
    return (this.lap + 1) % LAPS
  }

  private nameOf(member: Buffer): Buffer {
    const { bound } = this
    const short = shortName(member)
    const name = Buffer.allocUnsafe(MEMBER_AT + short.length)
    name[0] = ElementKind.member
    name.writeUInt32BE(positionOf(member), SORT_KEY_AT)
    name.set(short, MEMBER_AT)
    const isSwept = bound.length > 0 && bound.compare(name, SORT_KEY_AT) > 0
    name.writeUInt32BE(isSwept ? this.nextLap : this.lap, 1)
    return name
  }

  private unswept(from: Buffer): { readonly lower: Buffer; readonly upper: Buffer } {
    return { lower: nameIn(this.lap, from), upper: nameIn(this.lap + 1, NOTHING) }
  }

  private sweep(removals: number): void {
    const before = this.removed
    this.removed += removals
    const batches = Math.floor(this.removed / BATCH_REMOVALS) - Math.floor(before / BATCH_REMOVALS)
    if (batches === 0) return
    if (this.bound.length === 0) {
      if (this.removed < TOMBSTONES_PER_MEMBER * this.count + SWEEP_MIN) return
      this.removed = 0
    }
    const fitting = Math.ceil((MOVED_BYTES_MAX * this.count) / (this.state.bytes + 1))
    this.move(Math.min(batches * BATCH_MEMBERS, MOVED_MAX, fitting))
  }

  private move(limit: number): void {
    const { collection } = this
    const elements = collection.range({ ...this.unswept(this.bound), limit })
    let bytes = 0
    for (const element of elements) {
      if (bytes >= MOVED_BYTES_MAX) return
      const { name, value } = element
      collection.delete(name)
      collection.put(nameIn(this.nextLap, name.subarray(SORT_KEY_AT)), value)
      bytes += name.length + value.length
      this.bound = sortKeyAfter(element)
    }
    if (elements.length === limit) return
    this.lap = this.nextLap
    this.bound = NOTHING
  }

  private writeSummary(): void {
    const summary = Buffer.allocUnsafe(SummaryField.bound + this.bound.length)
    summary.writeUInt32BE(this.lap, SummaryField.lap)
    summary.writeUIntBE(this.removed, SummaryField.removed, 6)
    summary.set(this.bound, SummaryField.bound)
    this.state.summary = summary
  }
}

export function memberOf({ name, value }: Element): Buffer {
  return memberIn(name, value, MEMBER_AT)
}

export function valueOfField({ name, value }: Element): Buffer {
  return dataIn(name, value, MEMBER_AT)
}

/** Returns the size of a member and its data. */
export function sizeOf({ name, value }: Element): number {
  const shortBytes = name.length - MEMBER_AT
  return value.length + (shortBytes > WHOLE_NAME_BYTES_MAX ? -4 : shortBytes)
}

export function positionIn({ name }: Element): number {
  return name.readUInt32BE(SORT_KEY_AT)
}

/** Returns the lowest sort key that has this position. */
export function sortKeyAt(position: number): Buffer {
  const key = Buffer.allocUnsafe(4)
  key.writeUInt32BE(position)
  return key
}

/** Returns the lowest sort key above that of an element. */
export function sortKeyAfter({ name }: Element): Buffer {
  return nameAfter(name.subarray(SORT_KEY_AT))
}

function nameIn(lap: number, sortKey: Buffer): Buffer {
  const name = Buffer.allocUnsafe(SORT_KEY_AT + sortKey.length)
  name[0] = ElementKind.member
  name.writeUInt32BE(lap, 1)
  name.set(sortKey, SORT_KEY_AT)
  return name
}
