import type { SqlValue } from '@cassiopeia/protocol'
import { type Database, DatabaseError, quoted, Real, type Statement } from '../database'
import { keepsReals, keyValues, type Row } from '../rows'
import type { Table } from '../schema/schema'
import { type Collision, isCollision, UniqueRows } from '../unique/unique-rows'

/** The SQL condition that selects one row by its key. Parameter numbers begin at `first`. */
export function keyCondition({ key, keyCollations, columns }: Table, first: number): string {
  const equations = key.map(
    (at, i) => `${quoted(columns[at]!.name)} = ?${first + i} COLLATE ${keyCollations[i]}`,
  )
  return equations.join(' AND ')
}

/** The primary key as an upsert's conflict target, so that a UNIQUE conflict still fails. */
function conflictTarget({ key, keyCollations, columns }: Table): string {
  const parts = key.map((at, i) => {
    const { name, type } = columns[at]!
    // For a rowid, SQLite accepts the target only without COLLATE.
    const mayBeRowId = key.length === 1 && type === 'INTEGER' && keyCollations[i] === 'BINARY'
    return mayBeRowId ? quoted(name) : `${quoted(name)} COLLATE ${keyCollations[i]}`
  })
  return `(${parts.join(', ')})`
}

/** Reads and changes single rows of a table in the database. */
export class TableRows {
  /** Whether the table has generated columns, whose values a stored row does not contain. */
  readonly hasGenerated: boolean
  readonly unique: UniqueRows
  /** The positions of the columns in which SQLite stores 1.0 and 1 as different values. */
  private readonly untyped: readonly number[]
  private readonly select: Statement
  private readonly selectClasses: Statement | undefined
  private readonly upsert: Statement
  private readonly replace: Statement | undefined
  private readonly delete: Statement

  constructor(
    private readonly db: Database,
    readonly table: Table,
  ) {
    const { columns, key, keyCollations } = table
    const name = quoted(table.name)
    const nameAt = (at: number) => quoted(columns[at]!.name)
    const stored = [...columns.keys()].filter((at) => !columns[at]!.isGenerated)
    this.hasGenerated = stored.length < columns.length
    this.untyped = stored.filter((at) => keepsReals(columns[at]!))
    // Under NOCASE, the key 'a' may replace 'A'. So the upsert also sets such key columns.
    const isFixed = (at: number) =>
      keyCollations[key.indexOf(at)] === 'BINARY' && !this.untyped.includes(at)
    const others = stored.filter((at) => !isFixed(at)).map(nameAt)
    // This is an upsert, because INSERT OR REPLACE would give the row a new rowid.
    const update = others.map((column) => `${column} = excluded.${column}`).join(', ')
    const onConflict = others.length === 0 ? 'NOTHING' : `UPDATE SET ${update}`
    const values = stored.map((at) => `?${at + 1}`).join(', ')
    const where = `FROM ${name} WHERE ${keyCondition(table, 1)}`
    const classes = this.untyped.map((at) => `typeof(${nameAt(at)})`).join(', ')
    this.select = db.prepare(`SELECT * ${where}`)
    this.selectClasses = classes === '' ? undefined : db.prepare(`SELECT ${classes} ${where}`)
    const hasUniques = table.uniques.length > 0
    const target = hasUniques ? conflictTarget(table) : ''
    const into = `INTO ${name} VALUES (${values})`
    this.upsert = db.prepare(`INSERT OR ABORT ${into} ON CONFLICT ${target} DO ${onConflict}`)
    this.replace = hasUniques ? db.prepare(`REPLACE ${into}`) : undefined
    this.unique = new UniqueRows(db, table, keyCondition(table, 1))
    this.delete = db.prepare(`DELETE ${where}`)
  }

  get(key: readonly SqlValue[]): Row | undefined {
    let found: Row | undefined
    this.select.each(key, (values) => {
      found = this.rowOf(values)
    })
    return found
  }

  each(onRow: (row: Row) => void): void {
    const statement = this.db.prepare(`SELECT * FROM ${quoted(this.table.name)}`)
    try {
      statement.each([], (values) => onRow(this.rowOf(values)))
    } finally {
      statement.free()
    }
  }

  /** @throws DatabaseError if the row violates a CHECK or a UNIQUE. */
  put(row: Row, statement = this.upsert): void {
    const { reals } = row
    statement.each(
      reals ? row.map((value, at) => (reals.includes(at) ? new Real(Number(value)) : value)) : row,
    )
  }

  /**
   * Like `put`, for a row that the cluster has already stored. The row may violate a CHECK: its
   * writer may have had an older schema, or the CHECK may depend on the time.
   */
  putStored(row: Row, statement = this.upsert): void {
    try {
      this.put(row, statement)
    } catch (error) {
      // A CHECK can also fail with the error of a function, such as "malformed JSON".
      const isFault = error instanceof DatabaseError && error.failure !== 'memory'
      if (!isFault || isCollision(error) || this.db.isBroken || !this.table.hasLaterChecks)
        throw error
      // The pragma makes SQLite recompile all statements, so it is set only after a failure.
      this.db.run('PRAGMA ignore_check_constraints = ON')
      try {
        this.put(row, statement)
      } finally {
        this.db.run('PRAGMA ignore_check_constraints = OFF')
      }
    }
  }

  /** Examines a stored row that is not in the table because it violates a UNIQUE. */
  collisionOf(row: Row): Collision {
    return this.unique.collisionOf(row, () => this.putStored(row, this.replace))
  }

  remove(key: readonly SqlValue[]): void {
    this.delete.each(key)
  }

  free(): void {
    for (const statement of [this.select, this.selectClasses, this.upsert, this.delete]) {
      statement?.free()
    }
    this.replace?.free()
    this.unique.free()
  }

  private rowOf(values: SqlValue[]): Row {
    const { untyped, table } = this
    if (!untyped.some((at) => Number.isSafeInteger(values[at]))) return values
    let reals: number[] = []
    this.selectClasses!.each(keyValues(table, values), (classes) => {
      reals = untyped.filter((at, i) => classes[i] === 'real' && Number.isSafeInteger(values[at]))
    })
    return reals.length === 0 ? values : Object.assign(values, { reals })
  }
}
