import { invalid } from '../common/errors'
import type { SchemaStatement } from '../syntax'
import { alterTable } from './alter-table'
import { createTable, type IdContext } from './create-table'
import { createIndex, tableOfIndex } from './edit-indexes'
import { alterType, createType, dropType } from './edit-types'
import { alterView, createView, refuseWithViews } from './edit-views'
import { KeyspaceDraft } from './keyspace-draft'
import { keyspaceOf, refuseSystemKeyspace } from './refusals'
import type { SchemaChange } from './schema-changes'
import type { StoredSchema } from './stored'

/** These change the keyspaces of the cluster map, which is the server's part. */
export type KeyspaceStatement = Extract<SchemaStatement, { keyspace: string }>
export type TableStatement = Exclude<SchemaStatement, KeyspaceStatement>

export interface EditContext extends IdContext {
  /** The connection's keyspace. */
  readonly keyspace: string | undefined
  readonly wallMs: number
  /** The time of the cluster's stamps. Default: `wallMs`. */
  readonly stampTimeMs?: number | undefined
  warn(message: string): void
}

export interface EditedSchema {
  /** The very same schema if the statement changes nothing. */
  readonly schema: StoredSchema
  /** What the client is told. Undefined if nothing has changed, and for `TRUNCATE`. */
  readonly event: SchemaChange | undefined
}

type Event = Omit<SchemaChange, 'keyspace'> | undefined

/**
 * Applies a statement about a table, a view, a user type or an index. Pure.
 * @throws CqlError with the code that Cassandra uses for the same mistake.
 */
export function editSchema(
  schema: StoredSchema,
  statement: TableStatement,
  context: EditContext,
): EditedSchema {
  const keyspace = keyspaceOfStatement(statement, context.keyspace)
  refuseSystemKeyspace(keyspace)
  const id = context.keyspaceIds.get(keyspace)
  if (id === undefined) {
    const isSkipped = statement.isOptional && !statement.kind.startsWith('create')
    if (isSkipped) return { schema, event: undefined }
    throw invalid(`Keyspace '${keyspace}' doesn't exist`)
  }
  const draft = new KeyspaceDraft(schema, id, keyspace)
  const event = apply(draft, statement, context)
  const edited = draft.finish()
  return { schema: edited, event: edited === schema ? undefined : event && { ...event, keyspace } }
}

export function keyspaceOfStatement(
  statement: TableStatement,
  current: string | undefined,
): string {
  if (statement.kind !== 'createIndex') return keyspaceOf(statement.name.keyspace, current)
  const ofIndex = statement.name?.keyspace
  const keyspace = keyspaceOf(statement.table.keyspace ?? ofIndex, current)
  if (ofIndex === undefined || ofIndex === keyspace) return keyspace
  throw invalid(`Keyspace name '${ofIndex}' doesn't match the table's keyspace '${keyspace}'`)
}

function apply(draft: KeyspaceDraft, statement: TableStatement, context: EditContext): Event {
  const { name } = statement.kind === 'createIndex' ? statement.table : statement.name
  const base = draft.tableOfView(name)
  const missing = (what: string): undefined => {
    if (what === 'Table' && base !== undefined) {
      throw invalid(`'${draft.name}.${name}' is a materialized view, and this needs a table`)
    }
    if (statement.isOptional && statement.kind !== 'createIndex') return undefined
    throw invalid(`${what} '${draft.name}.${name}' doesn't exist`)
  }
  const table = draft.table(name)
  const type = draft.userType(name)
  switch (statement.kind) {
    case 'createTable':
      createTable(draft, statement, context)
      return { change: 'CREATED', target: 'TABLE', name }
    case 'alterTable':
      if (table === undefined) return missing('Table')
      alterTable(draft, table, statement.alteration, context)
      return { change: 'UPDATED', target: 'TABLE', name }
    case 'dropTable':
      if (table === undefined) return missing('Table')
      refuseWithViews(table, 'drop the table')
      draft.removeTable(name)
      return { change: 'DROPPED', target: 'TABLE', name }
    case 'truncate':
      if (base !== undefined) return missing('Table')
      if (table === undefined) throw invalid(`table ${name} does not exist`)
      draft.setTable({ ...table, number: draft.numbers.next() })
      return undefined
    case 'createView':
      createView(draft, statement, context)
      return { change: 'CREATED', target: 'TABLE', name }
    case 'alterView':
      if (base === undefined) return missing('Materialized view')
      alterView(draft, base, name, statement.properties)
      return { change: 'UPDATED', target: 'TABLE', name }
    case 'dropView':
      if (base === undefined) return missing('Materialized view')
      draft.setTable({ ...base, views: base.views!.filter((view) => view.name !== name) })
      return { change: 'DROPPED', target: 'TABLE', name }
    case 'createType':
      if (type === undefined) createType(draft, name, statement.fields)
      else if (!statement.isOptional)
        throw invalid(`A user type with name '${name}' already exists`)
      return { change: 'CREATED', target: 'TYPE', name }
    case 'alterType':
      if (type === undefined) return missing('Type')
      alterType(draft, type, statement.alteration)
      return { change: 'UPDATED', target: 'TYPE', name }
    case 'dropType':
      if (type === undefined) return missing('Type')
      dropType(draft, type)
      return { change: 'DROPPED', target: 'TYPE', name }
    case 'createIndex':
      if (table === undefined) return missing('Table')
      createIndex(draft, table, statement)
      return { change: 'UPDATED', target: 'TABLE', name }
    case 'dropIndex': {
      const owner = tableOfIndex(draft, name)
      if (owner === undefined) return missing('Index')
      draft.setTable({ ...owner, indexes: owner.indexes.filter((index) => index.name !== name) })
      return { change: 'UPDATED', target: 'TABLE', name: owner.name }
    }
  }
}
