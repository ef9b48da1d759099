import {
  asciiUpper,
  CassioError,
  type SqlAccess,
  sqlNameOf,
  tokenizeSql,
} from '@cassiopeia/protocol'
import { allows, mayReadSchema, mayReadTable } from '../access'
import { type Database, DatabaseError, type Guard, quoted } from '../database'
import { prefixOf } from '../rows'
import { type StoredQuery, statementsOf, type Table } from '../schema/schema'
import type { View } from '../view/view'
import type { KeyTableNames } from './requests'

/**
 * Answers a caller as if the tables that are hidden from it did not exist.
 *
 * - A table of the schema is hidden from a caller that may read neither its rows nor the schema.
 * - So is an SQL view that needs a hidden table.
 * - A request can also query the keys with some prefix as a table. That table's internal name is
 *   hidden unless the request names the prefix. The audit log records only the prefixes that a
 *   request names, so a statement must not read any other prefix.
 *
 * SQLite's errors would reveal the columns of a hidden table. A success would too: the optimizer
 * drops unused subqueries and joins, so their tables escape the permission check. A statement that
 * mentions a hidden name is therefore first compiled in an empty database that has only the visible
 * tables. If that succeeds, the name meant something else, such as a column.
 */
export class HiddenNames {
  private empty: Database | undefined
  private readonly texts = new Map<string, Mentions>()

  constructor(
    private readonly view: View,
    private readonly openDatabase: () => Database,
  ) {}

  /** Call it when tables have changed. */
  forget(): void {
    this.texts.clear()
  }

  /**
   * @param sql One statement.
   * @throws DatabaseError, as a database without the hidden tables would.
   */
  check(sql: string, tables: KeyTableNames, access: SqlAccess | undefined, guard: Guard): void {
    const seesSchema = mayReadSchema(access)
    if (seesSchema && this.view.keyTables.size === 0) return
    const mentions = this.mentionsIn(sql)
    const shown = mentions.all.filter(({ name, prefix }) =>
      prefix === undefined
        ? seesSchema || mayReadTable(access, name)
        : tables.some(([, named]) => named === prefix),
    )
    if (shown.length === mentions.all.length) return
    const names = JSON.stringify(shown.map(({ name }) => name))
    if (mentions.enough === names) return
    this.compileWith(shown, mentions.views, sql, guard)
    mentions.enough = names
  }

  private compileWith(
    shown: readonly Mentioned[],
    views: readonly StoredQuery[],
    sql: string,
    guard: Guard,
  ): void {
    if (this.empty?.isBroken !== false) this.empty = this.openDatabase()
    const db = this.empty
    db.run('BEGIN')
    try {
      for (const create of shown.flatMap(({ creates }) => creates)) db.run(create)
      for (const view of views) db.run(view.sql)
      const compile = (text: string) => db.guarded(guard, () => db.prepare(text).free())
      for (const { name } of views) {
        try {
          compile(`SELECT * FROM ${quoted(name)}`)
        } catch (error) {
          if (!(error instanceof DatabaseError) || db.isBroken) throw error
          db.run(`DROP VIEW ${quoted(name)}`)
        }
      }
      compile(sql)
    } finally {
      if (db.isInTransaction) db.run('ROLLBACK')
    }
  }

  private mentionsIn(sql: string): Mentions {
    const { texts, view } = this
    const known = texts.get(sql)
    if (known !== undefined) return known
    // Take all tokens, because SQLite also accepts a string literal where it expects a name.
    const words = new Set(tokenizeSql(sql).map(sqlNameOf))
    const isIn = ({ name }: { readonly name: string }) => words.has(asciiUpper(name))
    const stored = [...view.tables.schema.views.values()]
    const views = new Set(stored.filter(isIn))
    for (const each of views) {
      for (const token of tokenizeSql(each.sql)) words.add(sqlNameOf(token))
      for (const other of stored.filter(isIn)) views.add(other)
    }
    const declared = [...view.tables.schema.tables.values()].filter(isIn)
    const overKeys = [...view.keyTables.values()].filter(isIn)
    const all = [
      ...declared.map((table) => ({ name: table.name, creates: statementsOf(table) })),
      ...overKeys.map(({ name, prefix, sql }) => ({ name, prefix, creates: [sql] })),
    ]
    const mentions = { all, views: [...views], enough: undefined }
    if (texts.size >= TEXTS_MAX) texts.clear()
    if (sql.length <= TEXT_LENGTH_MAX) texts.set(sql, mentions)
    return mentions
  }
}

/** `HiddenNames.texts` caches this many statements, each up to `TEXT_LENGTH_MAX` long. */
const TEXTS_MAX = 200
const TEXT_LENGTH_MAX = 8_192

interface Mentioned {
  readonly name: string
  /** Set for a table over a key prefix. */
  readonly prefix?: string
  readonly creates: readonly string[]
}

/** The tables and views that a statement names, directly or through those views. */
interface Mentions {
  readonly all: readonly Mentioned[]
  readonly views: readonly StoredQuery[]
  /** The names of the visible tables at the last successful compile, as JSON. Saves a recompile. */
  enough: string | undefined
}

/**
 * Turns "no such table" into CASSIO_FORBIDDEN if the caller may not read a table of that name. The
 * result depends on the request alone, so it does not reveal whether the table exists.
 */
export function hideMissing(error: unknown, access: SqlAccess | undefined): unknown {
  if (!(error instanceof CassioError) || mayReadSchema(access)) return error
  const name = /^no such table: (?:main\.)?(.*)$/is.exec(error.message)?.[1]
  if (name === undefined) return error
  const prefix = prefixOf(name.toWellFormed())
  if (allows(access, 'read', Buffer.from(prefix))) {
    // Drop the advice, which may quote the schema.
    return new CassioError(error.code, error.message)
  }
  const needs = `the permission to read all keys that begin with ${JSON.stringify(prefix)}`
  return new CassioError('CASSIO_FORBIDDEN', `there is no table ${name}, or it needs ${needs}`)
}

/** Replaces the target of each foreign key by "(hidden)", unless its table is in `shown`. */
export function withOnlyReferencesTo(shown: readonly Table[], create: string): string {
  const names = new Set(shown.map(({ name }) => asciiUpper(name)))
  const tokens = tokenizeSql(create)
  let text = ''
  let from = 0
  for (const [i, token] of tokens.entries()) {
    if (tokens[i - 1]?.text !== 'REFERENCES' || names.has(sqlNameOf(token))) continue
    const hasColumns = tokens[i + 1]?.text === '('
    const last = hasColumns ? tokens.slice(i).find((each) => each.text === ')')! : token
    text += `${create.slice(from, token.from)}"(hidden)"`
    from = last.to
  }
  return text + create.slice(from)
}
