import type { SqlValue } from '@cassiopeia/protocol'
import { type Database, quoted, type Statement } from '../database'
import type { Row } from '../rows'
import type { Table } from '../schema/schema'

/** The condition that selects one row. Its parameters are numbered from `first` on. */
export function keyCondition({ key, columns }: Table, first: number): string {
  return key.map((at, i) => `${quoted(columns[at]!.name)} = ?${first + i}`).join(' AND ')
}

/** Reads and changes single rows of a table in the database. */
export class TableRows {
  private readonly select: Statement
  private readonly upsert: Statement
  private readonly delete: Statement

  constructor(
    db: Database,
    readonly table: Table,
  ) {
    const name = quoted(table.name)
    const columns = table.columns.map((column) => quoted(column.name))
    const others = columns.filter((_, at) => !table.key.includes(at))
    // INSERT OR REPLACE would give the row a new rowid.
    const update = others.map((column) => `${column} = excluded.${column}`).join(', ')
    const onConflict = others.length === 0 ? 'NOTHING' : `UPDATE SET ${update}`
    const values = columns.map(() => '?').join(', ')
    this.select = db.prepare(`SELECT * FROM ${name} WHERE ${keyCondition(table, 1)}`)
    this.upsert = db.prepare(`INSERT INTO ${name} VALUES (${values}) ON CONFLICT DO ${onConflict}`)
    this.delete = db.prepare(`DELETE FROM ${name} WHERE ${keyCondition(table, 1)}`)
  }

  get(key: readonly SqlValue[]): Row | undefined {
    let found: Row | undefined
    this.select.each(key, (row) => {
      found = row
    })
    return found
  }

  /** @throws DatabaseError if the row violates a CHECK. */
  put(row: Row): void {
    this.upsert.each(row)
  }

  remove(key: readonly SqlValue[]): void {
    this.delete.each(key)
  }

  free(): void {
    for (const statement of [this.select, this.upsert, this.delete]) statement.free()
  }
}
