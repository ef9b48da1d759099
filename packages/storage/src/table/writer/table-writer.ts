import type { Disk, DiskFile } from '@cassiopeia/env'
import {
  CassioError,
  CELL_HEADER_BYTES,
  CELL_STAMP_AT,
  CellFlag,
  cellExpiryMs,
  cellFlags,
  cellKeyLength,
  compareStamps,
  EXPIRY_MS_MAX,
  invariant,
  isTombstone,
  STAMP_BYTES,
  STAMP_MS_MAX,
  stampMs,
} from '@cassiopeia/protocol'
import { tableName } from '../../file-names'
import { syncFile } from '../../file-operations'
import type { NumberList } from '../../number-list'
import { isReference, locationOf } from '../../values/reference'
import type { ValueFileId } from '../../values/value-file-id'
import { TimesSeen } from '../cell-times'
import {
  BlockKind,
  Codec,
  encodeFooter,
  encodeHeader,
  FOOTER_BYTES,
  FRAME_HEADER_BYTES,
  footerCrc,
  headerSeed,
  sealFrame,
  TABLE_BYTES_MAX,
  type TableHeader,
  type TableLayout,
} from '../format'
import { copyKey, type Position } from '../position'
import { type TableInfo, TableKind, type TableSettings } from '../table-info'
import type { BlockBuilder } from './block-builder'
import { BlockCompressor } from './block-compressor'
import { OutputBuffer } from './output-buffer'
import { type FrameOutput, SectionWriter } from './section-writer'
import { WriterMemory, type WriterTools } from './writer-memory'

/** When this much is buffered, the caller should call `drain`. */
const DRAIN_BYTES = 1024 * 1024

/**
 * The file is synced each time this many bytes were written. Otherwise unsynced bytes would pile
 * up, and the next sync of the commit log would wait until the disk has written a whole table.
 */
const SYNC_BYTES = 1024 * 1024

/**
 * The expiry of values of this size also counts by their bytes. Otherwise many small cells that
 * stay would keep a few large ones on the disk long after these have expired.
 */
const LARGE_VALUE_BYTES = 1024

export interface NewTable extends TableHeader {
  readonly disk: Disk
  readonly directory: string
  readonly settings: TableSettings
}

/**
 * Writes one table, cell by cell in order. `BlockBuilder` encodes the blocks, and `OutputBuffer`
 * collects them for the disk. `SectionWriter` writes pieces of the index and filters between the
 * blocks. The table has format 2.
 *
 * Methods throw the disk's own errors, after which only `abandon` may be called. A failed sync
 * rejects with an error whose `code` is 'ESYNC' and whose `cause` is the disk's error. After that
 * it is unknown what the disk holds.
 */
export class TableWriter implements FrameOutput {
  cells = 0
  /** Offset at which the next frame will begin. */
  offset: number
  private blocks = 0
  private readonly sections: SectionWriter
  /** The times of the current block's cells. */
  private readonly times = new TimesSeen()
  private readonly builder: BlockBuilder
  private readonly compressor: BlockCompressor
  private readonly output: OutputBuffer
  private readonly hashes: NumberList
  private readonly blockCells: NumberList
  private readonly expiries: NumberList
  private readonly settings: TableSettings
  private readonly seed: number
  /** This many bytes of the file have been synced. */
  private syncedBytes = 0
  private cellBytes = 0
  /** For each value file, the total size of the cells that this table refers to there. */
  private readonly uses = new Map<ValueFileId, number>()
  /** The bytes of large values, by the second in which they expire. */
  private readonly expiringBytes = new Map<number, number>()
  private first: Position | undefined
  private lastPartition = 0
  private readonly minStamp = Buffer.alloc(STAMP_BYTES, 0xff)
  private readonly maxStamp = Buffer.alloc(STAMP_BYTES)
  /** The times of `minStamp` and `maxStamp`. */
  private minMs = STAMP_MS_MAX
  private maxMs = 0

  private constructor(
    private readonly table: NewTable,
    private readonly path: string,
    private readonly file: DiskFile,
    private readonly memory: WriterMemory,
    private readonly tools: WriterTools,
  ) {
    this.settings = table.settings
    this.builder = tools.builder
    this.compressor = new BlockCompressor(table.settings.compression)
    this.hashes = tools.hashes
    this.blockCells = tools.blockCells
    this.expiries = tools.expiries
    this.output = new OutputBuffer(memory.chunks)
    this.sections = new SectionWriter(this, table.kind, table.settings, tools)
    const header = encodeHeader(table, 2)
    this.seed = headerSeed(header)
    this.output.push(header)
    this.offset = header.length
  }

  /**
   * Creates the table's file, which must not exist.
   * @param memory Shared with earlier and later writers that have the same settings.
   */
  static async create(
    table: NewTable,
    memory: WriterMemory = new WriterMemory(table.settings.blockBytes),
  ): Promise<TableWriter> {
    const { disk, directory, number } = table
    const path = `${directory}/${tableName(number)}`
    const file = await disk.open(path, 'create')
    const tools = memory.take()
    return new TableWriter(table, path, file, memory, tools)
  }

  /** Bytes of the file so far, without the filters and indexes that are still to come. */
  get bytes(): number {
    return this.offset + this.builder.cellBytes
  }

  /** Whether so much is buffered that the caller should call `drain` before the next cell. */
  get wantsDrain(): boolean {
    return this.output.finishedBytes >= DRAIN_BYTES
  }

  /**
   * Adds a copy of the cell of `size` bytes at `cell[at]`. The cell must be valid, and must sort
   * after all earlier cells, by partition and then by key.
   *
   * @param hash `keyHash` of its key.
   */
  add(partition: number, hash: number, cell: Buffer, at: number, size: number): void {
    const { builder, sections } = this
    const keyAt = at + CELL_HEADER_BYTES
    const keyEnd = keyAt + cellKeyLength(cell, at)
    if (this.cells === 0) this.begin(partition, cell, keyAt, keyEnd)
    // The separator is a block's key in the index: the shortest prefix of the block's first key
    // that sorts after the previous key. It is empty if the block begins a new partition.
    let separatorEnd = keyAt
    if (partition !== this.lastPartition) {
      if (partition < this.lastPartition) this.refuseOrder()
      this.noteBounds(cell, keyAt, keyEnd)
    } else if (this.cells > 0) {
      separatorEnd += this.sharedBytes(cell, keyAt, keyEnd) + 1
    }
    if (!builder.fits(size)) this.cut()
    if (builder.cells === 0) sections.beginBlock(partition, cell, keyAt, separatorEnd)
    sections.addKey(partition, cell, keyAt, keyEnd, Math.max(0, separatorEnd - keyAt - 1))
    builder.add(partition, hash, cell, at, size)
    this.note(hash, cell, at)
    this.lastPartition = partition
    const wholeBytes = isReference(cell, at) ? this.noteUse(cell, at) : size
    const valueBytes = wholeBytes - (keyEnd - at)
    const isLarge = valueBytes >= LARGE_VALUE_BYTES && !isTombstone(cell, at)
    if (isLarge && (cellFlags(cell, at) & CellFlag.expires) !== 0) {
      const second = Math.ceil(cellExpiryMs(cell, at) / 1_000)
      this.expiringBytes.set(second, (this.expiringBytes.get(second) ?? 0) + valueBytes)
    }
    this.cellBytes += wholeBytes
    this.cells += 1
  }

  /** Writes finished blocks. Await it before the next `drain`; cells may be added meanwhile. */
  async drain(): Promise<void> {
    await this.output.drainTo(this.file)
    if (this.offset - this.syncedBytes < SYNC_BYTES) return
    this.syncedBytes = this.offset
    await syncFile(this.file)
  }

  /**
   * Writes the rest, syncs and closes the file. The table must have a cell. The writer cannot be
   * used afterwards. The caller must sync the directory.
   * @returns what the manifest needs to know.
   */
  async finish(): Promise<TableInfo> {
    const { first, output } = this
    invariant(first !== undefined, 'a table holds at least one cell')
    this.cut()
    const last = this.last()
    const layout = this.pushIndex(first, last)
    const facts = {
      number: this.table.number,
      kind: this.table.kind,
      bytes: this.offset + FOOTER_BYTES,
      blocks: this.blocks,
      cells: this.cells,
      cellBytes: this.cellBytes,
      minStamp: this.minStamp,
      maxStamp: this.maxStamp,
      halfExpiredMs: this.halfExpiredMs(),
    }
    invariant(
      facts.bytes <= TABLE_BYTES_MAX,
      `table ${this.table.number} fits into its 32-bit offsets`,
    )
    const footer = encodeFooter(facts, layout)
    output.push(footer)
    await output.flushTo(this.file)
    this.memory.give(this.tools)
    await syncFile(this.file)
    await this.file.close()
    const values = [...this.uses]
      .sort(([a], [b]) => a - b)
      .map(([file, bytes]) => ({ file, bytes }))
    const info: TableInfo = { ...facts, format: 2, first, last, footerCrc: footerCrc(footer) }
    return values.length === 0 ? info : { ...info, values }
  }

  /** Closes and removes the file, as far as the disk allows it. */
  async abandon(): Promise<void> {
    try {
      await this.file.close()
      await this.table.disk.unlink(this.path)
    } catch {
      // The next recovery removes the file, because the manifest does not name it.
    }
  }

  private begin(partition: number, cell: Buffer, keyAt: number, keyEnd: number): void {
    this.first = { partition, key: copyKey(cell, keyAt, keyEnd) }
    this.lastPartition = partition
    this.sections.addBound(cell, keyAt, keyEnd)
  }

  /** Offers the keys on both sides of a partition change as the table's lowest or highest key. */
  private noteBounds(cell: Buffer, keyAt: number, keyEnd: number): void {
    const { payload, lastAt } = this.builder
    const lastKeyAt = lastAt + CELL_HEADER_BYTES
    this.sections.addBound(payload, lastKeyAt, lastKeyAt + cellKeyLength(payload, lastAt))
    this.sections.addBound(cell, keyAt, keyEnd)
  }

  /** How many bytes the key shares with the previous one, which must be lower. */
  private sharedBytes(cell: Buffer, keyAt: number, keyEnd: number): number {
    const { payload, lastAt } = this.builder
    const lastKeyAt = lastAt + CELL_HEADER_BYTES
    const lastLength = cellKeyLength(payload, lastAt)
    const length = Math.min(lastLength, keyEnd - keyAt)
    let i = 0
    while (i < length && payload[lastKeyAt + i] === cell[keyAt + i]) i += 1
    const isAbove =
      i < length ? payload[lastKeyAt + i]! < cell[keyAt + i]! : lastLength < keyEnd - keyAt
    if (!isAbove) this.refuseOrder()
    return i
  }

  private refuseOrder(): never {
    throw new CassioError(
      'CASSIO_INTERNAL',
      `broken invariant: cell ${this.cells} of table ${this.table.number} is not above the one before it`,
    )
  }

  /** Collects what `TableInfo` and the filter or locator need to know about the cell. */
  private note(hash: number, cell: Buffer, at: number): void {
    // Compare whole stamps only if the milliseconds do not rule out a new minimum or maximum.
    const stampAt = at + CELL_STAMP_AT
    const ms = stampMs(cell, stampAt)
    if (ms <= this.minMs && compareStamps(cell, stampAt, this.minStamp, 0) < 0) {
      cell.copy(this.minStamp, 0, stampAt, stampAt + STAMP_BYTES)
      this.minMs = ms
    }
    if (ms >= this.maxMs && compareStamps(cell, stampAt, this.maxStamp, 0) > 0) {
      cell.copy(this.maxStamp, 0, stampAt, stampAt + STAMP_BYTES)
      this.maxMs = ms
    }
    // A tombstone in a data table stays, so its expiry must not cause merges.
    const stays = isTombstone(cell, at) && this.table.kind === TableKind.data
    const expiryMs = stays ? 0 : cellExpiryMs(cell, at)
    this.times.add(ms, expiryMs, expiryMs)
    if (!stays && (cellFlags(cell, at) & CellFlag.expires) !== 0) this.expiries.push(expiryMs)
    if (this.settings.filterBitsPerKey > 0) this.hashes.push(hash)
  }

  /** When half of the cells, or of their bytes, have expired; 0 for never. */
  private halfExpiredMs(): number {
    const byCells = this.expiries.view().sort()[Math.ceil(this.cells / 2) - 1] ?? 0
    let bytes = 0
    for (const second of Float64Array.from(this.expiringBytes.keys()).sort()) {
      bytes += this.expiringBytes.get(second)!
      if (2 * bytes >= this.cellBytes) return Math.min(second * 1_000, byCells || EXPIRY_MS_MAX)
    }
    return byCells
  }

  /** Adds the size of the referenced cell to `uses`, and returns that size. */
  private noteUse(reference: Buffer, at: number): number {
    const { file, bytes } = locationOf(reference, at)
    this.uses.set(file, (this.uses.get(file) ?? 0) + bytes)
    return bytes
  }

  /** Ends the block. Its cells stay readable in the builder until the next `add`. */
  private cut(): void {
    const { builder } = this
    const payload = builder.payload.subarray(0, builder.finish())
    this.pushFrame(BlockKind.data, [payload], builder.cells)
    this.blockCells.push(builder.cells)
    this.blocks += 1
    this.sections.endBlock(this.times)
    this.times.clear()
    builder.clear()
  }

  /** Writes all that follows the last block, except the footer. */
  private pushIndex(first: Position, last: Position): TableLayout {
    const indexAt = this.sections.finish(first, last)
    const indexBytes = this.offset - indexAt
    return { version: 2, seed: this.seed, filterAt: indexAt, filterBytes: 0, indexAt, indexBytes }
  }

  /** Appends a frame and returns its size. Public only for `SectionWriter`. */
  pushFrame(kind: BlockKind, payload: readonly Buffer[], cells = 0): number {
    const payloadBytes = payload.reduce((sum, part) => sum + part.length, 0)
    const compressed =
      kind === BlockKind.data
        ? this.compressor.compress(payload[0]!, this.lastPartition)
        : undefined
    const codec = compressed === undefined ? Codec.none : Codec.deflate
    const stored = compressed === undefined ? payload : [compressed]
    const storedBytes = compressed?.length ?? payloadBytes
    const { offset } = this
    const frame = this.output.reserve(FRAME_HEADER_BYTES + storedBytes)
    let at = FRAME_HEADER_BYTES
    for (const part of stored) at += part.copy(frame, at)
    sealFrame(frame, this.seed, { offset, payloadBytes, codec, kind, cells })
    this.offset = offset + frame.length
    return frame.length
  }

  private last(): Position {
    const { payload, lastAt } = this.builder
    const keyAt = lastAt + CELL_HEADER_BYTES
    const key = copyKey(payload, keyAt, keyAt + cellKeyLength(payload, lastAt))
    return { partition: this.lastPartition, key }
  }
}
