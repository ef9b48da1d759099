import { exactNumber, type SqlParameter, tokenizeSql } from '@cassiopeia/protocol'
import type { TextOrBytes } from '../shell/parse'

export interface Statement {
  readonly sql: string
  /** Whether the statement changes rows. */
  readonly isWrite: boolean
  /** The statement's first word, in upper case. */
  readonly verb: string
}

const WRITES = new Set(['INSERT', 'UPDATE', 'DELETE', 'REPLACE'])
const READS = new Set(['SELECT', 'VALUES'])

/** Splits SQL at its semicolons, and leaves out empty statements. Pure. */
export function splitStatements(text: string): Statement[] {
  const statements: Statement[] = []
  let words: string[] = []
  let from = 0
  let depth = 0
  const end = (to: number) => {
    // In `WITH t AS (…) DELETE …`, the main verb is the first one outside parentheses.
    const main = words[0] === 'WITH' ? words.find((w) => WRITES.has(w) || READS.has(w)) : words[0]
    const sql = text.slice(from, to).trim()
    if (words.length > 0) statements.push({ sql, isWrite: WRITES.has(main ?? ''), verb: words[0]! })
    words = []
    from = to + 1
    depth = 0
  }
  for (const token of tokenizeSql(text)) {
    if (token.text === ';') end(token.from)
    else {
      // Keep only words outside parentheses. `end` resets `depth` after each statement.
      if (depth === 0) words.push(token.text.toUpperCase())
      depth += token.text === '(' ? 1 : token.text === ')' ? -1 : 0
    }
  }
  end(text.length)
  return statements
}

/**
 * Converts a command-line word to an SQL parameter. The word becomes a number only if the number
 * prints as the same word, so 007 and 1.10 stay text. Enclosing double quotes are removed. Pure.
 */
export function parameterOf(word: TextOrBytes): SqlParameter {
  if (typeof word !== 'string') return word
  if (word === 'null') return null
  if (/^".*"$/s.test(word)) return word.slice(1, -1)
  if (!/^-?(\d{1,19}|\d{1,15}\.\d+)$/.test(word)) return word
  const number = exactNumber(word)
  const fits = typeof number === 'number' || BigInt.asIntN(64, number) === number
  return fits && String(number) === word ? number : word
}
