/** A token of SQL. Spaces and comments are left out. */
export interface SqlToken {
  /** A 'name' is a quoted identifier. A 'word' is a keyword or an unquoted identifier. */
  readonly kind: 'word' | 'name' | 'literal' | 'parameter' | 'sign'
  /** The token's text. Words are in upper case. */
  readonly text: string
  readonly from: number
  readonly to: number
  /** How many parentheses enclose the token. A parenthesis does not enclose itself. */
  readonly depth: number
}

const CLOSERS: Readonly<Record<string, string>> = { "'": "'", '"': '"', '`': '`', '[': ']' }
const SPACE = /[ \t\n\f\r\ufeff]/
const NUMBER = /(?:\d|\.\d)(?:[eE][+-]\d|[\w.])*/y
const WORD = /[\w\u0080-\uffff][\w$\u0080-\uffff]*/y
/** A parameter's name may contain `::`, and end with `(text)` without spaces, as in Tcl. */
const PARAMETER = /\?\d*|[:@$#](?:[\w$\u0080-\uffff]|::)+(?:\([^ \t-\r)]*\)?)?/y
const SIGN = /->>|->|<=|>=|<>|!=|==|<<|>>|\|\||[\s\S]/y
const PATTERNS = [
  ['literal', NUMBER],
  ['word', WORD],
  ['parameter', PARAMETER],
  ['sign', SIGN],
] as const

/**
 * Splits SQL as SQLite does. It accepts any text, and leaves errors to SQLite. Permissions do not
 * depend on these tokens: they are checked on the compiled statement.
 */
export function tokenizeSql(sql: string): SqlToken[] {
  const tokens: SqlToken[] = []
  let depth = 0
  for (let from = skipSpace(sql, 0); from < sql.length; ) {
    const [kind, to] = tokenAt(sql, from)
    const written = sql.slice(from, to)
    const text = kind === 'word' ? asciiUpper(written) : written
    if (text === ')') depth -= 1
    tokens.push({ kind, text, from, to, depth })
    if (text === '(') depth += 1
    from = skipSpace(sql, to)
  }
  return tokens
}

/** SQLite ignores the case of ASCII letters only. */
export function asciiUpper(text: string): string {
  return text.replace(/[a-z]+/g, (letters) => letters.toUpperCase())
}

/** The name that a token stands for, in upper case. */
export function sqlNameOf({ kind, text }: SqlToken): string {
  if (kind === 'word' || CLOSERS[text[0]!] === undefined) return text
  const closer = text.at(-1)!
  return asciiUpper(text.slice(1, -1).replaceAll(closer + closer, closer))
}

/** Splits at each token with this text and depth. Empty parts are left out. */
export function splitTokens(
  tokens: readonly SqlToken[],
  text: string,
  depth: number,
): SqlToken[][] {
  const parts: SqlToken[][] = [[]]
  for (const token of tokens) {
    if (token.text === text && token.depth === depth) parts.push([])
    else parts.at(-1)!.push(token)
  }
  return parts.filter((part) => part.length > 0)
}

export function textOfTokens(sql: string, tokens: readonly SqlToken[]): string {
  return tokens.length === 0 ? '' : sql.slice(tokens[0]!.from, tokens.at(-1)!.to)
}

function tokenAt(sql: string, from: number): [SqlToken['kind'], number] {
  const opener = sql[from]!
  const closer = CLOSERS[opener]
  if (closer !== undefined) {
    let to = endOf(sql, closer, from + 1)
    while (opener === closer && sql[to] === closer) to = endOf(sql, closer, to + 1)
    return [opener === "'" ? 'literal' : 'name', to]
  }
  for (const [kind, pattern] of PATTERNS) {
    pattern.lastIndex = from
    if (pattern.test(sql)) return [kind, pattern.lastIndex]
  }
  return ['sign', sql.length]
}

function skipSpace(sql: string, from: number): number {
  let at = from
  for (;;) {
    if (SPACE.test(sql[at] ?? '')) at += 1
    else if (sql.startsWith('--', at)) at = endOf(sql, '\n', at + 2)
    else if (sql.startsWith('/*', at)) at = endOf(sql, '*/', at + 2)
    else return at
  }
}

function endOf(sql: string, closer: string, from: number): number {
  const at = sql.indexOf(closer, from)
  return at < 0 ? sql.length : at + closer.length
}
