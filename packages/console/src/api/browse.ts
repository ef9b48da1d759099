import { askJson } from './ask'
import type { Collection } from './collection'
import { escapeKey, type KeyName } from './key-name'
import { inKeyspace } from './keyspace'

export type KeyType = Collection['type'] | 'value' | 'lock'

/** Which keys are listed, measured or deleted. */
export interface KeyFilter {
  readonly keyspace: string
  readonly prefix: KeyName
  readonly type: KeyType | undefined
  /** The keys with these prefixes are left out. */
  readonly except: readonly string[]
}

export type Layout = 'folders' | 'key' | 'partition'

export interface KeyEntry {
  readonly key: KeyName
  readonly type: KeyType
  readonly bytes: number
  /** Absent for a collection. */
  readonly value?: unknown
  readonly collection?: Collection
  readonly expiresAtMs?: number
  readonly stamp: string
  readonly cursor: string
}

export type Entry = KeyEntry | { readonly folder: KeyName; readonly cursor: string }

/** The answer to `GET /v1/browse`. */
export interface BrowsedPage {
  readonly entries: readonly Entry[]
  /** How many keys the node has read. */
  readonly read: number
  /** Where the next page begins. Absent after the last entry. */
  readonly cursor?: string | undefined
}

/** Users of the SDK mostly divide their keys by slashes, and users of Redis by colons. */
export const SEPARATORS = '/:'
/** The most keys that a node reads for one request. */
export const READ_MAX = 10_000

/** Returns the path of a request for the keys of a filter. Pure. */
export function pathFor(route: string, filter: KeyFilter, more: readonly string[]): string {
  const { keyspace, prefix, type, except } = filter
  const parameters = [`prefix=${escapeKey(prefix)}`, ...more]
  if (type !== undefined) parameters.push(`type=${type}`)
  if (except.length > 0) parameters.push(`except=${escapeKey(except.join(','))}`)
  return inKeyspace(keyspace, `${route}?${parameters.join('&')}`)
}

export interface Search extends BrowsedPage {
  /** Whether the page is full, or has the last entry. */
  readonly isComplete: boolean
}

/** Searches until it has a page of entries, and yields what it has found after each request. */
export async function* searchPage(
  filter: KeyFilter,
  { layout, from, limit }: { layout: Layout; from: string; limit: number },
  signal: AbortSignal,
): AsyncGenerator<Search, void> {
  const order = layout === 'folders' ? `separators=${escapeKey(SEPARATORS)}` : `order=${layout}`
  const found: Entry[] = []
  let cursor: string | undefined = from
  let read = 0
  let readLimit = 4 * limit
  // Fetch one entry more than is shown, to learn whether there is another page.
  while (cursor !== undefined && found.length <= limit) {
    const more = [order, `from=${cursor}`, `limit=${limit + 1 - found.length}`, `read=${readLimit}`]
    const page: BrowsedPage = await askJson(pathFor('/v1/browse', filter, more), { signal })
    found.push(...page.entries)
    read += page.read
    cursor = page.cursor
    // Do not raise `readLimit` inside a large folder: the next request skips the folder anyway.
    const isInFolder = cursor === page.entries.at(-1)?.cursor && page.entries.length < 4
    if (!isInFolder) readLimit = Math.min(READ_MAX, 4 * readLimit)
    const isFull = found.length > limit
    const entries = found.slice(0, limit)
    const next = isFull ? entries.at(-1)!.cursor : cursor
    yield { entries, read, cursor: next, isComplete: isFull || cursor === undefined }
  }
}
