import { compareKeyOf } from '@cassiopeia/protocol'
import type { SkippingCursor } from '../../merge/cell-cursor'
import { BlockReader } from '../../table/block'
import type { BlockCache } from '../../table/block-cache'
import { corruption } from '../../table/damage'
import type { Position } from '../../table/position'
import { ReadAhead } from '../../table/read-ahead'
import { OpenedBlock } from '../../table/table-file'
import type { BlockIndex } from '../../table/table-index'
import { isLocalTable } from '../../table/table-info'
import type { InlineReads } from '../read/inline-reads'
import type { LiveTable, SortedRun } from '../versions/version'
import { Outlined, ScanIndex } from './scan-index'
import type { ScanSpan } from './scan-span'
import type { TimeSlice } from './time-slice'

const NO_MEMORY: Buffer = Buffer.alloc(0)
/** The most to read at a time. This much takes about 20 µs from the page cache. */
const READ_AHEAD_BYTES_MAX = 64 * 1024
/** If a seek skips at most this many blocks, the cursor reads ahead instead of block by block. */
const HOP_BLOCKS_MAX = 16
/** A scan counts its work in visited cells. Reading a block counts as this many. */
const READ_WORK = 10
/** Inflating this many bytes costs as much as visiting a cell. */
const INFLATED_BYTES_PER_WORK = 256

/**
 * Walks over the cells of a `ScanSpan` (a key range in some partitions) in the tables of a run. The
 * store's cache is used for indexes, and for blocks that the cursor seeks. Consecutive blocks are
 * read ahead without the cache, so that a long scan does not evict everything else.
 *
 * The *goal* is the position at which the next cell is sought. The cursor repeats these steps until
 * a cell is in the span or something must be loaded:
 *
 * 1. Choose the table. Skip partitions that were dropped from the table, or that have no keys of
 *    the span according to the table's outlines (Bloom filters of key prefixes).
 * 2. Find the block with the goal, by the table's index.
 * 3. Open the block, from the read-ahead memory, the cache or the file.
 * 4. Seek the goal in the block.
 *
 * `skipTo`, `advance` and `load` throw CASSIO_CORRUPT with the field `table`, and the disk's own
 * errors. If the constructor's `isSkipped` returns true for the error, the cursor continues after
 * the damage instead.
 */
export class RunCursor implements SkippingCursor {
  ended = true
  private readonly reader = new BlockReader()
  private readonly opened = new OpenedBlock()
  private readonly readAhead = new ReadAhead(READ_AHEAD_BYTES_MAX)
  /** The current table, which is retained. */
  private live: LiveTable | undefined
  private tableNumber = 0
  /** The first position that counts, if a merge has moved the table's earlier cells elsewhere. */
  private floor: Position | undefined
  private readonly indexes: ScanIndex
  /** Set when the search needs an asynchronous read-ahead: the index that locates the blocks. */
  private aheadBy: BlockIndex | undefined
  /** The current block; -1 until the index was searched. */
  private block = -1
  /** The block that is open in `reader`; -1 if no block of this table is open. */
  private openedBlock = -1
  /** Whether `reader` refers to the cache's memory, which other reads may overwrite. */
  private isBorrowed = false
  /** Whether the cursor is reading sequentially, and so will need the following blocks too. */
  private walks = false
  /** The block of this table that the last seek has opened; -1 if there is none. */
  private soughtBlock = -1
  /** The goal's partition and key: the cursor looks for the first cell at or above them. */
  private goal = 0
  private goalKey = NO_MEMORY
  /** Whether the goal must still be sought in `block`. */
  private seeks = true
  /** The partition in which the cursor has already passed the span's lower bound. */
  private entered = -1
  /** The blocks in the read-ahead memory: from `chunkFrom` to below `chunkTo`. */
  private chunk = NO_MEMORY
  private chunkFrom = 0
  private chunkTo = 0
  /** Memory for a copy of a cached block. */
  private copy = NO_MEMORY

  constructor(
    private readonly run: SortedRun,
    private readonly span: ScanSpan,
    private readonly cache: BlockCache,
    private readonly inlineReads: InlineReads,
    private readonly slice: TimeSlice,
    private readonly isSkipped?: (error: unknown) => boolean,
  ) {
    this.indexes = new ScanIndex(span)
  }

  get buffer(): Buffer {
    return this.reader.bytes
  }

  get at(): number {
    return this.reader.at
  }

  get partition(): number {
    return this.reader.partition
  }

  /** The number of the table with the current cell. */
  get table(): number {
    return this.live?.entry.info.number ?? 0
  }

  skipTo(partition: number, key: Buffer): boolean {
    this.seek(partition, key)
    return this.arrive()
  }

  advance(): boolean {
    if (!this.reader.next()) {
      this.walks = true
      this.enterNextBlock()
    } else if (this.isWanted()) return true
    return this.arrive()
  }

  async load(): Promise<void> {
    while (!this.arrive()) {
      if (this.slice.isOver) await this.slice.next()
      else if (this.aheadBy !== undefined) await this.readChunk(this.aheadBy)
      else if (await this.loadPieces()) return
    }
  }

  async close(): Promise<void> {
    this.ended = true
    this.leave()
    this.chunk = NO_MEMORY
    this.copy = NO_MEMORY
    this.readAhead.free()
  }

  /** Sets the goal: the next cell must be at or above this position. */
  private seek(partition: number, key: Buffer): void {
    this.goal = partition
    this.goalKey = key
    this.seeks = true
    this.block = -1
    this.walks = false
    const { tables } = this.run
    let number = this.tableNumber
    while (number < tables.length && isBelow(tables[number]!.entry.info.last, partition, key)) {
      number += 1
    }
    if (this.live === undefined || number !== this.tableNumber) this.enter(number)
  }

  /** Moves to the next cell in the span. @returns false when something must be loaded first. */
  private arrive(): boolean {
    this.aheadBy = undefined
    this.ended = !this.findIntact()
    if (!this.ended) this.copyBlock()
    else if (this.isBorrowed) this.openedBlock = -1
    return !this.ended || this.live === undefined
  }

  /**
   * Loads what the search lacks, asynchronously. The search resumes in the load's callback, before
   * other reads can evict the loaded piece.
   * @returns whether the cursor has reached a wanted cell or the end.
   */
  private loadPieces(): Promise<boolean> {
    return new Promise((resolve, reject) => {
      const onLoaded = (error: Error | undefined): void => {
        try {
          this.slice.check()
          if (error !== undefined) reject(error)
          else if (this.arrive()) resolve(true)
          else if (this.slice.isOver || this.aheadBy !== undefined) resolve(false)
          else this.live!.table.load({ onLoaded })
        } catch (damage) {
          reject(damage)
        }
      }
      this.live!.table.load({ onLoaded })
    })
  }

  /** Like `find`, and skips damage if the scan asks for that. */
  private findIntact(): boolean {
    for (;;) {
      try {
        return this.find()
      } catch (error) {
        this.skipDamage(error)
      }
    }
  }

  /** Moves to the first block after the damage, or rethrows `error` if it may not be skipped. */
  private skipDamage(error: unknown): void {
    if (this.isSkipped?.(error) !== true) throw error
    this.block = this.indexes.blockAfterDamage(this.block, this.goal, this.goalKey)
    this.seeks = false
    this.openedBlock = -1
    this.isBorrowed = false
  }

  /** Runs steps 1 to 4. @returns whether the cursor has reached a cell in the span. */
  private find(): boolean {
    const { slice, indexes } = this
    while (this.live !== undefined && !slice.isOver) {
      slice.spend(1)
      const { block, live } = this
      if (block < 0) {
        if (!this.findGoal() && !this.loadInPlace()) return false
      } else if (block >= live.entry.info.blocks) this.enter(this.tableNumber + 1)
      else if (this.seeks || !this.skipIfUnwanted(indexes.partitionOf(block))) {
        const index = indexes.of(block)
        if (index === undefined) {
          if (!this.loadInPlace()) return false
        } else if (!this.openBlock(index)) return false
        // If the block has no cell from the goal on, all cells of later blocks are above the goal.
        else if (this.seeks && !this.reader.seekFrom(this.goal, this.goalKey)) this.enterNextBlock()
        else if (this.isWanted()) return true
      }
    }
    return false
  }

  /**
   * Finds the block with the goal. If the goal's partition has no wanted cells, advances the goal.
   * @returns false when something must be loaded first.
   */
  private findGoal(): boolean {
    const { floor, indexes } = this
    if (floor !== undefined && !isBelow(floor, this.goal, this.goalKey)) {
      this.goal = floor.partition
      this.goalKey = floor.key
    }
    const partition = Math.max(this.goal, this.live!.entry.info.first.partition)
    if (this.skipIfUnwanted(partition)) return true
    const key = partition === this.goal ? this.goalKey : this.span.lower
    const outlined = indexes.outlined(partition, key)
    if (outlined === Outlined.absent) this.skipPartition(partition)
    else if (outlined === Outlined.absentInTable) this.enter(this.tableNumber + 1)
    else if (outlined === Outlined.load) return false
    else this.block = indexes.find(this.goal, this.goalKey)
    return outlined !== Outlined.maybe || this.block >= 0
  }

  /** Loads what the table lacks, synchronously. @returns false if such reads are slow now. */
  private loadInPlace(): boolean {
    if (!this.inlineReads.isQuick) return false
    // The load may evict the open block, and the next goal may lie in that block too.
    this.copyBlock()
    const { table } = this.live!
    this.inlineReads.time(() => table.loadSync())
    this.slice.spend(READ_WORK)
    return true
  }

  /** Whether the cell is in the span. If not, moves the goal to the next possible position. */
  private isWanted(): boolean {
    const { reader, span } = this
    const { bytes, at, partition } = reader
    const { lower, upper } = span
    if (partition !== this.entered) {
      if (this.skipIfHidden(partition)) return false
      const next = span.next(partition)
      if (next !== partition || compareKeyOf(bytes, at, lower) < 0) {
        this.seekIn(next)
        return false
      }
      this.entered = partition
    }
    if (upper === undefined || compareKeyOf(bytes, at, upper) < 0) return true
    this.seekIn(span.next(partition + 1))
    return false
  }

  /** Skips a partition before its index or block is read: damage there must not fail the scan. */
  private skipIfUnwanted(partition: number): boolean {
    const next = this.span.next(partition)
    if (next === partition) return this.skipIfHidden(partition)
    this.seekIn(next)
    return true
  }

  /**
   * Skips a partition that was dropped from this table; the next table may still have cells of it.
   * Does not read the skipped cells, which may be damaged.
   */
  private skipIfHidden(partition: number): boolean {
    if (!this.live!.hidden?.has(partition)) return false
    this.skipPartition(partition)
    return true
  }

  private skipPartition(partition: number): void {
    if (partition >= this.live!.entry.info.last.partition) this.enter(this.tableNumber + 1)
    else this.seekIn(this.span.next(partition + 1))
  }

  /** @param partition Negative when no wanted partition is left. */
  private seekIn(partition: number): void {
    if (partition < 0) this.enter(this.run.tables.length)
    else this.seek(partition, this.span.lower)
  }

  private enter(number: number): void {
    this.leave()
    this.tableNumber = number
    const live = this.run.tables[number]
    this.live = live && this.isBeyond(live) ? undefined : live
    this.entered = -1
    if (this.live === undefined) return
    this.live.table.retain()
    this.indexes.enter(this.live.table)
    const { after } = this.live.entry
    this.floor = after && { partition: after.partition, key: keyAfter(after.key) }
    this.seeks = true
    this.block = -1
  }

  /** Whether the table begins after the span. Damage in it must then not fail the scan. */
  private isBeyond({ entry }: LiveTable): boolean {
    const { span } = this
    const { first } = entry.info
    if (isLocalTable(entry) && span.next(first.partition) < 0) return true
    return span.upper !== undefined && !isBelow(first, span.last, span.upper)
  }

  private enterNextBlock(): void {
    this.seeks = false
    this.block += 1
  }

  private leave(): void {
    const { live } = this
    this.live = undefined
    this.indexes.enter(undefined)
    this.openedBlock = -1
    this.soughtBlock = -1
    this.chunkFrom = 0
    this.chunkTo = 0
    this.readAhead.restart()
    live?.table.release()
  }

  /** Whether the current block is only a few blocks after the last block that was sought. */
  private get hops(): boolean {
    const { block, soughtBlock } = this
    return soughtBlock >= 0 && block > soughtBlock && block - soughtBlock <= HOP_BLOCKS_MAX
  }

  /**
   * Opens the block in `reader`, at its first cell.
   * @returns false when it must be loaded first.
   */
  private openBlock(index: BlockIndex): boolean {
    const { block } = this
    if (block === this.openedBlock) return true
    if (block >= this.chunkFrom && block < this.chunkTo && this.chunkFrom >= index.firstBlock) {
      this.openFromChunk(index)
      return true
    }
    const { table } = this.live!
    const follows = this.walks && block === this.openedBlock + 1 && this.openedBlock >= 0
    let entry = table.cachedBlock(block, index)
    if (entry < 0) {
      this.slice.spend(READ_WORK)
      const isAhead = follows || this.hops
      if (!isAhead) this.readAhead.restart()
      if (!this.inlineReads.isQuick) {
        if (this.walks || this.hops) this.aheadBy = index
        return false
      }
      if (isAhead) {
        this.inlineReads.time(() => this.readChunkNow(index))
        this.openFromChunk(index)
        return true
      }
      while (entry < 0) {
        this.inlineReads.time(() => table.loadSync())
        entry = table.cachedBlock(block, index)
      }
    }
    this.openFromCache(entry)
    return true
  }

  private openFromCache(entry: number): void {
    const { buffers, bases, lengths } = this.cache
    this.reader.open(buffers[entry]!, bases[entry]!, lengths[entry]!)
    this.isBorrowed = true
    this.openedBlock = this.block
    if (!this.walks) this.soughtBlock = this.block
  }

  /**
   * Copies the open block out of the cache, which may overwrite it. This is done only before a
   * load, or once a wanted cell is found; most sought blocks have no such cell.
   */
  private copyBlock(): void {
    if (!this.isBorrowed) return
    const { length } = this.reader
    if (this.copy.length < length) this.copy = Buffer.allocUnsafeSlow(length)
    this.reader.moveTo(this.copy)
    this.isBorrowed = false
  }

  private openFromChunk(index: BlockIndex): void {
    const { block, opened } = this
    const offset = index.offset(block)
    const from = offset - index.offset(this.chunkFrom)
    const to = from + index.frameBytes(block)
    const fault = opened.open(this.chunk, from, to, this.live!.table.source.seed, offset)
    if (fault !== undefined) throw this.damaged(offset, to - from, fault)
    if (opened.bytes !== this.chunk) this.slice.spend(opened.length / INFLATED_BYTES_PER_WORK)
    this.reader.open(opened.bytes, opened.base, opened.length)
    this.isBorrowed = false
    this.openedBlock = block
    if (this.walks) return
    this.soughtBlock = block
    // Later scans will seek the same blocks, so cache this one, but not the blocks in between.
    this.live!.table.keepBlock(block, opened)
  }

  private readChunkNow(index: BlockIndex): void {
    const { file } = this.live!.table.source
    const at = index.offset(this.block)
    const to = this.beginChunk(index)
    this.endChunk(at, to, file.readSync(this.chunk, at))
  }

  private async readChunk(index: BlockIndex): Promise<void> {
    const { file } = this.live!.table.source
    const at = index.offset(this.block)
    const to = this.beginChunk(index)
    const filled = await file.read(this.chunk, at)
    try {
      this.endChunk(at, to, filled)
    } catch (error) {
      this.skipDamage(error)
    }
  }

  /** Takes memory for the blocks from `block` on. @returns the first block after them. */
  private beginChunk(index: BlockIndex): number {
    const { block, readAhead } = this
    const at = index.offset(block)
    let to = block + 1
    while (to < index.endBlock && index.offset(to + 1) - at <= readAhead.wantedBytes) to += 1
    // The reader's block may lie in this memory.
    this.openedBlock = -1
    this.chunkTo = this.chunkFrom
    this.chunk = readAhead.take(index.offset(to) - at)
    return to
  }

  private endChunk(at: number, to: number, filled: number): void {
    const missing = this.chunk.length - filled
    if (missing > 0) throw this.damaged(at + filled, missing, 'the file ends early')
    this.chunkFrom = this.block
    this.chunkTo = to
  }

  private damaged(at: number, bytes: number, what: string): Error {
    const { path, info } = this.live!.table
    return corruption(path, { table: info.number, at, bytes, what })
  }
}

function isBelow(position: Position, partition: number, key: Buffer): boolean {
  const byPartition = position.partition - partition
  return (byPartition || Buffer.compare(position.key, key)) < 0
}

/** The smallest key above `key`. */
export function keyAfter(key: Buffer): Buffer {
  return Buffer.concat([key, Buffer.alloc(1)])
}
