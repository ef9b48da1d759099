import type { Disk, DiskFile } from '@cassiopeia/env'
import { invariant } from '@cassiopeia/protocol'
import type { TableDamage } from '../jobs/job'
import { blockTag, findCell, findInBlock } from './block'
import { type BlockCache, type CacheOwner, META_PIECE } from './block-cache'
import type { KeyFilter } from './bloom-filter'
import { corruption, QuarantinedPieces } from './damage'
import type { TableLayout } from './format'
import { KeyLocator, locatedBlock, locatedCell, NO_LOCATION } from './locator'
import { comparePositions, type Position } from './position'
import type { PrefixFilter } from './prefix-filter'
import { TableCursor } from './table-cursor'
import { OpenedBlock, openFilter, openIndex, openTableFile } from './table-file'
import type { TableIndex } from './table-index'
import { type TableInfo, TableKind } from './table-info'

/** Results of `find` without a cell. */
export const Find = Object.freeze({
  /** The table does not hold the key. */
  absent: -1,
  /** Something must be loaded first, by `loadSync` or `load`. Then call `find` again. */
  load: -2,
  /** The block that may hold the key is damaged. */
  damaged: -3,
})

export interface LoadWaiter {
  /**
   * Called when the piece that `find` needed is loaded, or is known to be damaged. Call `find`
   * again immediately, before the piece can be evicted. With an error, which is the disk's own,
   * nothing was loaded. Must not throw.
   */
  onLoaded(error: Error | undefined): void
}

interface FileRange {
  readonly at: number
  readonly bytes: number
}

/**
 * The most rounds that pieces stay in the cache without a hit; those of the delete log stay one
 * more. A block gains a round with each hit, so blocks that were read once are evicted before
 * frequently read ones.
 */
const BLOCK_CHANCES = 2
const META_CHANCES = 2
const NO_ENTRY = -1
const OVERHEAD_BYTES_PER_BLOCK = 4

/**
 * A table that is open for point reads, through the store's cache. It always keeps its file open
 * and one number for each block in memory. Filter or locator, index and blocks are loaded when a
 * lookup needs them.
 *
 * Damage has limited effects: a damaged block hides its own cells, a damaged filter or locator
 * hides none, a damaged index or footer hides the whole table. Each damaged piece is reported once
 * and not read again.
 */
export class Table implements CacheOwner {
  /** Built once range scans have often searched this table. */
  prefixFilter: PrefixFilter | undefined
  /**
   * The buffer with the cell that `find` has found: valid until the next call into any table or the
   * cache.
   */
  block: Buffer = Buffer.alloc(0)
  private file: DiskFile | undefined
  private layout: TableLayout | undefined
  private opening: Promise<void> | undefined
  /** At most one of the two is defined. */
  private filter: KeyFilter | undefined
  private locator: KeyLocator | undefined
  private index: TableIndex | undefined
  private metaEntry = NO_ENTRY
  /** The cache entry of each block. */
  private readonly entries: Int32Array
  private readonly opened = new OpenedBlock()
  private readonly firstChances: number
  private readonly blockChances: number
  private readonly metaChances: number
  /** The piece that the last `find` lacked. */
  private wanted = META_PIECE
  private readonly loads = new Map<number, LoadWaiter[]>()
  private loading = 0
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
    this.firstChances = info.kind === TableKind.tombstones ? 1 : 0
    this.blockChances = BLOCK_CHANCES + this.firstChances
    this.metaChances = META_CHANCES + this.firstChances
    this.entries = new Int32Array(info.blocks).fill(NO_ENTRY)
    cache.addOverhead(info.blocks * OVERHEAD_BYTES_PER_BLOCK)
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
   * Looks up the cell of the key `key[from..to)`, which may be a tombstone or expired. The table
   * must be open.
   * @returns its offset in `block`, 0 or more, or one of `Find`.
   */
  find(partition: number, hash: number, key: Buffer, from: number, to: number): number {
    const { cache, filter, index, locator } = this
    if (index === undefined) return this.findWithoutIndex(partition, key, from, to)
    cache.chances[this.metaEntry] = this.metaChances
    if (locator !== undefined) {
      const location = locator.find(hash)
      if (location === NO_LOCATION) return this.noteAbsent()
      const at = this.findLocated(location, key, from, to)
      if (at >= 0) return at
    } else if (filter !== undefined && !filter.has(hash)) return this.noteAbsent()
    const block = index.find(partition, key, from, to)
    if (block < 0) return this.noteAbsent()
    const entry = this.entries[block]!
    if (entry === NO_ENTRY) return this.missBlock(block)
    this.noteHit(entry)
    const bytes = cache.buffers[entry]!
    const base = cache.bases[entry]!
    const at = findInBlock(bytes, base, cache.lengths[entry]!, blockTag(hash), key, from, to)
    this.block = bytes
    if (at < 0 && (filter ?? locator) !== undefined) cache.falsePositives += 1
    return at
  }

  /**
   * Loads the piece that the last `find` lacked, and blocks the event loop meanwhile.
   * @throws the disk's own errors.
   */
  loadSync(): void {
    const piece = this.wanted
    const file = this.fileToRead()
    const { at, bytes } = this.rangeOf(piece)
    const frame = this.bufferFor(piece, bytes)
    this.loading += 1
    try {
      this.take(piece, at, frame, file.readSync(frame, at))
    } finally {
      this.giveBack(piece, frame)
      this.loading -= 1
    }
  }

  /**
   * Like `loadSync`, without blocking. Concurrent loads of one piece share a read. The table stays
   * open meanwhile.
   */
  load(waiter: LoadWaiter): void {
    const piece = this.wanted
    const waiting = this.loads.get(piece)
    if (waiting !== undefined) {
      waiting.push(waiter)
      return
    }
    const file = this.fileToRead()
    const { at, bytes } = this.rangeOf(piece)
    const frame = this.bufferFor(piece, bytes)
    this.loads.set(piece, [waiter])
    this.retain()
    this.loading += 1
    file.read(frame, at).then(
      (filled) => {
        this.take(piece, at, frame, filled)
        this.endLoad(piece, frame, undefined)
      },
      (error: Error) => this.endLoad(piece, frame, error),
    )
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
    this.dropBlocks()
    this.onDamage(damage)
  }

  /**
   * The index, for scans.
   * @returns undefined when `loadSync` or `load` must load it first.
   * @throws CassioError CASSIO_CORRUPT when the whole table is damaged.
   */
  cachedIndex(): TableIndex | undefined {
    if (this.index !== undefined) return this.index
    if (this.lost !== undefined) throw corruption(this.path, this.lost)
    this.wanted = META_PIECE
    return undefined
  }

  /**
   * The only block that may hold a position; 0 if the position is below the table's first cell.
   * @returns -1 when something must be loaded first, by `loadSync` or `load`; then call again.
   * @throws CassioError CASSIO_CORRUPT when the index is damaged.
   */
  findBlock(partition: number, key: Buffer, from: number, to: number): number {
    const index = this.cachedIndex()
    return index === undefined ? -1 : Math.max(0, index.find(partition, key, from, to))
  }

  /**
   * The cache entry of a block, for scans. Valid until the next call into any table or the cache.
   * @returns -1 when something must be loaded first, by `loadSync` or `load`; then call again.
   * @throws CassioError CASSIO_CORRUPT when the block is damaged.
   */
  cachedBlock(block: number): number {
    const entry = this.entries[block]!
    // Loading a block needs the index, which may have been evicted during the scan.
    if (entry !== NO_ENTRY || this.cachedIndex() === undefined) return entry
    const damage = this.damageOf(block)
    if (damage !== undefined) throw corruption(this.path, damage)
    this.wanted = block
    return NO_ENTRY
  }

  /**
   * Copies a block into the cache, after it was read without the cache. The block must have been
   * verified.
   */
  keepBlock(block: number, { bytes, base, length }: OpenedBlock): void {
    if (this.entries[block] !== NO_ENTRY) return
    const { cache, firstChances } = this
    this.entries[block] = cache.addBlock(this, block, firstChances, bytes, base, length, false)
  }

  keepPrefixFilter(prefixFilter: PrefixFilter): void {
    this.prefixFilter = prefixFilter
    this.cache.addOverhead(prefixFilter.bytes)
  }

  /** The file and checksum seed, with which blocks can be read without the cache. */
  get source(): { readonly file: DiskFile; readonly seed: number } {
    return { file: this.fileToRead(), seed: this.layout!.seed }
  }

  /** Opens a cursor over the cells above `after`. It has its own file handle. */
  cursor(after?: Position): TableCursor {
    return new TableCursor(this.disk, this.path, { info: this.info, after })
  }

  retain(): void {
    this.users += 1
  }

  /**
   * Ends one use, by `retain` or by the constructor. The last one closes the file and removes all
   * pieces from the cache.
   */
  release(): void {
    this.users -= 1
    invariant(this.users >= 0, `table ${this.info.number} is released once by each of its users`)
    if (this.users > 0) return
    this.dropMeta()
    this.dropBlocks()
    this.cache.addOverhead(
      -this.info.blocks * OVERHEAD_BYTES_PER_BLOCK - (this.prefixFilter?.bytes ?? 0),
    )
    this.prefixFilter = undefined
    const { file } = this
    this.file = undefined
    // The file was only read, so a failure to close it does not matter.
    file?.close().catch(() => {})
  }

  /** Only used by the cache. */
  get pinned(): boolean {
    return this.loading > 0
  }

  /** Only used by the cache. */
  onEvicted(piece: number): void {
    if (piece === META_PIECE) this.forgetMeta()
    else this.entries[piece] = NO_ENTRY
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

  /**
   * Reads the cell that the locator names, if its block is loaded.
   * @returns its offset if it has the key.
   *
   * Otherwise `find` goes on with the index. So only the key determines which block `find` loads.
   * If `find` loaded the locator's block first and then another one, each could evict the other in
   * a small cache, for ever.
   */
  private findLocated(location: number, key: Buffer, from: number, to: number): number {
    const { cache } = this
    const entry = this.entries[locatedBlock(location)]!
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

  private noteAbsent(): number {
    this.cache.lookups += 1
    return Find.absent
  }

  private noteHit(entry: number): void {
    const { cache } = this
    const chances = cache.chances[entry]!
    if (chances < this.blockChances) cache.chances[entry] = chances + 1
    cache.hits += 1
    cache.lookups += 1
  }

  private findWithoutIndex(partition: number, key: Buffer, from: number, to: number): number {
    if (this.lost === undefined) {
      this.wanted = META_PIECE
      return Find.load
    }
    const { first, last } = this.info
    const position = { partition, key: key.subarray(from, to) }
    const isWithin = comparePositions(first, position) <= 0 && comparePositions(position, last) <= 0
    return isWithin ? Find.damaged : Find.absent
  }

  private missBlock(block: number): number {
    if (this.damageOf(block) !== undefined) return Find.damaged
    this.wanted = block
    // The lookup will be repeated, and its second attempt should not count as a hit.
    this.cache.hits -= 1
    return Find.load
  }

  private damageOf(block: number): TableDamage | undefined {
    const { at, bytes } = this.rangeOf(block)
    return this.quarantined.within(at, bytes)
  }

  private fileToRead(): DiskFile {
    invariant(this.file !== undefined, `table ${this.info.number} is open when it is read`)
    return this.file
  }

  private rangeOf(piece: number): FileRange {
    if (piece !== META_PIECE) {
      return { at: this.index!.offset(piece), bytes: this.index!.frameBytes(piece) }
    }
    const { filterAt, filterBytes, indexBytes } = this.layout!
    return { at: filterAt, bytes: filterBytes + indexBytes }
  }

  private bufferFor(piece: number, bytes: number): Buffer {
    // The filter and the index stay in the memory into which they are read.
    return piece === META_PIECE ? Buffer.allocUnsafeSlow(bytes) : this.cache.scratch.take(bytes)
  }

  /** Keeps what was read, unless a synchronous load has done so meanwhile. */
  private take(piece: number, at: number, frame: Buffer, filled: number): void {
    if (piece === META_PIECE) {
      if (this.index === undefined && this.lost === undefined) this.takeMeta(frame, filled)
    } else if (this.entries[piece] === NO_ENTRY && !this.quarantined.within(at, frame.length)) {
      this.takeBlock(piece, at, frame, filled)
    }
  }

  private takeBlock(block: number, at: number, frame: Buffer, filled: number): void {
    const { cache, opened } = this
    cache.reads += 1
    const { length } = frame
    const fault =
      filled < length ? 'the file ends early' : opened.open(frame, 0, length, this.layout!.seed, at)
    if (fault !== undefined) {
      this.quarantineRange(at, length, fault)
      return
    }
    const { bytes, base } = opened
    const owned = bytes !== frame || !cache.scratch.isPooled(frame)
    const entry = cache.addBlock(this, block, this.firstChances, bytes, base, opened.length, owned)
    this.entries[block] = entry
  }

  private takeMeta(frame: Buffer, filled: number): void {
    const layout = this.layout!
    const { filterAt, filterBytes, indexAt, indexBytes } = layout
    const index =
      filled < frame.length ? 'the file ends early' : openIndex(frame.subarray(filterBytes), layout)
    if (typeof index === 'string') {
      this.quarantineRange(indexAt, indexBytes, index)
      return
    }
    if (filterBytes > 0 && !this.filterLost) {
      const filter = openFilter(frame.subarray(0, filterBytes), layout)
      if (typeof filter === 'string') this.quarantineRange(filterAt, filterBytes, filter)
      else if (filter instanceof KeyLocator) this.locator = filter
      else this.filter = filter
    }
    this.index = index
    const memory = indexBytes + index.extraBytes
    this.metaEntry = this.cache.addMeta(this, this.metaChances, filterBytes, memory)
  }

  private quarantineRange(at: number, bytes: number, what: string): void {
    this.quarantine({ table: this.info.number, at, bytes, what })
  }

  private endLoad(piece: number, frame: Buffer, error: Error | undefined): void {
    const waiters = this.loads.get(piece)!
    this.loads.delete(piece)
    this.giveBack(piece, frame)
    for (const waiter of waiters) waiter.onLoaded(error)
    this.loading -= 1
    this.release()
  }

  /** Returns a block's buffer. Filter or locator and index stay in theirs. */
  private giveBack(piece: number, frame: Buffer): void {
    if (piece !== META_PIECE) this.cache.scratch.give(frame)
  }

  private dropMeta(): void {
    if (this.metaEntry !== NO_ENTRY) this.cache.remove(this.metaEntry)
    this.forgetMeta()
  }

  private forgetMeta(): void {
    this.metaEntry = NO_ENTRY
    this.forgetFilter()
    this.index = undefined
  }

  private forgetFilter(): void {
    this.filter = undefined
    this.locator = undefined
  }

  private dropBlocks(): void {
    const { entries } = this
    for (let block = 0; block < entries.length; block += 1) {
      if (entries[block] !== NO_ENTRY) this.cache.remove(entries[block]!)
    }
    entries.fill(NO_ENTRY)
  }
}
