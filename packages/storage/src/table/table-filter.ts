import type { Disk } from '@cassiopeia/env'
import { type KeyFilter, pieceFilter } from './filters/bloom-filter'
import { LOCATOR_PROBES, scaled } from './filters/filter-pieces'
import { mixHash } from './filters/locator'
import { BlockKind, FRAME_HEADER_BYTES } from './format'
import type { Position } from './position'
import { openTableFile, pieceFault, readFilter, readFrame } from './table-file'
import type { TableInfo } from './table-info'
import { TableSections } from './table-sections'
import { Hashed, type TopIndex } from './top-index'

/**
 * The Bloom filter of a data table, for a job that looks up many keys in rising order. In format 2,
 * each section (group of blocks) has its own filter pieces, and only one section's are loaded.
 * Where the filter is missing or damaged, `has` returns true. Methods throw only the disk's errors.
 */
export class TableFilter {
  /** Keys at or above this position need another call of `reach`. Undefined: no key does. */
  until: Position | undefined
  private whole: KeyFilter | undefined
  private top: TopIndex | undefined
  /** The frames of the current section's filter pieces; undefined where a piece is damaged. */
  private frames: (Buffer | undefined)[] = []
  private probes = 0

  constructor(
    private readonly disk: Disk,
    private readonly path: string,
    private readonly info: TableInfo,
  ) {}

  /** Loads what `has` needs for keys from `position` on. The file is open only during the call. */
  async reach(position: Position): Promise<void> {
    const { disk, path, info } = this
    this.until = undefined
    this.frames = []
    if (info.format === undefined) {
      this.whole = await readFilter(disk, path, info)
      return
    }
    const { file, layout } = await openTableFile(disk, path, info)
    if (file === undefined) return
    try {
      const sections = this.top === undefined ? await TableSections.open(file, layout) : undefined
      if (typeof sections === 'string') return
      this.top ??= sections!.top!
      const { top } = this
      const { partition, key } = position
      const section = Math.max(0, top.sections.find(partition, key, 0, key.length))
      if (section + 1 < top.sections.endBlock) this.until = top.sections.separatorOf(section + 1)
      this.probes = top.probes(section, Hashed.filter)
      if (this.probes === LOCATOR_PROBES) return
      const at = top.pieceAt(section, Hashed.filter, 0)
      const size = top.pieceBytes(section, Hashed.filter)
      const bytes = await readFrame(file, at, size * top.pieces(section, Hashed.filter))
      for (let from = 0; from < bytes.length; from += size) {
        const frame = bytes.subarray(from, from + size)
        const fault = pieceFault(frame, layout.seed, at + from, BlockKind.filter)
        this.frames.push(fault === undefined ? frame : undefined)
      }
    } finally {
      await file.close()
    }
  }

  /** Returns false when the table certainly lacks the key with this hash. */
  has(hash: number): boolean {
    if (this.whole !== undefined) return this.whole.has(hash)
    const mixed = mixHash(hash)
    const frame = this.frames[scaled(mixed, this.frames.length)]
    if (frame === undefined) return true
    const length = frame.length - FRAME_HEADER_BYTES
    return pieceFilter.has(frame, FRAME_HEADER_BYTES, length, this.probes, mixed)
  }
}
