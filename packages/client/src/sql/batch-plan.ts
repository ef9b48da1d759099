import {
  asciiUpper,
  CassioError,
  type SqlParameter,
  type SqlParameters,
  type SqlSchemaAnswer,
  type SqlStatement,
  type SqlToken,
  type SqlValue,
  splitTokens,
  sqlNameOf,
  tokenizeSql,
} from '@cassiopeia/protocol'

/** The values of a row's primary key. */
export type RowKey = readonly SqlValue[]

/** A statement with its parameters, in the order of its question marks. */
export type BoundSql = readonly [sql: string, params: readonly SqlParameter[]]

const CLAUSES_REFUSED = ['FROM', 'RETURNING', 'ORDER', 'LIMIT']
const ADVICE_QUERY_KEYS =
  'Query the primary keys first, and pass them as a JSON list: WHERE id IN (SELECT value FROM json_each(?)).'

/**
 * Rewrites an UPDATE or DELETE so that it can run for a few rows at a time. Pure.
 *
 * The batches go through the rows in the order of their primary keys, so each row is changed at
 * most once. Together they do what the original statement would, provided that no batch affects
 * what a later batch sees. So a statement is refused if it reads its own table again, or changes a
 * primary key.
 */
export class BatchPlan {
  private readonly values = new Map<SqlToken, SqlParameter>()
  /** The WITH clause, if there is one. */
  private readonly prelude: BoundSql
  /** The statement without its WITH and WHERE clauses. */
  private readonly change: BoundSql
  /** The table, with its alias. */
  private readonly table: BoundSql
  private readonly condition: BoundSql
  /** The primary key's quoted columns, each with its COLLATE clause from the key, if it has one. */
  private readonly key: readonly string[]

  /** @throws CassioError CASSIO_INVALID if the statement cannot run in batches. */
  constructor(
    private readonly statement: SqlStatement,
    schema: SqlSchemaAnswer,
  ) {
    const [tokens = [], second] = splitTokens(tokenizeSql(statement.sql), ';', 0)
    const start = tokens[0]?.text === 'WITH' ? indexOf(tokens, 'UPDATE', 'DELETE', 'INSERT') : 0
    const verb = tokens[start]?.text
    if (second !== undefined || (verb !== 'UPDATE' && verb !== 'DELETE')) {
      throw refusal('it is not one UPDATE or DELETE', 'Send other statements as an ordinary write.')
    }
    const nameAt = start + (verb === 'DELETE' ? 2 : tokens[start + 1]?.text === 'OR' ? 3 : 1)
    const whereAt = indexOf(tokens, 'WHERE')
    const setAt = Math.min(indexOf(tokens, 'SET'), whereAt)
    const name = nameAt < setAt ? sqlNameOf(tokens[nameAt]!) : ''
    const table = schema.tables.find((each) => asciiUpper(each.name) === name)
    if (table === undefined) throw refusal('its table is not in the schema', 'Check the name.')
    const key = table.primaryKey
    checkClauses(tokens, nameAt)
    checkReads(tokens, nameAt, new Set([name, ...definitionsOf(schema.sql, 'VIEW').keys()]))
    checkPrelude(tokens.slice(0, start), name)
    checkAssignments(tokens.slice(setAt + 1, whereAt), key)

    this.bind(tokens, statement.params ?? [])
    const collations = keyCollationsIn(definitionsOf(schema.sql, 'TABLE').get(name) ?? [])
    this.key = key.map(
      (column) => `"${column.replaceAll('"', '""')}"${collations.get(asciiUpper(column)) ?? ''}`,
    )
    this.prelude = this.textOf(tokens.slice(0, start))
    this.change = this.textOf(tokens.slice(start, whereAt))
    this.table = this.textOf(tokens.slice(nameAt, setAt))
    this.condition = whereAt < tokens.length ? this.textOf(tokens.slice(whereAt + 1)) : ['1', []]
  }

  /** Selects the highest key of the table. */
  lastKey(): BoundSql {
    const order = this.key.map((column) => `${column} DESC`)
    return joined(`SELECT ${this.key} FROM`, this.table, `ORDER BY ${order} LIMIT 1`)
  }

  /** Selects the keys of the first `count` matching rows above `after`, up to `last`. */
  keysBetween(after: RowKey | undefined, last: RowKey, count: number): BoundSql {
    const bound = (sign: string, key: RowKey): BoundSql => [
      `AND (${this.key}) ${sign} (${key.map(() => '?')})`,
      key,
    ]
    return joined(
      this.prelude,
      `SELECT ${this.key} FROM`,
      this.table,
      'WHERE (',
      this.condition,
      ')',
      after === undefined ? '' : bound('>', after),
      bound('<=', last),
      `ORDER BY ${this.key} LIMIT ${count}`,
    )
  }

  /** The statement, restricted to the rows with these keys that still match its condition. */
  changeOf(keys: readonly RowKey[]): BoundSql {
    const row = `(${this.key.map(() => '?')})`
    const among = `(${this.key}) IN (SELECT * FROM (VALUES ${keys.map(() => row)}))`
    // The unary plus keeps SQLite from using an index for the condition. Such an index would walk
    // all matching rows in each batch.
    return joined(
      this.prelude,
      this.change,
      [`WHERE ${keys.length === 0 ? '0' : among}`, keys.flat()],
      'AND +(',
      this.condition,
      ')',
    )
  }

  /** Finds the value of each parameter. Parameters are numbered by SQLite's rules. */
  private bind(tokens: readonly SqlToken[], params: SqlParameters): void {
    const numbers = new Map<string, number>()
    let highest = 0
    for (const token of tokens.filter(({ kind }) => kind === 'parameter')) {
      const { text } = token
      const number = /^\?\d/.test(text) ? Number(text.slice(1)) : (numbers.get(text) ?? highest + 1)
      if (text !== '?') numbers.set(text, number)
      highest = Math.max(highest, number)
      const names = Array.isArray(params) ? [String(number - 1)] : [text, text.slice(1)]
      const name = names.find((each) => Object.hasOwn(params, each))
      if (name === undefined) {
        throw new CassioError('CASSIO_INVALID', `the parameter ${text} (${number}) has no value`)
      }
      this.values.set(token, (params as Readonly<Record<string, SqlParameter>>)[name]!)
    }
    if (Array.isArray(params) && params.length !== highest) {
      const message = `the statement needs ${highest} parameters, but has got ${params.length}`
      throw new CassioError('CASSIO_INVALID', message)
    }
  }

  /** The text of these tokens, with a plain question mark for each parameter. */
  private textOf(tokens: readonly SqlToken[]): BoundSql {
    const { sql } = this.statement
    const params: SqlParameter[] = []
    let text = ''
    let from = tokens[0]?.from ?? 0
    for (const token of tokens.filter(({ kind }) => kind === 'parameter')) {
      text += `${sql.slice(from, token.from)}? `
      params.push(this.values.get(token)!)
      from = token.to
    }
    return [text + sql.slice(from, tokens.at(-1)?.to ?? 0), params]
  }
}

function joined(...parts: readonly (string | BoundSql)[]): BoundSql {
  const bound = parts.map((part): BoundSql => (typeof part === 'string' ? [part, []] : part))
  return [bound.map(([sql]) => sql).join(' '), bound.flatMap(([, params]) => params)]
}

/** The index of the first of these words outside parentheses; `tokens.length` if there is none. */
function indexOf(tokens: readonly SqlToken[], ...words: readonly string[]): number {
  const at = tokens.findIndex(({ text, depth }) => depth === 0 && words.includes(text))
  return at < 0 ? tokens.length : at
}

function checkClauses(tokens: readonly SqlToken[], nameAt: number): void {
  // Otherwise a condition could close the parentheses that are put around it.
  if (tokens.some(({ depth }) => depth < 0)) throw refusal('a parenthesis is not opened', 'Add it.')
  for (const [i, { text, depth }] of tokens.entries()) {
    const isComparison = text === 'FROM' && tokens[i - 1]?.text === 'DISTINCT'
    if (i <= nameAt || depth > 0 || isComparison || !CLAUSES_REFUSED.includes(text)) continue
    throw refusal(`it has ${text}`, text === 'FROM' ? 'Use a subquery.' : 'Leave that clause out.')
  }
}

/** Refuses subqueries that read one of `names`: the statement's table, or any view. */
function checkReads(tokens: readonly SqlToken[], nameAt: number, names: ReadonlySet<string>): void {
  const [setAt, whereAt] = [indexOf(tokens, 'SET'), indexOf(tokens, 'WHERE')]
  /** For each depth of parentheses: whether it is in a FROM clause, which lists tables. */
  const isInFrom: boolean[] = []
  for (const [i, token] of tokens.entries()) {
    const { text, depth } = token
    const before = tokens[i - 1]?.text ?? ''
    const isCall = tokens[i + 1]?.text === '('
    if ((i < setAt || i > whereAt) && isCall && /^RANDOM(BLOB)?$/.test(sqlNameOf(token))) {
      throw refusal(
        'its condition is random, and would be tested twice for each row',
        ADVICE_QUERY_KEYS,
      )
    }
    if (text === '(') isInFrom[depth + 1] = isInFrom[depth] === true && isBeforeTable(before)
    else if (text === 'FROM' && depth > 0 && before !== 'DISTINCT') isInFrom[depth] = true
    else if (/^(SELECT|WHERE|GROUP|ORDER|LIMIT|VALUES)$/.test(text)) isInFrom[depth] = false
    const beforeName = before === '.' ? (tokens[i - 3]?.text ?? '') : before
    const isTable = beforeName === 'IN' || (isInFrom[depth] && isBeforeTable(beforeName))
    if (i !== nameAt && isTable && names.has(sqlNameOf(token))) {
      throw refusal(
        `it reads ${text}, where later batches could see the earlier ones`,
        ADVICE_QUERY_KEYS,
      )
    }
  }
}

/** Refuses a WITH table named like the real table: `keysBetween` would read the wrong one. */
function checkPrelude(tokens: readonly SqlToken[], table: string): void {
  if (tokens.some((token) => token.depth === 0 && sqlNameOf(token) === table)) {
    throw refusal('its WITH clause uses the name of its table', 'Choose another name there.')
  }
}

function isBeforeTable(text: string): boolean {
  return ['FROM', 'JOIN', ',', '('].includes(text)
}

function checkAssignments(tokens: readonly SqlToken[], key: readonly string[]): void {
  const fixed = new Set([...key.map(asciiUpper), 'ROWID', 'OID', '_ROWID_'])
  for (const assignment of splitTokens(tokens, ',', 0)) {
    const targets = assignment.slice(0, indexOf(assignment, '=', '=='))
    if (targets.some((token) => fixed.has(sqlNameOf(token)))) {
      throw refusal(
        'it changes the primary key, so a later batch could meet a row again',
        ADVICE_QUERY_KEYS,
      )
    }
  }
}

/** The tokens of the schema's tables or views, by their upper-case names. */
function definitionsOf(schema: string, kind: 'TABLE' | 'VIEW'): Map<string, SqlToken[]> {
  const found = splitTokens(tokenizeSql(schema), ';', 0).flatMap((tokens) => {
    const at = tokens.slice(0, 3).findIndex(({ text }) => text === kind)
    const name = at < 0 ? undefined : tokens[at + (tokens[at + 1]?.text === 'IF' ? 4 : 1)]
    return name === undefined ? [] : [[sqlNameOf(name), tokens] as const]
  })
  return new Map(found)
}

/**
 * Returns the COLLATE clauses in a table's `PRIMARY KEY (...)`, by upper-case column name. Keys
 * must be compared by these. By the column's own collation, one key could match two rows.
 */
function keyCollationsIn(table: readonly SqlToken[]): Map<string, string> {
  const clauses = new Map<string, string>()
  const key = splitTokens(table, ',', 1).find((tokens) =>
    tokens.some(({ text }, i) => text === 'PRIMARY' && tokens[i + 2]?.text === '('),
  )
  for (const [i, { text, depth }] of key?.entries() ?? []) {
    if (text !== 'COLLATE' || depth < 2) continue
    clauses.set(sqlNameOf(key![i - 1]!), ` COLLATE ${key![i + 1]!.text}`)
  }
  return clauses
}

function refusal(why: string, advice: string): CassioError {
  return new CassioError('CASSIO_INVALID', `the statement cannot run in batches: ${why}`, {
    advice,
  })
}
