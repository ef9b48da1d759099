import { exactNumber, type SqlParameter } from '@cassiopeia/protocol'
import type { Data } from '../shell/parse'

export interface Statement {
  readonly sql: string
  /** Whether it changes rows. */
  readonly isWrite: boolean
  /** Its first word, in capitals. */
  readonly verb: string
}

/** Comments, quoted text and names, words, and single characters. */
const TOKEN =
  /--[^\n]*|\/\*[\s\S]*?(?:\*\/|$)|'[^']*'?|"[^"]*"?|`[^`]*`?|\[[^\]]*\]?|[\w$:@\u0080-\uffff]+|\S/g
const WRITES = new Set(['INSERT', 'UPDATE', 'DELETE', 'REPLACE'])
const READS = new Set(['SELECT', 'VALUES'])

/** Splits SQL at its semicolons, and leaves out empty statements. Pure. */
export function splitStatements(text: string): Statement[] {
  const statements: Statement[] = []
  let words: string[] = []
  let from = 0
  let depth = 0
  const end = (to: number) => {
    // After WITH and its tables in parentheses, the first of these words begins the statement.
    const main = words[0] === 'WITH' ? words.find((w) => WRITES.has(w) || READS.has(w)) : words[0]
    const sql = text.slice(from, to).trim()
    if (words.length > 0) statements.push({ sql, isWrite: WRITES.has(main ?? ''), verb: words[0]! })
    words = []
    from = to + 1
    depth = 0
  }
  for (const { 0: token, index } of text.matchAll(TOKEN)) {
    if (token === ';') end(index)
    else if (!token.startsWith('--') && !token.startsWith('/*')) {
      if (depth === 0) words.push(token.toUpperCase())
      depth += token === '(' ? 1 : token === ')' ? -1 : 0
    }
  }
  end(text.length)
  return statements
}

/**
 * A word is a number only if that number prints as the same word, so 007 and 1.10 stay text.
 * A word in double quotes is the text between them. Pure.
 */
export function parameterOf(word: Data): SqlParameter {
  if (typeof word !== 'string') return word
  if (word === 'null') return null
  if (/^".*"$/s.test(word)) return word.slice(1, -1)
  if (!/^-?(\d{1,19}|\d{1,15}\.\d+)$/.test(word)) return word
  const number = exactNumber(word)
  const fits = typeof number === 'number' || BigInt.asIntN(64, number) === number
  return fits && String(number) === word ? number : word
}
