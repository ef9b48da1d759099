import type { Schema, Table } from '../schema/schema'
import { nameIn, splitAt, type Token, tokenize, upper } from '../tokens'

/** Longer statements are not examined. Running them costs more than a proof of the view. */
const LENGTH_MAX = 8_192
/** With these words, a statement may read rows that it does not change, or leave some unchanged. */
const READING_WORDS = new Set(['SELECT', 'IN', 'IGNORE', 'NOTHING', 'LIMIT'])

/**
 * Whether a statement reads only the rows that it changes, provided that it changes any. The commit
 * checks these rows, so the result is right however stale the view is. That holds for an INSERT of
 * given values, and for an UPDATE or DELETE that names one row by its primary key.
 *
 * Any other form counts as one that reads more, which costs only time.
 */
export function isByKey(sql: string, schema: Schema): boolean {
  if (sql.length > LENGTH_MAX) return false
  const tokens = tokenize(sql).filter(({ text }) => text !== ';')
  if (tokens.some(({ text }) => READING_WORDS.has(text))) return false
  const has = (word: string) => tokens.some(({ text }) => text === word)
  const verb = tokens[0]?.text
  if (verb === 'INSERT' || verb === 'REPLACE') return !has('WHERE')
  const isUpdate = verb === 'UPDATE' && !has('FROM') && tokens[2]?.text === 'SET'
  const isDelete = verb === 'DELETE' && tokens[3]?.text === 'WHERE'
  if ((!isUpdate && !isDelete) || ['OR', 'BETWEEN', 'CASE'].some(has)) return false
  const name = nameIn(tokens[isUpdate ? 1 : 2]!)
  const table = [...schema.tables.values()].find((each) => upper(each.name) === name)
  const [, condition] = splitAt(splitAt(tokens, 'RETURNING', 0)[0]!, 'WHERE', 0)
  return table !== undefined && condition !== undefined && fixesKey(condition, table)
}

function fixesKey(condition: readonly Token[], { key, columns }: Table): boolean {
  const fixed = splitAt(condition, 'AND', 0)
    .filter(isEquation)
    .map(([column]) => nameIn(column!))
  return key.every((at) => fixed.includes(upper(columns[at]!.name)))
}

/** Whether these tokens are `column = value`. */
function isEquation(tokens: readonly Token[]): boolean {
  if (tokens.length !== 3) return false
  const [column, sign, value] = tokens as [Token, Token, Token]
  const isColumn = column.kind === 'word' || column.kind === 'name'
  return isColumn && sign.text === '=' && (value.kind === 'literal' || value.kind === 'parameter')
}
