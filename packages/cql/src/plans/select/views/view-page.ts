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
import { cut } from './posting-queue'

/** A page is full once its rows keep this many bytes of cells and keys in memory. */
const BYTES_MAX = 2 ** 20

export interface ViewRow {
  readonly key: ViewKey
  /** The row's partition key, whole key and content in the table. */
  readonly tableKey: Buffer
  readonly id: string
  readonly content: RowContent
  readonly bytes: number
}

/** Keeps the first rows of a view, of rows that arrive in any order. Each row has one place. */
export class ViewPage {
  /** In the order of reading. */
  readonly rows: ViewRow[] = []
  /** Once this is set, no row is added behind the last one, since some may have been dropped. */
  isFull = false
  private bytes = 0
  private readonly ids = new Set<string>()

  constructor(
    readonly rowsMax: number,
    private readonly isReverse: boolean,
    private readonly memory: ReadMemory | undefined,
  ) {}

  add(row: ViewRow): void {
    const { rows, isReverse, ids } = this
    if (ids.has(row.id)) return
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
    ids.add(row.id)
    this.bytes += row.bytes
    this.isFull ||= rows.length >= this.rowsMax || this.bytes >= BYTES_MAX
    while (rows.length > this.rowsMax || this.bytes - rows.at(-1)!.bytes >= BYTES_MAX) {
      this.forget(rows.pop()!)
    }
    this.memory?.charge(this.bytes - before)
  }

  /** Removes and returns the rows before this cut term, or all rows if it is undefined. */
  takeBefore(term?: string): ViewRow[] {
    const { rows, isReverse, bytes } = this
    const isBefore = ({ key }: ViewRow) =>
      term === undefined || (isReverse ? cut(key.term) > term : cut(key.term) < term)
    const end = rows.findIndex((row) => !isBefore(row))
    const taken = rows.splice(0, end < 0 ? rows.length : end)
    for (const row of taken) this.forget(row)
    this.isFull &&= taken.length === 0
    this.memory?.charge(this.bytes - bytes)
    return taken
  }

  private forget({ id, bytes }: ViewRow): void {
    this.ids.delete(id)
    this.bytes -= bytes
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
