import type { CollectionForms } from '@cassiopeia/collections'
import {
  CassioError,
  type CollectionSize,
  ConsistencyLevel,
  collectionInfoOf,
  collectionSizeOf,
  DataType,
  groupsIn,
  HEADER_KIND,
  HeaderField,
  type ItemsAnswer,
  type ItemsParams,
  invalid,
  PAGE_ITEMS_MAX,
  STAMP_BYTES,
  StoredItems,
  ValueKind,
} from '@cassiopeia/protocol'
import { parseKey } from '../../replication/coordinator/explainer'
import { PAGE_BYTES_MAX } from '../../replication/replica/page-reader'
import type { FoundValue } from './key-operation'
import type { KeyService } from './key-service'

/** Where a client's next page begins. Sent as `CURSOR_VERSION` and these fields, in Base64url. */
interface Cursor {
  /** The id of the collection's generation, which changes when the key is deleted or replaced. */
  readonly generation: Buffer
  /** The stamp that the key had when the first page was read. */
  readonly stamp: Buffer
  /** Where the next page begins, within that generation only. See `CollectionForm.page`. */
  readonly position: Buffer
}

const CURSOR_VERSION = 1
const STAMP_AT = 1 + STAMP_BYTES
const POSITION_AT = STAMP_AT + STAMP_BYTES

/**
 * Serves the call 'items' with one page of a collection. The node keeps no state between pages.
 * @throws CassioError CASSIO_INVALID if the key's value is no collection; the errors of reads.
 */
export function answerItems(
  keys: Pick<KeyService, 'readInPlace' | 'forms'>,
  params: unknown,
  deadlineMs: number,
): Promise<ItemsAnswer> {
  const key = parseKey(params)
  const { level, limit, cursor: text, isReverse } = params as ItemsParams
  if (!Object.hasOwn(ConsistencyLevel, String(level))) throw invalid('the request names no level')
  if (!Number.isInteger(limit) || limit < 1 || limit > PAGE_ITEMS_MAX) {
    throw invalid(`a page has 1 to ${PAGE_ITEMS_MAX} items`)
  }
  const cursor = text === undefined ? undefined : decodeCursor(text)
  const pageOf = (found: FoundValue | undefined): ItemsAnswer => {
    if (found?.kind === HEADER_KIND)
      return largePage(found, keys.forms, cursor, limit, isReverse === true)
    // A large collection never becomes small again, so the cursor's collection is gone.
    if (cursor !== undefined) return { isChanged: true }
    return found === undefined ? { isChanged: false } : smallPage(found)
  }
  const bytesOf = ({ page }: ItemsAnswer) => page?.length ?? 0
  return keys.readInPlace(key, ConsistencyLevel[level], pageOf, bytesOf, deadlineMs)
}

function largePage(
  found: FoundValue,
  forms: CollectionForms,
  cursor: Cursor | undefined,
  count: number,
  isReverse: boolean,
): ItemsAnswer {
  const { bytes: header } = found
  const generation = header.subarray(HeaderField.generation, HeaderField.generation + STAMP_BYTES)
  if (cursor !== undefined && !cursor.generation.equals(generation)) return { isChanged: true }
  const collection = found.open!()
  const form = forms(collection.type)!
  const { value, next } = collection.scan(['items', cursor?.position, count, isReverse], () =>
    form.page(collection, cursor?.position, { count, bytes: PAGE_BYTES_MAX, isReverse }),
  )
  const stamp = cursor?.stamp ?? found.stamp
  return {
    found: describe(found, collectionSizeOf(header)),
    ...(value && { page: value }),
    ...(next && { next: encodeCursor({ generation, stamp, position: next }) }),
    isChanged: !stamp.equals(found.stamp),
  }
}

function smallPage(found: FoundValue): ItemsAnswer {
  if (found.kind !== ValueKind.dataType) {
    throw invalid("the key's value is no hash, list, set, sorted set or stream")
  }
  const page = Buffer.from(found.bytes)
  return { found: describe(found, sizeOfSmall(page)), page, isChanged: false }
}

/** The size of a collection that is stored as one value. @throws CassioError CASSIO_CORRUPT. */
export function sizeOfSmall(value: Buffer): CollectionSize {
  try {
    const items = new StoredItems(DataType.list, value)
    const { type, count, dataAt } = items
    const bytes = value.length - dataAt
    if (type === DataType.stream) return { type, count: count - 1 - groupsIn(items), bytes }
    return { type, count: type === DataType.hash ? count / 2 : count, bytes }
  } catch (error) {
    const message = `the collection cannot be decoded: ${(error as Error).message}`
    throw new CassioError('CASSIO_CORRUPT', message, { advice: 'Write the key again.' })
  }
}

function describe(
  { stamp, expiryMs }: FoundValue,
  size: CollectionSize,
): NonNullable<ItemsAnswer['found']> {
  return { ...collectionInfoOf(size), stamp: stamp.toString('hex'), expiryMs }
}

function encodeCursor({ generation, stamp, position }: Cursor): string {
  const parts = [Buffer.of(CURSOR_VERSION), generation, stamp, position]
  return Buffer.concat(parts).toString('base64url')
}

function decodeCursor(text: unknown): Cursor {
  const bytes = Buffer.from(typeof text === 'string' ? text : '', 'base64url')
  if (bytes.length < POSITION_AT || bytes[0] !== CURSOR_VERSION) {
    throw invalid('the cursor is not one that a page of items has returned')
  }
  return {
    generation: bytes.subarray(1, STAMP_AT),
    stamp: bytes.subarray(STAMP_AT, POSITION_AT),
    position: bytes.subarray(POSITION_AT),
  }
}
