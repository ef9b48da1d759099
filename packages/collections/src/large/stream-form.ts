import { CassioError, DataType, GROUPS_VERSION, ITEMS_VERSION } from '@cassiopeia/protocol'
import { change } from '../change'
import { ConsumerGroup } from '../consumer-group'
import { fault, Items } from '../items'
import { type Pending, RECORD_BYTES, readPending } from '../pending-entries'
import { fieldsIn, headItem, StoredStream } from '../stored-stream'
import {
  after,
  before,
  compareIds,
  ID_BYTES,
  ID_MAX,
  ID_MIN,
  idBytes,
  readIdAt,
  type StreamId,
} from '../stream-id'
import type { Consumer } from '../stream-port'
import { type Collection, nameAfter, pageOf, type Steps } from './collection'
import type { CollectionForm, CollectionPage, PageLimits } from './collection-form'
import { allOf, ElementKind, WHOLE_NAME_BYTES_MAX } from './element-names'
import { LargeStream } from './stream'
import { idIn } from './stream-entries'
import { groupElementName, LargeGroup } from './stream-group'

/**
 * Converts a large stream to and from pages. The entries come first, then each consumer group: its
 * consumers, then its pending entries. Each page is a valid small stream, with a head. If a group
 * continues from the previous page, the page repeats the group, and those of its consumers that own
 * pending entries on this page.
 */
export const STREAM_FORM: CollectionForm = {
  append,
  page: (source, cursor, limits) => new Pager(source, limits).page(cursor),
  tidy: (collection) => new LargeStream(collection).tidy(),
}

/**
 * A cursor is a `Stage` byte, then 16 bytes that hold the next id or the next consumer's number. In
 * the stages `consumers` and `pending`, the cursor ends with the element name of the group.
 */
const Stage = Object.freeze({ entries: 0, consumers: 1, pending: 2 })
const GROUP_AT = 1 + ID_BYTES
/** Roughly how many bytes a group or a consumer takes, not counting its name. */
const FIXED_BYTES = 32
const CONSUMER_MAX = 2n ** 32n
const CURSOR_BYTES_MAX = 2 * WHOLE_NAME_BYTES_MAX
/** A page reads up to this many groups at a time. */
const GROUPS_AT_ONCE = 64
const NO_GROUP = Buffer.alloc(0)

interface Cursor {
  readonly stage: number
  readonly position: StreamId
  readonly group: Buffer
}

function append(target: Collection, small: Buffer): void {
  const source = new StoredStream(small)
  const stream = new LargeStream(target)
  const hadGroups = stream.head.groups > 0
  let { topId } = stream
  for (let index = 1; index < source.end; index += 1) {
    const item = source.at(index)
    const id = readIdAt(item, 0)
    // Called only to validate the fields.
    fieldsIn(item, ID_BYTES)
    if (compareIds(id, topId) <= 0) {
      if (index > 1) throw fault('entries are not in order')
      throw new CassioError('CASSIO_INVALID', 'the entries do not follow those of the page before')
    }
    stream.push(id, item.subarray(ID_BYTES))
    topId = id
  }
  const isCounted = source.isCounted || stream.isCounted
  const head = source.isCounted || !isCounted ? source.head : stream.head
  const lastId = [source.head.lastId, topId].sort(compareIds)[1]!
  stream.setHead({ ...head, lastId, groups: stream.head.groups }, isCounted)
  const groups = source.groups()
  const known = groups.map(({ name }) => (hadGroups ? stream.group(name) : undefined))
  for (const [i, group] of groups.entries()) {
    if (i > 0 && groups[i - 1]!.name.compare(group.name) >= 0)
      throw fault('groups are not in order')
    const large = known[i] ?? stream.newGroup(group.name)
    appendGroup(large, group)
    stream.saveGroup(large)
  }
  stream.save()
}

function appendGroup(target: LargeGroup, source: ConsumerGroup): void {
  target.lastId = source.lastId
  target.entriesRead = source.entriesRead
  target.loadConsumers(source.consumers.map(({ name }) => name))
  const numbers = source.consumers.map(({ name, seenMs }) => target.see(name, seenMs))
  const pending = source.pendingIn({ from: ID_MIN, count: source.pendingCount })
  if (pending.some(({ id }, i) => i > 0 && compareIds(pending[i - 1]!.id, id) >= 0)) {
    throw fault('pending entries are not in order')
  }
  target.putPending(pending.map((each) => ({ ...each, owner: numbers[each.owner]! })))
}

class Pager {
  private readonly stream: LargeStream
  private readonly entries: Buffer[] = []
  private readonly groups: ConsumerGroup[] = []
  private count = 0
  private bytes = 0

  constructor(
    private readonly source: Collection,
    private readonly limits: PageLimits,
  ) {
    this.stream = new LargeStream(source)
  }

  *page(cursor: Buffer | undefined): Steps<CollectionPage> {
    const { isReverse } = this.limits
    const start = { stage: Stage.entries, position: isReverse ? ID_MAX : ID_MIN, group: NO_GROUP }
    const from = cursor === undefined ? start : decodeCursor(cursor)
    let next = from.stage === Stage.entries ? yield* this.addEntries(from.position) : undefined
    if (isReverse) this.entries.reverse()
    else next ??= yield* this.addGroups(from)
    const { head, isCounted } = this.stream
    const groups = this.groups.sort((a, b) => Buffer.compare(a.name, b.name))
    const first = headItem({ ...head, groups: groups.length }, isCounted)
    const added = [first, ...this.entries, ...groups.map((group) => group.encode())]
    const version = isCounted ? GROUPS_VERSION : ITEMS_VERSION
    const empty = new Items(DataType.stream, undefined)
    const value = change(empty, [{ at: 0, removed: 0, added }], null, version).next!
    return { value, next: next && encodeCursor(next) }
  }

  private get isFull(): boolean {
    return this.count > 0 && (this.count >= this.limits.count || this.bytes >= this.limits.bytes)
  }

  private take(bytes: number): void {
    this.count += 1
    this.bytes += bytes
  }

  /** @returns where the next page begins; undefined if there are no more entries. */
  private *addEntries(from: StreamId): Steps<Cursor | undefined> {
    const { entries, topId } = this.stream
    const { count, bytes: bytesMax, isReverse = false } = this.limits
    const options = { count: Math.max(1, count), bytesMax, isReverse }
    const [low, high] = isReverse ? [ID_MIN, from] : [from, ID_MAX]
    const end = isReverse ? this.stream.firstId : topId
    let last = end
    yield* entries.visit(entries.nameOf(low), entries.nameOf(high), options, (entry) => {
      last = idIn(entry.name)
      const item = Buffer.concat([entry.name.subarray(-ID_BYTES), entry.value])
      this.entries.push(item)
      this.take(item.length)
      return !this.isFull
    })
    if (compareIds(last, end) === 0) return undefined
    return { stage: Stage.entries, position: (isReverse ? before : after)(last), group: NO_GROUP }
  }

  private *addGroups(from: Cursor): Steps<Cursor | undefined> {
    if (this.stream.head.groups === 0) return undefined
    const all = allOf(ElementKind.group)
    let lower = from.stage === Stage.entries ? all.lower : from.group
    for (;;) {
      const limit = Math.max(1, Math.min(GROUPS_AT_ONCE, this.limits.count - this.count))
      const elements = yield* pageOf(this.source, { lower, upper: all.upper, limit })
      if (elements.length === 0) return undefined
      for (const { name, value } of elements) {
        const start = name.equals(from.group) ? from : startOf(Stage.consumers, name)
        if (this.isFull) return start
        const next = yield* this.addGroup(new LargeGroup(this.source, value), start)
        if (next !== undefined) return next
        lower = nameAfter(name)
      }
    }
  }

  /** Adds `group` to the page, with at least one consumer or pending entry if it has any. */
  private *addGroup(group: LargeGroup, from: Cursor): Steps<Cursor | undefined> {
    const consumers = new Map<number, Consumer>()
    const pending: Pending[] = []
    let next: Cursor | undefined
    const isFull = () => consumers.size + pending.length > 0 && this.isFull
    const name = groupElementName(group.name)
    this.take(FIXED_BYTES + group.name.length)
    if (from.stage === Stage.consumers) {
      yield* group.visitConsumers(Number(from.position.sequence), (number, value) => {
        if (isFull()) {
          const position = { ms: 0n, sequence: BigInt(number) }
          next = { stage: Stage.consumers, position, group: name }
          return false
        }
        const consumer = group.decode(number, value)
        consumers.set(number, consumer)
        this.take(FIXED_BYTES + consumer.name.length)
        return true
      })
    }
    if (next === undefined) {
      const first = from.stage === Stage.pending ? from.position : ID_MIN
      yield* group.visitPending(first, (records, at) => {
        const found = readPending(records, at)
        if (isFull()) next = { stage: Stage.pending, position: found.id, group: name }
        else {
          pending.push(found)
          this.take(RECORD_BYTES)
        }
        return next === undefined
      })
    }
    const missing = new Set(
      pending.map(({ owner }) => owner).filter((each) => !consumers.has(each)),
    )
    for (const [number, owner] of yield* group.consumersOf([...missing]))
      consumers.set(number, owner)
    this.groups.push(smallGroup(group, consumers, pending))
    return next
  }
}

/** Converts a group to the small form. @param consumers By their numbers in the large group. */
function smallGroup(
  { name, lastId, entriesRead }: LargeGroup,
  consumers: ReadonlyMap<number, Consumer>,
  pending: readonly Pending[],
): ConsumerGroup {
  const group = new ConsumerGroup(name, lastId, entriesRead, [...consumers.values()])
  const indexes = new Map([...consumers.keys()].map((number, index) => [number, index]))
  group.putPending(pending.map((each) => ({ ...each, owner: indexes.get(each.owner)! })))
  return group
}

function startOf(stage: number, group: Buffer): Cursor {
  return { stage, position: ID_MIN, group }
}

function encodeCursor({ stage, position, group }: Cursor): Buffer {
  return Buffer.concat([Buffer.of(stage), idBytes(position), group])
}

function decodeCursor(bytes: Buffer): Cursor {
  if (bytes.length >= GROUP_AT && bytes.length <= CURSOR_BYTES_MAX) {
    const cursor = {
      stage: bytes[0]!,
      position: readIdAt(bytes, 1),
      group: bytes.subarray(GROUP_AT),
    }
    const { stage, position, group } = cursor
    const isInGroup = group[0] === ElementKind.group
    if (stage === Stage.entries && group.length === 0) return cursor
    if (stage === Stage.pending && isInGroup) return cursor
    if (stage === Stage.consumers && isInGroup && position.sequence < CONSUMER_MAX) return cursor
  }
  throw new CassioError('CASSIO_INVALID', 'the cursor is not one that a page has returned')
}
