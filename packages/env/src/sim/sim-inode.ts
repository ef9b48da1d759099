import { systemError } from '../system-error'
import { ByteLog } from './byte-log'
import type { KeyedRandom } from './keyed-random'

const pageBytes = 4096
const sectorBytes = 512

/**
 * The part of a file that a sync makes durable: the bytes up to `upTo`, and zeros from there to
 * `length`.
 */
export interface SyncedPart {
  readonly upTo: number
  readonly length: number
}

/** The effect of a power cut on data that was not synced. */
export type CrashMode = 'keep' | 'drop' | 'mixed'

/**
 * A file's bytes in two copies: `current` is what readers see (the page cache), and `durable` is
 * what the disk has. The copies differ only between `dirtyFrom` and `dirtyTo`, unless a sync has
 * failed.
 */
export class SimInode {
  private readonly current = new ByteLog()
  private readonly durable = new ByteLog()
  private dirtyFrom = 0
  private dirtyTo = 0
  /** The highest offset that writes have reached since the latest sync began. */
  private writtenTo = 0
  /** The offsets at which unreadable sectors begin. */
  private badSectors: readonly number[] = []

  get length(): number {
    return this.current.length
  }

  view(): Buffer {
    return this.current.view()
  }

  /** See `ByteLog.read`. @throws EIO if the range touches an unreadable sector. */
  read(target: Buffer, at: number): number {
    const to = Math.min(at + target.length, this.length)
    const bad = this.badSectors.find((from) => at < to && from < to && at < from + sectorBytes)
    if (bad !== undefined) throw systemError('EIO', 'read', `the sector at ${bad}`)
    return this.current.read(target, at)
  }

  appendZeros(count: number): void {
    const { length } = this.current
    this.current.resize(length + count)
    this.markDirty(length, length + count)
  }

  append(bytes: Uint8Array): void {
    this.write(this.current.length, bytes)
  }

  /** @param at At most the length of the file. */
  write(at: number, bytes: Uint8Array): void {
    this.current.write(at, bytes)
    this.markDirty(at, at + bytes.length)
    this.badSectors = this.badSectors.filter(
      (from) => from < at || Math.min(from + sectorBytes, this.length) > at + bytes.length,
    )
  }

  truncate(length: number): void {
    this.current.resize(length)
    this.dirtyFrom = Math.min(this.dirtyFrom, length)
    this.writtenTo = Math.min(this.writtenTo, length)
    this.dirtyTo = length
    this.badSectors = this.badSectors.filter((from) => from < length)
  }

  /**
   * @param upTo The end of the written bytes. Only preallocated zeros follow.
   * @returns what this sync covers.
   */
  beginSync(upTo: number): SyncedPart {
    this.writtenTo = upTo
    return { upTo, length: this.current.length }
  }

  /** Makes durable what existed when the sync began. */
  sync({ upTo, length }: SyncedPart): void {
    const end = Math.min(upTo, this.current.length)
    if (end < this.dirtyFrom) return
    this.durable.resize(this.dirtyFrom)
    this.durable.append(this.current.view(this.dirtyFrom, end))
    this.durable.resize(Math.min(length, this.current.length))
    this.dirtyFrom = end
    this.dirtyTo = Math.max(end, this.writtenTo)
  }

  /**
   * A failed sync behaves as on Linux: the pages count as clean although the disk never got them.
   * The next sync succeeds without writing them, and only a power cut reveals that they are lost.
   * @see Rebello et al., "Can Applications Recover from fsync Failures?", USENIX ATC 2020.
   */
  syncFailed({ upTo }: SyncedPart): void {
    this.dirtyFrom = Math.max(this.dirtyFrom, Math.min(upTo, this.current.length))
    this.dirtyTo = Math.max(this.dirtyFrom, this.writtenTo)
  }

  /** The power fails. Afterwards both copies contain what had reached the disk. */
  crash(mode: CrashMode, random: KeyedRandom): void {
    if (mode !== 'keep') {
      const survivor = mode === 'drop' ? Buffer.from(this.durable.view()) : this.tear(random)
      this.current.resize(0)
      this.current.append(survivor)
    } else {
      // Bytes that a failed sync lost are lost even if everything else is kept.
      this.durable.resize(Math.max(this.durable.length, this.dirtyFrom))
      this.current.view().set(this.durable.view().subarray(0, this.dirtyFrom))
    }
    this.dirtyFrom = 0
    this.durable.resize(0)
    this.sync(this.beginSync(this.current.length))
  }

  /** Simulates bit rot: one bit changes on the disk and in the page cache. */
  flipBit(bit: number): void {
    const index = bit >>> 3
    if (index >= this.current.length) throw new RangeError(`no bit ${bit} in ${this.length} bytes`)
    const mask = 1 << (bit & 7)
    this.current.view()[index]! ^= mask
    if (index < this.durable.length) this.durable.view()[index]! ^= mask
  }

  /** See `SimFileSystem.breakSector`. */
  breakSector(offset: number): void {
    if (offset >= this.length) throw new RangeError(`no byte ${offset} in ${this.length} bytes`)
    this.badSectors = [...this.badSectors, offset - (offset % sectorBytes)]
  }

  private markDirty(from: number, to: number): void {
    this.dirtyFrom = Math.min(this.dirtyFrom, from)
    this.writtenTo = Math.max(this.writtenTo, to)
    this.dirtyTo = Math.max(this.dirtyTo, this.writtenTo)
  }

  /** Returns the file after a power cut in which each dirty page is kept, lost or torn. */
  private tear(random: KeyedRandom): Buffer {
    const old = this.durable.view()
    const recent = this.current.view()
    const low = Math.min(old.length, recent.length)
    const high = Math.max(old.length, recent.length)
    const length = low + random.below(high - low + 1)
    const torn = Buffer.alloc(length)
    torn.set(old.subarray(0, length))
    let from = this.dirtyFrom
    const end = Math.min(length, this.dirtyTo)
    while (from < end) {
      const to = Math.min(end, (Math.floor(from / pageBytes) + 1) * pageBytes)
      const fate = random.below(3)
      if (fate === 0) torn.set(recent.subarray(from, to), from)
      else if (fate === 1) this.tearPage(torn, from, to, random)
      from = to
    }
    return torn
  }

  private tearPage(torn: Buffer, from: number, to: number, random: KeyedRandom): void {
    const recent = this.current.view()
    while (from < to) {
      const end = Math.min(to, (Math.floor(from / sectorBytes) + 1) * sectorBytes)
      const fate = random.below(3)
      if (fate === 0) torn.set(recent.subarray(from, end), from)
      else if (fate === 1) torn.set(random.bytes(end - from), from)
      from = end
    }
  }
}
