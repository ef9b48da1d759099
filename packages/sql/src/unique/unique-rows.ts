import type { SqlValue } from '@cassiopeia/protocol'
import { type Database, DatabaseError, type Guard, quoted, type Statement } from '../database'
import { type Row, rowKey } from '../rows'
import type { Table } from '../schema/schema'
import { type Claimed, claimedOf, claimKey } from './own-keys'

const SQLITE_CONSTRAINT_UNIQUE = 2067

/** The UNIQUE conflict that keeps a row out of its table. */
export interface Collision {
  /** The keys of the rows that share a unique value with this row. */
  readonly blockers: readonly string[]
  /** The keys of this row's claims. A claim reserves one unique value in the cluster. */
  readonly claims: readonly string[]
}

export function isCollision(error: unknown): boolean {
  return error instanceof DatabaseError && error.code === SQLITE_CONSTRAINT_UNIQUE
}

/**
 * Finds a row's values for the table's UNIQUEs. SQLite computes them, so that affinities, generated
 * columns, expressions and partial-index conditions behave exactly as in SQLite's own index.
 */
export class UniqueRows {
  private readonly selects: readonly (readonly [Claimed, Statement])[]

  /** @param condition Selects a row by the values of its primary key. */
  constructor(
    private readonly db: Database,
    private readonly table: Table,
    condition: string,
  ) {
    this.selects = claimedOf(table).map((unique) => {
      const parts = unique.parts.map(({ sql }) => sql).join(', ')
      const where = `${condition} AND (${unique.where ?? 1})`
      return [unique, db.prepare(`SELECT ${parts} FROM ${quoted(table.name)} WHERE ${where}`)]
    })
  }

  /** The claim keys of a row in the database. A value that contains a NULL needs no claim. */
  claimsOf(key: readonly SqlValue[]): string[] {
    const claims: string[] = []
    for (const [unique, select] of this.selects) {
      select.each(key, (values) => {
        if (!values.includes(null)) claims.push(claimKey(unique, values))
      })
    }
    return claims
  }

  /**
   * Finds the rows that `row` collides with: inserts `row`, notes the replaced rows, and rolls
   * back.
   * @param put Inserts the row with OR REPLACE. No row with its primary key may be in the table.
   */
  collisionOf(row: Row, put: () => void): Collision {
    const { db, table } = this
    const blockers: string[] = []
    const guard: Guard = {
      allows: () => true,
      isLate: () => false,
      isOverdue: () => false,
      heapBytesMax: Number.POSITIVE_INFINITY,
      onChange(_, valueAt, isDelete) {
        if (isDelete) blockers.push(rowKey(table, table.key.map(valueAt)))
      },
    }
    db.run('SAVEPOINT collision')
    db.guarded(guard, put)
    const claims = this.claimsOf(table.key.map((at) => row[at]!))
    db.run('ROLLBACK TO collision')
    db.run('RELEASE collision')
    return { blockers, claims }
  }

  free(): void {
    for (const [, select] of this.selects) select.free()
  }
}
