import { isUint8Array } from 'node:util/types'
import {
  CassioError,
  invalid,
  type SqlParameter,
  type SqlParameters,
  type SqlStatement,
} from '@cassiopeia/protocol'

const PARAMETER_SIGNS = [':', '@', '$', '#']

/** Copies a statement, so the caller may reuse its parameter objects. @throws TypeError. Pure. */
export function statementOf(sql: string, params: SqlParameters | undefined): SqlStatement {
  if (typeof sql !== 'string') throw new TypeError('a statement must be text')
  checkText(sql, 'the SQL')
  if (params === undefined) return { sql }
  if (Array.isArray(params)) return { sql, params: Array.from(params, (p, i) => copy(p, i + 1)) }
  if (Object.prototype.toString.call(params) !== '[object Object]') {
    throw new TypeError('parameters must be a list, or an object with their names')
  }
  const named = Object.entries(params).flatMap(([name, each]) =>
    // The node's decoder would rename `__proto__`, so send it with each parameter sign in front.
    (name === '__proto__' ? PARAMETER_SIGNS.map((sign) => sign + name) : [name])
      .filter((signed) => signed === name || !Object.hasOwn(params, signed))
      .map((signed) => [signed, copy(each, name)]),
  )
  return { sql, params: Object.fromEntries(named) }
}

/** Splits the arguments of a write: options may follow the last statement. @throws TypeError. */
export function writeOf<Options>(given: readonly unknown[]): {
  statements: SqlStatement[]
  options: Options
} {
  const last = given.at(-1)
  const hasOptions = typeof last === 'object' && !Array.isArray(last)
  const statements = given.slice(0, hasOptions ? -1 : undefined).map((each) => {
    if (typeof each === 'string') return statementOf(each, undefined)
    const isPair = Array.isArray(each) && each.length === 2 && typeof each[1] === 'object'
    if (isPair) return statementOf(each[0], each[1])
    throw new TypeError("a statement is 'SQL' or ['SQL', parameters]")
  })
  return { statements, options: (hasOptions ? last : {}) as Options }
}

/**
 * Refuses text with a lone surrogate. A node cannot do that, because the encoding replaces it.
 * @throws CassioError CASSIO_INVALID.
 */
export function checkText(value: unknown, what: string): void {
  if (typeof value !== 'string' || value.isWellFormed()) return
  throw invalid(`${what} has a lone surrogate, which UTF-8 cannot carry`)
}

function copy(value: unknown, name: string | number): SqlParameter {
  if (isUint8Array(value)) return Buffer.from(value)
  checkText(value, `parameter ${name}`)
  if (typeof value === 'bigint' && BigInt.asIntN(64, value) !== value) {
    throw new RangeError(`parameter ${name} does not fit into 64 bits`)
  }
  const isScalar =
    value === null || ['string', 'number', 'bigint', 'boolean'].includes(typeof value)
  if (isScalar) return value as SqlParameter
  throw new TypeError(`parameter ${name} must be text, a number, a boolean, bytes or null`)
}

/**
 * Returns a function that turns a row's values into an object. Pure.
 * @throws CassioError CASSIO_INVALID if two columns have the same name, as one would be lost.
 */
export function rowMaker<Row>(columns: readonly string[]): (values: readonly unknown[]) => Row {
  const twice = columns.find((name, i) => columns.indexOf(name) !== i)
  if (twice !== undefined) {
    const message = `the result has two columns with the name ${JSON.stringify(twice)}`
    throw new CassioError('CASSIO_INVALID', message, { advice: 'Rename one of them with AS.' })
  }
  return (values) => Object.fromEntries(columns.map((name, i) => [name, values[i]])) as Row
}
