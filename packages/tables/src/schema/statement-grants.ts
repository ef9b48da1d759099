/**
 * The grants that statements need. A check looks only at names, so its refusal comes before any
 * error about the statement's content. Every user may read the system tables, and so the schema.
 * `SystemRows` checks the one exception, `system_auth`.
 * @see docs/reference/permissions.md
 */
import {
  keyspaceOfStatement,
  refuseSystemKeyspace,
  type Schema,
  type SchemaStatement,
  type TableUse,
} from '@cassiopeia/cql'
import { checkWritable, isMet, type Login, type NodeContext } from '@cassiopeia/kv'
import type { TableGrant } from '@cassiopeia/protocol'

/** @throws CassioError CASSIO_FORBIDDEN, CASSIO_UNAUTHORIZED; CqlError to write a system table. */
export function checkUses(_node: NodeContext, login: Login, uses: readonly TableUse[]): void {
  if (login.ended !== undefined) throw login.ended
  for (const { table, use } of uses) {
    const { keyspace, keyspaceId, name } = table
    if (table.isSystem) {
      if (use !== 'read') refuseSystemKeyspace(keyspace)
      continue
    }
    const need = use === 'read' ? 'read-table' : 'write-table'
    if (login.permissions.mayUseTable(need, keyspaceId, name)) continue
    throw login.refuseTable(need, 'the statement', keyspace, name)
  }
}

/** As in Cassandra, indexes and views count as changes of their table. */
const NEEDS = Object.freeze({
  truncate: 'write-table',
  createTable: 'create',
  createType: 'create',
  alterTable: 'alter',
  alterType: 'alter',
  dropTable: 'drop',
  dropType: 'drop',
  createIndex: 'alter',
  dropIndex: 'alter',
  createView: 'alter',
  alterView: 'alter',
  dropView: 'alter',
} satisfies Record<string, TableGrant>)

/**
 * Keyspaces need `members`, since they also hold keys; `create` in all keyspaces is enough for a
 * new one. User types need their grant for all tables. A new view also needs `create` or `alter`
 * for its own name, which no table can have then.
 *
 * A missing index or view has no table whose grant could be checked, and Cassandra refuses no user
 * then. But the leader may know it already, so only a grant for all tables sends the statement on.
 * @returns false if this node must answer by itself that the index or view is missing.
 * @throws as `checkUses`; CASSIO_UNAVAILABLE on a read-only node.
 */
export function checkSchemaStatement(
  node: NodeContext,
  login: Login,
  statement: SchemaStatement,
  current: string | undefined,
  schema: Schema,
): boolean {
  if (login.ended !== undefined) throw login.ended
  const what = describeStatement(statement, current)
  if ('keyspace' in statement) {
    const { permissions } = login
    if (statement.kind !== 'createKeyspace') login.check('members', what)
    else if (!permissions.mayUseTable('create', undefined, '') && !isMet('members', permissions)) {
      throw login.refuseTable('create', what, undefined, '')
    }
  } else {
    const name = keyspaceOfStatement(statement, current)
    refuseSystemKeyspace(name)
    const keyspace = schema.keyspaces.get(name)
    const need = NEEDS[statement.kind]
    let table: string | undefined = ('table' in statement ? statement.table : statement.name).name
    if (statement.kind === 'alterView' || statement.kind === 'dropView') {
      table = keyspace?.views.get(table)?.viewOf?.table.name
    }
    if (statement.kind.endsWith('Type')) table = ''
    if (statement.kind === 'dropIndex') {
      const tables = [...(keyspace?.tables.values() ?? [])]
      table = tables.find(({ indexes }) => indexes.some((each) => each.name === table))?.name
    }
    const may = (kind: TableGrant, each: string) =>
      login.permissions.mayUseTable(kind, keyspace?.id, each)
    if (!may(need, table ?? '')) {
      if (table === undefined) return false
      throw login.refuseTable(need, what, name, table)
    }
    const view = statement.kind === 'createView' && statement.name.name
    if (view && !may('create', view) && !may('alter', view)) {
      throw login.refuseTable('create', what, name, view)
    }
  }
  checkWritable(node)
  return true
}

/** The statement's kind and subject, such as `DROP TABLE shop.carts`, for errors and the audit. */
export function describeStatement(statement: SchemaStatement, current: string | undefined): string {
  const kind = statement.kind.replace('View', 'MaterializedView')
  const words = kind.replace(/[A-Z]/g, ' $&').toUpperCase()
  if ('keyspace' in statement) return `${words} ${statement.keyspace.slice(0, 256)}`
  const isIndex = statement.kind === 'createIndex'
  const { keyspace = current ?? '', name } = isIndex ? statement.table : statement.name
  return `${words} ${isIndex ? 'ON ' : ''}${keyspace.slice(0, 256)}.${name.slice(0, 256)}`
}
