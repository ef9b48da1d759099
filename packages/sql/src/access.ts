import { CassioError, type SqlAccess } from '@cassiopeia/protocol'
import { prefixOf, SCHEMA_KEY } from './rows'

const SCHEMA_BYTES = Buffer.from(SCHEMA_KEY)

/** Whether the caller may read or write all keys with a prefix. True if `access` is undefined. */
export function allows(
  access: SqlAccess | undefined,
  kind: keyof SqlAccess,
  prefix: Buffer,
): boolean {
  if (access === undefined) return true
  return access[kind].some((granted) => prefix.subarray(0, granted.length).equals(granted))
}

export function mayReadTable(access: SqlAccess | undefined, table: string): boolean {
  return allows(access, 'read', Buffer.from(prefixOf(table)))
}

/** Whether the caller may know the names of all tables, columns and indexes. */
export function mayReadSchema(access: SqlAccess | undefined): boolean {
  return allows(access, 'read', SCHEMA_BYTES)
}

/** @throws CassioError CASSIO_FORBIDDEN unless `allows` holds for all prefixes. */
export function requireAccess(
  access: SqlAccess | undefined,
  kind: keyof SqlAccess,
  prefixes: Iterable<string>,
): void {
  if (access === undefined) return
  for (const prefix of prefixes) {
    if (allows(access, kind, Buffer.from(prefix))) continue
    const keys = `all keys that begin with ${JSON.stringify(prefix)}`
    throw new CassioError('CASSIO_FORBIDDEN', `this needs the permission to ${kind} ${keys}`)
  }
}
