import { COLOCATED_TOKEN_AT } from '@cassiopeia/protocol'
import {
  KeyPart,
  keyWithin,
  partitionPrefix,
  type Row,
  type RowContent,
  type RowPage,
  type ViewKey,
} from '../../../rows'
import type { Table } from '../../../schema'
import type { ReadMemory } from '../../plan'

/** A page is full once its rows keep this many bytes of cells and keys in memory. */
const BYTES_MAX = 2 ** 20

export interface ViewRow {
  readonly key: ViewKey
  /** The row's partition key and content in the table. */
  readonly tableKey: Buffer
  readonly content: RowContent
  readonly bytes: number
}

/** Keeps the first rows of a view, of rows that arrive in any order. */
export class ViewPage {
  /** In the order of reading. */
  readonly rows: ViewRow[] = []
  /** Once this is set, no row is added behind the last one, since some may have been dropped. */
  isFull = false
  private bytes = 0

  constructor(
    readonly rowsMax: number,
    private readonly isReverse: boolean,
    private readonly memory: ReadMemory | undefined,
  ) {}

  add(row: ViewRow): void {
    const { rows, isReverse } = this
    const { term } = row.key
    const at = rows.findLastIndex(({ key }) => (isReverse ? key.term >= term : key.term <= term))
    const twin = rows[at]?.key.term === term ? rows[at] : undefined
    if (twin !== undefined) {
      // Different partition keys, such as 1.0 and 1.00, can be equal as clustering values.
      if (row.tableKey.compare(twin.tableKey) < 0) rows[at] = { ...row, bytes: twin.bytes }
      return
    }
    if (this.isFull && at === rows.length - 1) return
    const before = this.bytes
    rows.splice(at + 1, 0, row)
    this.bytes += row.bytes
    this.isFull ||= rows.length >= this.rowsMax || this.bytes >= BYTES_MAX
    while (rows.length > this.rowsMax || this.bytes - rows.at(-1)!.bytes >= BYTES_MAX) {
      this.bytes -= rows.pop()!.bytes
    }
    this.memory?.charge(this.bytes - before)
  }

  finish(view: Table, mayHaveMore: boolean): RowPage {
    const { columnsByNumber } = view.viewOf!.table
    const sources = view.columns.map(({ number, position }) =>
      position < 0 ? columnsByNumber.get(number) : undefined,
    )
    const partitions: { partitionKey: Buffer; statics: undefined; rows: Row[] }[] = []
    let prefix!: Buffer
    for (const { key, content } of this.rows) {
      const { partitionKey, clustering, place } = key
      if (!partitions.at(-1)?.partitionKey.equals(partitionKey)) {
        partitions.push({ partitionKey, statics: undefined, rows: [] })
        prefix = partitionPrefix(view, partitionKey).subarray(COLOCATED_TOKEN_AT)
      }
      partitions.at(-1)!.rows.push({
        clustering,
        content: sources.map((column) => column && content[column.index]),
        cursor: keyWithin(prefix, KeyPart.rows, place),
      })
    }
    const { bytes } = this
    // From here on, the plan counts what it keeps of the page.
    this.memory?.charge(-bytes)
    const open = mayHaveMore || this.isFull ? partitions.at(-1) : undefined
    const next = open?.rows.at(-1)?.cursor
    return { partitions, next, openPartitionKey: open?.partitionKey, hiddenCells: 0, bytes }
  }
}
