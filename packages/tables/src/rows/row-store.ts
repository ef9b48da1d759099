import {
  ALL_ROWS,
  BLOATED_BYTES_MIN,
  BloatedRows,
  type CellPage,
  datedCell,
  type Execution,
  mergeOnlyRow,
  type OnlyRow,
  onlyRowOf,
  PAGE_LIMITS,
  type PageLimits,
  type PageOptions,
  type PartitionRead,
  type ReadMemory,
  type RowPage,
  type RowWrite,
  readPartitionPage,
  readTokenPage,
  type Schema,
  type Table,
  type TableId,
  type TableSource,
  type TableStore,
  type TokenRead,
  type Work,
  type WriteType,
  wholePartition,
} from '@cassiopeia/cql'
import { type Ports, tuningOf } from '@cassiopeia/env'
import {
  type Membership,
  type NodeContext,
  type PeerCalls,
  readDecided,
  Scanner,
  type SerialService,
  type Stamper,
  usesShortcut,
} from '@cassiopeia/kv'
import { CassioError, type ConsistencyCode } from '@cassiopeia/protocol'
import type { CellStore } from '@cassiopeia/storage'
import { BatchLog } from './batch-log'
import { CellWriter, checkSize } from './cell-writer'
import { FilteredSlices } from './filtered-slices'
import { consistencyOf } from './levels'
import { ReadBudget } from './read-budget'
import { ReplicaSource, SourceContext } from './replica-source'
import { tableGoneError } from './table-gone'

/** `onHiddenCells` is called for pages that have passed at least this many. */
const MANY_HIDDEN_CELLS = 256
/** A smaller page makes more garbage in objects than in buffers, so V8 collects it in time. */
const LARGE_PAGE_BYTES = 8 * 1024
/** The read of a CQL partition in a table without clustering columns. */
const ONLY_ROW = Object.freeze({ ranges: ALL_ROWS, isReverse: false, after: undefined, rowsMax: 1 })

export interface RowStoreParts {
  readonly node: NodeContext
  readonly ports: Ports
  readonly calls: PeerCalls
  readonly stamper: Stamper
  readonly store: CellStore
  readonly serial: SerialService
  readonly membership: Pick<Membership, 'reach'>
  readonly schema: () => Schema
}

/**
 * Reads and writes the rows of CQL tables, at all levels but SERIAL. The rules are in
 * `packages/cql/src/rows`. The parts of this folder connect them to the cluster:
 *
 * - `CellWriter` stamps cells as recent or dated, and writes one mutation for each partition.
 * - `BatchLog` keeps the records of logged batches, and finishes abandoned ones. `BatchHold`
 *   tells the sweep which deletes they need.
 * - `ReplicaSource` provides the readers with cells, by slices and by the pages of scans.
 * - `ReadBudget` limits the memory of reads.
 * - `FilteredSlices` answers the slices that leave out deleted rows, on a replica. It has
 *   `TrimmedRows` for rows with many dead entries.
 *
 * Mutations check neither quotas nor drops of keyspaces. Callers do.
 * @see docs/internals/tables.md
 */
export class RowStore implements TableStore {
  /** Called after a read has passed many cells of a partition that the sweep could remove. */
  onHiddenCells: (partition: number, cells: number) => void = () => {}
  /** The limits for readers of `sourceAt`. */
  readonly limits: PageLimits
  readonly batches: BatchLog
  /** The memory of the `SELECT`s that this node coordinates. */
  readonly budget: ReadBudget
  readonly filtered: FilteredSlices
  readonly sources: SourceContext
  private readonly node: NodeContext
  private readonly writer: CellWriter
  private readonly schema: () => Schema
  private readonly usage: Ports['usage']
  private readonly readsRowsByKey: boolean

  constructor(parts: RowStoreParts) {
    const { node, ports, store, calls, serial } = parts
    this.node = node
    this.schema = parts.schema
    this.usage = ports.usage
    this.writer = new CellWriter(node, parts.stamper, tuningOf(ports))
    this.batches = new BatchLog(parts, this.writer)
    const decided = (key: Buffer, deadlineMs: number) => readDecided(serial, key, deadlineMs)
    const scanner = new Scanner(store, calls, node, decided, ports)
    const budgets = node.settings.memory.rows
    this.budget = new ReadBudget(budgets.selects, ports, node.transport.time)
    const usesFilters = usesShortcut(ports, 'tables.filters')
    const tuning = tuningOf(ports)
    const bloated = new BloatedRows(tuning.threshold('tables.bloated-bytes', BLOATED_BYTES_MIN, 1))
    this.sources = new SourceContext(
      node,
      scanner,
      parts.membership,
      ports.timers,
      usesFilters,
      bloated,
    )
    this.readsRowsByKey = usesShortcut(ports, 'tables.row-by-key')
    this.filtered = new FilteredSlices({
      store,
      tuning,
      nowMs: () => node.transport.time.refresh(),
      timeoutMs: node.settings.respTimeoutMs,
      usage: ports.usage,
      passedMs: () => parts.stamper.passedMs,
      versionOf: (partition) => node.view.rowOf(partition).version,
      trimmedBytesMax: budgets.trimmed,
      turns: this.sources,
      onOmitted: (partition, cells) => {
        if (cells >= MANY_HIDDEN_CELLS) this.onHiddenCells(partition, cells)
      },
    })
    const { cellsMin, hiddenCellsMax } = PAGE_LIMITS
    this.limits = {
      ...PAGE_LIMITS,
      cellsMin: tuning.threshold('tables.first-cells', cellsMin, 2),
      hiddenCellsMax: tuning.threshold('tables.hidden-cells', hiddenCellsMax, 1),
    }
  }

  /** Whether readers have used up this turn of the event loop, and wait for the next one. */
  get isPaused(): boolean {
    return this.sources.pause !== undefined
  }

  write(writes: readonly RowWrite[], type: WriteType, execution: Execution): Promise<void> {
    // This method is not `async`, because each promise costs an INSERT a few percent.
    try {
      const cells = this.writer.cellsOf(writes, execution.work)
      if (cells.length === 0) return Promise.resolve()
      const stamping = this.writer.stamp(cells, execution.deadlineMs)
      if (stamping === undefined) return this.writeCells(cells, writes, type, execution)
      return stamping.then(() => this.writeCells(cells, writes, type, execution))
    } catch (error) {
      return Promise.reject(error)
    }
  }

  readOnlyRow(
    table: Table,
    partitionKey: Buffer,
    execution: Execution,
  ): OnlyRow | Promise<OnlyRow> | undefined {
    if (!this.readsRowsByKey) return undefined
    const source = this.sourceFor(execution)
    const found = source.readFew(wholePartition(table, partitionKey, this.limits))
    const wallMs = execution.ttlClockMs ?? execution.wallMs
    if ('cells' in found) return this.finishRow(source, table, partitionKey, wallMs, found)
    return found.then(({ pages }) => this.finishRow(source, table, partitionKey, wallMs, pages[0]!))
  }

  readPartition(read: PartitionRead, execution: Execution): Promise<RowPage> {
    return this.readPage(readPartitionPage, read, execution)
  }

  readTokens(read: TokenRead, execution: Execution): Promise<RowPage> {
    return this.readPage(readTokenPage, read, execution)
  }

  /** Provides raw cells, for `readPartitionPage`, `RecordingSource` and `withCells`. */
  sourceAt(level: ConsistencyCode, deadlineMs: number, memory?: ReadMemory): TableSource {
    return new ReplicaSource(this.sources, level, deadlineMs, memory)
  }

  /** Returns the partition of a cell's key, of a header's key, or of a `partitionPrefix`. */
  partitionOf(key: Buffer): number {
    return this.writer.partitionOfKey(key)
  }

  /** Returns the newest cell of each key, which may be a tombstone. All keys have one partition. */
  async readCells(
    keys: readonly Buffer[],
    level: ConsistencyCode,
    deadlineMs: number,
  ): Promise<(Buffer | undefined)[]> {
    const cells: (Buffer | undefined)[] = []
    while (cells.length < keys.length) {
      const partition = this.partitionOf(keys[0]!)
      const slice = { partition, keys: keys.slice(cells.length), ranges: [] }
      const answer = await this.node.coordinator.partitions.slice(slice, level, deadlineMs)
      cells.push(...answer.cells)
    }
    return cells
  }

  /**
   * Returns the stamped cells of writes to one CQL partition, and writes nothing.
   * @throws CqlError `invalid` if they do not fit into one mutation.
   */
  async stampedCells(
    writes: readonly RowWrite[],
    deadlineMs: number,
    work?: Work,
  ): Promise<Buffer[]> {
    const cells = this.writer.cellsOf(writes, work)
    checkSize(cells)
    // The caller may write listed cells again, so they keep well clear of the cutoffs.
    const ageMsMax = this.node.settings.repairLagMs / 2
    await this.writer.stamp(cells, deadlineMs, { ageMsMax, isOneWrite: false })
    return cells
  }

  /**
   * Writes the result of `stampedCells` as one mutation, under the stamps that the cells have.
   * @throws CassioError CASSIO_STAMP_OLD if repair cutoffs refuse the stamps.
   */
  async writeStamped(
    cells: readonly Buffer[],
    level: ConsistencyCode,
    deadlineMs: number,
  ): Promise<void> {
    if (cells.length === 0) return
    await this.writer.mutate(this.writer.partitionOfCell(cells[0]!), cells, level, deadlineMs)
  }

  /**
   * Copies live cells of rows into a table, as dated cells with new stamps. They keep their
   * timestamps, and the call may be repeated. The cells of one partition may have up to 4 MiB.
   * @param table Undefined for the cells' own table.
   */
  async writeAsDated(
    cells: readonly Buffer[],
    table: TableId | undefined,
    level: ConsistencyCode,
    deadlineMs: number,
  ): Promise<void> {
    const { writer } = this
    const dated = cells.map((cell) => datedCell(cell, table))
    const mutations = writer.mutationsOf(dated)
    await writer.stampAnew(dated, deadlineMs)
    await writer.writeAll(mutations, level, deadlineMs)
  }

  /** Call it about once a second. */
  tick(nowMs: number): void {
    this.batches.tick(nowMs)
  }

  close(): Promise<void> {
    return this.batches.close()
  }

  private writeCells(
    cells: readonly Buffer[],
    writes: readonly RowWrite[],
    type: WriteType,
    execution: Execution,
  ): Promise<void> {
    const { writer } = this
    const { deadlineMs } = execution
    const level = consistencyOf(execution.level)
    const span = this.node.transport.tracing?.spanOf(execution)
    if (span !== undefined) for (const cell of cells) span.carry(cell)
    if (cells.length === 1) {
      checkSize(cells)
      return writer.writeOne(writer.partitionOfCell(cells[0]!), cells, level, deadlineMs)
    }
    const mutations = writer.mutationsOf(cells)
    writer.checkReplicas(mutations, level)
    const writing =
      type === 'BATCH' && mutations.size > 1
        ? this.batches.write(writes, mutations, level, execution)
        : writer.writeAll(mutations, level, deadlineMs)
    if (writes.every(({ table }) => table === writes[0]!.table)) return writing
    return writing.catch((error: unknown) => this.writeAgain(writes, type, execution, error))
  }

  /**
   * Repeats a batch after `TRUNCATE` has replaced one of its tables. Its statements cannot begin
   * again, because they would add items to the other tables' lists twice. These writes keep their
   * timestamps and entries.
   */
  private async writeAgain(
    writes: readonly RowWrite[],
    type: WriteType,
    execution: Execution,
    error: unknown,
  ): Promise<void> {
    const schema = this.schema()
    const moved = writes.map((write) => {
      const { keyspace, name, number, columns } = write.table
      const present = schema.isDead(number) && schema.keyspaces.get(keyspace)?.tables.get(name)
      // Only `TRUNCATE` keeps the numbers of the columns.
      if (!present || present.columns[0]!.number !== columns[0]!.number) return write
      return { ...write, table: { ...write.table, number: present.number } }
    })
    if (moved.every((write, at) => write === writes[at])) throw error
    execution.work?.reset()
    await this.write(moved, type, execution).catch((second: unknown) => {
      const isUntouched = error instanceof CassioError && error.applied === 'none'
      throw isUntouched ? second : error
    })
  }

  private async readPage<Read extends PartitionRead | TokenRead>(
    reader: (source: TableSource, read: Read, options: PageOptions) => Promise<RowPage>,
    read: Read,
    execution: Execution,
  ): Promise<RowPage> {
    const wallMs = execution.ttlClockMs ?? execution.wallMs
    const source = this.sourceFor(execution)
    const options = { wallMs, limits: this.limits }
    const page = await reader(source, read, options)
    return this.checked(source, read.table, page)
  }

  private sourceFor(execution: Execution): ReplicaSource {
    const span = this.node.transport.tracing?.spanOf(execution.origin ?? execution)
    const level = consistencyOf(execution.level)
    return new ReplicaSource(this.sources, level, execution.deadlineMs, execution.memory, span)
  }

  /** @param whole The page of `wholePartition`. If it is incomplete, the general reader goes on. */
  private finishRow(
    source: ReplicaSource,
    table: Table,
    partitionKey: Buffer,
    wallMs: number,
    whole: CellPage,
  ): OnlyRow | Promise<OnlyRow> {
    if (whole.isComplete) {
      return this.checked(source, table, mergeOnlyRow(table, partitionKey, whole.cells, wallMs))
    }
    const read = { ...ONLY_ROW, table, partitionKey }
    const reading = readPartitionPage(source, read, { wallMs, limits: this.limits }, whole)
    return reading.then((page) => this.checked(source, table, onlyRowOf(page)))
  }

  private checked<Page extends RowPage | OnlyRow>(
    source: ReplicaSource,
    table: TableId,
    page: Page,
  ): Page {
    const { partition } = source
    // From here on, the plan counts what it keeps of the page.
    source.charge(-source.chargedBytes)
    // The cells and the answer take a buffer each.
    if (page.bytes >= LARGE_PAGE_BYTES) this.usage?.noteShortLivedBuffers?.(2 * page.bytes)
    // The sweep may have removed the deletes of a dead table, and not yet the rows that they hide.
    if (this.sources.isRetired(table.number)) throw tableGoneError()
    if (page.hiddenCells >= MANY_HIDDEN_CELLS) this.onHiddenCells(partition, page.hiddenCells)
    return page
  }
}
