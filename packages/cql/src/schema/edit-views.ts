/**
 * The rules for materialized views. Some only protect Cassandra's stored views, and hold here so
 * that schemas stay portable. The values in a `WHERE` clause are checked by `checkViewFilters`.
 */
import { invalid } from '../common/errors'
import { NOT_NULL, type Properties, type SchemaStatement, type ViewRelation } from '../syntax'
import { hasCounters } from './build-table'
import { checkTable, isKeyColumn } from './check-table'
import { checkTableName, givenId, type IdContext } from './create-table'
import type { KeyspaceDraft } from './keyspace-draft'
import { propertiesByName } from './properties'
import { alreadyExists } from './refusals'
import type { StoredColumn, StoredOptions, StoredTable, StoredView } from './stored'
import { newOptions, optionOf, TABLE_OPTION_NAMES, withOptions } from './table-options'

type CreateView = Extract<SchemaStatement, { kind: 'createView' }>

export function createView(
  draft: KeyspaceDraft,
  statement: CreateView,
  context: IdContext & { warn(message: string): void },
): void {
  const { name } = statement.name
  if ((statement.table.keyspace ?? draft.name) !== draft.name) {
    throw invalid('Cannot create a materialized view on a table in a different keyspace')
  }
  const table = draft.table(statement.table.name)
  if (table === undefined) throw invalid(`Base table '${statement.table.name}' doesn't exist`)
  if (draft.table(name) !== undefined) throw invalid(`A table has the name '${name}' already`)
  if (draft.tableOfView(name) !== undefined) {
    if (statement.isOptional) return
    throw alreadyExists(draft.name, name)
  }
  if (hasCounters(table)) throw invalid('Materialized views are not supported on counter tables')
  const columns = viewColumns(table, statement)
  checkRestricted(table, statement, context.warn)
  const given = propertiesByName(statement.properties, [...TABLE_OPTION_NAMES, 'id'])
  const options = withoutTtl(newOptions(given))
  const id = givenId(given) ?? context.tableId
  const view = { name, id, ...columns, where: statement.where, options }
  const edited = { ...table, views: [...(table.views ?? []), view] }
  checkTable(edited, draft.types)
  checkTableName(name)
  draft.releaseTableId(id, context.tableId, context.keyspaceIds)
  if (draft.hasTableId(id)) throw alreadyExists(draft.name, name)
  draft.setTable(edited)
}

export function alterView(
  draft: KeyspaceDraft,
  table: StoredTable,
  name: string,
  properties: Properties,
): void {
  const given = propertiesByName(properties, [...TABLE_OPTION_NAMES, 'id'])
  const view = table.views!.find((each) => each.name === name)!
  const options = withoutTtl(withOptions(view.options, given))
  if (given.has('gc_grace_seconds') && optionOf(options, 'gc_grace_seconds') === 0) {
    throw invalid('Cannot alter gc_grace_seconds of a materialized view to 0')
  }
  if (JSON.stringify(options) === JSON.stringify(view.options)) return
  const views = table.views!.map((each) => (each === view ? { ...view, options } : each))
  draft.setTable({ ...table, views })
}

/** @param what Completes "Cannot …". */
export function refuseWithViews({ name, views = [] }: StoredTable, what: string): void {
  if (views.length === 0) return
  const names = views.map((view) => view.name).join(', ')
  throw invalid(`Cannot ${what} while materialized views depend on the table ${name}: ${names}`)
}

export function withRenamedColumns(view: StoredView, rename: (name: string) => string): StoredView {
  const renameLeft = (left: ViewRelation[0]) =>
    typeof left === 'string' ? rename(left) : left.map(rename)
  return {
    ...view,
    partitionKey: view.partitionKey.map(rename),
    clustering: view.clustering.map(([name, isDescending]) => [rename(name), isDescending]),
    where: view.where.map(([left, rest]) => [renameLeft(left), rest]),
  }
}

function viewColumns(
  table: StoredTable,
  { selection, primaryKey: { partitionKey, clustering }, clusteringOrder }: CreateView,
): Pick<StoredView, 'partitionKey' | 'clustering' | 'regulars'> {
  const columnOf = columnFinder(table)
  const named = selection.map(({ selector, alias }) => {
    if (selector.kind === 'column' && alias === undefined) return columnOf(selector.name)
    throw invalid('Can only select columns by name when defining a materialized view')
  })
  const left = new Set(named.length > 0 ? named : table.columns)
  for (const { name, kind } of left) {
    if (kind === 'static')
      throw invalid(`A materialized view cannot have the static column ${name}`)
  }
  const key = [...partitionKey, ...clustering].map(columnOf)
  for (const column of key) {
    if (left.delete(column)) continue
    throw invalid(`Column '${column.name}' must be selected, and be in the PRIMARY KEY only once`)
  }
  const ordered = clusteringOrder.map(({ column }) => column)
  if (ordered.length > 0 && JSON.stringify(ordered) !== JSON.stringify(clustering)) {
    throw invalid('Clustering key columns must exactly match columns in CLUSTERING ORDER BY')
  }
  const missing = table.columns.find((column) => isKeyColumn(column) && !key.includes(column))
  if (missing !== undefined) {
    throw invalid(`The view's PRIMARY KEY lacks the table's primary key column ${missing.name}`)
  }
  if (key.filter((column) => !isKeyColumn(column)).length > 1) {
    throw invalid("Cannot include more than one non-primary key column in a view's PRIMARY KEY")
  }
  const isDescending = (name: string, at: number) =>
    (clusteringOrder[at] ?? columnOf(name)).isDescending
  return {
    partitionKey,
    clustering: clustering.map((name, at) => [name, isDescending(name, at)]),
    regulars: named.length > 0 ? Array.from(left, ({ name }) => name) : null,
  }
}

function checkRestricted(
  table: StoredTable,
  { where, primaryKey }: CreateView,
  warn: (message: string) => void,
): void {
  const columnOf = columnFinder(table)
  const restricted = new Set<string>()
  for (const [left, rest] of where) {
    for (const name of [left].flat()) {
      restricted.add(name)
      if (isKeyColumn(columnOf(name)) || rest === NOT_NULL) continue
      throw invalid(`Non-primary key columns can only be restricted with '${NOT_NULL}': ${name}`)
    }
  }
  for (const name of [...primaryKey.partitionKey, ...primaryKey.clustering]) {
    if (restricted.delete(name)) continue
    throw invalid(`Primary key column ${name} must be restricted with '${NOT_NULL}' or otherwise`)
  }
  if (restricted.size > 0) warn(`${NOT_NULL} has no effect outside the view's PRIMARY KEY.`)
}

function columnFinder(table: StoredTable): (name: string) => StoredColumn {
  const columns = new Map(table.columns.map((column) => [column.name, column]))
  return (name) => {
    if (columns.has(name)) return columns.get(name)!
    throw invalid(`Undefined column name ${name} in table ${table.name}`)
  }
}

function withoutTtl(options: StoredOptions): StoredOptions {
  if (optionOf(options, 'default_time_to_live') === 0) return options
  throw invalid("Cannot set default_time_to_live for a materialized view: it has its table's TTLs")
}
