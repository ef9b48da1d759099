// biome-ignore lint/style/noRestrictedImports: the comparison reaches nothing outside.
import { isDeepStrictEqual } from 'node:util'
import { TypeComparer } from './keyspace-types'
import type { Schema, SchemaKeyspace, Table } from './model'

export interface SchemaChange {
  readonly change: 'CREATED' | 'UPDATED' | 'DROPPED'
  readonly target: 'KEYSPACE' | 'TABLE' | 'TYPE'
  readonly keyspace: string
  readonly name: string | undefined
}

type Contents = Pick<SchemaKeyspace, 'tables' | 'views' | 'types'>

/**
 * The events that tell clients how `after` differs from `before`. A keyspace comes before its new
 * types, and these before its new tables. Drops come in the opposite order.
 */
export function schemaChanges(before: Schema, after: Schema): SchemaChange[] {
  const nothing: Contents = { tables: new Map(), views: new Map(), types: new Map() }
  const events: SchemaChange[] = []
  const addKeyspace = (change: SchemaChange['change'], keyspace: string) =>
    events.push({ change, target: 'KEYSPACE', keyspace, name: undefined })
  for (const [name, was] of before.keyspaces) {
    if (after.keyspaces.get(name)?.id === was.id) continue
    addContents(events, name, was, nothing)
    addKeyspace('DROPPED', name)
  }
  for (const [name, is] of after.keyspaces) {
    const was = before.keyspaces.get(name)
    const isNew = was?.id !== is.id
    if (isNew) addKeyspace('CREATED', name)
    else if (was.isDurable !== is.isDurable || !isDeepStrictEqual(was.replication, is.replication))
      addKeyspace('UPDATED', name)
    addContents(events, name, isNew ? nothing : was, is)
  }
  return events
}

function addContents(events: SchemaChange[], keyspace: string, was: Contents, is: Contents): void {
  const add = (change: SchemaChange['change'], target: 'TABLE' | 'TYPE', name: string) =>
    events.push({ change, target, keyspace, name })
  const comparer = new TypeComparer()
  const find = ({ tables, views }: Contents, name: string) => tables.get(name) ?? views.get(name)
  for (const [name, { stored }] of [...was.views, ...was.tables]) {
    if (find(is, name)?.stored.id !== stored.id) add('DROPPED', 'TABLE', name)
  }
  for (const name of [...was.types.keys()].reverse()) {
    if (!is.types.has(name)) add('DROPPED', 'TYPE', name)
  }
  for (const [name, type] of is.types) {
    const known = was.types.get(name)
    if (known === undefined) add('CREATED', 'TYPE', name)
    else if (!comparer.isSame(known, type)) add('UPDATED', 'TYPE', name)
  }
  for (const [name, table] of [...is.tables, ...is.views]) {
    const known = find(was, name)
    if (known?.stored.id !== table.stored.id) add('CREATED', 'TABLE', name)
    else if (known !== table && !looksSame(known, table, comparer)) add('UPDATED', 'TABLE', name)
  }
}

/** Clients do not see numbers, so `TRUNCATE` is no event. */
function looksSame(a: Table, b: Table, comparer: TypeComparer): boolean {
  const visiblePart = ({ columns, stored, viewOf }: Table) => [
    columns.map(({ name, kind, isDescending }) => [name, kind, isDescending]),
    stored.options,
    stored.indexes,
    stored.dropped,
    viewOf?.stored,
  ]
  return (
    isDeepStrictEqual(visiblePart(a), visiblePart(b)) &&
    a.columns.every(({ type }, at) => comparer.isSame(type, b.columns[at]!.type))
  )
}
