import type { SqlCell, SqlLine } from './api/sql'

/** The page shows this many rows, and this many characters of a value. */
export const ROWS_SHOWN_MAX = 1_000
const CELL_LENGTH_MAX = 500

/** The rows of a query. `take` updates them from each line of the node's answer. */
export class SqlResult {
  columns: readonly string[] = []
  readonly rows = new Map<number, readonly SqlCell[]>()
  /** How long the query took on the node. Set by the line `eoq` (end of query), after all rows. */
  seconds: number | undefined
  changes = 0

  take({ columns, row, eoq, change }: SqlLine): void {
    if (columns !== undefined) this.columns = columns
    if (row !== undefined) this.rows.set(...row)
    if (eoq !== undefined) this.seconds = eoq.time
    if (change === undefined) return
    const [type, id, cells] = change
    this.changes += 1
    if (type === 'delete') this.rows.delete(id)
    else this.rows.set(id, cells)
  }
}

/** A value as the page shows it. Bytes are written as in SQL. Pure. */
export function cellText(cell: SqlCell): string {
  if (cell === null) return 'NULL'
  const hex = (byte: number) => byte.toString(16).padStart(2, '0')
  const text =
    typeof cell === 'object' ? `x'${cell.slice(0, CELL_LENGTH_MAX).map(hex).join('')}'` : `${cell}`
  return text.length > CELL_LENGTH_MAX ? `${text.slice(0, CELL_LENGTH_MAX)}…` : text
}
