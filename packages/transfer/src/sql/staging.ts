import { KeyedRandom, nodePorts } from '@cassiopeia/env'
import { asciiUpper, invalid, sqlNameOf, tokenizeSql } from '@cassiopeia/protocol'
import { type Database, DatabaseError, openLocalDatabase, quoted } from '@cassiopeia/sql'
import { constraintsOf } from './statements'

/**
 * *Staging* is the first step of an SQL import: the file is loaded into an in-memory database.
 * These are its inputs besides the file. A resumed import reuses them to get the same rows.
 */
export interface StagingOrigin {
  /** Seeds `random()`. */
  readonly seed: string
  /** The current time, as the file's statements and the columns' defaults see it. */
  readonly wallMs: number
  /** The first id given to CSV rows that have no value for their primary key. */
  firstId?: string
}

export interface StagedColumn {
  readonly name: string
  readonly type: string
  readonly isNullable: boolean
  /** The column's position in the primary key, from 1; 0 if it is not in the key. */
  readonly keyPosition: number
}

/** A table, index, view or trigger. */
export interface StagedObject {
  readonly type: string
  readonly name: string
  readonly table: string
  readonly sql: string
}

export type Affinity = 'INTEGER' | 'TEXT' | 'BLOB' | 'REAL' | 'NUMERIC'

/** SQLite keeps a virtual table's data in *shadow tables*. These are their suffixes, by module. */
const SHADOW_ENDINGS: readonly (readonly [module: RegExp, endings: readonly string[]])[] = [
  [/^FTS[34]$/, ['CONTENT', 'SEGMENTS', 'SEGDIR', 'DOCSIZE', 'STAT']],
  [/^FTS5$/, ['CONTENT', 'DATA', 'IDX', 'DOCSIZE', 'CONFIG']],
  [/^(RTREE(_I32)?|GEOPOLY)$/, ['NODE', 'PARENT', 'ROWID']],
]

/** An in-memory SQLite database that holds the imported file until its rows are copied. */
export class Staging {
  readonly db: Database
  /** The CREATE statements of virtual tables, by name. These tables are not imported. */
  readonly virtualTables = new Map<string, string>()
  /** The upper-case names of the tables that `borrow` has created from the cluster's schema. */
  readonly borrowed = new Set<string>()
  /** By upper-case table name: the columns to copy, if the file has only some of them. */
  readonly givenColumns = new Map<string, ReadonlySet<string>>()

  constructor(readonly origin: StagingOrigin) {
    const { clock, timers } = nodePorts()
    this.db = openLocalDatabase({
      clock: { monotonicMs: () => clock.monotonicMs(), wallMs: () => origin.wallMs },
      timers,
      random: new KeyedRandom(origin.seed, 'staging'),
    })
  }

  /** Creates an empty table that is defined as in the cluster's `schema`, with all constraints. */
  borrow(schema: string, table: string): void {
    this.borrowed.add(asciiUpper(table))
    for (const sql of constraintsOf(schema, table)) this.db.run(sql)
  }

  /** All objects in the order of their creation, except internal, virtual and shadow tables. */
  objects(): StagedObject[] {
    const rows = this.db.run(
      "SELECT type, name, tbl_name, sql, rootpage FROM sqlite_schema WHERE sql NOTNULL AND name NOT LIKE 'sqlite\\_%' ESCAPE '\\' ORDER BY rowid",
    ) as [string, string, string, string, number][]
    for (const [type, name, , sql, root] of rows) {
      if (type === 'table' && root === 0) this.virtualTables.set(name, sql)
    }
    const virtual = new Set([...this.virtualTables].flatMap((each) => withShadows(...each)))
    return rows
      .filter(([, , table]) => !virtual.has(asciiUpper(table)))
      .map(([type, name, table, sql]) => ({ type, name, table, sql }))
  }

  /** The columns of a table, without generated ones. */
  columns(table: string): StagedColumn[] {
    return this.db
      .run(`PRAGMA table_info(${quoted(table)})`)
      .map(([, name, type, notNull, , pk]) => ({
        name: name as string,
        type: asciiUpper(type as string),
        isNullable: notNull === 0,
        keyPosition: pk as number,
      }))
  }

  /** The name of the table's INTEGER PRIMARY KEY column, which SQLite can number automatically. */
  idColumn(table: string): string | undefined {
    const [first, second] = this.columns(table).filter(({ keyPosition }) => keyPosition > 0)
    return second === undefined && first?.type === 'INTEGER' ? first.name : undefined
  }
}

/** Returns the upper-case names of a virtual table and of its shadow tables. */
function withShadows(name: string, sql: string): string[] {
  const words = tokenizeSql(sql).map(sqlNameOf)
  const module = words[words.indexOf('USING') + 1] ?? ''
  const endings = SHADOW_ENDINGS.find(([pattern]) => pattern.test(module))?.[1] ?? []
  // With the option `content=`, the content is in a user's table, which is no shadow table.
  const isExternal = words.some((word, i) => word === 'CONTENT' && words[i + 1] === '=')
  const own = endings.filter((ending) => !isExternal || ending !== 'CONTENT')
  return [name, ...own.map((ending) => `${name}_${ending}`)].map(asciiUpper)
}

/** @see https://sqlite.org/datatype3.html#determination_of_column_affinity */
export function affinityOf(type: string): Affinity {
  if (type.includes('INT')) return 'INTEGER'
  if (/CHAR|CLOB|TEXT/.test(type)) return 'TEXT'
  if (type === '' || type === 'ANY' || type.includes('BLOB')) return 'BLOB'
  return /REAL|FLOA|DOUB/.test(type) ? 'REAL' : 'NUMERIC'
}

/** Turns an error of SQLite into one for the user. @param where Such as `line 7`. */
export function explainStaging(error: unknown, where: string, advice: string): unknown {
  if (!(error instanceof DatabaseError)) return error
  if (error.failure === 'memory') {
    return invalid(
      `${where}: the file has more than 2 GiB of rows, more than a view can hold`,
      'Nothing was imported. Keep such data as keys: cassio import FILE',
    )
  }
  const message = error.failure === 'size' ? 'a value or statement is too large' : error.message
  return invalid(`${where}: ${message}`, `Nothing was imported. ${advice}`)
}
