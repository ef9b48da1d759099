import { invalid } from '../common/errors'
import { hasElements, typeText } from '../types'
import { hasCounters, viewAsTable } from './build-table'
import { containsType, type KeyspaceTypes } from './keyspace-types'
import type { StoredColumn, StoredTable } from './stored'
import { optionOf } from './table-options'

/** A result names each column in a string whose length has 16 bits. */
const NAME_BYTES_MAX = 0xffff
/** A row that is read has a slot for every column of its table. */
const COLUMNS_MAX = 4096
/** Each view adds a posting to every write, and a copy of the table's columns to the schema. */
const VIEWS_MAX = 64
/** Each replica stores a view's definition, in which the types of its key are written out. */
const VIEW_KEY_PARTS_MAX = 4096

/** Checks the rules that hold for every table, whichever edit has made or changed it. */
export function checkTable(table: StoredTable, types: KeyspaceTypes): void {
  const { columns } = table
  if (columns.length > COLUMNS_MAX) {
    throw invalid(`A table may have at most ${COLUMNS_MAX} columns.`)
  }
  for (const column of columns) checkColumn(column, types)
  const has = (kind: StoredColumn['kind']) => columns.some((column) => column.kind === kind)
  if (has('static') && !has('clustering')) {
    throw invalid(
      'Static columns are only useful (and thus allowed) if the table has at least one ' +
        'clustering column',
    )
  }
  checkViews(table, types)
  if (!hasCounters(table)) return
  if (columns.some((column) => !isKeyColumn(column) && column.type !== 'counter')) {
    throw invalid('Cannot mix counter and non counter columns in the same table')
  }
  if (optionOf(table.options, 'default_time_to_live') !== 0) {
    throw invalid('Cannot set default_time_to_live on a table with counters')
  }
}

export function isKeyColumn({ kind }: StoredColumn): boolean {
  return kind === 'partition' || kind === 'clustering'
}

/** Checks the name of a column, a user type or a field. */
export function checkNameLength(name: string): void {
  if (name !== '' && Buffer.byteLength(name) <= NAME_BYTES_MAX) return
  throw invalid(`A name must have from 1 to ${NAME_BYTES_MAX} bytes.`)
}

function checkViews(table: StoredTable, types: KeyspaceTypes): void {
  const { views = [], options } = table
  if (views.length > VIEWS_MAX) {
    throw invalid(`A table may have at most ${VIEWS_MAX} materialized views.`)
  }
  if (views.length > 0 && optionOf(options, 'gc_grace_seconds') === 0) {
    throw invalid('A table with materialized views cannot have a gc_grace_seconds of 0')
  }
  for (const view of views.map((each) => viewAsTable(table, each))) {
    const key = view.columns.filter(isKeyColumn).map(({ type }) => type)
    if (types.extentOfAll(key).parts > VIEW_KEY_PARTS_MAX) {
      throw invalid(`The key types of the view ${view.name} exceed ${VIEW_KEY_PARTS_MAX} parts.`)
    }
    checkTable(view, types)
  }
}

function checkColumn(column: StoredColumn, types: KeyspaceTypes): void {
  const { name } = column
  checkNameLength(name)
  const type = types.resolve(column.type)
  if (type.kind === 'user' && !type.isFrozen && type.parts.some(hasElements)) {
    throw invalid(`Non-frozen UDTs with nested non-frozen collections are not supported: ${name}`)
  }
  if (!isKeyColumn(column)) return
  if (hasElements(type)) {
    const what = type.kind === 'user' ? 'user-defined' : 'collection'
    throw invalid(
      `Invalid non-frozen ${what} type '${typeText(type)}' for PRIMARY KEY column '${name}'`,
    )
  }
  for (const kind of ['counter', 'duration']) {
    if (containsType(type, (each) => each.kind === kind)) {
      throw invalid(`${kind} type is not supported for PRIMARY KEY column '${name}'`)
    }
  }
}
