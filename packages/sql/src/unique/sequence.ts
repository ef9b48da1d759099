import type { Database } from '../database'
import type { Fields } from '../rows'
import type { Table } from '../schema/schema'
import { type ClaimingRow, lastNumberIn, type OwnWrite, sequenceKey } from './own-keys'

/**
 * AUTOINCREMENT. A table's sequence is a key that holds the highest row number that SQL has used.
 *
 * A view (a local SQLite copy) puts that number into `sqlite_sequence`, so that SQLite chooses a
 * higher one. A write that touches a row with a number above the view's sequence raises the
 * sequence in the same transaction. The commit fails if the sequence has changed meanwhile. So the
 * sequence never falls, and covers every row that SQL has written or deleted. If a stale view picks
 * a number that was already used, that write is never stored.
 *
 * A delete raises the sequence too, because the row may have been written outside SQL.
 *
 * Rejected: a block of numbers for each view. Writers would not wait for each other, but later rows
 * could get lower numbers, which SQLite rules out.
 */

/** Makes SQLite number new rows above the sequence, whose stored value is `fields`. */
export function showSequence(db: Database, table: Table, fields: Fields | undefined): void {
  if (!table.isAutoincrement) return
  db.run('DELETE FROM sqlite_sequence WHERE name = ?', [table.name])
  db.run('INSERT INTO sqlite_sequence VALUES (?, ?)', [table.name, lastNumberIn(fields)])
}

/** Returns the writes that raise sequences. `fieldsOf` gives a sequence's value in the view. */
export function raiseSequences(
  rows: Iterable<ClaimingRow>,
  fieldsOf: (name: string) => Fields | undefined,
): OwnWrite[] {
  const highest = new Map<Table, number | bigint>()
  for (const { table, key } of rows) {
    const number = key[0] as number | bigint
    if (table.isAutoincrement && number > (highest.get(table) ?? 0)) highest.set(table, number)
  }
  return [...highest]
    .map(([table, last]) => ({ name: sequenceKey(table.name), table, fields: { last } }))
    .filter(({ name, fields }) => fields.last > lastNumberIn(fieldsOf(name)))
}
