import { ask, askAndRead, askJson, byBrowserClock } from './ask'
import type { Collection } from './collection'
import { escapeKey, type KeyName } from './key-name'
import { inKeyspace } from './keyspace'
import type { Problem } from './problem'

/** The answer to `GET /v1/items/{key}`. */
export interface ItemsPage {
  /** Absent if the collection was deleted or replaced since the first page. */
  readonly collection?: Collection
  readonly stamp?: string
  readonly expiresAtMs?: number
  readonly items: readonly unknown[]
  /** Whether the key has changed since the first page. */
  readonly changed: boolean
  /** Where the next page begins. Absent in the last page. */
  readonly cursor?: string
}

/** @param from The previous page's cursor; empty for the first page. @throws Problem. */
export function readItems(
  keyspace: string,
  key: KeyName,
  { from, limit, isReverse }: { from: string; limit: number; isReverse: boolean },
  signal?: AbortSignal,
): Promise<ItemsPage> {
  const query = `limit=${limit}${from === '' ? '' : `&from=${from}`}${isReverse ? '&reverse=true' : ''}`
  const path = inKeyspace(keyspace, `/v1/items/${escapeKey(key)}?${query}`)
  return askAndRead(path, signal ? { signal } : {}, async (response) => {
    const page = (await response.json()) as ItemsPage
    if (page.expiresAtMs === undefined) return page
    return { ...page, expiresAtMs: byBrowserClock(page.expiresAtMs, response) }
  })
}

/** Looks up one field, member or index. The page is empty if there is none. @throws Problem. */
export function findItem(
  keyspace: string,
  key: KeyName,
  item: KeyName,
  signal?: AbortSignal,
): Promise<ItemsPage> {
  const path = `/v1/items/${escapeKey(key)}?item=${escapeKey(item)}`
  return askJson(inKeyspace(keyspace, path), signal && { signal })
}

/** A Redis command without its key, and the reply that it must have. */
export interface ItemCommand {
  readonly run: readonly (KeyName | number)[]
  readonly expect?: unknown
}

/** Runs the commands atomically. @throws Problem; `isConflict` recognises an unexpected reply. */
export async function changeItems(
  keyspace: string,
  key: KeyName,
  commands: readonly ItemCommand[],
): Promise<void> {
  const path = inKeyspace(keyspace, `/v1/items/${escapeKey(key)}`)
  const headers = { 'Content-Type': 'application/json' }
  await ask(path, { method: 'POST', headers, body: JSON.stringify({ commands }), isWrite: true })
}

export function isConflict({ status, code }: Problem): boolean {
  return status === 409 && code === undefined
}

/** A consumer group, as XINFO GROUPS describes it. */
export interface StreamGroup {
  readonly name: KeyName
  readonly consumers: number
  readonly pending: number
  readonly 'last-delivered-id': string
  /** Null if it is unknown, as after deletes in the middle of the stream. */
  readonly lag: number | null
}

export async function readGroups(
  keyspace: string,
  key: KeyName,
  signal: AbortSignal,
): Promise<readonly StreamGroup[]> {
  const path = inKeyspace(keyspace, `/v1/groups/${escapeKey(key)}`)
  return (await askJson<{ groups: readonly StreamGroup[] }>(path, { signal })).groups
}
