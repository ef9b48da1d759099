import type { DiskFile } from '@cassiopeia/env'
import { BlockKind, FRAME_HEADER_BYTES, type TableLayout } from './format'
import { IndexPiece } from './index-piece'
import type { Position } from './position'
import { openTopIndex, pieceFault, readFrame, readIndex } from './table-file'
import type { BlockIndex, TableIndex } from './table-index'
import { TopIndex } from './top-index'

/** A part of a table's file. */
export interface FilePiece {
  readonly at: number
  readonly bytes: number
}

/**
 * Reads a table's index without the cache, one *section* (a group of blocks) at a time. A table of
 * format 1 counts as a single section. Errors are the disk's own.
 */
export class TableSections {
  /** The top index, which lists the sections. Undefined in format 1. */
  readonly top: TopIndex | undefined

  private constructor(
    private readonly file: DiskFile,
    private readonly layout: TableLayout,
    private readonly meta: TableIndex | TopIndex,
  ) {
    this.top = meta instanceof TopIndex ? meta : undefined
  }

  /** Reads the whole index (format 1) or the top index. On damage, returns its description. */
  static async open(file: DiskFile, layout: TableLayout): Promise<TableSections | string> {
    const meta =
      layout.version === 1
        ? await readIndex(file, layout)
        : openTopIndex(await readFrame(file, layout.indexAt, layout.indexBytes), layout)
    return typeof meta === 'string' ? meta : new TableSections(file, layout, meta)
  }

  get count(): number {
    return this.top?.sections.endBlock ?? 1
  }

  /** The only section that may hold a position; 0 if the position is below the first one. */
  find({ partition, key }: Position): number {
    return Math.max(0, this.top?.sections.find(partition, key, 0, key.length) ?? 0)
  }

  /** Where the section's index lies in the file. */
  indexFrame(section: number): FilePiece {
    const { top, layout } = this
    if (top === undefined) return { at: layout.indexAt, bytes: layout.indexBytes }
    return { at: top.indexAt(section), bytes: top.indexBytes(section) }
  }

  /** @returns the index of a section's blocks, or a description of the damage in that index. */
  async read(section: number): Promise<BlockIndex | string> {
    const { meta } = this
    if (!(meta instanceof TopIndex)) return meta
    const { at, bytes } = this.indexFrame(section)
    const frame = await readFrame(this.file, at, bytes)
    const fault = pieceFault(frame, this.layout.seed, at, BlockKind.index)
    return fault ?? new IndexPiece().open(frame, FRAME_HEADER_BYTES, meta.firstBlock(section))
  }
}
