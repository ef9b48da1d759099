import { commonPrefix } from '../../memtable/key-bytes'
import { Beginnings } from '../../table/filters/beginnings'
import { outlineHash } from '../../table/filters/outline'
import { IndexPiece } from '../../table/index-piece'
import { Find, type Table } from '../../table/table'
import type { BlockIndex, TableIndex } from '../../table/table-index'
import { TopIndex } from '../../table/top-index'
import type { ScanSpan } from './scan-span'

/** What a table's outline (a Bloom filter of key prefixes) says about a scan's span of keys. */
export const Outlined = Object.freeze({
  maybe: 0,
  /** This table has no keys of the span in that partition. */
  absent: 1,
  /** This table has no keys of the span in any partition. */
  absentInTable: 2,
  /** The table must load something first. */
  load: 3,
})
export type Outlined = (typeof Outlined)[keyof typeof Outlined]

/** An outline is probed with at most this many key prefixes (*beginnings*), longest first. */
const BEGINNINGS_ASKED = 3
/** With more partitions per block, reading a table is cheaper than probing its outlines. */
const PARTITIONS_PER_BLOCK_MAX = 128
const NO_MEMORY: Buffer = Buffer.alloc(0)
const NO_BEGINNINGS: Int32Array = new Int32Array(0)

/**
 * A scan's view of the index and the outlines of one table at a time. It holds on to the index, so
 * that other reads cannot evict the index from the cache. In table format 1, it holds the whole
 * index. In format 2, a table is split into sections, each with its own piece of the index. Then
 * this class holds the top index, which lists the sections, and a copy of one piece.
 *
 * When a method says that something must be loaded, call `loadSync` or `load` of the table. Methods
 * throw CASSIO_CORRUPT for a damaged index.
 */
export class ScanIndex {
  private table: Table | undefined
  private meta: TableIndex | TopIndex | undefined
  private readonly piece = new IndexPiece()
  private memory = NO_MEMORY
  /** The section that `piece` belongs to; -1 if `piece` holds nothing of this table. */
  private section = -1
  /** The hashes of the beginnings that all keys of the span share; undefined until needed. */
  private beginnings: Int32Array | undefined
  private isOutside = false
  /** The partition that was probed last, and how many beginnings its outline has confirmed. */
  private asked = -1
  private confirmed = 0

  constructor(private readonly span: ScanSpan) {}

  enter(table: Table | undefined): void {
    this.table = table
    this.meta = undefined
    this.section = -1
    this.beginnings = undefined
    this.asked = -1
  }

  /** The only block that may hold this key, at least 0; -1 when something must be loaded. */
  find(partition: number, key: Buffer): number {
    const meta = this.metaNow()
    const index =
      meta instanceof TopIndex
        ? this.pieceOf(meta, Math.max(0, meta.sections.find(partition, key, 0, key.length)))
        : meta
    return index === undefined ? -1 : Math.max(0, index.find(partition, key, 0, key.length))
  }

  /** The index or index piece that describes `block`; undefined when something must be loaded. */
  of(block: number): BlockIndex | undefined {
    const meta = this.metaNow()
    if (!(meta instanceof TopIndex)) return meta
    const { piece } = this
    if (this.section >= 0 && block >= piece.firstBlock && block < piece.endBlock) return piece
    return this.pieceOf(meta, meta.sectionOf(block))
  }

  /**
   * The partition of the first cell of `block`, which must directly follow the last block used.
   * Loads nothing, because the next index piece may be damaged and belong to dropped partitions.
   */
  partitionOf(block: number): number {
    const meta = this.meta!
    if (!(meta instanceof TopIndex)) return meta.partitionOf(block)
    const section = meta.sectionOf(block)
    const isFirst = meta.firstBlock(section) === block
    return isFirst ? meta.sections.partitionOf(section) : this.piece.partitionOf(block)
  }

  /**
   * Returns the first block after the damage; Infinity if the table has no such block.
   * @param block The block that could not be read, or -1 if the damage was met while searching the
   * index for `partition` and `key`.
   */
  blockAfterDamage(block: number, partition: number, key: Buffer): number {
    const { meta } = this
    if (!(meta instanceof TopIndex)) {
      return meta === undefined || block < 0 ? Number.POSITIVE_INFINITY : block + 1
    }
    const { sections } = meta
    const section =
      block < 0 ? Math.max(0, sections.find(partition, key, 0, key.length)) : meta.sectionOf(block)
    if (block >= 0 && section === this.section) return block + 1
    return section + 1 < sections.endBlock ? meta.firstBlock(section + 1) : Number.POSITIVE_INFINITY
  }

  /**
   * Whether the table may have keys of the span from `key` on in `partition`. The partition must
   * not be below the table's first partition.
   */
  outlined(partition: number, key: Buffer): Outlined {
    const { span } = this
    if (!span.isBounded || this.table!.info.format === undefined) return Outlined.maybe
    const top = this.metaNow() as TopIndex | undefined
    if (top === undefined) return Outlined.load
    this.beginnings ??= this.prepare(top)
    if (this.isOutside) return Outlined.absentInTable
    if (this.beginnings.length === 0) return Outlined.maybe
    const { sections } = top
    const section = sections.find(partition, key, 0, key.length)
    const next = section + 1
    // If the next section begins within the span, the table very likely has keys of the span.
    if (next < sections.endBlock && sections.partitionOf(next) === partition) {
      const upper = span.upper!
      if (sections.find(partition, upper, 0, upper.length) !== section) return Outlined.maybe
    }
    return this.ask(top, section, partition, this.beginnings)
  }

  private ask(top: TopIndex, section: number, partition: number, all: Int32Array): Outlined {
    // Keep the count across loads. Else outlines could evict each other from the cache for ever.
    if (partition !== this.asked) this.confirmed = 0
    this.asked = partition
    const depth = Math.min(all.length, top.outlineDepth(section))
    for (; this.confirmed < Math.min(depth, BEGINNINGS_ASKED); this.confirmed += 1) {
      const hash = outlineHash(all[depth - 1 - this.confirmed]!, partition)
      const found = this.table!.findInOutline(top, section, hash)
      if (found < 0) return found === Find.load ? Outlined.load : Outlined.absent
    }
    return Outlined.maybe
  }

  private prepare({ lowestKey, highestKey, rules }: TopIndex): Int32Array {
    const { lower, upper } = this.span
    const { first, last, blocks } = this.table!.info
    this.isOutside =
      highestKey.compare(lower) < 0 || (upper !== undefined && lowestKey.compare(upper) >= 0)
    const isSparse = last.partition - first.partition > blocks * PARTITIONS_PER_BLOCK_MAX
    if (this.isOutside || isSparse) return NO_BEGINNINGS
    return new Beginnings(rules).ofPrefix(commonPrefix(lower, upper))
  }

  private metaNow(): TableIndex | TopIndex | undefined {
    this.meta ??= this.table!.cachedIndex()
    return this.meta
  }

  private pieceOf(top: TopIndex, section: number): IndexPiece | undefined {
    if (section === this.section) return this.piece
    const payload = this.table!.cachedIndexPiece(top, section)
    if (payload === undefined) return undefined
    if (this.memory.length < payload.length)
      this.memory = Buffer.allocUnsafeSlow(payload.length * 2)
    this.memory.set(payload)
    this.section = section
    return this.piece.open(this.memory, 0, top.firstBlock(section))
  }
}
