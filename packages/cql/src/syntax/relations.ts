/** The clauses `WHERE` and `IF`. */
import { type Cursor, columnName, fieldName } from './cursor'
import { term } from './expressions'
import { leftOut } from './left-out'
import type { ColumnPart, Comparison, Conditions, Operator, Relation, Term } from './tree'

/** Reads what follows `WHERE`. */
export function relations(cursor: Cursor): Relation[] {
  const all = cursor.list(relation, 'and')
  if (cursor.is('or')) throw cursor.unexpected('AND; CQL has no OR, but it has IN')
  return all
}

/** Reads the `IF` clause of an `UPDATE` or `DELETE`, if one follows. */
export function conditions(cursor: Cursor): Conditions | undefined {
  if (!cursor.accept('if')) return undefined
  if (cursor.is('exists') && !continuesCondition(cursor.peek(1).key)) {
    cursor.take()
    return 'EXISTS'
  }
  return cursor.list(condition, 'and')
}

function condition(cursor: Cursor): ColumnPart & Comparison {
  const part = columnPart(cursor)
  if (cursor.is('contains') && (part.key !== undefined || part.field !== undefined)) {
    throw cursor.unexpected("IN, or an operator such as '='")
  }
  return { ...part, ...comparison(cursor) }
}

export function columnPart(cursor: Cursor): ColumnPart {
  const column = columnName(cursor)
  if (cursor.accept('.')) return { column, key: undefined, field: fieldName(cursor) }
  return { column, key: elementKey(cursor), field: undefined }
}

function elementKey(cursor: Cursor): Term | undefined {
  if (!cursor.accept('[')) return undefined
  const key = term(cursor)
  cursor.expect(']')
  return key
}

function isOperator(key: string): key is Operator {
  return key === '=' || key === '<' || key === '<=' || key === '>' || key === '>=' || key === '!='
}

function continuesCondition(key: string): boolean {
  return isOperator(key) || key === 'in' || key === 'contains' || key === '[' || key === '.'
}

function operator(cursor: Cursor): Operator {
  const { key } = cursor.token
  if (!isOperator(key)) throw cursor.unexpected("an operator such as '='")
  cursor.take()
  return key
}

function comparison(cursor: Cursor): Comparison {
  if (cursor.accept('in')) return inValues(cursor, term)
  if (!cursor.accept('contains')) return { operator: operator(cursor), value: term(cursor) }
  return { operator: cursor.accept('key') ? 'CONTAINS KEY' : 'CONTAINS', value: term(cursor) }
}

function inValues(cursor: Cursor, item: (cursor: Cursor) => Term): Comparison {
  const marker = cursor.marker()
  if (marker !== undefined) return { operator: 'IN', values: marker }
  cursor.expect('(')
  return { operator: 'IN', values: cursor.listUntil(')', item) }
}

export function relation(cursor: Cursor): Relation {
  if (cursor.is('(')) return inParentheses(cursor)
  if (cursor.accept('token')) {
    const columns = cursor.group(columnName)
    return { kind: 'token', columns, operator: operator(cursor), value: term(cursor) }
  }
  if (cursor.acceptPair('expr', '(')) throw leftOut('indexExpression')
  const column = columnName(cursor)
  const key = elementKey(cursor)
  if (key !== undefined || isOperator(cursor.token.key)) {
    return { kind: 'column', column, key, operator: operator(cursor), value: term(cursor) }
  }
  if (cursor.is('like')) throw leftOut('like')
  if (cursor.is('is') && cursor.peek(1).key === 'not' && cursor.peek(2).key === 'null') {
    throw leftOut('isNotNull')
  }
  return { kind: 'column', column, key, ...comparison(cursor) }
}

/** Reads `(a, b) > (1, 2)`, or one relation in parentheses. */
function inParentheses(cursor: Cursor): Relation {
  const afterName = cursor.peek(2).key
  if (afterName === ',' || afterName === ')') {
    const columns = cursor.group(columnName)
    if (!cursor.accept('in')) {
      return { kind: 'tuple', columns, operator: operator(cursor), value: tupleOrMarker(cursor) }
    }
    // The items are either all markers or all tuples.
    const hasMarkers = cursor.peek(1).key !== '('
    return { kind: 'tuple', columns, ...inValues(cursor, hasMarkers ? requiredMarker : tuple) }
  }
  cursor.take()
  cursor.enter()
  const inner = relation(cursor)
  cursor.leave()
  cursor.expect(')')
  return inner
}

function tuple(cursor: Cursor): Term {
  return { kind: 'tuple', items: cursor.group(term) }
}

function tupleOrMarker(cursor: Cursor): Term {
  return cursor.marker() ?? tuple(cursor)
}

function requiredMarker(cursor: Cursor): Term {
  const marker = cursor.marker()
  if (marker === undefined) throw cursor.unexpected('only tuples, or only bind markers')
  return marker
}
