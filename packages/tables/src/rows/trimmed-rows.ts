import {
  BEFORE,
  BEHIND,
  keyBehindPile,
  keyWithin,
  placeEndOf,
  RowTrimmer,
  trimmedPrefixBytes,
} from '@cassiopeia/cql'
import { ConcurrencyLimit, type Ports } from '@cassiopeia/env'
import type { SlicePage, SliceRange } from '@cassiopeia/kv'
import { CELL_HEADER_BYTES, cellKey, copyOf, KeyMap, unpackCells } from '@cassiopeia/protocol'
import type { CellStore, RangePage } from '@cassiopeia/storage'
import type { SourceContext } from './replica-source'

/** This many rows are loaded at a time, and each may take an equal share of the memory. */
const LOADS_MAX = 2
/** While this many rows are loaded or wait for that, further rows are not trimmed. */
const PENDING_MAX = 64
/** A step of a load takes a few milliseconds. */
const STEP = Object.freeze({ cellsMax: 512, bytesMax: 1024 * 1024, withTombstones: true })
/** Reading this many bytes takes about as long as merging a cell. */
const BYTES_PER_CELL = 512
/** A row that was too large is loaded again only after this time. */
const RETRY_MS = 60_000
/** The memory of an empty `Row`. */
const ROW_BYTES = 1_024

export interface TrimmedRowsParts {
  readonly store: Pick<CellStore, 'readRange'>
  readonly usage?: Ports['usage']
  readonly nowMs: () => number
  /** A time on the wall clock that has certainly passed. */
  readonly passedMs: () => number
  /** Returns the partition's version in the cluster map. */
  readonly versionOf: (partition: number) => number
  /** Shares the turns of the event loop with the node's other readers. */
  readonly turns: Pick<SourceContext, 'count' | 'pause'>
  readonly trimmedBytesMax: number
}

interface Row {
  /** All keys of the row begin with it. In latin1. */
  readonly prefix: string
  readonly partition: number
  /** Under another version, the store may have dropped the partition and missed its writes. */
  version: number | undefined
  isPending: boolean
  /** Set by a load that has succeeded. */
  trimmer?: RowTrimmer | undefined
  /** During the load: the cells that were written since its last step. */
  written?: Buffer[] | undefined
  retryMs: number
  /** Its share of `TrimmedRows.bytes`. */
  bytes: number
}

/**
 * Keeps a replica's bloated rows in memory, in trimmed form (see `row-trimmer.ts`).
 *
 * 1. The first request for a row *loads* it from the store. The load goes on if its readers time
 *    out. If the cells fill the memory before those that hide them arrive, it takes a second pass.
 * 2. The row then follows the store's writes, until rows that were read later need its memory.
 *
 * Rejected: storing the trimmed cells. Without a proof, the write that hides an entry may exist on
 * this replica alone, and repair could spread the loss of the entry without that write.
 */
export class TrimmedRows {
  private readonly byPrefix = new KeyMap<Row>()
  /** The rows that are not pending, from the least recently read one. */
  private readonly loaded = new Set<Row>()
  private readonly countByPartition = new Map<number, number>()
  private readonly loads = new ConcurrencyLimit(LOADS_MAX)
  /** The readers of pending rows. They check their deadlines after each step of any load. */
  private readonly waiting: (() => void)[] = []
  private bytes = 0

  constructor(private readonly parts: TrimmedRowsParts) {}

  get isEmpty(): boolean {
    return this.byPrefix.size === 0
  }

  /**
   * Returns a page that shows some moment during the call; undefined if the row cannot be trimmed.
   * @param pace May end the wait by an error.
   */
  async page(
    partition: number,
    range: SliceRange,
    bytesMax: number,
    pace: (cells: number) => Promise<void>,
  ): Promise<SlicePage | undefined> {
    const length = trimmedPrefixBytes(range.rankBelow)
    const prefix = range.lower.toString('latin1', 0, length)
    if (range.isReverse || range.upper.toString('latin1', 0, length) !== prefix) return undefined
    const row = this.rowAt(partition, prefix)
    while (row?.isPending) {
      await new Promise<void>((resolve) => this.waiting.push(resolve))
      await pace(0)
    }
    if (row?.trimmer === undefined) return undefined
    row.trimmer.compact(this.passedSeconds)
    if (this.loaded.delete(row)) {
      this.loaded.add(row)
      this.resize(row, row.trimmer.bytes)
    }
    return row.trimmer.page(range, length, bytesMax)
  }

  hasRowsIn(partition: number): boolean {
    return this.countByPartition.has(partition)
  }

  /**
   * Must be called with each colocated cell that becomes visible where `hasRowsIn`. Never throws.
   */
  onWritten(cell: Buffer): void {
    const row = this.byPrefix.get(cell.toString('latin1', CELL_HEADER_BYTES, placeEndOf(cell)))
    row?.written?.push(copyOf(cell, 0, cell.length))
    if (row?.trimmer === undefined) return
    const { trimmer } = row
    try {
      trimmer.addWritten(cell)
    } catch {
      // Readers get the stored cell, and report its unknown format.
      trimmer.isInDoubt = true
    }
    if (trimmer.isInDoubt) {
      row.trimmer = undefined
      this.forget(row)
    } else this.resize(row, trimmer.bytes)
  }

  /** Marks the partition's rows for reloading, because cells have arrived without `onWritten`. */
  outdate(partition: number): void {
    for (const row of this.byPrefix.values()) {
      if (row.partition === partition) row.version = undefined
    }
  }

  private get passedSeconds(): number {
    return Math.floor(this.parts.passedMs() / 1_000)
  }

  private rowAt(partition: number, prefix: string): Row | undefined {
    const { byPrefix, countByPartition, parts } = this
    const version = parts.versionOf(partition)
    const known = byPrefix.get(prefix)
    if (known?.version === version && parts.nowMs() < known.retryMs) return known
    if (known?.isPending || byPrefix.size - this.loaded.size >= PENDING_MAX) return undefined
    if (known !== undefined) this.forget(known)
    const retryMs = Number.POSITIVE_INFINITY
    const row: Row = { prefix, partition, version, isPending: true, retryMs, bytes: 0 }
    byPrefix.set(prefix, row)
    countByPartition.set(partition, (countByPartition.get(partition) ?? 0) + 1)
    void this.loads.run(() => this.load(row))
    return row
  }

  private async load(row: Row): Promise<void> {
    const trimmer = new RowTrimmer(this.passedSeconds)
    row.written = []
    try {
      const fits = (await this.pass(row, trimmer, true)) || (await this.pass(row, trimmer, false))
      for (const cell of row.written) trimmer.addWritten(cell)
      if (fits && !trimmer.isInDoubt) row.trimmer = trimmer
      else row.retryMs = fits ? 0 : this.parts.nowMs() + RETRY_MS
    } catch {
      // The readers go on with the stored cells, and so get the error themselves.
      row.retryMs = 0
    }
    row.written = undefined
    row.isPending = false
    this.loaded.add(row)
    this.resize(row, row.trimmer?.bytes ?? 0)
    this.wake()
  }

  /** Adds all stored cells. @returns whether the trimmer has had the memory to keep them. */
  private async pass(row: Row, trimmer: RowTrimmer, mayDrop: boolean): Promise<boolean> {
    const { turns, trimmedBytesMax } = this.parts
    const bytesMax = trimmedBytesMax / LOADS_MAX
    // A compaction must free a quarter of the memory, so that it is rarely needed.
    const isCrowded = () => trimmer.bytes > (bytesMax * 3) / 4
    const prefix = Buffer.from(row.prefix, 'latin1')
    const upper = keyWithin(prefix, BEHIND)
    let lower = keyWithin(prefix, BEFORE)
    let latest: Buffer[] = []
    let hasAll = true
    for (;;) {
      const { cells, isComplete } = await this.step(row.partition, lower, upper)
      for (const cell of cells) trimmer.add(cell)
      for (const cell of row.written!.splice(0)) trimmer.addWritten(cell)
      if (hasAll && trimmer.bytes > bytesMax) {
        trimmer.compact(this.passedSeconds)
        hasAll = !isCrowded()
      }
      if (!hasAll) trimmer.dropCells()
      if (isComplete || (!hasAll && (!mayDrop || isCrowded()))) return hasAll
      this.resize(row, trimmer.bytes)
      latest = [...latest, ...cells].slice(-2)
      lower = keyBehindPile(latest, latest.at(-1)!) ?? keyWithin(cellKey(latest.at(-1)!, 0), 0)
      this.wake()
      while (turns.pause !== undefined) await turns.pause
    }
  }

  private step(partition: number, lower: Buffer, upper: Buffer): Promise<SlicePage> {
    const { store, turns, usage } = this.parts
    return new Promise((resolve, reject) => {
      const onRange = (_: number, { cells, bytes, count, isComplete }: RangePage) => {
        turns.count(count + Math.floor(bytes / BYTES_PER_CELL))
        // The stored values, the page and its copy take a buffer each.
        usage?.noteShortLivedBuffers?.(3 * bytes)
        resolve({ cells: unpackCells(copyOf(cells, 0, bytes)), isComplete })
      }
      const onRangeFailed = (_: number, error: Error) => reject(error)
      store.readRange({ partition, lower, upper, ...STEP }, { onRange, onRangeFailed }, 0)
    })
  }

  private wake(): void {
    for (const resolve of this.waiting.splice(0)) resolve()
  }

  /** Counts a row's memory, and evicts the rows that no longer fit. */
  private resize(row: Row, trimmerBytes: number): void {
    const bytes = ROW_BYTES + row.prefix.length + trimmerBytes
    this.bytes += bytes - row.bytes
    row.bytes = bytes
    for (const oldest of this.loaded) {
      if (this.bytes <= this.parts.trimmedBytesMax) break
      this.forget(oldest)
    }
  }

  private forget(row: Row): void {
    const count = this.countByPartition.get(row.partition)! - 1
    if (count === 0) this.countByPartition.delete(row.partition)
    else this.countByPartition.set(row.partition, count)
    this.bytes -= row.bytes
    this.loaded.delete(row)
    this.byPrefix.delete(row.prefix)
  }
}
