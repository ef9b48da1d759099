import { bytesOf, groupsOf, PAGE_BYTES, PAGE_ITEMS } from '@cassiopeia/backup'
import { storedHash, storedList, storedSet, storedSortedSet } from '@cassiopeia/collections'
import type { RedisCaller } from './connection'
import { SourceStream } from './source-stream'

/** The first request asks for only this many items, because their size is not known yet. */
const FIRST_ITEMS = 8
const GROWTH = 4

interface CollectionType {
  /** The command that reads the whole collection. The key is inserted after its first word. */
  readonly whole: readonly [string, ...string[]]
  /** The command that counts the items. */
  readonly count: string
  /** The command that reads the collection by a cursor. If absent, items are read by index. */
  readonly scan?: string
  /** How many parts of a reply make one item. */
  readonly step: number
  readonly store: (parts: readonly Buffer[]) => Buffer
}

/** How to read each type of Redis collection, except streams. */
export const COLLECTION_TYPES: ReadonlyMap<string, CollectionType> = new Map<
  string,
  CollectionType
>([
  ['hash', { whole: ['HGETALL'], count: 'HLEN', scan: 'HSCAN', step: 2, store: storedHash }],
  ['list', { whole: ['LRANGE', '0', '-1'], count: 'LLEN', step: 1, store: storedList }],
  ['set', { whole: ['SMEMBERS'], count: 'SCARD', scan: 'SSCAN', step: 1, store: storedSet }],
  // Read in score order, not by ZSCAN. The cluster stores counts to find a member's rank. Members
  // in order update the same few counts, but members in random order would each update others.
  [
    'zset',
    { whole: ['ZRANGE', '0', '-1', 'WITHSCORES'], count: 'ZCARD', step: 2, store: sortedSetOf },
  ],
])

/**
 * Reads a collection in pages, each encoded as a small collection. If the collection changes
 * meanwhile, items may be missing or repeated. HSCAN and SSCAN may also repeat items while Redis
 * resizes a hash table.
 */
export async function* sourcePages(
  source: RedisCaller,
  key: Buffer,
  typeName: string,
): AsyncGenerator<Buffer, void> {
  const type = COLLECTION_TYPES.get(typeName)
  if (type === undefined) return yield* new SourceStream(source, key).pages(nextCount)
  const { whole, scan, step, store } = type
  for (let count = nextCount(), cursor = '0'; ; ) {
    let parts: readonly Buffer[]
    if (scan === undefined) {
      const end = Number(cursor) + count
      const range = [cursor, String(end - 1), ...whole.slice(3)]
      parts = (await source.call(whole[0], key, ...range)) as Buffer[]
      cursor = parts.length < count * step ? '0' : String(end)
    } else {
      const reply = await source.call(scan, key, cursor, 'COUNT', String(count))
      parts = (reply as [Buffer, Buffer[]])[1]
      cursor = String((reply as Buffer[])[0])
    }
    const items = parts.flatMap((_, i) => (i % step === 0 ? [parts.slice(i, i + step)] : []))
    for (const group of groupsOf(items, bytesOf)) {
      const page = store(group.flat())
      count = nextCount(page, group.length, count)
      yield page
    }
    if (cursor === '0') return
  }
}

/** Returns how many items to ask for next, so that they take about `PAGE_BYTES`. */
function nextCount(page?: Buffer, items = 0, asked = items): number {
  if (page === undefined) return FIRST_ITEMS
  const fitting = Math.ceil((items * PAGE_BYTES) / page.length)
  return Math.max(1, Math.min(PAGE_ITEMS, fitting, GROWTH * asked))
}

function sortedSetOf(items: readonly Buffer[]): Buffer {
  const members = items.filter((_, i) => i % 2 === 0)
  return storedSortedSet(
    members.map((member, i) => ({ member, score: scoreOf(items[2 * i + 1]!.toString()) })),
  )
}

function scoreOf(text: string): number {
  if (text === 'inf') return Number.POSITIVE_INFINITY
  return text === '-inf' ? Number.NEGATIVE_INFINITY : Number(text)
}
