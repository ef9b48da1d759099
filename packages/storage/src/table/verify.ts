import type { Disk, DiskFile } from '@cassiopeia/env'
import { CELL_HEADER_BYTES, cellKeyLength, cellSize } from '@cassiopeia/protocol'
import type { TableDamage } from '../jobs/job'
import { compareBytes } from '../memtable/key-bytes'
import { type CellLocation, isReference, locationOf, storedCellFault } from '../values/reference'
import type { ValueSource } from '../values/value-source'
import { BlockReader } from './block'
import {
  BlockKind,
  FOOTER_BYTES,
  HEADER_BYTES,
  headerFault,
  pieceKind,
  type TableLayout,
} from './format'
import { OpenedBlock, openFilter, openTableFile, pieceFault, readFrame } from './table-file'
import type { BlockIndex } from './table-index'
import type { TableInfo } from './table-info'
import { TableSections } from './table-sections'
import { Hashed, type TopIndex } from './top-index'

const CHUNK_BYTES = 256 * 1024

/**
 * Reads a whole table and checks every byte: all checksums, that the blocks lie where they belong,
 * and that their cells are valid, in order and as many as the footer says. Also checks the values
 * to which the table refers.
 *
 * @param values Reads values in value files; without it these are not checked.
 * @param onBytes Called with the number of bytes read. Its promise is awaited, which limits the
 *   speed.
 * @returns all damage found.
 * @throws the disk's own errors.
 */
export async function verifyTable(
  disk: Disk,
  path: string,
  info: TableInfo,
  onBytes: (bytes: number) => Promise<void> | void,
  values?: ValueSource,
): Promise<TableDamage[]> {
  const { file, layout, damage } = await openTableFile(disk, path, info)
  if (damage !== undefined) return [damage]
  try {
    await onBytes(FOOTER_BYTES)
    const verifier = new Verifier(file, layout, info, onBytes, values)
    await verifier.run()
    return verifier.damages
  } finally {
    await file.close()
  }
}

class Verifier {
  readonly damages: TableDamage[] = []
  private readonly opened = new OpenedBlock()
  private readonly reader = new BlockReader()
  private cells = 0
  private areBlocksIntact = true
  private lastPartition = 0
  private lastKey: Buffer = Buffer.alloc(0)

  constructor(
    private readonly file: DiskFile,
    private readonly layout: TableLayout,
    private readonly info: TableInfo,
    private readonly onBytes: (bytes: number) => Promise<void> | void,
    private readonly values: ValueSource | undefined,
  ) {}

  async run(): Promise<void> {
    const { layout } = this
    const header = await this.read(0, HEADER_BYTES)
    this.note(0, HEADER_BYTES, headerFault(header, layout.seed))
    const sections = await TableSections.open(this.file, layout)
    await this.onBytes(layout.indexBytes)
    if (typeof sections === 'string') this.note(layout.indexAt, layout.indexBytes, sections)
    else await this.checkSections(sections)
    if (layout.filterBytes > 0) {
      const filter = openFilter(await this.read(layout.filterAt, layout.filterBytes), layout)
      if (typeof filter === 'string') this.note(layout.filterAt, layout.filterBytes, filter)
    }
  }

  private async checkSections(sections: TableSections): Promise<void> {
    const { top } = sections
    for (let section = 0; section < sections.count; section += 1) {
      const index = await sections.read(section)
      const { at, bytes } = sections.indexFrame(section)
      if (typeof index === 'string') {
        this.note(at, bytes, index)
        this.areBlocksIntact = false
      } else await this.checkBlocks(index)
      if (top === undefined) continue
      await this.onBytes(bytes)
      await this.checkPieces(top, section, Hashed.filter)
      await this.checkPieces(top, section, Hashed.outline)
    }
    if (this.areBlocksIntact && this.cells !== this.info.cells) {
      this.note(0, this.info.bytes, `it holds ${this.cells} cells instead of ${this.info.cells}`)
    }
  }

  private async checkPieces(top: TopIndex, section: number, part: Hashed): Promise<void> {
    const kind = part === Hashed.outline ? BlockKind.outline : pieceKind(top.probes(section, part))
    const at = top.pieceAt(section, part, 0)
    const size = top.pieceBytes(section, part)
    const chunk = await this.read(at, size * top.pieces(section, part))
    for (let from = 0; from < chunk.length; from += size) {
      const frame = chunk.subarray(from, from + size)
      this.note(at + from, size, pieceFault(frame, this.layout.seed, at + from, kind))
    }
  }

  private async checkBlocks(index: BlockIndex): Promise<void> {
    for (let from = index.firstBlock; from < index.endBlock; ) {
      const at = index.offset(from)
      let to = from + 1
      while (to < index.endBlock && index.offset(to + 1) - at <= CHUNK_BYTES) to += 1
      const chunk = await this.read(at, index.offset(to) - at)
      for (let block = from; block < to; block += 1) {
        const offset = index.offset(block)
        const bytes = index.frameBytes(block)
        const begin = offset - at
        const fault = this.blockFault(chunk, begin, begin + bytes, offset)
        this.note(offset, bytes, fault)
        if (fault !== undefined) this.areBlocksIntact = false
      }
      from = to
    }
  }

  private blockFault(chunk: Buffer, from: number, to: number, at: number): string | undefined {
    const { opened, reader } = this
    const fault = opened.open(chunk, from, to, this.layout.seed, at)
    if (fault !== undefined) return fault
    reader.open(opened.bytes, opened.base, opened.length)
    const end = opened.base + opened.length
    do {
      const found = this.cellFault(end)
      if (found !== undefined) return found
    } while (reader.next())
    return undefined
  }

  private cellFault(end: number): string | undefined {
    const { bytes, at, partition } = this.reader
    if (at + CELL_HEADER_BYTES > end) return 'a cell lies outside its block'
    const cellEnd = at + cellSize(bytes, at)
    const fault =
      cellEnd > end ? 'a cell extends beyond its block' : storedCellFault(bytes, at, cellEnd)
    if (fault !== undefined) return fault
    const keyAt = at + CELL_HEADER_BYTES
    const keyEnd = keyAt + cellKeyLength(bytes, at)
    const { lastKey, lastPartition } = this
    const isAbove =
      lastPartition === partition
        ? compareBytes(lastKey, 0, lastKey.length, bytes, keyAt, keyEnd) < 0
        : lastPartition < partition
    this.lastPartition = partition
    this.lastKey = bytes.subarray(keyAt, keyEnd)
    this.cells += 1
    if (isReference(bytes, at)) this.checkValue(locationOf(bytes, at), partition)
    return isAbove ? undefined : 'cells are out of order'
  }

  private checkValue(location: CellLocation, partition: number): void {
    const value = this.values?.read(location)
    if (typeof value !== 'string') return
    const { at, bytes } = location
    this.damages.push({ table: this.info.number, at, bytes, what: value, partition })
  }

  private async read(at: number, bytes: number): Promise<Buffer> {
    const buffer = await readFrame(this.file, at, bytes)
    await this.onBytes(bytes)
    return buffer
  }

  private note(at: number, bytes: number, what: string | undefined): void {
    if (what !== undefined) this.damages.push({ table: this.info.number, at, bytes, what })
  }
}
