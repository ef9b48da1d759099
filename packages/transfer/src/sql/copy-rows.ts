import type { ClientSql, SqlOptions, SqlWrite } from '@cassiopeia/client'
import { abbreviate, CassioError, errorToWire, type SqlValue } from '@cassiopeia/protocol'
import { quoted } from '@cassiopeia/sql'
import { insertOf, sizeOf, type TablePlan } from './plan-import'

type Row = readonly SqlValue[]

/** A transaction may have 1,024 keys. This leaves some for keys that are not rows. */
const BATCH_ROWS_MAX = 1_000
/** Stays well below 1 MiB, which is the limit for both a request and a write. */
const BATCH_BYTES_MAX = 768 * 1024

/**
 * Inserts the rows of one table, one batch per write.
 *
 * A batch can safely be sent any number of times. Every row includes its primary key, so a second
 * INSERT fails. The copier then leaves out the rows that the table already has with the same
 * values, and sends the rest again. That covers a lost answer, a resumed import, and a repeated
 * import. A row that conflicts with a different row is an error, unless `replaces` is set.
 */
export class RowCopier {
  private readonly insert: string
  private readonly find: string
  /** Rows per batch. Lowered if a node refuses a batch, as when UNIQUEs add too many keys. */
  private rowsMax = BATCH_ROWS_MAX

  constructor(
    private readonly sql: Pick<ClientSql, 'write'>,
    private readonly table: TablePlan,
    replaces: boolean,
    private readonly options: SqlOptions,
  ) {
    const { key, values } = table
    const name = quoted(table.name)
    const columns = table.columns.map(quoted)
    this.insert = insertOf(replaces ? 'REPLACE' : 'INSERT', table)
    this.find =
      `SELECT 1 FROM ${name} WHERE (${key.map((at) => columns[at])}) = (${key.map((at) => values[at])}) ` +
      `AND (${columns}) IS (${values.map((value) => `${value} COLLATE BINARY`)})`
  }

  *batchesOf(rows: Iterable<Row>): Generator<Row[]> {
    let batch: Row[] = []
    let bytes = 0
    for (const row of rows) {
      const size = sizeOf(row) + this.find.length
      if (batch.length >= this.rowsMax || (batch.length > 0 && bytes + size > BATCH_BYTES_MAX)) {
        yield batch
        batch = []
        bytes = 0
      }
      batch.push(row)
      bytes += size
    }
    if (batch.length > 0) yield batch
  }

  /** Whether the table has this row, with the same values. */
  async has(row: Row): Promise<boolean> {
    const { results } = await this.write(this.find, [row])
    return results[0]!.rows.length > 0
  }

  /** Inserts a batch, and splits it if it fails. Returns how many rows were already there. */
  async copy(rows: readonly Row[]): Promise<number> {
    if (rows.length === 0) return 0
    try {
      await this.write(this.insert, rows)
      return 0
    } catch (error) {
      const { code, rowsMax } = error as CassioError
      if (code !== 'CASSIO_INVALID' && code !== 'CASSIO_REFUSED') throw error
      const fitting = Math.max(
        1,
        Math.min(rowsMax ?? rows.length >> 1, Math.floor(rows.length * 0.9)),
      )
      if (code === 'CASSIO_REFUSED') this.rowsMax = Math.min(this.rowsMax, fitting)
      else {
        const { results } = await this.write(this.find, rows)
        const missing = rows.filter((_, i) => results[i]!.rows.length === 0)
        const present = rows.length - missing.length
        if (present > 0) return present + (await this.copy(missing))
      }
      if (rows.length === 1) throw this.explain(error as CassioError, rows[0]!)
      return (await this.copy(rows.slice(0, fitting))) + (await this.copy(rows.slice(fitting)))
    }
  }

  /**
   * Advances AUTOINCREMENT past `lastId` by inserting and deleting a row with that id.
   * @param sample A row that the table does not have yet.
   */
  async skipIds(lastId: SqlValue, sample: Row): Promise<void> {
    const { name, columns, key } = this.table
    const row = sample.map((value, at) => (at === key[0] ? lastId : value))
    const remove = `DELETE FROM ${quoted(name)} WHERE ${quoted(columns[key[0]!]!)} = ?`
    await this.sql.write([insertOf('INSERT', this.table), row], [remove, [lastId]], this.options)
  }

  private write(statement: string, rows: readonly Row[]): ReturnType<ClientSql['write']> {
    return this.sql.write(...rows.map((row): SqlWrite => [statement, row]), this.options)
  }

  private explain(error: CassioError, row: Row): CassioError {
    const { name, columns, key } = this.table
    const which = key.map((at) => `${columns[at]} = ${abbreviate(row[at])}`).join(', ')
    const advice = /^(unique|primary)/i.test(error.constraint?.kind ?? '')
      ? 'The table has another row with that key or value. --replace overwrites such rows.'
      : error.advice
    const message = `the row of ${name} with ${which}: ${error.message}`
    return new CassioError(error.code, message, { ...errorToWire(error), advice }, { cause: error })
  }
}
