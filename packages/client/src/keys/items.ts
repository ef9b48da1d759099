import {
  CassioError,
  type CollectionInfo,
  type ConsistencyCode,
  consistencyName,
  decodeItems,
  type ItemsAnswer,
  type ItemsParams,
  keyHash,
  PAGE_ITEMS_DEFAULT,
  PAGE_ITEMS_MAX,
} from '@cassiopeia/protocol'
import { publicStamp } from '../atomic/conditions'
import {
  type CallOptions,
  checkNames,
  levelOf,
  type ReadOptions,
  signalOf,
  timeoutOf,
  wholeNumber,
} from '../call-options'
import type { Caller } from '../dispatch/caller'
import { StoredValue } from './stored-value'

/** Options of `items` and `itemPages`. `timeoutMs` applies to each page. */
export interface ItemsOptions extends ReadOptions {
  /**
   * How many items to ask for at a time, 1 to 10,000. Default 1,000. A page ends early at 1 MiB. A
   * collection that is stored as one value is one page.
   */
  readonly pageSize?: number | undefined
  /** Continue after the page that had this `cursor`. The page may come from another client. */
  readonly from?: string | undefined
}

/** A part of a collection: a hash, list, set, sorted set or stream. */
export interface ItemsPage<Item = unknown> {
  /**
   * Describes the whole collection at the time this page was read. Absent in the last page if the
   * collection was deleted or replaced meanwhile.
   */
  readonly collection?: CollectionInfo
  /** The stamp of the collection's last change. Absent if `collection` is. */
  readonly stamp?: string
  /** When the key expires, in milliseconds since the Unix epoch. Absent when it never does. */
  readonly expiresAtMs?: number
  /**
   * The items, as `client.items` returns them. A page may be empty. Decoded on first use.
   * @throws CassioError CASSIO_CORRUPT when they cannot be decoded.
   */
  readonly items: readonly Item[]
  /** The page as a small collection of the same type. Absent if it is empty. */
  readonly stored?: StoredValue
  /** Whether the key has changed since the first page. If not, all pages show one version. */
  readonly isChanged: boolean
  /** Pass it as `from` to continue after this page. Absent in the last page. */
  readonly cursor?: string
}

const NAMES: ReadonlySet<string> = new Set<keyof ItemsOptions>([
  ...(['consistency', 'timeoutMs', 'signal'] as const),
  ...(['pageSize', 'from'] as const),
])

/**
 * Reads the pages of a collection. It sends no request before the first page is asked for.
 * @throws TypeError or RangeError for wrong options.
 */
export function readPages<Item>(
  caller: Caller,
  key: Buffer,
  options: ItemsOptions,
  defaults: { readonly readLevel: number; readonly timeoutMs: number },
): AsyncGenerator<ItemsPage<Item>, void> {
  checkNames(options, NAMES)
  const { pageSize = PAGE_ITEMS_DEFAULT, from } = options
  if (from !== undefined && typeof from !== 'string') throw new TypeError('from must be text')
  const first = {
    key: Buffer.from(key),
    level: consistencyName(levelOf(options, defaults.readLevel) as ConsistencyCode),
    limit: wholeNumber('pageSize', pageSize, PAGE_ITEMS_MAX),
    ...(from !== undefined && { cursor: from }),
  }
  const timeoutMs = timeoutOf(options, defaults.timeoutMs)
  return pagesFrom(caller, first, { timeoutMs, signal: signalOf(options) })
}

async function* pagesFrom<Item>(
  caller: Caller,
  first: ItemsParams,
  options: CallOptions,
): AsyncGenerator<ItemsPage<Item>, void> {
  const hash = keyHash(first.key, 0, first.key.length)
  for (let params = first; ; ) {
    const answer = await caller.call<ItemsAnswer>('items', params, hash, options)
    if (answer.found !== undefined || answer.isChanged) yield pageOf<Item>(answer)
    if (answer.next === undefined) return
    params = { ...first, cursor: answer.next }
  }
}

export async function* itemsOf<Item>(
  pages: AsyncGenerator<ItemsPage<Item>, void>,
): AsyncGenerator<Item, void> {
  for await (const { items } of pages) for (const item of items) yield item
}

function pageOf<Item>({ found, page, next, isChanged }: ItemsAnswer): ItemsPage<Item> {
  let items: readonly Item[] | undefined
  return {
    ...(found && {
      collection: { type: found.type, count: found.count, bytes: found.bytes },
      stamp: publicStamp(found.stamp),
      ...(found.expiryMs > 0 && { expiresAtMs: found.expiryMs }),
    }),
    get items() {
      items ??= page === undefined ? [] : (decoded(page) as Item[])
      return items
    },
    ...(page && { stored: new StoredValue('dataType', page) }),
    isChanged,
    ...(next !== undefined && { cursor: next }),
  }
}

function decoded(page: Buffer): unknown[] {
  try {
    return decodeItems(page)
  } catch (cause) {
    throw new CassioError('CASSIO_CORRUPT', 'a page of items cannot be decoded', {}, { cause })
  }
}
