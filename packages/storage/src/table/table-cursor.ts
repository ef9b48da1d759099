import type { Disk, DiskFile } from '@cassiopeia/env'
import type { TableRef } from '../jobs/job'
import type { CellCursor } from '../merge/cell-cursor'
import { BlockReader } from './block'
import { corruption } from './damage'
import type { TableLayout } from './format'
import { PartitionSet } from './partition-set'
import { comparePositions, type Position } from './position'
import { ReadAhead } from './read-ahead'
import { OpenedBlock, openTableFile } from './table-file'
import type { BlockIndex } from './table-index'
import { TableSections } from './table-sections'

const NO_CHUNK = Buffer.alloc(0)
/** Sorts before all keys. */
const NO_KEY = Buffer.alloc(0)

/** The cursor's open file, with its layout and index. */
interface Source {
  readonly file: DiskFile
  readonly layout: TableLayout
  readonly sections: TableSections
}

/**
 * Walks over the cells of one table in order, through its own file handle. The cursor reads several
 * blocks at a time, a *chunk*, whose size `ReadAhead` chooses. It verifies a block only when it
 * enters the block, so all cells before a damaged block are still returned.
 *
 * In this cursor, CASSIO_CORRUPT may also come from `advance`, not only from `seek` and `load`.
 */
export class TableCursor implements CellCursor {
  ended = true
  private readonly reader = new BlockReader()
  private readonly opened = new OpenedBlock()
  private source: Source | undefined
  private closed = false
  /** The index of the current section (a group of blocks); undefined until one is read. */
  private index: BlockIndex | undefined
  private section = -1
  /** The current block, and the blocks in `chunk`: from `chunkFrom` to below `chunkTo`. */
  private block = 0
  private chunk: Buffer = NO_CHUNK
  private chunkFrom = 0
  private chunkTo = 0
  private readonly hidden: PartitionSet | undefined

  /**
   * @param ref The cursor skips cells up to and including `ref.after`, and cells of *hidden*
   * partitions, the dropped partitions in `ref.hidden`. In format 2 it also skips *old* blocks,
   * which have no stamp above `ref.aboveMs`.
   * @param readAhead Must not be used by others until the cursor is closed.
   */
  constructor(
    private readonly disk: Disk,
    private readonly path: string,
    private readonly ref: TableRef,
    private readonly readAhead: ReadAhead = new ReadAhead(),
  ) {
    this.hidden = PartitionSet.of(ref.hidden)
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

  async seek(after: Position | undefined): Promise<void> {
    await this.seekCell(after)
    await this.leaveHidden()
  }

  advance(): boolean {
    return this.reader.next() ? !this.isHidden : this.enterNext()
  }

  async load(): Promise<void> {
    // If the cursor stopped at a hidden partition, not at a block's end, `leaveHidden` moves on.
    if (!this.isHidden) await this.loadFrom(this.block + 1)
    await this.leaveHidden()
  }

  async close(): Promise<void> {
    this.closed = true
    this.ended = true
    this.chunk = NO_CHUNK
    this.chunkTo = this.chunkFrom
    const { source } = this
    this.source = undefined
    await source?.file.close()
  }

  /**
   * Whether the current cell is in a hidden partition. Only `load` or `seek` moves on from there.
   */
  private get isHidden(): boolean {
    return !this.ended && this.hidden?.has(this.reader.partition) === true
  }

  /** Seeks the next partition, instead of reading the hidden cells: these may be damaged. */
  private async leaveHidden(): Promise<void> {
    while (this.isHidden) await this.seekCell({ partition: this.reader.partition, key: NO_KEY })
  }

  /** Returns `from`, or the start of the next visible partition if `from` is in a hidden one. */
  private pastHidden(from: Position | undefined): Position | undefined {
    const { hidden, ref } = this
    let partition = Math.max(from?.partition ?? 0, ref.info.first.partition)
    if (!hidden?.has(partition)) return from
    while (hidden.has(partition)) partition += 1
    return { partition, key: NO_KEY }
  }

  private async seekCell(after: Position | undefined): Promise<void> {
    const { sections } = await this.open()
    const from = this.pastHidden(later(after, this.ref.after))
    this.ended = from !== undefined && comparePositions(from, this.ref.info.last) >= 0
    if (this.ended) return
    const { partition, key } = from ?? { partition: 0, key: NO_KEY }
    const section = sections.find({ partition, key })
    if (this.isOldSection(section)) return this.loadSectionsFrom(section + 1)
    const index = await this.readSection(section)
    const block = Math.max(0, index.find(partition, key, 0, key.length))
    if (this.isOld(block)) return this.loadFrom(block + 1)
    if (block < this.chunkFrom || block >= this.chunkTo) {
      // The first read keeps the read-ahead size, because it may continue another cursor's walk.
      if (this.chunkTo > 0) this.readAhead.restart()
      await this.readChunk(block)
    }
    this.enter(block)
    // By the index, the first cell above `from` is in this block or begins the next block.
    if (from !== undefined && !this.reader.seekAbove(partition, key) && !this.enterNext()) {
      await this.loadFrom(block + 1)
    }
  }

  /** Moves to the first wanted block from `first` on. `first` may be the section's `endBlock`. */
  private async loadFrom(first: number): Promise<void> {
    const index = this.index!
    let block = first
    while (block < index.endBlock && this.isOld(block)) block += 1
    if (block === index.endBlock) return this.loadSectionsFrom(this.section + 1)
    const partition = index.partitionOf(block)
    if (this.hidden?.has(partition)) return this.seekCell({ partition, key: NO_KEY })
    await this.readChunk(block)
    this.enter(block)
  }

  private async loadSectionsFrom(first: number): Promise<void> {
    const { sections } = this.source!
    let section = first
    while (section < sections.count && this.isOldSection(section)) section += 1
    this.ended = section === sections.count
    if (this.ended) return
    const partition = sections.top!.sections.partitionOf(section)
    if (this.hidden?.has(partition)) return this.seekCell({ partition, key: NO_KEY })
    await this.loadFrom((await this.readSection(section)).firstBlock)
  }

  private async readSection(section: number): Promise<BlockIndex> {
    if (section === this.section) return this.index!
    const { sections } = this.source!
    const index = await sections.read(section)
    const { at, bytes } = sections.indexFrame(section)
    if (typeof index === 'string') throw this.damaged(at, bytes, index)
    this.index = index
    this.section = section
    this.chunkFrom = this.chunkTo
    return index
  }

  /** Whether all stamps in a block of the current section are too low to be wanted. */
  private isOld(block: number): boolean {
    const { aboveMs } = this.ref
    return aboveMs !== undefined && (this.index!.timesOf?.(block).newestMs ?? Infinity) <= aboveMs
  }

  private isOldSection(section: number): boolean {
    const { aboveMs } = this.ref
    const { top } = this.source!.sections
    return aboveMs !== undefined && top !== undefined && top.timesOf(section).newestMs <= aboveMs
  }

  /** Enters the next block. @returns false if that block must be read first, or is hidden. */
  private enterNext(): boolean {
    const next = this.block + 1
    if (next === this.ref.info.blocks) {
      this.ended = true
      return true
    }
    if (next >= this.chunkTo || this.hidden?.has(this.index!.partitionOf(next))) return false
    this.enter(next)
    return true
  }

  /** Moves to the first cell of a block in the chunk. */
  private enter(block: number): void {
    const { layout } = this.source!
    const index = this.index!
    const offset = index.offset(block)
    const from = offset - index.offset(this.chunkFrom)
    const to = from + index.frameBytes(block)
    const fault = this.opened.open(this.chunk, from, to, layout.seed, offset)
    if (fault !== undefined) throw this.damaged(offset, to - from, fault)
    this.block = block
    this.reader.open(this.opened.bytes, this.opened.base, this.opened.length)
  }

  private async readChunk(from: number): Promise<void> {
    const { file } = this.source!
    const index = this.index!
    const at = index.offset(from)
    const wanted = this.readAhead.wantedBytes
    let to = from + 1
    while (to < index.endBlock && index.offset(to + 1) - at <= wanted && !this.isOld(to)) to += 1
    const bytes = index.offset(to) - at
    this.chunkTo = this.chunkFrom
    this.chunk = this.readAhead.take(bytes)
    const filled = await file.read(this.chunk, at)
    if (filled < bytes) throw this.damaged(at + filled, bytes - filled, 'the file ends early')
    this.chunkFrom = from
    this.chunkTo = to
  }

  private async open(): Promise<Source> {
    if (this.source !== undefined) return this.source
    if (this.closed) throw new Error(`the cursor over ${this.path} is closed`)
    const { info } = this.ref
    const { file, layout, damage } = await openTableFile(this.disk, this.path, info)
    if (damage !== undefined) throw corruption(this.path, damage)
    try {
      const sections = await TableSections.open(file, layout)
      if (typeof sections === 'string') {
        throw this.damaged(layout.indexAt, layout.indexBytes, sections)
      }
      this.source = { file, layout, sections }
      return this.source
    } catch (error) {
      await file.close()
      throw error
    }
  }

  private damaged(at: number, bytes: number, what: string): Error {
    return corruption(this.path, { table: this.ref.info.number, at, bytes, what })
  }
}

function later(a: Position | undefined, b: Position | undefined): Position | undefined {
  if (a === undefined || b === undefined) return a ?? b
  return comparePositions(a, b) < 0 ? b : a
}
