import { type Database, quoted } from '../database'
import { haveSameFill } from '../rows'
import { haveSameKey, haveSameType } from '../schema/plan-schema'
import type { Column, Table } from '../schema/schema'

/** Changes the definition of a table in SQLite. */

/** Whether copying rows within SQLite gives the same result as reloading their stored values. */
export function canCopy(old: Table, next: Table): boolean {
  const named = new Map(old.columns.map((column) => [column.name, column]))
  const names = new Set(next.columns.map(({ name }) => name))
  const canCopyColumn = (column: Column) => {
    const before = named.get(column.name)
    if (before !== undefined) return haveSameType(before, column) && haveSameFill(before, column)
    const isFillDefault = column.firstDefault === column.default && !column.hasVaryingDefault
    return column.isGenerated || (isFillDefault && column.fill !== undefined)
  }
  return (
    haveSameKey(old, next) &&
    old.columns.every(({ name, isGenerated }) => isGenerated || names.has(name)) &&
    next.columns.every(canCopyColumn) &&
    // Copying enforces the CHECKs, but a CHECK that was added later must not exclude old rows.
    (!next.hasLaterChecks || old.sql === next.sql) &&
    (next.hasLaterChecks || !old.hasLaterChecks)
  )
}

/**
 * Recreates a table, and copies its rows out and back. ALTER TABLE is no option: it adds columns
 * only at the end, and cannot rename a table whose CHECK names the table.
 */
export function replaceTable(db: Database, old: Table | undefined, table: Table): void {
  if (old === undefined) {
    db.run(table.sql)
    return
  }
  const name = quoted(table.name)
  const kept = old.columns.filter((a) =>
    table.columns.some((b) => a.name === b.name && !b.isGenerated),
  )
  const columns = kept.map((column) => quoted(column.name)).join(', ')
  db.run(`CREATE TABLE cassio_old (${columns})`)
  db.run(`INSERT INTO cassio_old SELECT ${columns} FROM ${name}`)
  db.run(`DROP TABLE ${name}`)
  db.run(table.sql)
  db.run(`INSERT INTO ${name} (${columns}) SELECT * FROM cassio_old`)
  db.run('DROP TABLE cassio_old')
}
