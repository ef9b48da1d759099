import {
  asciiUpper,
  invalid,
  type SqlToken,
  splitTokens,
  sqlNameOf,
  textOfTokens,
  tokenizeSql,
} from '@cassiopeia/protocol'
import { type Database, quoted } from '../database'
import { formatKibOrMib } from '../errors'
import { SQL_BYTES_MAX } from '../options'
import { Mistakes } from './mistakes'
import { definitionOf, type Report, readTable, withIndex } from './read-table'
import type { Schema, StoredQuery, Table } from './schema'
import { scratchGuard } from './scratch'

const TABLES_MAX = 1_000
/** Excludes a leading dot (`sql/.` keys are not rows), and names used by SQLite or by us. */
const TABLE_NAME = /^(?!\.|sqlite_|cassio_|pragma_|jsonb?_(each|tree)$)\P{Cc}{1,128}$/iu
/** SQL scripts often have these statements around their CREATEs. They define no tables. */
const IGNORED_VERBS = ['PRAGMA', 'BEGIN', 'COMMIT', 'END', 'ANALYZE', 'VACUUM']
/** SQLite creates these tables by itself. The SQLite shell's `.schema` prints them too. */
const OWN_TABLES = /^SQLITE_(SEQUENCE|STAT\d)$/

/**
 * Parses a schema with SQLite, and checks that the cluster can store its tables.
 * @param scratch An empty database. It has the schema's tables afterwards.
 * @throws CassioError CASSIO_INVALID, with all mistakes and advice.
 */
export function parseSchema(sql: string, scratch: Database): Schema {
  const mistakes = new Mistakes()
  const { schema } = parseLeniently(sql, scratch, mistakes)
  mistakes.check()
  return schema
}

/**
 * Like `parseSchema`, but a faulty statement is recorded in `mistakes` instead of throwing.
 * @returns the part of the schema that was parsed, and the upper-case names of the faulty tables.
 */
export function parseLeniently(
  sql: string,
  scratch: Database,
  mistakes: Mistakes,
): { readonly schema: Schema; readonly faulty: ReadonlySet<string> } {
  if (Buffer.byteLength(sql) > SQL_BYTES_MAX) {
    const advice = 'Load a dump with rows by `cassio sql --import FILE`.'
    throw invalid(`a schema may have ${formatKibOrMib(SQL_BYTES_MAX)}`, advice)
  }
  if (sql.includes('\0') || !sql.isWellFormed()) {
    throw invalid('the schema contains characters that are not text', 'Save it as UTF-8.')
  }
  const parser = new Parser(sql, scratch, mistakes)
  for (const tokens of statementsIn(sql)) parser.take(tokens)
  parser.checkViews()
  return { schema: { sql, tables: parser.tables, views: parser.views }, faulty: parser.faulty }
}

class Parser {
  readonly tables = new Map<string, Table>()
  readonly views = new Map<string, StoredQuery>()
  readonly faulty = new Set<string>()
  /** The first token of each view, by its name. */
  private readonly viewStarts = new Map<string, SqlToken>()
  private hasRows = false

  constructor(
    private readonly sql: string,
    private readonly scratch: Database,
    private readonly mistakes: Mistakes,
  ) {}

  take(tokens: readonly SqlToken[]): void {
    const [verb, kind] = tokens.map(({ text }) => text).filter((text) => text !== 'UNIQUE')
    if (IGNORED_VERBS.includes(verb!) || (verb === 'INSERT' && this.hasRows)) return
    // Scripts often SELECT from the tables that they have just created. Ignore that.
    if (verb === 'SELECT' && this.tables.size > 0) return
    this.hasRows ||= verb === 'INSERT'
    const name = nameIn(tokens)
    if (kind === 'TABLE' && OWN_TABLES.test(name)) return
    this.attempt(tokens[0]!, verb === 'CREATE' && kind === 'TABLE' ? name : undefined, (report) => {
      if (verb === 'DROP') this.checkDrop(name)
      else if (verb === 'CREATE' && /^(TABLE|INDEX|VIEW)$/.test(kind!)) this.create(tokens, report)
      else throw notAllowed(verb, kind)
    })
  }

  /** Compiles each view, because CREATE VIEW does not check the tables that the view names. */
  checkViews(): void {
    for (const [name, start] of this.viewStarts) {
      this.attempt(start, undefined, () => this.compile(`SELECT * FROM ${quoted(name)}`))
    }
  }

  private compile(sql: string): void {
    const { scratch } = this
    scratch.guarded(scratchGuard(), () => scratch.prepare(sql).free())
  }

  private attempt(start: SqlToken, table: string | undefined, run: (to: Report) => void): void {
    if (this.scratch.isBroken || this.mistakes.isFull) return
    const report = (error: Error) => {
      // Skip a follow-up error about a table whose own mistake was already reported.
      const missing = /^no such table: (?:main\.)?(.*)/.exec(error.message)?.[1]
      if (missing !== undefined && this.faulty.has(asciiUpper(missing))) return
      if (table !== undefined) this.faulty.add(table)
      const line = this.sql.slice(0, start.from).split('\n').length
      this.mistakes.add(error, `the statement in line ${line} of the schema: `)
    }
    try {
      run(report)
    } catch (error) {
      report(error as Error)
    }
  }

  /** Scripts often DROP a table before its CREATE. Such a DROP is ignored, and deletes no data. */
  private checkDrop(name: string): void {
    const found = 'SELECT name FROM sqlite_schema WHERE upper(name) = ?'
    const [row] = this.scratch.run(found, [name])
    if (row === undefined) return
    throw invalid(`it drops ${row[0]}, which an earlier statement creates`, 'Remove both.')
  }

  private create(tokens: readonly SqlToken[], report: Report): void {
    const { scratch, tables } = this
    const text = textOfTokens(this.sql, tokens)
    const words = tokens.filter(({ kind }) => kind === 'word').map((token) => token.text)
    if (words[1] === 'TABLE' && tokens.some(({ text, depth }) => text === 'AS' && depth === 0)) {
      const advice = 'List the columns, and INSERT the rows afterwards.'
      throw invalid('a table cannot be created from a SELECT', advice)
    }
    if (words[1] === 'TABLE' && words.join(' ').includes(' ON CONFLICT ')) {
      report(invalid('a table cannot have ON CONFLICT', 'Write it in the INSERT instead.'))
    }
    const [before] = scratch.run('SELECT coalesce(max(rowid), 0) FROM sqlite_schema')
    scratch.guarded(scratchGuard(), () => scratch.run(text))
    const added =
      'SELECT type, name, tbl_name FROM sqlite_schema WHERE rowid > ? AND sql IS NOT NULL'
    const [created] = scratch.run(added, before) as [string, string, string][]
    // Nothing was created, so IF NOT EXISTS has found an earlier table or index with this name.
    if (created === undefined) throw invalid('the name is used twice', 'Remove one of the two.')
    const [type, name, tableName] = created
    if (type === 'index') {
      tables.set(tableName, withIndex(tables.get(tableName)!, name, text, scratch))
      return
    }
    if (!TABLE_NAME.test(name)) report(wrongName(name, type))
    if (type === 'table') {
      tables.set(name, readTable(name, text, scratch, report))
      // SQLite looks up the collations in a CHECK only when it compiles a write.
      this.compile(`INSERT INTO ${quoted(name)} DEFAULT VALUES`)
    } else {
      const definition = definitionOf(tokens.slice(nameAt(tokens) + 1))
      this.views.set(name, { name, sql: text, definition })
      this.viewStarts.set(name, tokens[0]!)
    }
    if (tables.size + this.views.size > TABLES_MAX) {
      throw invalid(`a schema may have ${TABLES_MAX} tables and views`)
    }
  }
}

/** Splits a schema into statements, and skips the statements in the body of a trigger. */
function statementsIn(sql: string): SqlToken[][] {
  let isInTrigger = false
  return splitTokens(tokenizeSql(sql), ';', 0).filter((tokens) => {
    const isOwn = !isInTrigger
    const head = definitionOf(tokens.slice(0, 3))
    isInTrigger = isOwn ? /^CREATE (TEMP\w* )?TRIGGER\b/.test(head) : head !== 'END'
    return isOwn
  })
}

/** The index of the token that has the name in a CREATE or DROP. */
function nameAt(tokens: readonly SqlToken[]): number {
  let at = tokens[1]?.text === 'UNIQUE' ? 3 : 2
  if (tokens[at]?.text === 'IF') at += tokens[at + 1]?.text === 'NOT' ? 3 : 2
  return tokens[at + 1]?.text === '.' ? at + 2 : at
}

/** The name in a CREATE or DROP, in upper case. */
export function nameIn(tokens: readonly SqlToken[]): string {
  const token = tokens[nameAt(tokens)]
  return token === undefined ? '' : sqlNameOf(token)
}

function wrongName(name: string, kind: string): Error {
  const advice =
    'Use up to 128 characters, and do not begin with a dot, sqlite_, cassio_ or pragma_.'
  return invalid(`${JSON.stringify(name)} cannot be the name of a ${kind}`, advice)
}

function notAllowed(verb: string | undefined, kind: string | undefined): Error {
  const advice =
    kind === 'TRIGGER'
      ? "Put the trigger's statements into the same write, or subscribe to a query."
      : verb === 'INSERT'
        ? 'Load a dump with rows by `cassio sql --import FILE`.'
        : 'Describe the tables as they should be: the difference is found for you.'
  return invalid('only CREATE TABLE, CREATE INDEX and CREATE VIEW are allowed', advice)
}
