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
  invariant,
  STAMP_BYTES,
  STAMP_MS_MAX,
  stampMs,
} from '@cassiopeia/protocol'
import { tableName } from '../file-names'
import { syncFile } from '../file-operations'
import { isReference, locationOf } from '../values/reference'
import type { ValueFileId } from '../values/value-file-id'
import type { BlockBuilder } from './block-builder'
import { BlockCompressor } from './block-compressor'
import { KeyFilter } from './bloom-filter'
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
} from './format'
import { encodeLocator } from './locator'
import type { NumberList } from './number-list'
import { OutputBuffer } from './output-buffer'
import { copyKey, type Position } from './position'
import type { TableIndexBuilder } from './table-index'
import { type TableInfo, TableKind, type TableSettings } from './table-info'
import { WriterMemory, type WriterTools } from './writer-memory'

/** When this much is buffered, the caller should call `drain`. */
const DRAIN_BYTES = 1024 * 1024

/**
 * Tables are synced in pieces of this size. Otherwise the next sync of the log would wait until the
 * disk has written a whole table.
 */
const SYNC_BYTES = 1024 * 1024

export interface NewTable extends TableHeader {
  readonly disk: Disk
  readonly directory: string
  readonly settings: TableSettings
}

/**
 * Writes one table, cell by cell in order. `BlockBuilder` encodes the blocks, and `OutputBuffer`
 * collects them for the disk. At the end follow the index, from `TableIndexBuilder`, and a
 * `KeyFilter`, or for the delete log a locator.
 *
 * Errors are the disk's own. After one only `abandon` may be called. A failed sync rejects with an
 * error of code 'ESYNC', whose cause is the disk's error: then it is unknown what the disk holds.
 */
export class TableWriter {
  cells = 0
  private readonly builder: BlockBuilder
  private readonly compressor: BlockCompressor
  private readonly index: TableIndexBuilder
  private readonly output: OutputBuffer
  private readonly hashes: NumberList
  private readonly blockCells: NumberList
  private readonly expiries: NumberList
  private readonly settings: TableSettings
  private readonly seed: number
  /** Offset at which the current block will begin. */
  private offset: number
  /** This many bytes of the file have been synced. */
  private syncedBytes = 0
  private cellBytes = 0
  /** Bytes of whole cells in each value file. */
  private readonly uses = new Map<ValueFileId, number>()
  private first: Position | undefined
  private lastPartition = 0
  private readonly minStamp = Buffer.alloc(STAMP_BYTES, 0xff)
  private readonly maxStamp = Buffer.alloc(STAMP_BYTES)
  /** Milliseconds of the two stamps. */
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
    this.index = tools.index
    this.hashes = tools.hashes
    this.blockCells = tools.blockCells
    this.expiries = tools.expiries
    this.output = new OutputBuffer(memory.chunks)
    const header = encodeHeader(table)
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

  /** Bytes of the file so far, without the filter or locator and the index. */
  get bytes(): number {
    return this.offset + this.builder.cellBytes
  }

  /** Whether so much is buffered that the caller should call `drain` before the next cell. */
  get wantsDrain(): boolean {
    return this.output.finishedBytes >= DRAIN_BYTES
  }

  /**
   * Adds a copy of the cell of `size` bytes at `cell[at]`. It must be valid, and above all earlier
   * cells by partition, then by key.
   *
   * @param hash `keyHash` of its key.
   */
  add(partition: number, hash: number, cell: Buffer, at: number, size: number): void {
    const { builder } = this
    const keyAt = at + CELL_HEADER_BYTES
    const keyEnd = keyAt + cellKeyLength(cell, at)
    if (this.cells === 0) this.begin(partition, cell, keyAt, keyEnd)
    // The separator is the shortest prefix of the key that is above the previous key; empty in a
    // new partition.
    let separatorEnd = keyAt
    if (partition !== this.lastPartition) {
      if (partition < this.lastPartition) this.refuseOrder()
    } else if (this.cells > 0) {
      separatorEnd += this.sharedBytes(cell, keyAt, keyEnd) + 1
    }
    if (!builder.fits(size)) this.cut()
    if (builder.cells === 0) this.index.add(this.offset, partition, cell, keyAt, separatorEnd)
    builder.add(partition, hash, cell, at, size)
    this.note(hash, cell, at)
    this.lastPartition = partition
    this.cellBytes += isReference(cell, at) ? this.noteUse(cell, at) : size
    this.cells += 1
  }

  /**
   * Writes finished blocks. Wait for the promise before the next call; cells may be added
   * meanwhile.
   */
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
    const dataEnd = this.offset
    const filterBytes = this.pushFilter()
    const indexAt = this.offset
    const last = this.last()
    this.pushBlock(BlockKind.index, [this.index.encode(dataEnd, first, last)])
    const layout: TableLayout = {
      seed: this.seed,
      filterAt: dataEnd,
      filterBytes,
      indexAt,
      indexBytes: this.offset - indexAt,
    }
    const facts = {
      number: this.table.number,
      kind: this.table.kind,
      bytes: this.offset + FOOTER_BYTES,
      blocks: this.index.blocks,
      cells: this.cells,
      cellBytes: this.cellBytes,
      minStamp: this.minStamp,
      maxStamp: this.maxStamp,
      halfExpiredMs: halfExpired(this.expiries.view(), this.cells),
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
    const info = { ...facts, first, last, footerCrc: footerCrc(footer) }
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
    // For most stamps the milliseconds show that they are neither the smallest nor the largest.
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
    if ((cellFlags(cell, at) & CellFlag.expires) !== 0) this.expiries.push(cellExpiryMs(cell, at))
    if (this.settings.filterBitsPerKey > 0) this.hashes.push(hash)
  }

  /** Counts the whole cell to which a reference refers. @returns its size. */
  private noteUse(reference: Buffer, at: number): number {
    const { file, bytes } = locationOf(reference, at)
    this.uses.set(file, (this.uses.get(file) ?? 0) + bytes)
    return bytes
  }

  /** Ends the block. Its cells stay readable in the builder until the next `add`. */
  private cut(): void {
    const { builder } = this
    const payload = builder.payload.subarray(0, builder.finish())
    this.pushBlock(BlockKind.data, [payload], builder.cells)
    this.blockCells.push(builder.cells)
    builder.clear()
  }

  /**
   * Writes the filter or locator.
   * @returns the size of its frame; 0 when the settings want none.
   */
  private pushFilter(): number {
    const { filterBitsPerKey } = this.settings
    if (filterBitsPerKey === 0) return 0
    const locator = this.locator()
    if (locator !== undefined) return this.pushBlock(BlockKind.locator, [locator])
    const filter = KeyFilter.sized(this.cells, filterBitsPerKey)
    for (const hash of this.hashes.view()) filter.add(hash)
    return this.pushBlock(BlockKind.filter, filter.encode())
  }

  private locator(): Buffer | undefined {
    if (this.table.kind !== TableKind.tombstones) return undefined
    return encodeLocator(this.hashes.view(), this.blockCells.view())
  }

  /** @returns the size of the frame. */
  private pushBlock(kind: BlockKind, payload: readonly Buffer[], cells = 0): number {
    const payloadBytes = payload.reduce((sum, part) => sum + part.length, 0)
    const compressed = kind === BlockKind.data ? this.compressor.compress(payload[0]!) : undefined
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

/**
 * The time at which at least half of `cells` cells will have expired; 0 for never. Sorts
 * `expiries`.
 */
function halfExpired(expiries: Float64Array, cells: number): number {
  const half = Math.ceil(cells / 2)
  return expiries.length < half ? 0 : expiries.sort()[half - 1]!
}
