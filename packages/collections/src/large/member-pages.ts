import { CassioError, DataType } from '@cassiopeia/protocol'
import { ItemCollector } from '../item-collector'
import { fault, Items } from '../items'
import { POSITIONS, type ScanPage, type ScanRequest, wantedOf } from '../scan-items'
import type { Collection, Element, Steps } from './collection'
import type { CollectionForm, CollectionPage, PageLimits } from './collection-form'
import {
  MemberTable,
  memberOf,
  NOTHING,
  positionIn,
  sizeOf,
  sortKeyAfter,
  sortKeyAt,
  valueOfField,
} from './member-table'
import { ITEM_BYTES, READ_BYTES_MAX } from './read-limit'
import { compareTexts, pause, sortInSteps } from './steps'

/** `page` pauses after copying this many items, which takes about a millisecond. */
const STEP_ITEMS = 8_192

/** Pages of large hashes and sets. As in HSCAN, the cursor is a position: a member's hash code. */
export const MEMBER_FORM: CollectionForm = Object.freeze({ append, page })

/** Returns a page of HSCAN or SSCAN. The page ends early if it reaches `READ_BYTES_MAX`. */
export function scanMembers(
  collection: Collection,
  request: ScanRequest,
  args: readonly Buffer[],
): ScanPage {
  const { cursor, matches } = request
  if (cursor >= POSITIONS) return { next: 0, items: [] }
  const isHash = collection.type === DataType.hash
  return collection.scan(['scan', ...args], function* () {
    const items: Buffer[] = []
    const limits = { count: wantedOf(collection.count, request), bytes: READ_BYTES_MAX }
    const next = yield* visitPage(new MemberTable(collection), cursor, limits, (element) => {
      const member = memberOf(element)
      if (matches !== undefined && !matches(member)) return 0
      items.push(member)
      if (isHash) items.push(valueOfField(element))
      return sizeOf(element) + ITEM_BYTES
    })
    return { next, items }
  })
}

function append(target: Collection, small: Buffer): void {
  const items = new Items(target.type as DataType, small)
  const step = target.type === DataType.hash ? 2 : 1
  if (items.count % step !== 0) throw fault('field without a value')
  const members = items.slice(0, items.count, step)
  for (let i = 1; i < members.length; i += 1) {
    if (items.compare((i - 1) * step, members[i]!) >= 0) throw fault('members are not sorted')
  }
  const table = new MemberTable(target)
  const present = target.count === 0 ? [] : table.getAll(members)
  for (const [i, member] of members.entries()) {
    table.set(member, step === 2 ? items.at(2 * i + 1) : NOTHING, present[i])
  }
}

function* page(
  source: Collection,
  cursor: Buffer | undefined,
  limits: PageLimits,
): Steps<CollectionPage> {
  if (cursor !== undefined && cursor.length !== 4) {
    throw new CassioError('CASSIO_INVALID', 'the cursor does not belong to a hash or set')
  }
  const entries: (readonly [member: string, value: Buffer | undefined])[] = []
  const isHash = source.type === DataType.hash
  const visit = (element: Element) => {
    entries.push([memberOf(element).toString('latin1'), isHash ? valueOfField(element) : undefined])
    return sizeOf(element)
  }
  const from = cursor?.readUInt32BE(0) ?? 0
  const position = yield* visitPage(new MemberTable(source), from, limits, visit)
  const next = position === 0 ? undefined : sortKeyAt(position)
  if (entries.length === 0) return { value: undefined, next }
  const items = new ItemCollector()
  for (const entry of yield* sortInSteps(source, entries, (a, b) => compareTexts(a[0], b[0]))) {
    items.add(Buffer.from(entry[0], 'latin1'))
    if (entry[1] !== undefined) items.add(entry[1])
    if (items.count % STEP_ITEMS === 0) yield* pause(source)
  }
  return { value: items.toValue(source.type as DataType), next }
}

/**
 * Visits members from the position `cursor` on, until a limit is reached. Members that share a
 * position are on the same page, because a cursor cannot point between them.
 *
 * @param visit Returns how many bytes the element counts towards `limits.bytes`.
 * @returns the position of the next page; 0 after the last page.
 */
export function* visitPage(
  table: MemberTable,
  cursor: number,
  limits: PageLimits,
  visit: (element: Element) => number,
): Steps<number> {
  let [count, bytes, last] = [0, 0, -1]
  for (let from = sortKeyAt(cursor); ; ) {
    // Read one extra element, which shows where the next page begins.
    const elements = yield* table.page(from, Math.max(0, limits.count - count) + 1)
    if (elements.length === 0) return 0
    for (const element of elements) {
      const position = positionIn(element)
      const isFull = count > 0 && (count >= limits.count || bytes >= limits.bytes)
      if (isFull && position !== last) return position
      bytes += visit(element)
      count += 1
      last = position
    }
    from = sortKeyAfter(elements.at(-1)!)
  }
}
