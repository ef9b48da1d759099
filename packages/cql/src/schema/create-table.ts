import { invalid, unsupported } from '../common/errors'
import type { ColumnSyntax, SchemaStatement } from '../syntax'
import { checkTable } from './check-table'
import type { KeyspaceDraft } from './keyspace-draft'
import { type PropertyValue, propertiesByName, textProperty } from './properties'
import { alreadyExists, configError } from './refusals'
import type { StoredColumn } from './stored'
import { newOptions, TABLE_OPTION_NAMES } from './table-options'

type CreateTable = Extract<SchemaStatement, { kind: 'createTable' }>

/** Cassandra's limit, which comes from the names of its directories. */
const TABLE_NAME = /^\w{1,222}$/
const UUID = /^[\da-f]{8}(-[\da-f]{4}){3}-[\da-f]{12}$/i

export interface IdContext {
  /** The id for a new table, unless the statement gives one, as 32 hexadecimal digits. */
  readonly tableId: string
  /** The ids of the keyspaces that are not dropped, by name. */
  readonly keyspaceIds: ReadonlyMap<string, number>
}

export function createTable(draft: KeyspaceDraft, statement: CreateTable, ids: IdContext): void {
  const { name } = statement.name
  const declared = declaredColumns(statement)
  if ((draft.table(name) ?? draft.tableOfView(name)) !== undefined) {
    if (statement.isOptional) return
    throw alreadyExists(draft.name, name)
  }
  if (statement.isCompact) {
    throw unsupported('COMPACT STORAGE', 'Leave the clause out: it would save no space here.')
  }
  const given = propertiesByName(statement.properties, [...TABLE_OPTION_NAMES, 'id'])
  const options = newOptions(given)
  const id = givenId(given) ?? ids.tableId
  const number = draft.numbers.next()
  const columns = storedColumns(draft, statement, declared)
  const table = { name, id, number, columns, options, indexes: [], dropped: [], filling: undefined }
  checkTable(table, draft.types)
  checkTableName(name)
  draft.releaseTableId(id, ids.tableId, ids.keyspaceIds)
  if (draft.hasTableId(id)) throw alreadyExists(draft.name, name)
  draft.setTable(table)
}

function declaredColumns(statement: CreateTable): Map<string, ColumnSyntax> {
  const table = statement.name.name
  const declared = new Map<string, ColumnSyntax>()
  for (const column of statement.columns) {
    if (declared.has(column.name)) {
      throw invalid(`Duplicate column '${column.name}' declaration for table '${table}'`)
    }
    declared.set(column.name, column)
  }
  if (statement.primaryKeys.length === 1) return declared
  const count = statement.primaryKeys.length === 0 ? 'No' : 'Multiple'
  throw invalid(`${count} PRIMARY KEY specified for table '${table}' (exactly one required)`)
}

function storedColumns(
  draft: KeyspaceDraft,
  statement: CreateTable,
  declared: ReadonlyMap<string, ColumnSyntax>,
): StoredColumn[] {
  const { partitionKey, clustering } = statement.primaryKeys[0]!
  const where = `PRIMARY KEY for table '${statement.name.name}'`
  const columns = new Map<string, StoredColumn>()
  const add = (name: string, kind: StoredColumn['kind'], isDescending = false) => {
    const column = declared.get(name)
    if (column === undefined) throw invalid(`Unknown column '${name}' referenced in ${where}`)
    if (columns.has(name)) throw invalid(`Duplicate column '${name}' in ${where}`)
    if (column.isStatic && kind !== 'static') {
      throw invalid(`Static column '${name}' cannot be part of the PRIMARY KEY`)
    }
    const type = draft.types.store(column.type)
    columns.set(name, { name, number: draft.numbers.next(), type, kind, isDescending })
  }
  for (const name of partitionKey) add(name, 'partition')
  for (const [at, name] of clustering.entries()) {
    add(name, 'clustering', statement.clusteringOrder[at]?.isDescending)
  }
  for (const { name, isStatic } of declared.values()) {
    if (!columns.has(name)) add(name, isStatic ? 'static' : 'regular')
  }
  for (const [at, { column }] of statement.clusteringOrder.entries()) {
    if (column === clustering[at]) continue
    throw invalid(
      clustering.includes(column)
        ? 'The order of columns in the CLUSTERING ORDER directive must match that of the ' +
            `clustering columns: ${clustering.join(', ')}`
        : `Only clustering key columns can be defined in CLUSTERING ORDER directive: ${column}`,
    )
  }
  return [...columns.values()]
}

export function checkTableName(name: string): void {
  if (TABLE_NAME.test(name)) return
  throw configError(`Table name must have 1 to 222 letters, digits or underscores: "${name}"`)
}

export function givenId(given: ReadonlyMap<string, PropertyValue>): string | undefined {
  if (!given.has('id')) return undefined
  const text = textProperty('id', given.get('id')!)
  if (!UUID.test(text)) throw configError(`Invalid table id ${text}`)
  return text.replaceAll('-', '').toLowerCase()
}
