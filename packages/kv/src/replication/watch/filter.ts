import {
  CassioError,
  type ExpiryFilter,
  isCount,
  type PrefixesFilter,
  sizeFault,
  type TableFilter,
  type WatchFilter,
} from '@cassiopeia/protocol'
import type { Login } from '../../cluster/access/login'

/** The name of the filter for keys that expire. */
export const EXPIRED = 'expired'
/** The name of a table's filter is this, and the table's number. */
export const TABLE = 'table '

/** The keys whose changes a feed follows. */
export type KeyFilter = WatchFilter | PrefixesFilter | TableFilter

/**
 * Limits a client's filter to the keys that the client may read. Replicas record only these keys,
 * so not even a cursor reveals changes of other keys.
 * @throws CassioError as `Login.check`, if the client may read none.
 */
export function readableFilter(
  filter: WatchFilter,
  login: Login,
  what: string,
): WatchFilter | PrefixesFilter {
  if ('key' in filter) {
    login.checkKey('read', what, filter.key)
    return filter
  }
  const { prefixes } = login.readableWithin(filter.prefix, what)
  return prefixes.length === 1 ? { prefix: prefixes[0]! } : { prefixes }
}

export function prefixesOf(filter: KeyFilter | ExpiryFilter): readonly Buffer[] {
  if ('prefix' in filter) return [filter.prefix]
  return 'prefixes' in filter ? filter.prefixes : []
}

/** Parses a filter that another node has sent. @throws as `parseFilter`. */
export function parsePeerFilter(given: unknown): KeyFilter | ExpiryFilter {
  const { expired, prefixes } = (given ?? {}) as Partial<ExpiryFilter & PrefixesFilter>
  if (expired === true) return { expired }
  const { table, keyspaceId } = (given ?? {}) as Partial<TableFilter>
  if (isCount(table) && isCount(keyspaceId)) return { table, keyspaceId }
  const areValid = Array.isArray(prefixes) && prefixes.every(Buffer.isBuffer)
  return areValid ? { prefixes } : parseFilter(given)
}

/** Returns a string that identifies a filter: equal filters get the same name. */
export function filterName(filter: KeyFilter | ExpiryFilter): string {
  if ('expired' in filter) return EXPIRED
  if ('table' in filter) return TABLE + filter.table
  if ('prefixes' in filter) {
    return `prefixes ${filter.prefixes.map((prefix) => prefix.toString('hex')).join()}`
  }
  return 'key' in filter
    ? `key ${filter.key.toString('latin1')}`
    : `prefix ${filter.prefix.toString('latin1')}`
}

/** The key of a filter with this name. Undefined unless it is a filter for one key. */
export function keyOfFilterName(name: string): Buffer | undefined {
  return name.startsWith('key ') ? Buffer.from(name.slice('key '.length), 'latin1') : undefined
}

/** @throws CassioError CASSIO_INVALID, CASSIO_KEY_TOO_LARGE. */
export function parseFilter(given: unknown): WatchFilter {
  const { key, prefix } = (given ?? {}) as { readonly key?: unknown; readonly prefix?: unknown }
  const named = key ?? prefix
  if (Buffer.isBuffer(named) && (key === undefined || prefix === undefined)) {
    // A prefix may be empty, unlike a key. It then matches every key.
    const fault = named === prefix && named.length === 0 ? undefined : sizeFault(named.length)
    if (fault !== undefined) throw fault
    return named === prefix ? { prefix: named } : { key: named }
  }
  throw new CassioError('CASSIO_INVALID', 'a watch names a key, or a prefix of keys')
}
