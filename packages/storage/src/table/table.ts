import type { Disk, DiskFile } from '@cassiopeia/env'
import { invariant } from '@cassiopeia/protocol'
import type { TableDamage } from '../jobs/job'
import { blockTag, findCell, findInBlock } from './block'
import { type BlockCache, META_PIECE } from './block-cache'
import { corruption, QuarantinedPieces } from './damage'
import { type KeyFilter, pieceFilter } from './filters/bloom-filter'
import { LOCATOR_PROBES, locate, scaled } from './filters/filter-pieces'
import { KeyLocator, locatedBlock, locatedCell, mixHash, NO_LOCATION } from './filters/locator'
import { type PrefixFilter, prefixFilterBytes } from './filters/prefix-filter'
import { BlockKind, pieceKind, type TableLayout } from './format'
import { IndexPiece } from './index-piece'
import { comparePositions, type Position } from './position'
import { TableCursor } from './table-cursor'
import { type OpenedBlock, openFilter, openIndex, openTableFile, openTopIndex } from './table-file'
import type { BlockIndex, TableIndex } from './table-index'
import { type TableInfo, TableKind } from './table-info'
import { type LoadWaiter, NO_ENTRY, type PieceSource, pieceAt, TablePieces } from './table-pieces'
import { Hashed, type TopIndex } from './top-index'

export type { LoadWaiter } from './table-pieces'

/** What `Table.find` returns when it has no cell to return. */
export const Find = Object.freeze({
  /** The table does not hold the key. */
  absent: -1,
  /** Something must be loaded first, by `loadSync` or `load`. Then call `find` again. */
  load: -2,
  /** The block that may hold the key, or the index that names that block, is damaged. */
  damaged: -3,
})

/**
 * The cache evicts in passes (CLOCK). A *piece* of a table (a block, index or filter) survives at
 * most this many passes without a hit, or one more in a delete table. A block gains a pass with
 * each hit, so blocks that were read once are evicted before frequently read blocks.
 */
const CHANCES = 2

/**
 * A table that is open for point reads, through the store's cache. It keeps its file open, and
 * loads everything else when a lookup needs it. There are two file formats. Format 2 groups the
 * blocks into *sections*, each with its own pieces of index and filter; the *top index* lists the
 * sections. A *locator* is the hash table that delete tables have instead of a Bloom filter. An
 * *outline* is a Bloom filter of key prefixes, for scans. A lookup loads, in this order:
 *
 *   format 1:  the whole index together with the filter or locator → block
 *   format 2:  top index → piece of the filter or locator → piece of the index → block
 *
 * A damaged block loses only its own cells, and a damaged index piece the cells of its section. A
 * damaged filter, locator or outline loses none. Damage to the index of format 1, the top index or
 * the footer loses the whole table. Each damaged piece is *quarantined*: it is reported once and
 * not read again.
 *
 * `writer/` makes tables, and `filters/` has the structures that rule out keys without a read.
 */
export class Table implements PieceSource {
  /** A filter of key prefixes for format 1. It is built once scans have used this table often. */
  prefixFilter: PrefixFilter | undefined
  /** Holds the cell that `find` found. Valid until the next call into any table or the cache. */
  block: Buffer = Buffer.alloc(0)
  private file: DiskFile | undefined
  private layout: TableLayout | undefined
  private opening: Promise<void> | undefined
  /** The parts of format 1. At most one of filter and locator is defined. */
  private filter: KeyFilter | undefined
  private locator: KeyLocator | undefined
  private index: TableIndex | undefined
  /** The part of format 2 that stays in memory, and its size. */
  private top: TopIndex | undefined
  private topBytes = 0
  /** The cache entry for the parts of format 1, or for the top index. */
  private metaEntry = NO_ENTRY
  private readonly pieces: TablePieces
  private readonly piece = new IndexPiece()
  private readonly chances: number
  private users = 1
  /** The damage that makes the whole table unreadable. */
  private lost: TableDamage | undefined
  private filterLost = false
  private readonly quarantined = new QuarantinedPieces()

  /**
   * @param onDamage Called once for each damaged piece, also for those reported by `quarantine`.
   */
  constructor(
    readonly info: TableInfo,
    readonly path: string,
    private readonly disk: Disk,
    private readonly cache: BlockCache,
    private readonly onDamage: (damage: TableDamage) => void,
  ) {
    const firstChances = info.kind === TableKind.tombstones ? 1 : 0
    this.chances = CHANCES + firstChances
    this.pieces = new TablePieces(this, cache, firstChances)
  }

  /**
   * Opens the file and checks that it is the table that `info` describes. If not, the whole table
   * is quarantined. May be called again.
   * @throws the disk's own errors.
   */
  open(): Promise<void> {
    this.opening ??= this.openFile()
    return this.opening
  }

  /**
   * Looks up the cell of the key `key[from..to)`. The cell may be a tombstone or expired. The table
   * must be open.
   * @returns the cell's offset in `block`, or a negative `Find` code.
   */
  find(partition: number, hash: number, key: Buffer, from: number, to: number): number {
    let found: number
    if (this.metaEntry === NO_ENTRY) found = this.wantMeta()
    else {
      this.cache.chances[this.metaEntry] = this.chances
      found =
        this.top === undefined
          ? this.findInWhole(partition, hash, key, from, to)
          : this.findInPieces(this.top, partition, hash, key, from, to)
    }
    if (found !== Find.damaged) return found
    const { first, last } = this.info
    const position = { partition, key: key.subarray(from, to) }
    const isWithin = comparePositions(first, position) <= 0 && comparePositions(position, last) <= 0
    return isWithin ? Find.damaged : Find.absent
  }

  /**
   * Loads the piece that the last lookup found missing, and blocks the event loop meanwhile.
   * @throws the disk's own errors.
   */
  loadSync(): void {
    this.pieces.loadSync()
  }

  /**
   * Like `loadSync`, without blocking. Concurrent loads of one piece share a read. The table stays
   * open meanwhile.
   */
  load(waiter: LoadWaiter): void {
    this.pieces.load(waiter)
  }

  /**
   * Quarantines a damaged piece that a cursor or `verifyTable` has found in this table, which must
   * be open.
   */
  quarantine(damage: TableDamage): void {
    const { at, bytes } = damage
    if (!this.quarantined.add(damage)) return
    const { layout } = this
    if (layout === undefined || at + bytes > layout.indexAt) this.lost ??= damage
    else if (at + bytes > layout.filterAt) this.filterLost = true
    if (this.lost !== undefined) this.dropMeta()
    else if (this.filterLost) this.forgetFilter()
    this.pieces.clear()
    this.onDamage(damage)
  }

  /**
   * The index of format 1 or the top index, for scans. The object stays valid after eviction.
   * @returns undefined when `loadSync` or `load` must load it first.
   * @throws CassioError CASSIO_CORRUPT when the whole table is damaged.
   */
  cachedIndex(): TableIndex | TopIndex | undefined {
    if (this.metaEntry !== NO_ENTRY) this.cache.chances[this.metaEntry] = this.chances
    else if (this.wantMeta() === Find.damaged) throw corruption(this.path, this.lost!)
    return this.top ?? this.index
  }

  /**
   * The payload of a section's index piece, valid until the next call into any table or the cache.
   * Like `cachedIndex`, it returns undefined if a load is needed, and throws on damage.
   */
  cachedIndexPiece(top: TopIndex, section: number): Buffer | undefined {
    const entry = this.scannedIndexEntry(top, section)
    if (entry < 0) return undefined
    const { buffers, bases, lengths } = this.cache
    return buffers[entry]!.subarray(bases[entry]!, bases[entry]! + lengths[entry]!)
  }

  /**
   * Looks up an `outlineHash` in the outline of a section, which must have an outline.
   * @returns 0 when the outline may have the hash or is damaged; `Find.absent`; or `Find.load`.
   */
  findInOutline(top: TopIndex, section: number, mixed: number): number {
    const entry = this.hashedEntry(top, section, Hashed.outline, mixed)
    if (entry < 0) return entry === Find.load ? Find.load : 0
    return this.hasInBloom(entry, top.probes(section, Hashed.outline), mixed) ? 0 : Find.absent
  }

  /**
   * The only block that may hold a position; 0 if the position is below the table's first cell.
   * @returns -1 when something must be loaded first, by `loadSync` or `load`; then call again.
   * @throws CassioError CASSIO_CORRUPT when the index is damaged.
   */
  findBlock(partition: number, key: Buffer, from: number, to: number): number {
    if (this.cachedIndex() === undefined) return -1
    const { top } = this
    if (top === undefined) return Math.max(0, this.index!.find(partition, key, from, to))
    const section = Math.max(0, top.sections.find(partition, key, from, to))
    const entry = this.scannedIndexEntry(top, section)
    return entry < 0 ? -1 : this.pieceIn(entry, top, section).find(partition, key, from, to)
  }

  /**
   * The cache entry of a block, for scans. Valid until the next call into any table or the cache.
   *
   * @param index An index that describes the block, if the caller has one.
   * @returns -1 when something must be loaded first, by `loadSync` or `load`; then call again.
   * @throws CassioError CASSIO_CORRUPT when the block is damaged.
   */
  cachedBlock(block: number, index?: BlockIndex): number {
    const entry = this.pieces.entryOf(block)
    if (entry !== NO_ENTRY) {
      // Only long scans pass `index`. Their hits must not make a block look popular.
      if (index === undefined) this.addChance(entry)
      return entry
    }
    if (this.lost !== undefined) throw corruption(this.path, this.lost)
    const known = index ?? this.indexOf(block)
    if (known !== undefined && this.wantBlock(known, block, NO_ENTRY, NO_ENTRY) === Find.damaged) {
      throw this.damageIn(known.offset(block), known.frameBytes(block))
    }
    return NO_ENTRY
  }

  /** Copies a block that was read without the cache into the cache. It must have been verified. */
  keepBlock(block: number, opened: OpenedBlock): void {
    this.pieces.keepBlock(block, opened, false)
  }

  hasRoomForPrefixFilter(): boolean {
    return this.cache.hasRoomForExtra(prefixFilterBytes(this.info.cells))
  }

  /** Keeps the prefix filter, unless the cache has no room for it. */
  keepPrefixFilter(prefixFilter: PrefixFilter): void {
    if (this.cache.addExtra(this, prefixFilter.bytes)) this.prefixFilter = prefixFilter
  }

  /** Only used by the cache. */
  forgetExtra(): void {
    this.prefixFilter = undefined
  }

  /** The file and checksum seed, with which blocks can be read without the cache. */
  get source(): { readonly file: DiskFile; readonly seed: number } {
    invariant(this.file !== undefined, `table ${this.info.number} is open when it is read`)
    return { file: this.file, seed: this.layout!.seed }
  }

  /** Opens a cursor over the cells above `after`. It has its own file handle. */
  cursor(after?: Position): TableCursor {
    return new TableCursor(this.disk, this.path, { info: this.info, after })
  }

  retain(): void {
    this.users += 1
  }

  /**
   * Drops a reference taken by `retain` or by the constructor. The last release closes the file and
   * removes all pieces from the cache.
   */
  release(): void {
    this.users -= 1
    invariant(this.users >= 0, `table ${this.info.number} is released once by each of its users`)
    if (this.users > 0) return
    this.dropMeta()
    this.pieces.clear()
    this.cache.removeExtra(this)
    const { file } = this
    this.file = undefined
    // The file was only read, so a failure to close it does not matter.
    file?.close().catch(() => {})
  }

  /** This and the next four members are only used by `TablePieces`. */
  get keepsMeta(): boolean {
    return this.top !== undefined && this.cache.keepsTopIndexes
  }

  takeMeta(frames: Buffer, filled: number): void {
    if (this.metaEntry !== NO_ENTRY || this.lost !== undefined) return
    const layout = this.layout!
    const { filterAt, filterBytes, indexAt, indexBytes } = layout
    const open = layout.version === 1 ? openIndex : openTopIndex
    const index =
      filled < frames.length ? 'the file ends early' : open(frames.subarray(filterBytes), layout)
    if (typeof index === 'string') {
      this.quarantineRange(indexAt, indexBytes, index)
      return
    }
    if (filterBytes > 0 && !this.filterLost) {
      const filter = openFilter(frames.subarray(0, filterBytes), layout)
      if (typeof filter === 'string') this.quarantineRange(filterAt, filterBytes, filter)
      else if (filter instanceof KeyLocator) this.locator = filter
      else this.filter = filter
    }
    const memory = indexBytes + index.extraBytes
    if ('sections' in index) {
      this.top = index
      this.topBytes = memory
      this.cache.topIndexBytes += memory
    } else this.index = index
    this.metaEntry = this.cache.addMeta(this.pieces, this.chances, filterBytes, memory)
  }

  forgetMeta(): void {
    this.metaEntry = NO_ENTRY
    this.forgetFilter()
    this.index = undefined
    this.top = undefined
    this.cache.topIndexBytes -= this.topBytes
    this.topBytes = 0
  }

  isQuarantined(at: number, bytes: number): boolean {
    return this.quarantined.within(at, bytes) !== undefined
  }

  quarantineRange(at: number, bytes: number, what: string): void {
    this.quarantine({ table: this.info.number, at, bytes, what })
  }

  private async openFile(): Promise<void> {
    try {
      const { file, layout, damage } = await openTableFile(this.disk, this.path, this.info)
      if (damage !== undefined) this.quarantine(damage)
      else if (this.users === 0) await file.close()
      else {
        this.file = file
        this.layout = layout
      }
    } catch (error) {
      this.opening = undefined
      throw error
    }
  }

  private findInWhole(
    partition: number,
    hash: number,
    key: Buffer,
    from: number,
    to: number,
  ): number {
    const { filter, locator } = this
    if (locator !== undefined) {
      const location = locator.find(hash)
      if (location === NO_LOCATION) return this.noteAbsent()
      const at = this.findLocated(0, location, key, from, to)
      if (at >= 0) return at
    } else if (filter !== undefined && !filter.has(hash)) return this.noteAbsent()
    const block = this.index!.find(partition, key, from, to)
    if (block < 0) return this.noteAbsent()
    const entry = this.pieces.entryOf(block)
    if (entry === NO_ENTRY) return this.missBlock(this.index!, block, NO_ENTRY, NO_ENTRY)
    return this.findInEntry(entry, (filter ?? locator) !== undefined, hash, key, from, to)
  }

  private findInPieces(
    top: TopIndex,
    partition: number,
    hash: number,
    key: Buffer,
    from: number,
    to: number,
  ): number {
    const section = top.sections.find(partition, key, from, to)
    if (section < 0) return this.noteAbsent()
    const mixed = mixHash(hash)
    const found = this.hashedEntry(top, section, Hashed.filter, mixed)
    if (found === Find.load) return Find.load
    const filter = found < 0 ? NO_ENTRY : found
    const probes = top.probes(section, Hashed.filter)
    if (filter !== NO_ENTRY && probes === LOCATOR_PROBES) {
      const { buffers, bases, lengths } = this.cache
      const location = locate(buffers[filter]!, bases[filter]!, lengths[filter]!, mixed)
      if (location === NO_LOCATION) return this.noteAbsent()
      const at = this.findLocated(top.firstBlock(section), location, key, from, to)
      if (at >= 0) return at
    } else if (filter !== NO_ENTRY && !this.hasInBloom(filter, probes, mixed)) {
      return this.noteAbsent()
    }
    const index = this.indexEntry(top, section, filter)
    if (index < 0) return index
    const piece = this.pieceIn(index, top, section)
    const block = piece.find(partition, key, from, to)
    const entry = this.pieces.entryOf(block)
    if (entry === NO_ENTRY) return this.missBlock(piece, block, filter, index)
    return this.findInEntry(entry, filter !== NO_ENTRY, hash, key, from, to)
  }

  /** Searches a cached block. `isFiltered`: whether a filter or locator has let the key pass. */
  private findInEntry(
    entry: number,
    isFiltered: boolean,
    hash: number,
    key: Buffer,
    from: number,
    to: number,
  ): number {
    const { cache } = this
    this.noteHit(entry)
    const bytes = cache.buffers[entry]!
    const base = cache.bases[entry]!
    const at = findInBlock(bytes, base, cache.lengths[entry]!, blockTag(hash), key, from, to)
    this.block = bytes
    if (at < 0 && isFiltered) cache.falsePositives += 1
    return at
  }

  /**
   * Reads the cell that the locator names, if its block is cached.
   * @returns the cell's offset if it has the key, else `Find.absent`.
   *
   * After `Find.absent`, `find` goes on with the index, so only the key determines which block
   * `find` loads. If `find` loaded the locator's block first and then the index's block, the two
   * could evict each other for ever in a small cache.
   */
  private findLocated(
    firstBlock: number,
    location: number,
    key: Buffer,
    from: number,
    to: number,
  ): number {
    const { cache } = this
    const entry = this.pieces.entryOf(firstBlock + locatedBlock(location))
    if (entry === NO_ENTRY) return Find.absent
    const bytes = cache.buffers[entry]!
    const base = cache.bases[entry]!
    const cell = locatedCell(location)
    const at = findCell(bytes, base, cache.lengths[entry]!, cell, key, from, to)
    if (at < 0) return Find.absent
    this.noteHit(entry)
    this.block = bytes
    return at
  }

  /** The cache entry of the filter or outline piece that covers a hash; else a `Find` code. */
  private hashedEntry(top: TopIndex, section: number, part: Hashed, mixed: number): number {
    const pieces = top.pieces(section, part)
    if (pieces === 0) return Find.absent
    const at = top.pieceAt(section, part, scaled(mixed, pieces))
    const entry = this.touch(at)
    if (entry !== NO_ENTRY) return entry
    const kind = part === Hashed.outline ? BlockKind.outline : pieceKind(top.probes(section, part))
    return this.wantPiece(kind, at, top.pieceBytes(section, part), NO_ENTRY)
  }

  /** The cache entry of a section's piece of the index, `Find.load` or `Find.damaged`. */
  private indexEntry(top: TopIndex, section: number, filterEntry: number): number {
    const at = top.indexAt(section)
    const entry = this.touch(at)
    if (entry !== NO_ENTRY) return entry
    return this.wantPiece(BlockKind.index, at, top.indexBytes(section), filterEntry)
  }

  /** Like `indexEntry`, but throws for damage. */
  private scannedIndexEntry(top: TopIndex, section: number): number {
    const entry = this.indexEntry(top, section, NO_ENTRY)
    if (entry === Find.damaged) throw this.damageIn(top.indexAt(section), top.indexBytes(section))
    return entry
  }

  /** The index that describes `block`; undefined when something must be loaded first. */
  private indexOf(block: number): BlockIndex | undefined {
    this.cachedIndex()
    const { top } = this
    if (top === undefined) return this.index
    const section = top.sectionOf(block)
    const entry = this.scannedIndexEntry(top, section)
    return entry < 0 ? undefined : this.pieceIn(entry, top, section)
  }

  private pieceIn(entry: number, top: TopIndex, section: number): IndexPiece {
    const { buffers, bases } = this.cache
    return this.piece.open(buffers[entry]!, bases[entry]!, top.firstBlock(section))
  }

  private hasInBloom(entry: number, probes: number, mixed: number): boolean {
    const { buffers, bases, lengths } = this.cache
    return pieceFilter.has(buffers[entry]!, bases[entry]!, lengths[entry]!, probes, mixed)
  }

  /** The cache entry of the piece at an offset, or `NO_ENTRY`. Marks the piece as recently used. */
  private touch(at: number): number {
    const entry = this.pieces.entryOf(pieceAt(at))
    if (entry !== NO_ENTRY) this.cache.chances[entry] = this.chances
    return entry
  }

  private noteAbsent(): number {
    this.cache.lookups += 1
    return Find.absent
  }

  private noteHit(entry: number): void {
    this.addChance(entry)
    this.cache.hits += 1
    this.cache.lookups += 1
  }

  private addChance(entry: number): void {
    const { chances } = this.cache
    if (chances[entry]! < this.chances) chances[entry]! += 1
  }

  private missBlock(index: BlockIndex, block: number, filter: number, piece: number): number {
    const found = this.wantBlock(index, block, filter, piece)
    // The repeated lookup will count a hit, although this was a miss. Cancel that hit now.
    if (found === Find.load) this.cache.hits -= 1
    return found
  }

  /** This and the next two methods prepare a load. @returns `Find.load` or `Find.damaged`. */
  private wantMeta(): number {
    if (this.lost !== undefined) return Find.damaged
    const { filterAt, filterBytes, indexBytes } = this.layout!
    this.pieces.want(META_PIECE, BlockKind.index, filterAt, filterBytes + indexBytes)
    return Find.load
  }

  private wantPiece(kind: BlockKind, at: number, bytes: number, filterEntry: number): number {
    if (this.isQuarantined(at, bytes)) return Find.damaged
    this.pieces.want(pieceAt(at), kind, at, bytes, filterEntry)
    return Find.load
  }

  private wantBlock(index: BlockIndex, block: number, filter: number, piece: number): number {
    const at = index.offset(block)
    const bytes = index.frameBytes(block)
    if (this.isQuarantined(at, bytes)) return Find.damaged
    this.pieces.want(block, BlockKind.data, at, bytes, filter, piece)
    return Find.load
  }

  private damageIn(at: number, bytes: number): Error {
    return corruption(this.path, this.quarantined.within(at, bytes)!)
  }

  private dropMeta(): void {
    if (this.metaEntry !== NO_ENTRY) this.cache.remove(this.metaEntry)
    this.forgetMeta()
  }

  private forgetFilter(): void {
    this.filter = undefined
    this.locator = undefined
  }
}
