/** The statements that would create a part of the schema, in the very words of Cassandra 5.0. */
import { quoteName, quoteString, quoteTypeName, whereText } from '../syntax'
import { type CqlType, typeText, type UserType } from '../types'
import { inDescribedOrder } from './build-table'
import { indexTargetText } from './edit-indexes'
import { STRATEGY_PACKAGE } from './keyspace-options'
import { KeyspaceTypes } from './keyspace-types'
import type { Column, SchemaKeyspace, Table } from './model'
import type { StoredIndex } from './stored'
import { mapText, optionTexts } from './table-options'

export function keyspaceText({ name, kind, replication, isDurable }: SchemaKeyspace): string {
  const quoted = quoteName(name)
  if (kind === 'virtual') return virtualText('Keyspace', quoted, `VIRTUAL KEYSPACE ${quoted};`)
  const options = mapText(replication).replace(STRATEGY_PACKAGE, '')
  const durable = `durable_writes = ${isDurable}`
  return `CREATE KEYSPACE ${quoted} WITH replication = ${options}  AND ${durable};`
}

export function userTypeText(type: UserType): string {
  const fields = type.fieldNames.map((name, at) => definition(name, type.parts[at]!, false))
  return `CREATE TYPE ${quoteName(type.keyspace)}.${quoteTypeName(type.name)} ${block(fields)};`
}

/** @param withInternals Adds the table's id, and the columns that were dropped. */
export function tableText(table: Table, withInternals: boolean): string {
  const { partitionKey, clustering, stored } = table
  const name = fullName(table)
  const types = new KeyspaceTypes(table.keyspace, [])
  const dropped = withInternals ? stored.dropped : []
  const lines = inDescribedOrder(table).map((column) =>
    definition(column.name, column.type, column.kind === 'static'),
  )
  let alterations = ''
  for (const { name: column, type, isStatic, timestamp } of dropped) {
    const again = table.columnsByName.get(column)
    // A key column that was renamed to this name cannot be dropped.
    if (again?.kind === 'partition' || again?.kind === 'clustering') continue
    alterations += `\nALTER TABLE ${name} DROP ${quoteName(column)} USING TIMESTAMP ${timestamp};`
    if (again === undefined) lines.push(definition(column, types.resolve(type), isStatic))
    else alterations += `\nALTER TABLE ${name} ADD ${definition(column, again.type, isStatic)};`
  }
  if (partitionKey.length + clustering.length === 1) lines[0] += ' PRIMARY KEY'
  else lines.push(primaryKeyText(table))
  const isVirtual = table.keyspace === 'system_virtual_schema'
  const options = isVirtual ? ["comment = ''"] : optionTexts(stored.options)
  const text = `TABLE ${name} ${block(lines)} ${withText(table, options, withInternals)};`
  return isVirtual ? virtualText('Table', name, `VIRTUAL ${text}`) : `CREATE ${text}${alterations}`
}

export function viewText(view: Table, withInternals: boolean): string {
  const { table, stored } = view.viewOf!
  const names = stored.regulars ? view.columns.map(({ name }) => quoteName(name)) : ['*']
  const options = optionTexts(stored.options).filter((text) => !text.startsWith('default_time'))
  const lines = [
    `CREATE MATERIALIZED VIEW ${fullName(view)} AS`,
    `SELECT ${names.join(', ')}`,
    `FROM ${fullName(table)}`,
    `WHERE ${whereText(stored.where)}`,
    primaryKeyText(view),
  ]
  return `${lines.join('\n    ')}\n ${withText(view, options, withInternals)};`
}

function withText(
  { clustering, stored }: Table,
  options: string[],
  withInternals: boolean,
): string {
  const order = clustering.map(
    (column) => `${quoteName(column.name)} ${column.isDescending ? 'DESC' : 'ASC'}`,
  )
  const id = stored.id.replace(/^(.{8})(.{4})(.{4})(.{4})/, '$1-$2-$3-$4-')
  const clauses = [
    ...(withInternals ? [`ID = ${id}`] : []),
    ...(order.length > 0 ? [`CLUSTERING ORDER BY (${order.join(', ')})`] : []),
    ...options,
  ]
  return `WITH ${clauses.join('\n    AND ')}`
}

/** The statements that create a table, its indexes and its views. */
export function definitionText(table: Table): string {
  const indexes = table.stored.indexes.map((index) => indexText(table, index))
  const views = table.views.map((view) => viewText(view, false))
  return [tableText(table, false), ...indexes, ...views].join('\n\n')
}

export function indexText(table: Table, index: StoredIndex): string {
  const target = indexTargetText(index, table.columnsByName.get(index.column)!.type)
  const text = `INDEX ${quoteName(index.name)} ON ${fullName(table)} (${target})`
  if (index.className === '') return `CREATE ${text};`
  const options = index.options.length > 0 ? ` WITH OPTIONS = ${mapText(index.options)}` : ''
  return `CREATE CUSTOM ${text} USING ${quoteString(index.className)}${options};`
}

function primaryKeyText({ partitionKey, clustering }: Table): string {
  const names = (columns: readonly Column[]) => columns.map(({ name }) => quoteName(name))
  const first = names(partitionKey).join(', ')
  const parts = [partitionKey.length > 1 ? `(${first})` : first, ...names(clustering)]
  return `PRIMARY KEY (${parts.join(', ')})`
}

function definition(name: string, type: CqlType, isStatic: boolean): string {
  return `${quoteName(name)} ${typeText(type)}${isStatic ? ' static' : ''}`
}

function block(lines: readonly string[]): string {
  return `(\n    ${lines.join(',\n    ')}\n)`
}

function fullName({ keyspace, name }: Table): string {
  return `${quoteName(keyspace)}.${quoteName(name)}`
}

function virtualText(what: 'Keyspace' | 'Table', name: string, structure: string): string {
  const warning = `${what} ${name} is a virtual ${what.toLowerCase()}`
  return (
    `/*\nWarning: ${warning} and cannot be recreated with CQL.\n` +
    `Structure, for reference:\n${structure}\n*/`
  )
}
