import {
  asUnknown,
  CassioError,
  type SqlSchemaAnswer,
  type SqlStatement,
  type SqlWriteAnswer,
} from '@cassiopeia/protocol'
import { BatchPlan, type BoundSql, type RowKey } from './batch-plan'

/** The progress or result of `sql.writeInBatches`. */
export interface SqlBatchTotals {
  /** How many rows were changed. */
  readonly rowsAffected: number
  /** How many transactions that took. */
  readonly batches: number
  /** A token. Pass it as the option `after`, and any node will see the last batch. */
  readonly seen: string
}

/** Rows per batch. A transaction may have 1,024 keys, and a write needs some for other uses. */
const BATCH_ROWS = 1_000
/** How many keys are selected at a time. Large, as each selection may sort all matching rows. */
const PAGE_KEYS = 100_000

type Write = (statement: BoundSql) => Promise<SqlWriteAnswer>

/**
 * Runs an UPDATE or DELETE as many writes.
 *
 * 1. Read the table's highest key. The work ends there, however fast others add rows.
 * 2. Select a page of the keys of matching rows. This SELECT is sent as a write, because only a
 *    write is sure to see all that was acknowledged before it.
 * 3. Run the statement, with its condition, for one batch of these keys after the other.
 *
 * A page or batch that a node refuses as too large is sent again smaller. Nothing else is repeated:
 * a batch of `SET n = n + 1` whose answer was lost may have taken effect.
 */
export async function writeInBatches(
  statement: SqlStatement,
  schema: SqlSchemaAnswer,
  write: Write,
  onProgress: ((totals: SqlBatchTotals) => void) | undefined,
): Promise<SqlBatchTotals> {
  const plan = new BatchPlan(statement, schema)
  // Run the statement on no rows first, so that SQLite finds mistakes even if no row matches.
  await write(plan.changeOf([]))
  const first = await write(plan.lastKey())
  const last = first.results[0]!.rows[0]
  let totals: SqlBatchTotals = { rowsAffected: 0, batches: 0, seen: first.seen }
  if (last === undefined) return totals
  const pages = new ShrinkingWrites(write, PAGE_KEYS)
  const batches = new ShrinkingWrites(write, BATCH_ROWS)
  try {
    for (let after: RowKey | undefined; ; ) {
      const page = await pages.run(PAGE_KEYS, (count) => plan.keysBetween(after, last, count))
      const keys = page.answer.results[0]!.rows
      for (let at = 0; at < keys.length; ) {
        const changeOf = (count: number) => plan.changeOf(keys.slice(at, at + count))
        const { answer, count } = await batches.run(keys.length - at, changeOf)
        at += count
        const changed = answer.results[0]!.rowsAffected
        if (changed === 0) continue
        const { rowsAffected, batches: done } = totals
        totals = { rowsAffected: rowsAffected + changed, batches: done + 1, seen: answer.seen }
        onProgress?.(totals)
      }
      if (keys.length < page.count) return totals
      after = keys.at(-1)
    }
  } catch (error) {
    if (!(error instanceof CassioError) || totals.batches === 0) throw error
    const message = `${error.message}; earlier batches have changed ${totals.rowsAffected} rows`
    throw asUnknown(error, { message })
  }
}

/** Sends a statement for a number of rows, and lowers that number each time a node refuses. */
class ShrinkingWrites {
  constructor(
    private readonly write: Write,
    private countMax: number,
  ) {}

  async run(
    wanted: number,
    statementFor: (count: number) => BoundSql,
  ): Promise<{ answer: SqlWriteAnswer; count: number }> {
    for (;;) {
      const count = Math.min(wanted, this.countMax)
      try {
        return { answer: await this.write(statementFor(count)), count }
      } catch (error) {
        const { code, rowsMax = count >> 1 } = error as CassioError
        if (code !== 'CASSIO_REFUSED' || count === 1) throw error
        this.countMax = Math.max(1, Math.min(rowsMax, Math.floor(count * 0.9)))
      }
    }
  }
}
