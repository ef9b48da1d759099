import type { CassioError } from '@cassiopeia/protocol'
import type { FoundKey } from '../ports'
import { fieldsOf } from '../rows'
import type { Table } from '../schema/schema'
import { uniqueConstraintOf, violation } from '../statements/constraints'
import type { Tables } from '../view/tables'
import { type ClaimingRow, claimedOf, claimFields, isReleased, type OwnWrite } from './own-keys'

/**
 * How the cluster enforces UNIQUE.
 *
 * A write first runs as a dry run on the view, the local SQLite copy. The view has SQLite's own
 * UNIQUE index, so upserts, OR REPLACE and OR IGNORE behave as in SQLite. But that index lacks the
 * rows that have not reached the view yet. Claims cover those rows: each unique value has a key,
 * its claim, which names the row that holds the value. A *released* claim names no row.
 *
 * 1. A write that gives a value to a row, or takes it away, writes the value's claim in the same
 *    transaction, on the condition that the claim still has the stamp that the dry run saw.
 * 2. A write may give a value to a row only if (a) the write takes that value from another row, or
 *    (b) the claim is absent or released, or (c) the write has read the claim and then the row that
 *    the claim names from the cluster, and the dry run included that row.
 *
 * Proof. Suppose that the last write of a claim gave the value to row A, which still has it, and
 * that the next write gives it to row B. By rule 1 the next write saw that the claim names A, which
 * excludes (b). In case (c) its dry run had A with the value, so SQLite refused B unless A lost the
 * value, which is case (a). In case (a) the commit checks A's stamp. So SQL never gives two rows
 * the same value.
 *
 * The rows are the truth, and a claim only says where to look:
 *
 * - A claim blocks nothing if its row was deleted, changed or has expired outside SQL, by case (c).
 * - A row without a claim is protected once the writer's view has the row. This applies to rows
 *   that were not written through SQL, and to rows older than their constraint (`adding.ts`).
 *
 * A claim carries its write's `WriteMark`, so a view shows it together with the write's rows. A
 * released claim stays for a minute, like a deleted row. A view shows the versions of each key in
 * order, so the write that takes a value appears after the write that released it. `Duplicates`
 * handles the cases in which that order is lost.
 *
 * Rejected: claims that expire, because safety would rest on clocks; and claims as the only truth,
 * because a row that is deleted outside SQL would block its value forever.
 */

/** Maps the key of each claim to the key of the row that holds it. */
export type Holders = ReadonlyMap<string, string>

/** Returns the claims that these rows need, given their current values in the view. */
export function holdersOf(tables: Tables, rows: ReadonlyMap<string, ClaimingRow>): Holders {
  const holders = new Map<string, string>()
  for (const [name, { table, key }] of rows) {
    const { unique } = tables.rowsOf(table.name)!
    for (const claim of unique.claimsOf(key)) holders.set(claim, name)
  }
  return holders
}

/**
 * Compares the claims of the changed rows before and after the statements.
 * @param corrections The keys that the write has read from the cluster.
 * @returns the claims to write, and the claims that must first be read with their rows (case c).
 * @throws CassioError CASSIO_INVALID if one of the values belongs to a row that the view leaves out
 * as a duplicate (see `Duplicates`).
 */
export function changeClaims(
  tables: Tables,
  rows: ReadonlyMap<string, ClaimingRow>,
  { before, after }: { readonly before: Holders; readonly after: Holders },
  corrections: ReadonlyMap<string, FoundKey>,
): { readonly writes: OwnWrite[]; readonly unread: string[] } {
  const writes: OwnWrite[] = []
  const unread: string[] = []
  for (const [name, holder] of after) {
    const { table } = rows.get(holder)!
    const skipped = tables.duplicates.rowsWith(name).find((each) => !rows.has(each))
    if (skipped !== undefined) throw skippedRowError(table, name, skipped)
    if (before.get(name) === holder) continue
    if (!before.has(name) && !corrections.has(name) && isHeld(tables, name)) unread.push(name)
    writes.push({ name, table, fields: claimFields(table, holder) })
  }
  for (const [name, holder] of before) {
    if (!after.has(name)) writes.push({ name, table: rows.get(holder)!.table, fields: undefined })
  }
  return { writes, unread }
}

/** Whether the view shows a claim that is not released. */
export function isHeld(tables: Tables, claim: string): boolean {
  const value = tables.looseValueOf(claim)
  return tables.stampOf(claim) !== undefined && !isReleased(value && fieldsOf(value))
}

/** The write is refused, because views would skip the new row in favor of the older one. */
function skippedRowError(table: Table, claim: string, skipped: string): CassioError {
  const unique = claimedOf(table).find(({ prefix }) => claim.startsWith(prefix))!
  const message = `UNIQUE constraint failed: the skipped row ${skipped} has the same value`
  const advice = 'Delete that key, or give its row another value by INSERT OR REPLACE.'
  return violation(message, uniqueConstraintOf(table, unique), advice)
}
