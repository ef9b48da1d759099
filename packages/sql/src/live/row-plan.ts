import {
  asciiUpper,
  type SqlToken,
  splitTokens,
  sqlNameOf,
  textOfTokens,
  tokenizeSql,
} from '@cassiopeia/protocol'
import { quoted } from '../database'
import type { Table } from '../schema/schema'
import type { CompiledStatement } from '../statements/compile'
import { keyCondition } from '../view/table-rows'

/**
 * How to update a query's result by looking only at the changed rows.
 *
 * That is correct if each result row comes from one table row, and depends on nothing else. This
 * holds for `SELECT … FROM table [WHERE …] [ORDER BY …]` with no other SELECT, nothing that
 * combines or counts rows, and no function that reads the time. Any other query is rerun in full,
 * which is slower but never wrong.
 */
export interface RowPlan {
  readonly table: Table
  /** The query, with the primary key's columns appended to its result columns. */
  readonly allSql: string
  /** `allSql` restricted to one row. The row's key is bound after the query's own parameters. */
  readonly oneSql: string
  /** Set if the query has a condition `column = parameter`. Both indexes count from 0. */
  readonly route: { readonly column: number; readonly parameter: number } | undefined
}

const MULTI_ROW_KEYWORDS =
  /^(SELECT|VALUES|WITH|JOIN|DISTINCT|GROUP|HAVING|LIMIT|OVER|WINDOW|UNION|INTERSECT|EXCEPT)$/
const TIME_FUNCTIONS = /date|time|julianday|unixepoch/

/** @returns undefined unless the query can be updated row by row (see `RowPlan`). Pure. */
export function planRows(
  { sql, statement, reads, functions, combinesRows }: CompiledStatement,
  tables: ReadonlyMap<string, Table>,
): RowPlan | undefined {
  const table = reads.size === 1 ? tables.get([...reads][0]!) : undefined
  if (table === undefined || combinesRows) return undefined
  if ([...functions].some((name) => TIME_FUNCTIONS.test(name))) return undefined
  const tokens = tokenizeSql(sql)
  if (tokens[0]!.text !== 'SELECT' || tokens.some(readsOtherRows)) return undefined
  const find = (word: string, fallback: number) => {
    const at = tokens.findIndex(({ text, depth }) => depth === 0 && text === word)
    return at < 0 ? fallback : at
  }
  const fromAt = find('FROM', tokens.length)
  const orderAt = find('ORDER', tokens.length)
  const whereAt = find('WHERE', orderAt)
  const source = tokens.slice(fromAt + 1, whereAt)
  if (!isOneTable(source, table)) return undefined

  const key = table.key.map((at) => quoted(table.columns[at]!.name)).join(', ')
  const select = `${textOfTokens(sql, tokens.slice(0, fromAt))}, ${key}`
  const where = tokens.slice(whereAt + 1, orderAt)
  const filter = where.length === 0 ? '' : `(${textOfTokens(sql, where)}) AND `
  const one = keyCondition(table, statement.parameters.length + 1)
  return {
    table,
    allSql: `${select} ${textOfTokens(sql, tokens.slice(fromAt))}`,
    oneSql: `${select} FROM ${textOfTokens(sql, source)} WHERE ${filter}${one}`,
    route: routeOf(where, table, numberParameters(tokens)),
  }
}

function readsOtherRows({ kind, text }: SqlToken, i: number, tokens: readonly SqlToken[]): boolean {
  if (kind !== 'word' || i === 0) return false
  // `x IN table` is a subquery.
  return MULTI_ROW_KEYWORDS.test(text) || (text === 'IN' && tokens[i + 1]?.text !== '(')
}

/** Whether the tokens are the table's name and at most an alias. */
function isOneTable(source: readonly SqlToken[], table: Table): boolean {
  const names = source.filter(({ text }) => text !== 'AS')
  if (names.length === 0 || names.length > 2) return false
  const areNames = names.every(({ kind }) => kind === 'word' || kind === 'name')
  return areNames && sqlNameOf(names[0]!) === asciiUpper(table.name)
}

/** Finds a condition `column = parameter` among the top-level AND terms of a WHERE clause. */
function routeOf(
  where: readonly SqlToken[],
  { columns }: Table,
  numbers: ReadonlyMap<SqlToken, number>,
): RowPlan['route'] {
  // With OR, BETWEEN or CASE, an AND may not be the outermost operator.
  const isMixed = where.some(({ text, depth }) => depth === 0 && /^(OR|BETWEEN|CASE)$/.test(text))
  for (const part of isMixed ? [] : splitTokens(where, 'AND', 0)) {
    const [name, sign, value, more] = part[1]?.text === '.' ? part.slice(2) : part
    const parameter = value && numbers.get(value)
    if (parameter === undefined || more !== undefined || !/^==?$/.test(sign!.text)) continue
    if (name!.kind !== 'name' && (name!.kind !== 'word' || name!.text === 'NULL')) continue
    const column = columns.findIndex((each) => asciiUpper(each.name) === sqlNameOf(name!))
    if (column >= 0 && !columns[column]!.definition.includes('COLLATE'))
      return { column, parameter }
  }
  return undefined
}

/** Numbers the parameters, from 0. @see https://sqlite.org/lang_expr.html#parameters */
function numberParameters(tokens: readonly SqlToken[]): Map<SqlToken, number> {
  const numbers = new Map<SqlToken, number>()
  const named = new Map<string, number>()
  let count = 0
  for (const token of tokens) {
    const { kind, text } = token
    if (kind !== 'parameter') continue
    const number = /^\?\d/.test(text) ? Number(text.slice(1)) - 1 : (named.get(text) ?? count)
    if (text !== '?') named.set(text, number)
    numbers.set(token, number)
    count = Math.max(count, number + 1)
  }
  return numbers
}
