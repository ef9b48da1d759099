import {
  invalid,
  type SqlParameters,
  type SqlStatement,
  type SqlTerms,
  type SqlValue,
} from '@cassiopeia/protocol'
import { formatKibOrMib } from '../errors'
import { SQL_BYTES_MAX } from '../options'
import { sqlValueOf } from '../rows'

/** Validates requests, which may come from the wire. All functions throw CASSIO_INVALID. */

const TIMEOUT_MS_MAX = 3_600_000
const KEY_TABLES_MAX = 16
const PREFIX_LENGTH_MAX = 1_000
const KEY_TABLE_NAME = /^(?!cassio_|sqlite_)[a-z_]\w{0,127}$/i

/** A request's read-only tables over existing keys: each table's name and key prefix. */
export type KeyTableNames = readonly (readonly [name: string, prefix: string])[]

export function checkStatement(statement: SqlStatement): void {
  const { sql, params } = (statement ?? {}) as Partial<SqlStatement>
  if (typeof sql !== 'string') throw invalid('the SQL must be a text')
  if (sql.length > SQL_BYTES_MAX / 3 && Buffer.byteLength(sql) > SQL_BYTES_MAX) {
    const advice = 'Pass large values as parameters.'
    throw invalid(`a statement may have ${formatKibOrMib(SQL_BYTES_MAX)}`, advice)
  }
  if (sql.includes('\0')) throw invalid('the SQL contains a zero byte', 'Save it as UTF-8.')
  if (!sql.isWellFormed()) throw invalid('the SQL has a lone surrogate, which UTF-8 cannot carry')
  if (params === undefined || params === null) return
  if (typeof params !== 'object' || ArrayBuffer.isView(params)) {
    throw invalid('the parameters must be a list, or an object with their names')
  }
}

export function limitOf(name: string, given: unknown, fallback: number, max: number): number {
  if (given === undefined || given === null) return fallback
  if (typeof given !== 'number' || !(given > 0)) throw invalid(`${name} must be a number above 0`)
  return Math.min(given, max)
}

export function timeoutOf(terms: Pick<SqlTerms, 'timeoutMs'>, fallback: number): number {
  return limitOf('timeoutMs', terms?.timeoutMs, fallback, TIMEOUT_MS_MAX)
}

export function keyTablesOf({ tables }: SqlTerms): KeyTableNames {
  if (tables === undefined || tables === null) return []
  if (typeof tables !== 'object' || Array.isArray(tables)) {
    throw invalid('tables must be an object with a prefix for each name, as { users: "user/" }')
  }
  const entries = Object.entries(tables)
  if (entries.length > KEY_TABLES_MAX) throw invalid(`a request may name ${KEY_TABLES_MAX} tables`)
  for (const [name, prefix] of entries) {
    if (!KEY_TABLE_NAME.test(name)) {
      const advice = 'Use letters, digits and _, and do not begin with sqlite_ or cassio_.'
      throw invalid(`${JSON.stringify(name)} cannot be the name of a table`, advice)
    }
    if (typeof prefix !== 'string' || prefix.length > PREFIX_LENGTH_MAX || !prefix.isWellFormed()) {
      throw invalid(`the prefix of ${name} must be a text of up to ${PREFIX_LENGTH_MAX} characters`)
    }
  }
  return entries
}

/** Returns a value for each parameter. Unlike in SQLite, a missing value is an error, not NULL. */
export function bindValues(names: readonly string[], given: SqlParameters | undefined): SqlValue[] {
  const params = given ?? []
  if (Array.isArray(params)) {
    if (params.length !== names.length) {
      throw invalid(`the statement needs ${names.length} parameters, but has got ${params.length}`)
    }
    return Array.from(params, (value, i) => checkedValue(value, String(i + 1)))
  }
  return names.map((name, i) => {
    const field = [name, name.slice(1)].find((each) => name !== '' && Object.hasOwn(params, each))
    if (field !== undefined) return checkedValue((params as Record<string, unknown>)[field], name)
    const advice = name === '' ? 'Give a list for `?`, or write `:name`.' : undefined
    throw invalid(`the parameter ${name || i + 1} has no value`, advice)
  })
}

function checkedValue(given: unknown, name: string): SqlValue {
  const value = sqlValueOf(given)
  if (value !== undefined) return value
  throw invalid(
    `the parameter ${name} is not a value of SQL`,
    'Give null, a boolean, a number, an integer of 64 bits, a text or bytes. Pass lists and ' +
      'objects as JSON text, and dates as text or numbers.',
  )
}
