/** The `WHERE` clause of a materialized view. The schema keeps it as text. */
import { invalid } from '../common/errors'
import { type Cursor, columnName } from './cursor'
import { relation } from './relations'
import type { ViewRelation } from './tree'
import { quoteName } from './words'

export const NOT_NULL = 'IS NOT NULL'

export function viewRelation(cursor: Cursor): ViewRelation {
  if (cursor.is('(') && ![',', ')'].includes(cursor.peek(2).key)) {
    cursor.take()
    cursor.enter()
    const inner = viewRelation(cursor)
    cursor.leave()
    cursor.expect(')')
    return inner
  }
  if (cursor.peek(1).key === 'is') {
    const name = columnName(cursor)
    for (const word of ['is', 'not', 'null']) cursor.expect(word)
    return [name, NOT_NULL]
  }
  const first = cursor.token
  const read = relation(cursor)
  if (read.kind === 'token' || (read.kind === 'column' && read.key !== undefined)) {
    throw invalid('A materialized view can restrict neither tokens nor the entries of a map')
  }
  const left = read.kind === 'column' ? read.column : read.columns
  const leftTokens = typeof left === 'string' ? 1 : 2 * left.length + 1
  const right = cursor.textsSince(first).slice(leftTokens + read.operator.split(' ').length)
  return [left, `${read.operator} ${spaced(right)}`]
}

export function whereText(relations: readonly ViewRelation[]): string {
  const leftText = (left: ViewRelation[0]) =>
    typeof left === 'string' ? quoteName(left) : `(${left.map(quoteName).join(', ')})`
  return relations.map(([left, rest]) => `${leftText(left)} ${rest}`).join(' AND ')
}

/** Joins tokens with the usual spaces. */
function spaced(tokens: readonly string[]): string {
  const touches = (before: string, token: string) =>
    '([{'.includes(before) || ')]},:'.includes(token) || (token === '(' && /^\w/.test(before))
  return tokens
    .map((each, at) => (touches(tokens[at - 1] ?? '(', each) ? each : ` ${each}`))
    .join('')
}
