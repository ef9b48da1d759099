/** The statements that read and write rows. Each rule begins behind the statement's first word. */
import { invalid } from '../common/errors'
import { type Cursor, columnName, ifNotExists, tableName } from './cursor'
import { constant, isColumnAt, isOperandAt, selector, term } from './expressions'
import { columnPart, conditions, relations } from './relations'
import type {
  Assignment,
  BatchStatement,
  BatchType,
  Constant,
  DeleteStatement,
  InsertStatement,
  ModifyStatement,
  Ordering,
  SelectStatement,
  Term,
  UpdateStatement,
  Using,
} from './tree'

const NO_USING: Using = Object.freeze({ timestamp: undefined, ttl: undefined })

export function select(cursor: Cursor): SelectStatement {
  const isJson = acceptModifier(cursor, 'json')
  const isDistinct = acceptModifier(cursor, 'distinct')
  const selection = cursor.accept('*') ? [] : cursor.list(selected)
  cursor.expect('from')
  const table = tableName(cursor)
  const where = cursor.accept('where') ? relations(cursor) : []
  const groupBy = acceptPhrase(cursor, 'group', 'by') ? cursor.list(selector) : []
  const orderBy = acceptPhrase(cursor, 'order', 'by') ? cursor.list(ordering) : []
  let perPartitionLimit: Term | undefined
  if (acceptPhrase(cursor, 'per', 'partition')) {
    cursor.expect('limit')
    perPartitionLimit = constantOrMarker(cursor, 'integer')
  }
  const limit = cursor.accept('limit') ? constantOrMarker(cursor, 'integer') : undefined
  const allowsFiltering = acceptPhrase(cursor, 'allow', 'filtering')
  return {
    kind: 'select',
    table,
    isJson,
    isDistinct,
    selection,
    where,
    groupBy,
    orderBy,
    perPartitionLimit,
    limit,
    allowsFiltering,
  }
}

/** `JSON` and `DISTINCT` are names of columns unless a selection follows them. */
function acceptModifier(cursor: Cursor, word: string): boolean {
  if (!cursor.is(word)) return false
  const next = cursor.peek(1).key
  return (next === '*' || next === '-' || isOperandAt(cursor, 1)) && cursor.accept(word)
}

function acceptPhrase(cursor: Cursor, first: string, second: string): boolean {
  if (!cursor.accept(first)) return false
  cursor.expect(second)
  return true
}

export function selected(cursor: Cursor): SelectStatement['selection'][number] {
  return {
    selector: selector(cursor),
    alias: cursor.accept('as') ? cursor.name('an alias') : undefined,
  }
}

function ordering(cursor: Cursor): Ordering {
  const column = columnName(cursor)
  const ann = cursor.acceptPair('ann', 'of') && { near: term(cursor) }
  return { column, ...ann, isDescending: !cursor.accept('asc') && cursor.accept('desc') }
}

function constantOrMarker(cursor: Cursor, form: 'integer' | 'string'): Term {
  const value = cursor.token.kind === form ? constant(cursor) : cursor.marker()
  if (value !== undefined) return value
  throw cursor.unexpected(`${form === 'integer' ? 'an integer' : 'a string'} or a bind marker`)
}

/** Reads an `INSERT`, `UPDATE` or `DELETE` with its first word, if one follows. */
export function modification(cursor: Cursor): ModifyStatement | undefined {
  if (cursor.accept('insert')) return insert(cursor)
  if (cursor.accept('update')) return update(cursor)
  return cursor.accept('delete') ? deletion(cursor) : undefined
}

function insert(cursor: Cursor): InsertStatement {
  cursor.expect('into')
  const table = tableName(cursor)
  const row = cursor.accept('json') ? jsonRow(cursor) : listedRow(cursor)
  const conditions = ifNotExists(cursor) ? 'NOT EXISTS' : undefined
  return { kind: 'insert', table, row, conditions, using: usingClause(cursor) }
}

function listedRow(cursor: Cursor): InsertStatement['row'] {
  const columns = cursor.group(columnName)
  cursor.expect('values')
  return { columns, values: cursor.group(term) }
}

function jsonRow(cursor: Cursor): InsertStatement['row'] {
  const json = constantOrMarker(cursor, 'string')
  if (!cursor.accept('default') || cursor.accept('null')) return { json, omitted: 'null' }
  if (!cursor.accept('unset')) throw cursor.unexpected('NULL or UNSET')
  return { json, omitted: 'unset' }
}

function usingClause(cursor: Cursor): Using {
  if (!cursor.accept('using')) return NO_USING
  const using: { timestamp: Term | undefined; ttl: Term | undefined } = { ...NO_USING }
  do {
    const { key } = cursor.token
    if (key !== 'timestamp' && key !== 'ttl') throw cursor.unexpected('TIMESTAMP or TTL')
    // The last value counts, as in Cassandra. But a marker that is dropped would have no type.
    if (using[key]?.kind === 'marker') throw invalid(`USING has ${key.toUpperCase()} twice.`)
    cursor.take()
    using[key] = constantOrMarker(cursor, 'integer')
  } while (cursor.accept('and'))
  return using
}

function update(cursor: Cursor): UpdateStatement {
  const table = tableName(cursor)
  const using = usingClause(cursor)
  cursor.expect('set')
  const assignments = cursor.list(assignment)
  cursor.expect('where')
  const where = relations(cursor)
  return { kind: 'update', table, using, assignments, where, conditions: conditions(cursor) }
}

function assignment(cursor: Cursor): Assignment {
  const { column, key, field } = columnPart(cursor)
  const isWhole = key === undefined && field === undefined
  if (isWhole && (cursor.is('+=') || cursor.is('-='))) {
    const operation = cursor.take().key === '+=' ? 'add' : 'subtract'
    return { column, key, field, operation, value: term(cursor) }
  }
  cursor.expect('=')
  if (isWhole && isColumnAt(cursor, 0) && continuesSum(cursor)) {
    sameColumn(cursor, column, 'X = X + <value> or X = X - <value>')
    // In `c = c -1`, the sign belongs to the number.
    if (cursor.token.kind === 'integer') {
      return { column, key, field, operation: 'add', value: constant(cursor) as Constant }
    }
    const operation = cursor.take().key === '+' ? 'add' : 'subtract'
    return { column, key, field, operation, value: term(cursor) }
  }
  const value = term(cursor)
  if (!isWhole || !cursor.accept('+')) return { column, key, field, operation: 'set', value }
  sameColumn(cursor, column, 'X = <value> + X')
  return { column, key, field, operation: 'prepend', value }
}

function continuesSum(cursor: Cursor): boolean {
  const { kind, key } = cursor.peek(1)
  return key === '+' || key === '-' || kind === 'integer'
}

function sameColumn(cursor: Cursor, column: string, form: string): void {
  const { token } = cursor
  if (columnName(cursor) === column) return
  throw cursor.error(`Only expressions of the form ${form} are supported.`, token)
}

function deletion(cursor: Cursor): DeleteStatement {
  const columns = cursor.is('from') ? [] : cursor.list(columnPart)
  cursor.expect('from')
  const table = tableName(cursor)
  const using = acceptPhrase(cursor, 'using', 'timestamp')
    ? { timestamp: constantOrMarker(cursor, 'integer'), ttl: undefined }
    : NO_USING
  cursor.expect('where')
  const where = relations(cursor)
  return { kind: 'delete', table, using, columns, where, conditions: conditions(cursor) }
}

export function batch(cursor: Cursor): BatchStatement {
  let type: BatchType = 'logged'
  if (cursor.accept('unlogged')) type = 'unlogged'
  else if (cursor.accept('counter')) type = 'counter'
  cursor.expect('batch')
  const using = usingClause(cursor)
  const statements: ModifyStatement[] = []
  while (!acceptPhrase(cursor, 'apply', 'batch')) {
    const statement = modification(cursor)
    if (statement === undefined) throw cursor.unexpected('INSERT, UPDATE, DELETE or APPLY BATCH')
    statements.push(statement)
    cursor.accept(';')
  }
  return { kind: 'batch', type, using, statements }
}
