import { ConcurrencyLimit, type Disk, type DiskFile } from '@cassiopeia/env'
import { removeIfThere } from '../../file-operations'
import type { ValueFileInfo } from '../../manifest/format'
import type { BlockCache, CacheOwner } from '../../table/block-cache'
import { Find, type LoadWaiter } from '../../table/table'
import { type CellLocation, ENDS_EARLY, locationFault } from '../../values/reference'
import { type ValueDirectories, type ValueFileId, valueFilePath } from '../../values/value-file-id'
import { MISSING, OpenFiles } from '../../values/value-source'

/**
 * Tracks the value files (large values outside the tables) that each `Version` uses. A version is
 * an immutable set of the store's files, which reads hold on to.
 */
export class ValueFiles {
  private readonly known = new Map<ValueFileId, ValueFile>()
  /** Buffers of cached values that are never overwritten, so callers need not copy them. */
  readonly lendable = new WeakSet<ArrayBufferLike>()
  private readonly opened: OpenFiles
  private readonly largeReads = new ConcurrencyLimit(LARGE_READS_MAX)

  constructor(
    private readonly disk: Disk,
    readonly directories: ValueDirectories,
    private readonly cache: BlockCache,
  ) {
    this.opened = new OpenFiles(disk, directories)
  }

  /** Maps the ids to their files. Pass the result to `retain` before the next call. */
  of(files: readonly ValueFileInfo[]): ReadonlyMap<ValueFileId, ValueFile> {
    return new Map(files.map(({ file }) => [file, this.fileOf(file)]))
  }

  /** Whether any version contains the file: the current one, or an older one still being read. */
  isUsed(file: ValueFileId): boolean {
    return this.known.has(file)
  }

  retain(files: ReadonlyMap<ValueFileId, ValueFile>): void {
    for (const file of files.values()) {
      file.versions += 1
      this.known.set(file.id, file)
    }
  }

  /** @returns the files that no version contains any more. */
  release(files: ReadonlyMap<ValueFileId, ValueFile>): ValueFileId[] {
    const unused: ValueFileId[] = []
    for (const file of files.values()) {
      file.versions -= 1
      if (file.versions > 0) continue
      file.release()
      this.known.delete(file.id)
      unused.push(file.id)
    }
    return unused
  }

  /** Opens a file for reads without the cache. @returns undefined when the file does not exist. */
  open(file: ValueFileId): DiskFile | undefined {
    return this.opened.get(file)
  }

  async remove(file: ValueFileId): Promise<void> {
    await removeIfThere(this.disk, this.pathOf(file))
  }

  pathOf(file: ValueFileId): string {
    return valueFilePath(this.directories, file)
  }

  close(): Promise<void> {
    return this.opened.close()
  }

  private fileOf(id: ValueFileId): ValueFile {
    return (
      this.known.get(id) ??
      new ValueFile(id, this.opened, this.cache, this.lendable, this.largeReads)
    )
  }
}

/** A cached value survives one eviction pass per hit, up to this many passes. */
const CHANCES = 2
/** Smaller values are not `lendable`. Copying them is quick, and the cache may move them. */
const LENT_BYTES_MIN = 64 * 1024
/** Only `LARGE_READS_MAX` values of this size or more are read at a time, to bound memory. */
const LARGE_BYTES = 256 * 1024
const LARGE_READS_MAX = 8

/**
 * A value file, for point reads through the store's cache. As with a table, `find` returns what is
 * cached, and `load` or `loadSync` fetches what `find` lacked.
 */
export class ValueFile implements CacheOwner {
  readonly pinned = false
  /** The number of versions that contain this file. */
  versions = 0
  /** The cache entry of each cached cell, by the cell's offset. */
  private readonly entries = new Map<number, number>()
  private readonly faults = new Map<number, string>()
  /** The fault that `find` has last reported. */
  fault = MISSING
  private readonly loads = new Map<number, LoadWaiter[]>()
  private wanted!: CellLocation

  constructor(
    readonly id: ValueFileId,
    private readonly files: OpenFiles,
    readonly cache: BlockCache,
    private readonly lendable: WeakSet<ArrayBufferLike>,
    private readonly largeReads: ConcurrencyLimit,
  ) {}

  /**
   * @returns the cell's cache entry, valid until the next call into the cache; or a `Find` code.
   */
  find(location: CellLocation): number {
    const { cache } = this
    const entry = this.entries.get(location.at)
    if (entry !== undefined) {
      if (cache.chances[entry]! < CHANCES) cache.chances[entry]! += 1
      cache.hits += 1
      return entry
    }
    const fault = this.faults.get(location.at)
    if (fault !== undefined) {
      // A missing or short file may be copied back, so the next read tries again.
      if (fault === MISSING || fault === ENDS_EARLY) this.faults.delete(location.at)
      this.fault = fault
      return Find.damaged
    }
    this.wanted = location
    return Find.load
  }

  /** The cache entry of a cell, if it is cached. Does not count as a hit. */
  peek(location: CellLocation): number | undefined {
    return this.entries.get(location.at)
  }

  /** Size of the cell that the last `find` lacked. */
  get wantedBytes(): number {
    return this.wanted.bytes
  }

  /** Like `Table.loadSync`. */
  loadSync(): void {
    const location = this.wanted
    const file = this.files.get(this.id)
    const cell = Buffer.allocUnsafeSlow(location.bytes)
    if (file === undefined) this.faults.set(location.at, MISSING)
    else this.take(location, cell, file.readSync(cell, location.at))
  }

  /** Like `Table.load`. */
  load(waiter: LoadWaiter): void {
    const location = this.wanted
    const waiting = this.loads.get(location.at)
    if (waiting !== undefined) {
      waiting.push(waiter)
      return
    }
    this.loads.set(location.at, [waiter])
    const read = () => this.read(location)
    const reading = location.bytes < LARGE_BYTES ? read() : this.largeReads.run(read)
    reading.then(
      () => this.endLoad(location, undefined),
      (error: Error) => this.endLoad(location, error),
    )
  }

  /** Removes this file's cells from the cache and closes the file. */
  release(): void {
    for (const entry of this.entries.values()) this.cache.remove(entry)
    this.entries.clear()
    this.files.forget(this.id)
  }

  /** Only used by the cache. */
  onEvicted(piece: number): void {
    this.entries.delete(piece >>> 0)
  }

  private async read(location: CellLocation): Promise<void> {
    const file = this.files.get(this.id)
    if (file === undefined) {
      this.faults.set(location.at, MISSING)
      return
    }
    const cell = Buffer.allocUnsafeSlow(location.bytes)
    this.take(location, cell, await file.read(cell, location.at))
  }

  private take(location: CellLocation, cell: Buffer, filled: number): void {
    const { at } = location
    const fault = locationFault(cell, filled, location)
    if (fault !== undefined) this.faults.set(at, fault)
    else if (!this.entries.has(at)) {
      this.cache.reads += 1
      // The lookup will call `find` again, which counts a hit. Cancel that out: it was a miss.
      this.cache.hits -= 1
      if (cell.length >= LENT_BYTES_MIN) this.lendable.add(cell.buffer)
      // `| 0` because the cache stores piece numbers as signed 32-bit integers.
      this.entries.set(at, this.cache.addBlock(this, at | 0, 0, cell, 0, cell.length, true))
    }
  }

  private endLoad({ at }: CellLocation, error: Error | undefined): void {
    const waiters = this.loads.get(at)!
    this.loads.delete(at)
    for (const waiter of waiters) waiter.onLoaded(error)
  }
}
