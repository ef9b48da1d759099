/** The statements that change the schema. Each rule begins behind the statement's first word. */
import { type CqlError, invalid } from '../common/errors'
import {
  type Cursor,
  columnName,
  fieldName,
  ifExists,
  ifNotExists,
  keyspaceName,
  tableName,
} from './cursor'
import { leftOut } from './left-out'
import { properties, property } from './properties'
import { selected } from './row-statements'
import type {
  Alteration,
  ColumnSyntax,
  IndexTarget,
  Ordering,
  PrimaryKeySyntax,
  Properties,
  SchemaStatement,
} from './tree'
import { typeSyntax, userTypeName } from './type-syntax'
import { viewRelation } from './view-clauses'

export function acceptTable(cursor: Cursor): boolean {
  return cursor.accept('table') || cursor.accept('columnfamily')
}

export function acceptKeyspace(cursor: Cursor): boolean {
  return cursor.accept('keyspace') || cursor.accept('schema')
}

function acceptView(cursor: Cursor): boolean {
  return cursor.acceptPair('materialized', 'view')
}

export function create(cursor: Cursor): SchemaStatement {
  if (acceptView(cursor)) return createView(cursor)
  if (acceptTable(cursor)) return createTable(cursor)
  if (acceptKeyspace(cursor)) return keyspaceOptions(cursor, 'createKeyspace', ifNotExists(cursor))
  if (cursor.is('custom') || cursor.is('index')) return createIndex(cursor)
  if (cursor.accept('type')) {
    const isOptional = ifNotExists(cursor)
    const name = userTypeName(cursor)
    const fields: ColumnSyntax[] = []
    definitions(cursor, () => fields.push(field(cursor)))
    return { kind: 'createType', isOptional, name, fields }
  }
  cursor.acceptPair('or', 'replace')
  throw otherSubject(cursor, 'ROLE, KEYSPACE, TABLE, TYPE, INDEX or MATERIALIZED VIEW')
}

export function alter(cursor: Cursor): SchemaStatement {
  if (acceptKeyspace(cursor)) return keyspaceOptions(cursor, 'alterKeyspace', ifExists(cursor))
  if (acceptTable(cursor)) {
    const isOptional = ifExists(cursor)
    const name = tableName(cursor)
    return { kind: 'alterTable', isOptional, name, alteration: tableAlteration(cursor) }
  }
  if (acceptView(cursor)) {
    const isOptional = ifExists(cursor)
    const name = tableName(cursor)
    cursor.expect('with')
    return { kind: 'alterView', isOptional, name, properties: properties(cursor) }
  }
  if (!cursor.accept('type'))
    throw otherSubject(cursor, 'ROLE, KEYSPACE, TABLE, TYPE or MATERIALIZED VIEW')
  const isOptional = ifExists(cursor)
  const name = userTypeName(cursor)
  return { kind: 'alterType', isOptional, name, alteration: typeAlteration(cursor) }
}

export function drop(cursor: Cursor): SchemaStatement {
  if (acceptKeyspace(cursor)) {
    return { kind: 'dropKeyspace', isOptional: ifExists(cursor), keyspace: keyspaceName(cursor) }
  }
  if (acceptTable(cursor)) {
    return { kind: 'dropTable', isOptional: ifExists(cursor), name: tableName(cursor) }
  }
  if (cursor.accept('type')) {
    return { kind: 'dropType', isOptional: ifExists(cursor), name: userTypeName(cursor) }
  }
  if (acceptView(cursor)) {
    return { kind: 'dropView', isOptional: ifExists(cursor), name: tableName(cursor) }
  }
  if (!cursor.accept('index')) {
    throw otherSubject(cursor, 'ROLE, KEYSPACE, TABLE, TYPE, INDEX or MATERIALIZED VIEW')
  }
  const isOptional = ifExists(cursor)
  return { kind: 'dropIndex', isOptional, name: cursor.qualifiedName('the name of an index') }
}

export function truncate(cursor: Cursor): SchemaStatement {
  acceptTable(cursor)
  return { kind: 'truncate', isOptional: false, name: tableName(cursor) }
}

/** The error for any other word after `CREATE`, `ALTER` or `DROP`. */
function otherSubject(cursor: Cursor, expected: string): CqlError {
  const { key } = cursor.token
  switch (key) {
    case 'function':
    case 'aggregate':
    case 'trigger':
    case 'identity':
      return leftOut(key)
    default:
      return cursor.unexpected(expected)
  }
}

function keyspaceOptions(
  cursor: Cursor,
  kind: 'createKeyspace' | 'alterKeyspace',
  isOptional: boolean,
): SchemaStatement {
  const keyspace = keyspaceName(cursor)
  cursor.expect('with')
  return { kind, isOptional, keyspace, properties: properties(cursor) }
}

/** Reads the parentheses of `CREATE TABLE` or `CREATE TYPE`. They may have surplus commas. */
function definitions(cursor: Cursor, readOne: () => void): void {
  cursor.expect('(')
  readOne()
  while (cursor.accept(',')) {
    if (!cursor.is(',') && !cursor.is(')')) readOne()
  }
  cursor.close(')')
}

function field(cursor: Cursor): ColumnSyntax {
  return { name: fieldName(cursor), type: typeSyntax(cursor), isStatic: false }
}

function column(cursor: Cursor): ColumnSyntax {
  const name = columnName(cursor)
  const type = typeSyntax(cursor)
  const isStatic = cursor.accept('static')
  if (cursor.is('masked')) throw leftOut('mask')
  return { name, type, isStatic }
}

function createTable(cursor: Cursor): SchemaStatement {
  const isOptional = ifNotExists(cursor)
  const name = tableName(cursor)
  const columns: ColumnSyntax[] = []
  const primaryKeys: PrimaryKeySyntax[] = []
  definitions(cursor, () => {
    const defined = cursor.is('primary') ? undefined : column(cursor)
    if (defined !== undefined) columns.push(defined)
    if (!cursor.accept('primary')) return
    cursor.expect('key')
    primaryKeys.push(defined ? { partitionKey: [defined.name], clustering: [] } : keyParts(cursor))
  })
  return { kind: 'createTable', isOptional, name, columns, primaryKeys, ...tableClauses(cursor) }
}

function createView(cursor: Cursor): SchemaStatement {
  const isOptional = ifNotExists(cursor)
  const name = tableName(cursor)
  cursor.expect('as')
  cursor.expect('select')
  const selection = cursor.accept('*') ? [] : cursor.list(selected)
  cursor.expect('from')
  const table = tableName(cursor)
  const where = cursor.accept('where') ? cursor.list(viewRelation, 'and') : []
  cursor.expect('primary')
  cursor.expect('key')
  const primaryKey = keyParts(cursor)
  const { isCompact, ...clauses } = tableClauses(cursor)
  if (isCompact) throw cursor.error('A materialized view cannot have COMPACT STORAGE')
  if (cursor.markers.length > 0) throw invalid('A materialized view cannot have bind markers')
  return { kind: 'createView', isOptional, name, table, selection, where, primaryKey, ...clauses }
}

/** Reads the `WITH` of a new table or view, if one follows. */
function tableClauses(cursor: Cursor): {
  clusteringOrder: Ordering[]
  isCompact: boolean
  properties: Properties
} {
  const clusteringOrder: Ordering[] = []
  const options: Properties[number][] = []
  let isCompact = false
  if (cursor.accept('with')) {
    const seen = new Set<string>()
    do {
      if (cursor.acceptPair('compact', 'storage')) isCompact = true
      else if (cursor.acceptPair('clustering', 'order')) {
        cursor.expect('by')
        cursor.group(() => clusteringOrder.push(explicitOrdering(cursor)))
      } else options.push(property(cursor, seen))
    } while (cursor.accept('and'))
  }
  return { clusteringOrder, isCompact, properties: options }
}

function keyParts(cursor: Cursor): PrimaryKeySyntax {
  cursor.expect('(')
  const partitionKey = oneOrGroup(cursor, columnName)
  const clustering = cursor.accept(',') ? cursor.list(columnName) : []
  cursor.close(')')
  return { partitionKey, clustering }
}

function oneOrGroup<T>(cursor: Cursor, item: (cursor: Cursor) => T): T[] {
  return cursor.is('(') ? cursor.group(item) : [item(cursor)]
}

function explicitOrdering(cursor: Cursor): Ordering {
  const name = columnName(cursor)
  if (!cursor.is('asc') && !cursor.is('desc')) throw cursor.unexpected('ASC or DESC')
  return { column: name, isDescending: cursor.take().key === 'desc' }
}

function tableAlteration(cursor: Cursor): Alteration {
  if (cursor.accept('with')) return { kind: 'options', properties: properties(cursor) }
  if (cursor.accept('add')) {
    return { kind: 'add', isOptional: ifNotExists(cursor), columns: oneOrGroup(cursor, column) }
  }
  if (cursor.accept('rename')) return renaming(cursor, columnName)
  if (cursor.accept('alter')) {
    ifExists(cursor)
    const name = columnName(cursor)
    if (cursor.is('masked') || cursor.acceptPair('drop', 'masked')) throw leftOut('mask')
    return retyping(cursor, name)
  }
  if (!cursor.accept('drop')) throw cursor.unexpected('ADD, DROP, RENAME, ALTER or WITH')
  if (cursor.acceptPair('compact', 'storage')) throw leftOut('compact')
  const isOptional = ifExists(cursor)
  const columns = oneOrGroup(cursor, columnName)
  if (!cursor.accept('using')) return { kind: 'drop', isOptional, columns, timestamp: undefined }
  cursor.expect('timestamp')
  if (cursor.token.kind !== 'integer') throw cursor.unexpected('an integer')
  return { kind: 'drop', isOptional, columns, timestamp: cursor.take().text }
}

function typeAlteration(cursor: Cursor): Alteration {
  if (cursor.accept('add')) {
    return { kind: 'add', isOptional: ifNotExists(cursor), columns: [field(cursor)] }
  }
  if (cursor.accept('rename')) return renaming(cursor, fieldName)
  if (!cursor.accept('alter')) throw cursor.unexpected('ADD, RENAME or ALTER')
  return retyping(cursor, fieldName(cursor))
}

function renaming(cursor: Cursor, readName: (cursor: Cursor) => string): Alteration {
  const isOptional = ifExists(cursor)
  const names = cursor.list(() => {
    const from = readName(cursor)
    cursor.expect('to')
    return [from, readName(cursor)] as const
  }, 'and')
  return { kind: 'rename', isOptional, names }
}

function retyping(cursor: Cursor, name: string): Alteration {
  cursor.expect('type')
  return { kind: 'retype', column: name, type: typeSyntax(cursor) }
}

function createIndex(cursor: Cursor): SchemaStatement {
  const isCustom = cursor.accept('custom')
  cursor.expect('index')
  const isOptional = ifNotExists(cursor)
  const name = cursor.is('on')
    ? undefined
    : { keyspace: undefined, name: cursor.schemaName('ON, or the name of an index') }
  cursor.expect('on')
  const table = tableName(cursor)
  cursor.expect('(')
  const targets = cursor.listUntil(')', indexTarget)
  let className: string | undefined
  if (cursor.accept('using')) {
    if (cursor.token.kind !== 'string') throw cursor.unexpected("a string such as 'sai'")
    className = cursor.take().text
  }
  return {
    kind: 'createIndex',
    isOptional,
    name,
    table,
    targets,
    isCustom,
    className,
    properties: cursor.accept('with') ? properties(cursor) : [],
  }
}

function indexTarget(cursor: Cursor): IndexTarget {
  for (const part of ['values', 'keys', 'entries', 'full'] as const) {
    if (!cursor.acceptPair(part, '(')) continue
    const name = columnName(cursor)
    cursor.expect(')')
    return { column: name, part }
  }
  return { column: columnName(cursor), part: undefined }
}
