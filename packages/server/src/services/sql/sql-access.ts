import type { Login } from '@cassiopeia/kv'
import {
  beginsWith,
  SQL_KEY_PREFIX,
  SQL_SCHEMA_KEY,
  type SqlAccess,
  type TransactionParams,
} from '@cassiopeia/protocol'

/**
 * Permissions in SQL. A caller sees a table only if it may read all of the table's keys. Each
 * changed row is checked against the caller's login at the time of the commit.
 */

const SLASH = 0x2f
const AT_SIGN = 0x40

/**
 * Returns the key prefixes that a login may read and write.
 * @param isByRow Whether `checkCommit` will check every row that the request changes. If so, a
 * grant to write some rows of a table counts as a grant for the whole table.
 */
export function accessOf({ permissions }: Login, isByRow = false): SqlAccess {
  const write = permissions.write.prefixes.map((prefix) => {
    const isOfTable = beginsWith(prefix, 0, prefix.length, SQL_KEY_PREFIX)
    const end = isOfTable ? prefix.indexOf(SLASH, SQL_KEY_PREFIX.length) : -1
    return end < 0 || !isByRow ? prefix : prefix.subarray(0, end + 1)
  })
  return { read: permissions.read.prefixes, write }
}

/**
 * Checks that the caller may read the key prefixes that a request uses as tables, and records the
 * reads in the audit log. @throws as `Login.check`.
 */
export function checkReads(login: Login, what: string, params: unknown): void {
  if (login.isUnchecked) return
  login.check('login', what)
  const { permissions } = login
  const { tables } = (params ?? {}) as { readonly tables?: object }
  const prefixes = Object.values(tables ?? {})
  // A caller that can read no table must not make the node load its SQL view.
  if (prefixes.length === 0 || !permissions.readableWithin(SQL_KEY_PREFIX).isEmpty) {
    login.readableWithin(SQL_KEY_PREFIX, what)
  }
  for (const text of prefixes) {
    const prefix = Buffer.from(String(text))
    if (!permissions.mayRead(prefix)) throw login.refuse('read', what, prefix)
    login.readableWithin(prefix, what)
  }
}

/**
 * Checks the right to change the schema. To plan a change, the node tests the new schema against
 * the rows, so the audit log records a read of the rows. @throws as `Login.checkKey`.
 */
export function checkSchemaChange(login: Login, what: string): void {
  if (!login.permissions.mayWrite(SQL_SCHEMA_KEY)) throw login.refuse('write', what, SQL_SCHEMA_KEY)
  login.readableWithin(SQL_KEY_PREFIX, what)
}

/**
 * Checks each key that a commit writes. The keys for UNIQUE and AUTOINCREMENT, `sql/TABLE/@…`, need
 * no grant if a row of their table was checked before. They are derived from the rows, and a grant
 * for only some rows of a table would not cover them.
 * @throws as `Login.checkKey`.
 */
export function checkCommit(login: Login, what: string, { writes }: TransactionParams): void {
  if (login.isUnchecked) return
  const checkedTables = new Set<string>()
  for (const { key } of writes) {
    const end = key.indexOf(SLASH, SQL_KEY_PREFIX.length)
    const table = key.toString('latin1', 0, end)
    if (key[end + 1] === AT_SIGN && checkedTables.has(table)) continue
    login.checkKey('update', what, key)
    if (key[end + 1] !== AT_SIGN) checkedTables.add(table)
  }
}
