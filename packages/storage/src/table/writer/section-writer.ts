import { compareBytes } from '../../memtable/key-bytes'
import type { CellTimes } from '../cell-times'
import { pieceFilter } from '../filters/bloom-filter'
import {
  emptyBloom,
  FILTER_PIECE_BYTES,
  locatorPieces,
  NO_PIECES,
  type Pieces,
} from '../filters/filter-pieces'
import { mixHash } from '../filters/locator'
import { OutlineBuilder } from '../filters/outline'
import { BlockKind, pieceKind } from '../format'
import { IndexPieceBuilder } from '../index-piece'
import { copyKey, type Position } from '../position'
import { TableKind, type TableSettings } from '../table-info'
import { TopIndexBuilder } from '../top-index'
import type { WriterTools } from './writer-memory'

const PROBES_MAX = 16

/** Appends frames to the table's file. `offset` is where the next frame will begin. */
export interface FrameOutput {
  readonly offset: number
  /** Appends a frame. @returns its size. */
  pushFrame(kind: BlockKind, payload: readonly Buffer[]): number
}

/**
 * Writes everything in a table of format 2 except the data blocks. Blocks are grouped into
 * *sections*, each with an index of at most about one block. When a section ends, its index, filter
 * and *outline* (filter of key prefixes) are written. Only its top-index entry stays in memory.
 */
export class SectionWriter {
  private readonly index = new IndexPieceBuilder()
  private readonly top = new TopIndexBuilder()
  private readonly outline: OutlineBuilder | undefined
  private readonly pieceBytes: number
  /** The number of the current section's first block. */
  private firstBlock = 0
  private lowestKey: Buffer | undefined
  private highestKey: Buffer = Buffer.alloc(0)

  /** @param tools `TableWriter` collects key hashes and cell counts here for each section. */
  constructor(
    private readonly output: FrameOutput,
    private readonly kind: TableKind,
    private readonly settings: TableSettings,
    private readonly tools: Pick<WriterTools, 'hashes' | 'blockCells'>,
  ) {
    const { beginnings = [], filterBitsPerKey } = settings
    const hasOutlines = beginnings.length > 0 && filterBitsPerKey > 0
    this.outline = hasOutlines ? new OutlineBuilder(beginnings) : undefined
    this.pieceBytes = settings.pieceBytes ?? settings.blockBytes
  }

  /** Begins a block. `key[from..to)` is the key of the block's entry in the index. */
  beginBlock(partition: number, key: Buffer, from: number, to: number): void {
    const { index, output } = this
    // A section has at least two blocks, so that long keys do not all end up in the top index.
    if (index.blocks > 1 && index.bytesWith(key, from, to) > this.pieceBytes) this.endSection()
    if (index.blocks === 0) this.top.sections.add(output.offset, partition, key, from, to)
    index.add(output.offset, partition, key, from, to)
  }

  /** Adds a key whose first `shared` bytes equal those of the previous key in its partition. */
  addKey(partition: number, key: Buffer, from: number, to: number, shared: number): void {
    this.outline?.add(partition, key, from, to, shared)
  }

  /** Notes a partition's first or last key, in order to find the table's lowest and highest key. */
  addBound(key: Buffer, from: number, to: number): void {
    const { lowestKey: lowest, highestKey: highest } = this
    if (lowest === undefined || compareBytes(key, from, to, lowest, 0, lowest.length) < 0) {
      this.lowestKey = copyKey(key, from, to)
    }
    if (compareBytes(key, from, to, highest, 0, highest.length) > 0) {
      this.highestKey = copyKey(key, from, to)
    }
  }

  endBlock(times: CellTimes): void {
    this.index.endBlock(times)
  }

  /** Ends the last section and writes the top index. @returns the offset of the top index. */
  finish(first: Position, last: Position): number {
    this.addBound(last.key, 0, last.key.length)
    this.endSection()
    const { lowestKey = first.key, highestKey, output } = this
    const end = output.offset
    const rules = this.settings.beginnings ?? []
    const payload = this.top.encode({ end, first, last, lowestKey, highestKey, rules })
    output.pushFrame(BlockKind.topIndex, payload)
    return end
  }

  private endSection(): void {
    const { index, output, firstBlock, tools } = this
    const indexAt = output.offset
    const indexBytes = output.pushFrame(BlockKind.index, [index.encode(indexAt)])
    const filter = this.filter()
    if (filter !== undefined) this.pushPieces(pieceKind(filter.probes), filter)
    const outline = this.outline?.finish(this.settings.filterBitsPerKey, this.pieceBytes)
    if (outline !== undefined) this.pushPieces(BlockKind.outline, outline)
    this.top.endSection({
      firstBlock,
      indexAt,
      indexBytes,
      filter: filter ?? NO_PIECES,
      outline: outline ?? NO_PIECES,
      depth: outline?.depth ?? 0,
      times: index.times,
    })
    this.firstBlock += index.blocks
    index.clear()
    tools.hashes.clear()
    tools.blockCells.clear()
  }

  /** The section's Bloom filter, or for tombstones a locator (hash table); undefined if off. */
  private filter(): Pieces | undefined {
    const { filterBitsPerKey } = this.settings
    if (filterBitsPerKey === 0) return undefined
    const hashes = this.tools.hashes.view()
    if (this.kind === TableKind.tombstones) {
      const locator = locatorPieces(hashes, this.tools.blockCells.view())
      if (locator !== undefined) return locator
    }
    const probes = Math.min(PROBES_MAX, Math.max(1, Math.floor(filterBitsPerKey * Math.LN2)))
    const bloom = emptyBloom(hashes.length * filterBitsPerKey, probes, FILTER_PIECE_BYTES)
    pieceFilter.addAll(bloom, mixAll(hashes), hashes.length)
    return bloom
  }

  private pushPieces(kind: BlockKind, { bytes, pieceBytes }: Pieces): void {
    for (let at = 0; at < bytes.length; at += pieceBytes) {
      this.output.pushFrame(kind, [bytes.subarray(at, at + pieceBytes)])
    }
  }
}

function mixAll(hashes: Float64Array): Int32Array {
  const mixed = new Int32Array(hashes.length)
  for (let i = 0; i < hashes.length; i += 1) mixed[i] = mixHash(hashes[i]!)
  return mixed
}
