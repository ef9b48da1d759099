import { askJson } from './ask'
import type { Collection } from './collection'
import { escapeKey, type KeyName } from './key-name'
import { inKeyspace } from './keyspace'

/** The answer to `GET /v1/items/{key}`. */
export interface ItemsPage {
  /** Absent if the collection was deleted or replaced since the first page. */
  readonly collection?: Collection
  readonly stamp?: string
  readonly expiresAtMs?: number
  readonly items: readonly unknown[]
  /** Absent in the last page. */
  readonly cursor?: string
}

/** @param from The cursor of the page before; empty for the first one. @throws Problem. */
export function readItems(
  keyspace: string,
  key: KeyName,
  from: string,
  limit: number,
  signal?: AbortSignal,
): Promise<ItemsPage> {
  const query = `limit=${limit}${from === '' ? '' : `&from=${from}`}`
  return askJson(inKeyspace(keyspace, `/v1/items/${escapeKey(key)}?${query}`), signal && { signal })
}
