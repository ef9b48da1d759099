import { whereText } from '../syntax'
import { serialize, typeText, type Value } from '../types'
import { byName } from './build-table'
import { indexTargetText } from './edit-indexes'
import { KeyspaceTypes } from './keyspace-types'
import type { Schema, SchemaKeyspace, Table } from './model'
import { optionOf, TABLE_OPTION_NAMES } from './table-options'

/** A row by the names of its columns. A Buffer is a serialized value; a missing name is null. */
type NamedRow = Readonly<Record<string, unknown>>

const ROWS_OF_TABLE: Readonly<Record<string, (table: Table) => NamedRow[]>> = {
  tables: (table) => (table.viewOf ? [] : [tableRow(table)]),
  views: viewRows,
  columns: columnRows,
  dropped_columns: droppedRows,
  indexes: indexRows,
}

/**
 * The rows of a table of `system_schema` or `system_virtual_schema`, by `Table.columns`. The rows
 * of one keyspace are adjacent, and in their clustering order.
 */
export function schemaRows(schema: Schema, table: Table): Value[][] {
  const isVirtual = table.keyspace === 'system_virtual_schema'
  const rows: Value[][] = []
  for (const keyspace of [...schema.keyspaces.values()].sort(byName)) {
    if ((keyspace.kind === 'virtual') !== isVirtual) continue
    for (const row of keyspaceRows(keyspace, table.name)) {
      rows.push(
        table.columns.map(({ name, type }) => {
          const value = name === 'keyspace_name' ? keyspace.name : (row[name] ?? null)
          return Buffer.isBuffer(value) ? value : serialize(type, value)
        }),
      )
    }
  }
  return rows
}

function keyspaceRows(keyspace: SchemaKeyspace, subject: string): NamedRow[] {
  if (subject === 'keyspaces') {
    return [{ durable_writes: keyspace.isDurable, replication: new Map(keyspace.replication) }]
  }
  if (subject === 'types') {
    return [...keyspace.types.values()].sort(byName).map(({ name, fieldNames, parts }) => ({
      type_name: name,
      field_names: fieldNames,
      field_types: parts.map((part) => typeText(part)),
    }))
  }
  const tables = [...keyspace.tables.values(), ...keyspace.views.values()].sort(byName)
  return tables.flatMap((table) => ROWS_OF_TABLE[subject]?.(table) ?? [])
}

/** Cassandra shows null for these options while they have their defaults. */
const NULL_BY_DEFAULT: readonly string[] = [
  'allow_auto_snapshot',
  'cdc',
  'incremental_backups',
  'memtable',
]

function tableRow({ name, stored, hasCounters }: Table): NamedRow {
  const options = TABLE_OPTION_NAMES.map((option) => [option, optionOf(stored.options, option)])
  const unset = NULL_BY_DEFAULT.filter((option) => !stored.options.some(([set]) => set === option))
  return {
    ...Object.fromEntries(options),
    ...Object.fromEntries(unset.map((option) => [option, null])),
    table_name: name,
    id: Buffer.from(stored.id, 'hex'),
    flags: hasCounters ? ['compound', 'counter'] : ['compound'],
    // Drivers from before Cassandra 4.0 fail without these two.
    dclocal_read_repair_chance: 0,
    read_repair_chance: 0,
  }
}

function viewRows(view: Table): NamedRow[] {
  if (view.viewOf === undefined) return []
  const { table, stored } = view.viewOf
  const own = {
    view_name: view.name,
    base_table_id: Buffer.from(table.stored.id, 'hex'),
    base_table_name: table.name,
    include_all_columns: stored.regulars === null,
    where_clause: whereText(stored.where),
  }
  return [{ ...tableRow(view), ...own }]
}

function columnRows(table: Table): NamedRow[] {
  return [...table.columns].sort(byName).map(({ name, kind, position, type, isDescending }) => ({
    table_name: table.name,
    column_name: name,
    column_name_bytes: Buffer.from(name),
    clustering_order: kind !== 'clustering' ? 'none' : isDescending ? 'desc' : 'asc',
    kind: kind === 'partition' ? 'partition_key' : kind,
    position,
    type: typeText(type),
  }))
}

function droppedRows(table: Table): NamedRow[] {
  const types = new KeyspaceTypes(table.keyspace, [])
  return [...table.stored.dropped].sort(byName).map(({ name, type, isStatic, timestamp }) => {
    const time = Buffer.alloc(8)
    time.writeBigInt64BE(BigInt(timestamp) / 1000n)
    return {
      table_name: table.name,
      column_name: name,
      dropped_time: time,
      kind: isStatic ? 'static' : 'regular',
      type: typeText(types.resolve(type)),
    }
  })
}

function indexRows(table: Table): NamedRow[] {
  return [...table.stored.indexes].sort(byName).map((index) => {
    const options = new Map(index.options)
    if (index.className !== '') options.set('class_name', index.className)
    options.set('target', indexTargetText(index, table.columnsByName.get(index.column)!.type))
    const kind = index.className === '' ? 'COMPOSITES' : 'CUSTOM'
    return { table_name: table.name, index_name: index.name, kind, options }
  })
}
