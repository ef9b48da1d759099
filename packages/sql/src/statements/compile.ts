import {
  asciiUpper,
  type CassioError,
  invalid,
  splitTokens,
  textOfTokens,
  tokenizeSql,
} from '@cassiopeia/protocol'
import { Action, type Database, type Statement } from '../database'

/**
 * Decides what a user's statement may do, and finds the tables that it uses.
 *
 * 1. The first word must begin a query or a write, which excludes PRAGMA, ATTACH, VACUUM, …
 * 2. SQLite's authorizer refuses all actions except reading and changing the known tables. It also
 *    runs for statements that SQLite starts by itself, as the pragma_… functions do.
 * 3. The tables that the statement reads are taken from its bytecode: each b-tree that the bytecode
 *    opens must belong to a known table. The authorizer is not enough for this, because it is not
 *    asked about the columns of `JOIN … USING` and `NATURAL JOIN`.
 *
 * None of this depends on the caller, so callers can share a compiled statement. Each use checks
 * the statement's tables against the caller's permissions.
 */
export interface CompiledStatement {
  readonly sql: string
  readonly statement: Statement
  /** The tables that it reads or changes. */
  readonly reads: ReadonlySet<string>
  readonly writes: ReadonlySet<string>
  readonly functions: ReadonlySet<string>
  /** Whether it has an aggregate, a window or a table function. */
  readonly combinesRows: boolean
}

export interface Catalog {
  isReadable(table: string): boolean
  isWritable(table: string): boolean
}

const VERBS = ['SELECT', 'VALUES', 'WITH', 'INSERT', 'REPLACE', 'UPDATE', 'DELETE']
const TABLE_FUNCTIONS = /^jsonb?_(each|tree)$/i
/** These functions reveal other callers' work or the page layout, or read any table by name. */
const REFUSED_FUNCTIONS =
  /^(load_extension|(total_)?changes|sqlite_(offset|log)|fts|rtree|geopoly)/i
export const SEQUENCES = 'sqlite_sequence'
const OPENS = ['OpenRead', 'OpenWrite', 'ReopenIdx']
const COMBINES = /^(Agg|Count$|VOpen$)/
const SCHEMA_ADVICE = 'Tables are made by a schema: `cassio sql --schema FILE`.'
const ADVICE: Readonly<Record<string, string>> = {
  CREATE: SCHEMA_ADVICE,
  ALTER: SCHEMA_ADVICE,
  DROP: SCHEMA_ADVICE,
  BEGIN: 'All statements of one write are a transaction already.',
  COMMIT: 'All statements of one write are a transaction already.',
}

/** Answers SQLite's authorizer, and records the written tables and the called functions. */
export class Authorizer {
  writes = new Set<string>()
  functions = new Set<string>()
  /** The first refusal since this field was reset. */
  refusal: CassioError | undefined

  constructor(private readonly catalog: Catalog) {}

  allows(action: number, first: string, second: string): boolean {
    const refusal = this.refusalOf(action, first, second)
    this.refusal ??= refusal
    return refusal === undefined
  }

  private refusalOf(action: number, table: string, second: string): CassioError | undefined {
    switch (action) {
      case Action.select:
      case Action.recursive:
        return undefined
      case Action.function:
        this.functions.add(second.toLowerCase())
        return REFUSED_FUNCTIONS.test(second)
          ? invalid(`the function ${second} is not available`)
          : undefined
      case Action.read: {
        // With no column, the table may be one from a WITH clause. `compile` checks real ones
        // later.
        const isBare = second === '' && !/^(pragma|sqlite)_/i.test(table)
        const isKnown = this.catalog.isReadable(table) || TABLE_FUNCTIONS.test(table)
        return isBare || isKnown ? undefined : unreadable(table)
      }
      case Action.insert:
      case Action.update:
      case Action.delete:
        this.writes.add(table)
        return this.catalog.isWritable(table) ? undefined : invalid(`${table} cannot be changed`)
      default:
        return unreadable("SQLite's own state")
    }
  }
}

/**
 * Returns the single statement in `sql`, without the comments around it.
 * @param tables Name and SELECT of each table that shows the keys with some prefix. They become a
 * WITH clause.
 * @throws CassioError CASSIO_INVALID.
 */
export function statementIn(sql: string, tables: readonly (readonly [string, string])[]): string {
  const statements = splitTokens(tokenizeSql(sql), ';', 0)
  if (statements.length === 0) throw invalid('the text has no statement')
  const isPlan =
    statements[0]!
      .slice(0, 3)
      .map(({ text }) => text)
      .join() === 'EXPLAIN,QUERY,PLAN'
  const tokens = statements[0]!.slice(isPlan ? 3 : 0)
  const verb = tokens[0]?.text ?? ''
  if (!VERBS.includes(verb)) {
    const advice = Object.hasOwn(ADVICE, verb) ? ADVICE[verb] : undefined
    const allowed = 'SELECT, INSERT, UPDATE or DELETE'
    throw invalid(`a statement must be a ${allowed}, not ${verb.slice(0, 40)}`, advice)
  }
  if (statements.length > 1) {
    const advice = 'Send queries one by one, and the statements of a write as a list.'
    throw invalid('the text has more than one statement', advice)
  }
  const plan = isPlan ? PLAN : ''
  if (tables.length === 0) return plan + textOfTokens(sql, tokens)
  const own = tables.map(([name, select]) => `"${name}" AS NOT MATERIALIZED (${select})`).join(', ')
  if (verb !== 'WITH') return `${plan}WITH ${own} ${textOfTokens(sql, tokens)}`
  const head = tokens[1]?.text === 'RECURSIVE' ? 2 : 1
  return `${plan}${textOfTokens(sql, tokens.slice(0, head))} ${own}, ${textOfTokens(sql, tokens.slice(head))}`
}

const PLAN = 'EXPLAIN QUERY PLAN '

/**
 * Compiles and checks a statement. Call it under a guard that asks `authorizer`.
 * @param sql The result of `statementIn`.
 * @param roots The table of each b-tree, by its root page.
 * @throws DatabaseError, CassioError CASSIO_INVALID.
 */
export function compile(
  db: Database,
  sql: string,
  authorizer: Authorizer,
  roots: ReadonlyMap<number, string>,
): CompiledStatement {
  const [writes, functions] = [new Set<string>(), new Set<string>()]
  Object.assign(authorizer, { writes, functions })
  const statement = db.prepare(sql)
  const reads = new Set(writes)
  const isPlan = sql.startsWith(PLAN)
  let combinesRows = false
  // An AUTOINCREMENT insert opens `sqlite_sequence` once to read and once to write. Any further
  // read must be refused, so count reads minus writes.
  let sequenceReads = 0
  try {
    const program = db.prepare(`EXPLAIN ${isPlan ? sql.slice(PLAN.length) : sql}`)
    try {
      program.each([], ([, opcode, , root, database]) => {
        combinesRows ||= COMBINES.test(opcode as string)
        if (!OPENS.includes(opcode as string)) return
        const table = database === 0 ? roots.get(root as number) : undefined
        if (table === undefined) throw unreadable('sqlite_schema')
        if (table !== SEQUENCES) reads.add(table)
        else sequenceReads += opcode === 'OpenWrite' ? -1 : 1
      })
      if (sequenceReads > 0) throw unreadable(SEQUENCES)
    } finally {
      program.free()
    }
  } catch (error) {
    statement.free()
    throw error
  } finally {
    Object.assign(authorizer, { writes: new Set(), functions: new Set() })
  }
  if (isPlan) writes.clear()
  return { sql, statement, reads, writes, functions, combinesRows }
}

function unreadable(what: string): CassioError {
  const isSchema = /^(SQLITE_(MASTER|SCHEMA)|PRAGMA_)/.test(asciiUpper(what))
  const advice = isSchema ? 'Ask for the schema instead: GET /v1/schema.' : undefined
  return invalid(`statements can read only the cluster's tables, not ${what}`, advice)
}
