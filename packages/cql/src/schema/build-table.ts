import { hasElements } from '../types'
import type { KeyspaceTypes } from './keyspace-types'
import type { Column, Table } from './model'
import type { StoredColumn, StoredTable, StoredView } from './stored'
import { isSystemKeyspace } from './system-names'
import { optionOf } from './table-options'

const KIND_ORDER: readonly Column['kind'][] = ['partition', 'clustering', 'static', 'regular']

/**
 * Resolves the types of a stored table, and orders its columns.
 * @param lastNumber The highest number that the schema has given out.
 */
export function buildTable(
  stored: StoredTable,
  keyspaceId: number,
  types: KeyspaceTypes,
  lastNumber: number,
): Table {
  const typed = stored.columns.map((column) => ({ ...column, type: types.resolve(column.type) }))
  const columns: Column[] = []
  for (const kind of KIND_ORDER) {
    const isKey = kind === 'partition' || kind === 'clustering'
    const ofKind = typed.filter((column) => column.kind === kind)
    if (!isKey) ofKind.sort(byName)
    for (const [at, { name, number, type, isDescending }] of ofKind.entries()) {
      const position = isKey ? at : -1
      columns.push({ name, number, type, kind, index: columns.length, position, isDescending })
    }
  }
  const columnsByName = new Map(columns.map((column) => [column.name, column]))
  const views: Table[] = []
  const table: Table = {
    keyspace: types.keyspace,
    keyspaceId,
    name: stored.name,
    number: stored.number,
    columns,
    partitionKey: columns.filter(({ kind }) => kind === 'partition'),
    clustering: columns.filter(({ kind }) => kind === 'clustering'),
    columnsByName,
    columnsByNumber: new Map(columns.map((column) => [column.number, column])),
    lastNumber,
    hasStatics: columns.some(({ kind }) => kind === 'static'),
    hasCounters: hasCounters(stored),
    indexes: stored.indexes.map(({ name, column, part, className }) => ({
      name,
      column: columnsByName.get(column)!,
      part,
      className: className === '' ? undefined : 'sai',
    })),
    defaultTtlSeconds: Number(optionOf(stored.options, 'default_time_to_live')),
    gcGraceSeconds: Number(optionOf(stored.options, 'gc_grace_seconds')),
    isSystem: isSystemKeyspace(types.keyspace),
    stored,
    views,
    viewOf: undefined,
  }
  for (const view of stored.views ?? []) {
    const built = buildTable(viewAsTable(stored, view), keyspaceId, types, lastNumber)
    views.push({ ...built, viewOf: { table, stored: view } })
  }
  return table
}

/** Returns the table that clients take a view for. */
export function viewAsTable({ number, columns: all }: StoredTable, view: StoredView): StoredTable {
  const left = new Map(all.filter(({ kind }) => kind !== 'static').map((each) => [each.name, each]))
  const columns: StoredColumn[] = []
  const add = (name: string, kind: Column['kind'], isDescending = false) => {
    columns.push({ ...left.get(name)!, kind, isDescending })
    left.delete(name)
  }
  for (const name of view.partitionKey) add(name, 'partition')
  for (const [name, isDescending] of view.clustering) add(name, 'clustering', isDescending)
  for (const name of view.regulars ?? [...left.keys()]) add(name, 'regular')
  const { name, id, options } = view
  return { name, id, number, columns, options, indexes: [], dropped: [], filling: undefined }
}

/** A table stays a table of counters when its last counter is dropped. */
export function hasCounters({ columns, dropped }: StoredTable): boolean {
  const isCounter = ({ type }: { readonly type: unknown }) => type === 'counter'
  return columns.some(isCounter) || dropped.some(isCounter)
}

/** The order of `DESCRIBE`: within each kind, the columns with elements come last. */
export function inDescribedOrder({ columns }: Table): Column[] {
  const rank = ({ kind, type }: Column) => 2 * KIND_ORDER.indexOf(kind) + Number(hasElements(type))
  return [...columns].sort((a, b) => rank(a) - rank(b))
}

/** Orders by the names' bytes in UTF-8, as Cassandra does. */
export function byName(a: { readonly name: string }, b: { readonly name: string }): number {
  const length = Math.min(a.name.length, b.name.length)
  for (let at = 0; at < length; at += 1) {
    const difference = a.name.codePointAt(at)! - b.name.codePointAt(at)!
    if (difference !== 0) return difference
  }
  return a.name.length - b.name.length
}
