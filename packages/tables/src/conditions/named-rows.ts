import {
  type CellSource,
  type ClusteringRange,
  CqlError,
  type FoundRows,
  invalid,
  KeyPart,
  keyWithin,
  type PartitionChange,
  type PartitionSnapshot,
  partitionPrefix,
  type Row,
  type RowContent,
  readPartitionPage,
  rowName,
  rowsReadBy,
  spanOfRange,
  type Table,
  withCells,
} from '@cassiopeia/cql'
import { KeyMap } from '@cassiopeia/protocol'
import { atOneMoment, LARGEST_SNAPSHOT } from './one-moment'

/** The conditions that are decided together may read this many bytes of cells. */
const READ_BYTES_MAX = 64 * 1024 * 1024
/** `readCovered` reads at most this many cells of a range. */
const COVERED_CELLS_MAX = 4_096
const ALL_ROWS: ClusteringRange = { start: [], includesStart: true, end: [], includesEnd: true }

/** The rows of a CQL partition that some changes depend on. */
export class NamedRows implements FoundRows {
  statics: RowContent | undefined
  first: Row | null | undefined
  /** Set if `readWithWritten` has left out the rows that are only written. */
  lacksWritten = false
  private readonly rows = new KeyMap<Row>()

  constructor(
    private readonly table: Table,
    private readonly partitionKey: Buffer,
    private readonly wallMs: number,
  ) {}

  row(clustering: readonly Buffer[]): Row | undefined {
    return this.rows.size === 0 ? undefined : this.rows.get(rowName(this.table, clustering))
  }

  /**
   * Like `read`, but also passes the rows that the changes only write, so that their timestamp can
   * rise above these too. Such rows never get a change refused for their size.
   */
  async readWithWritten(source: CellSource, changes: readonly PartitionChange[]): Promise<this> {
    const written = changes.flatMap(({ effects }) =>
      effects.flatMap(({ target }) => (target.kind === 'row' ? [target.clustering] : [])),
    )
    try {
      return await this.read(source, changes, written)
    } catch (error) {
      if (!(error instanceof CqlError) || changes.length > 1) throw error
      this.lacksWritten = true
      return this.read(source, changes)
    }
  }

  /**
   * Reads the static columns, and the rows that the changes name.
   * @throws CqlError if the rows are too large, and the errors of the source.
   */
  async read(
    source: CellSource,
    changes: readonly PartitionChange[],
    others: readonly (readonly Buffer[])[] = [],
  ): Promise<this> {
    const { table } = this
    const named = new KeyMap<readonly Buffer[]>()
    for (const row of [...changes.flatMap(rowsReadBy), ...others])
      named.set(rowName(table, row), row)
    const ranges = [...named]
      .sort(([a], [b]) => (a < b ? -1 : 1))
      .map(([, row]) => ({ start: row, includesStart: true, end: row, includesEnd: true }))
    return atOneMoment(source, (checked, restarts) => this.readRanges(checked, ranges, restarts))
  }

  private async readRanges(
    source: CellSource,
    ranges: readonly ClusteringRange[],
    restarts: number,
  ): Promise<this> {
    const { table, partitionKey, wallMs } = this
    const options = { wallMs, limits: LARGEST_SNAPSHOT, readsAllDeletes: true }
    this.rows.clear()
    let snapshot: PartitionSnapshot | undefined
    const rowsMax = ranges.length + 1
    let after: Buffer | undefined
    let bytes = 0
    do {
      const read = {
        table,
        partitionKey,
        ranges,
        after,
        rowsMax,
        isReverse: false,
        snapshot,
        restarts,
      }
      const page = await readPartitionPage(source, read, options)
      const [found] = page.partitions
      if (after === undefined) this.statics = found?.statics
      for (const row of found?.rows ?? []) this.rows.set(rowName(table, row.clustering), row)
      bytes += page.bytes
      if (bytes > READ_BYTES_MAX) {
        throw invalid(`The conditions read more than ${READ_BYTES_MAX} bytes. Test fewer rows.`)
      }
      after = page.next
      snapshot = page.snapshot
    } while (after !== undefined)
    return this
  }

  /** Sets `first`. The source's deadline bounds the search. */
  async readFirst(source: CellSource): Promise<void> {
    const { table, partitionKey, wallMs } = this
    let after: Buffer | undefined
    do {
      const read = { table, partitionKey, ranges: [ALL_ROWS], after, rowsMax: 1, isReverse: false }
      const page = await readPartitionPage(source, read, { wallMs })
      this.first = page.partitions[0]?.rows[0] ?? null
      after = page.next
    } while (this.first === null && after !== undefined)
  }
}

/**
 * Returns the cells of the rows in the ranges that a change deletes; undefined if they do not fit
 * into one answer.
 * @param listed The cells of earlier changes, which the source does not have yet.
 */
export async function readCovered(
  source: CellSource,
  listed: Iterable<Buffer>,
  { table, partitionKey, effects }: PartitionChange,
): Promise<Buffer[] | undefined> {
  const prefix = partitionPrefix(table, partitionKey)
  const ranges = effects
    .flatMap(({ target }) => (target.kind === 'range' ? [spanOfRange(table, target.range)] : []))
    .filter(({ lower, upper }) => lower.compare(upper) < 0)
    .map(({ lower, upper }) => ({
      lower: keyWithin(prefix, KeyPart.rows, lower),
      upper: keyWithin(prefix, KeyPart.rows, upper),
      isReverse: false,
      cellsMax: COVERED_CELLS_MAX,
    }))
  if (ranges.length === 0) return []
  const { pages } = await withCells(source, [...listed]).read(ranges)
  const isComplete = ranges.every((_, i) => pages[i]?.isComplete)
  return isComplete ? pages.flatMap(({ cells }) => cells) : undefined
}
