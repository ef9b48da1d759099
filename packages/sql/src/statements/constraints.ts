import {
  asciiUpper,
  CassioError,
  type SqlConstraint,
  type SqlToken,
  sqlNameOf,
  tokenizeSql,
} from '@cassiopeia/protocol'
import type { Table, Unique } from '../schema/schema'

/** The kinds of violated constraints, by SQLite's extended result code. */
const KINDS: Readonly<Record<number, SqlConstraint['kind']>> = {
  20: 'type',
  275: 'check',
  1299: 'not-null',
  1555: 'primary-key',
  2067: 'unique',
  3091: 'type',
}

export function violation(
  message: string,
  constraint: SqlConstraint,
  advice?: string,
): CassioError {
  const details = { constraint, ...(advice !== undefined && { advice }) }
  return new CassioError('CASSIO_INVALID', message, details)
}

/**
 * Describes the constraint that a statement has violated, by parsing SQLite's error message.
 * @param table The table that the statement changes.
 * @returns undefined if the error is not a violation.
 */
export function constraintOf(
  code: number,
  message: string,
  table: Table,
): SqlConstraint | undefined {
  const kind = KINDS[code]
  if (kind === undefined) return undefined
  const subject = message.replace(/^.*? (constraint failed:|column) /s, '')
  const described = (columns: string[], name?: string) => ({
    kind,
    table: table.name,
    columns,
    ...(name !== undefined && { name }),
  })
  if (kind === 'check') {
    const expression = namedCheck(table, subject)
    const columns = columnsIn(expression ?? tokenizeSql(subject), table)
    return described(columns, expression && subject)
  }
  // Only the message "datatype mismatch" names no column. It refers to the rowid: the key.
  if (subject === message) return described(table.key.map((at) => table.columns[at]!.name))
  const index = table.indexes.find(
    ({ name }) => subject === `index '${name.replaceAll("'", "''")}'`,
  )
  if (index === undefined) {
    return described(`, ${subject}`.split(`, ${table.name}.`).slice(1))
  }
  return uniqueConstraintOf(table, table.uniques.find((unique) => unique.index === index.name)!)
}

export function uniqueConstraintOf(table: Table, { index, parts }: Unique): SqlConstraint {
  const columns = new Set(parts.flatMap(({ sql }) => columnsIn(tokenizeSql(sql), table)))
  const isNamed = index !== undefined && parts.some(({ column }) => column === undefined)
  return {
    kind: 'unique',
    table: table.name,
    columns: [...columns],
    ...(isNamed && { name: index }),
  }
}

/** @returns the expression of `CONSTRAINT name CHECK (…)`. */
function namedCheck({ sql }: Table, name: string): SqlToken[] | undefined {
  const tokens = tokenizeSql(sql)
  const at = tokens.findIndex(
    (token, i) => tokens[i - 1]?.text === 'CONSTRAINT' && sqlNameOf(token) === asciiUpper(name),
  )
  const checkAt = tokens.findIndex(({ text }, i) => i > at && text === 'CHECK')
  return at < 0 || checkAt < 0 ? undefined : firstGroup(tokens.slice(checkAt))
}

/** The tokens within the first pair of parentheses. */
function firstGroup(tokens: readonly SqlToken[]): SqlToken[] {
  const from = tokens.findIndex(({ text }) => text === '(')
  const to = tokens.findIndex(({ depth }, i) => i > from && depth === tokens[from]!.depth)
  return tokens.slice(from + 1, to)
}

function columnsIn(tokens: readonly SqlToken[], { columns }: Table): string[] {
  const names = tokens.filter(({ kind }, i) => kind !== 'literal' && tokens[i + 1]?.text !== '(')
  const upper = new Set(names.map(sqlNameOf))
  return columns.map(({ name }) => name).filter((name) => upper.has(asciiUpper(name)))
}
