import { asciiUpper, type SqlToken, sqlNameOf, tokenizeSql } from '@cassiopeia/protocol'

export interface DumpStatement {
  readonly sql: string
  /** The statement's first tokens. */
  readonly begin: readonly SqlToken[]
  readonly line: number
}

/** Matches semicolons, and the quotes and comments (even unclosed ones) that may contain them. */
const PARTS = /;|'[^']*'?|"[^"]*"?|`[^`]*`?|\[[^\]]*\]?|--[^\n]*|\/\*[\s\S]*?(?:\*\/|$)/g
const SPACE = /(?:\s+|--[^\n]*|\/\*[\s\S]*?(?:\*\/|$))*/y
const CLAUSE = /^(FROM|SELECT|WHERE|GROUP|ORDER|LIMIT|VALUES|RETURNING)$/
/** Characters to tokenize in a CREATE: enough for `UNIQUE INDEX IF NOT EXISTS` and a long name. */
const BEGIN_LENGTH = 400

/** Finds the statements in SQL text that arrives in pieces. Pure. */
export class StatementSplitter {
  private rest = ''
  /** `rest` is searched again only at this length, twice the last. That keeps the cost linear. */
  private awaitedLength = 0
  private line = 1

  /** @returns the statements that are complete now. */
  push(text: string, isLast: boolean): DumpStatement[] {
    this.rest += text
    if (!isLast && this.rest.length < this.awaitedLength) return []
    const { rest } = this
    const statements: DumpStatement[] = []
    let from = 0
    let partFrom = 0
    let isTrigger = false
    for (const { 0: part, index } of rest.matchAll(PARTS)) {
      if (part !== ';') continue
      const begin = beginOf(rest, partFrom, index)
      if (partFrom === from) isTrigger = createdBy(begin)?.kind === 'TRIGGER'
      partFrom = index + 1
      // The statements in a trigger's body end with semicolons, too.
      if (isTrigger && begin[0]?.text !== 'END') continue
      this.add(statements, rest.slice(from, index), isTrigger ? undefined : begin)
      from = partFrom
    }
    if (isLast) this.add(statements, rest.slice(from), undefined)
    this.rest = isLast ? '' : rest.slice(from)
    this.awaitedLength = 2 * this.rest.length
    return statements
  }

  private add(statements: DumpStatement[], text: string, known: SqlToken[] | undefined): void {
    const start = afterSpace(text, 0)
    const sql = text.slice(start)
    const line = this.line + lineEndsIn(text.slice(0, start))
    this.line = line + lineEndsIn(sql)
    if (sql !== '') statements.push({ sql, begin: known ?? beginOf(sql, 0, sql.length), line })
  }
}

/** The kind and the upper-case name of what a statement creates. */
function createdBy(begin: readonly SqlToken[]): { kind: string; name: string } | undefined {
  if (begin[0]?.text !== 'CREATE') return undefined
  const at = begin.findIndex(({ text }) => /^(TABLE|INDEX|VIEW|TRIGGER)$/.test(text))
  const name = begin[at + (begin[at + 1]?.text === 'IF' ? 4 : 1)]
  if (at < 0 || name === undefined) return undefined
  return { kind: begin[at]!.text, name: sqlNameOf(name) }
}

/** The CREATE statements of a schema, by the upper-case name of what each creates. */
export function definitionsIn(schema: string): Map<string, string> {
  const statements = new StatementSplitter().push(schema, true)
  return new Map(
    statements.flatMap(({ sql, begin }) => {
      const created = createdBy(begin)
      return created === undefined ? [] : [[created.name, sql]]
    }),
  )
}

/** Returns the CREATE statements of a table in `schema` and of its UNIQUE indexes. */
export function constraintsOf(schema: string, table: string): string[] {
  const name = asciiUpper(table)
  return [...definitionsIn(schema)].flatMap(([created, sql]) => {
    if (created === name) return [sql]
    const tokens = tokenizeSql(sql)
    const on = tokens[tokens.findIndex(({ text }) => text === 'ON') + 1]!
    return tokens[1]?.text === 'UNIQUE' && sqlNameOf(on) === name ? [sql] : []
  })
}

/** The upper-case names of the tables that a statement reads, or changes other than by INSERT. */
export function tablesUsedBy(sql: string): string[] {
  const tokens = tokenizeSql(sql)
  /** For each parenthesis depth: whether it is in a FROM clause, where commas separate tables. */
  const isInFrom: boolean[] = []
  return tokens.flatMap((token, i) => {
    const { text, depth } = token
    const textAt = (back: number) => tokens[i - back]?.text ?? ''
    if (text === '(') isInFrom[depth + 1] = false
    else if (CLAUSE.test(text)) isInFrom[depth] = text === 'FROM'
    const back = textAt(1) === '.' ? 3 : 1
    const isTable =
      /^(FROM|JOIN|IN|UPDATE|TABLE|EXISTS)$/.test(textAt(back)) ||
      (textAt(back + 2) === 'UPDATE' && textAt(back + 1) === 'OR') ||
      (textAt(back) === ',' && isInFrom[depth] === true)
    return isTable ? [sqlNameOf(token)] : []
  })
}

function beginOf(text: string, from: number, to: number): SqlToken[] {
  const start = afterSpace(text, from)
  const isCreate = /^create/i.test(text.slice(start, start + 6))
  // Tokenize only the start, because most statements are INSERTs with long values.
  return tokenizeSql(text.slice(start, Math.min(to, start + (isCreate ? BEGIN_LENGTH : 32))))
}

function afterSpace(text: string, from: number): number {
  SPACE.lastIndex = from
  SPACE.test(text)
  return SPACE.lastIndex
}

function lineEndsIn(text: string): number {
  let count = 0
  for (let at = text.indexOf('\n'); at >= 0; at = text.indexOf('\n', at + 1)) count += 1
  return count
}
