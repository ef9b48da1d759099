import { type Disk, type DiskFile, unlessMissing } from '@cassiopeia/env'
import { CassioError, crc32 } from '@cassiopeia/protocol'
import {
  isDiskFull,
  parentOf,
  readRecord,
  removeIfThere,
  syncDirectory,
  syncFile,
  writeRecord,
} from '@cassiopeia/storage'

const ENTRY_BYTES = 16
const ENTRIES = 256
const MAGIC = 0x43525356
const VERSION = 1
const CRC_AT = 12

/**
 * Stores the *reservation*: the time up to which a node may issue stamps (see `HybridClock`). That
 * time advances twice a second, whether stamps are needed or not, so a write must be cheap: one
 * more entry in a preallocated file, and one sync. If there is no such file yet, or it is full, the
 * time goes to a second file, the *record*, which is replaced atomically. That takes ten system
 * calls and two syncs.
 *
 * @see docs/internals/formats/reserved-time.md
 */
export class ReservedTime {
  private entries: DiskFile | undefined
  private entriesLeft = 0
  /** The creation of the latest file of entries, which may still be in progress. */
  private beginning: Promise<void> | undefined

  private constructor(
    private readonly disk: Disk,
    private readonly path: string,
    /** The reservation that was found when the files were opened; 0 if there was none. */
    readonly ms: number,
  ) {}

  /**
   * @throws CassioError CASSIO_CORRUPT if the record is damaged, or if a file has an unknown
   * version.
   */
  static async open(disk: Disk, path: string): Promise<ReservedTime> {
    const record = await readRecord(disk, path)
    const recordMs = record === undefined ? 0 : record.readUIntBE(0, 6)
    const latestMs = await readLatest(disk, entriesPath(path))
    return new ReservedTime(disk, path, Math.max(recordMs, latestMs))
  }

  /**
   * Resolves once the reservation is durable. Only one call at a time. @throws the disk's error.
   */
  async extend(ms: number): Promise<void> {
    await this.beginning
    const { entries } = this
    if (entries === undefined || this.entriesLeft === 0) {
      await this.replace(ms)
      // The new file is needed only at the next call, so this one does not wait for it.
      this.beginning = this.begin()
      this.beginning.catch(() => {})
      return
    }
    this.entriesLeft -= 1
    try {
      entries.appendSync([encodeEntry(ms)])
      await syncFile(entries)
    } catch (error) {
      // After a failed write or sync, only a part of the entry may be on disk. An entry after it
      // would not be found, so the file is not used any more.
      this.entriesLeft = 0
      throw error
    }
  }

  /** Stores the final reservation, which may be earlier than the last. Do not `extend` after it. */
  async end(ms: number): Promise<void> {
    await this.release()
    await this.replace(ms)
    // The file of entries must be removed last. Until the record is replaced, only the entries may
    // have the latest reservation.
    await removeIfThere(this.disk, entriesPath(this.path))
  }

  /** Closes the files, and leaves them as they are. */
  async release(): Promise<void> {
    await this.beginning?.catch(() => {})
    const { entries } = this
    this.entries = undefined
    await entries?.close()
  }

  private replace(ms: number): Promise<void> {
    const record = Buffer.alloc(6)
    record.writeUIntBE(ms, 0, 6)
    return writeRecord(this.disk, this.path, record)
  }

  /**
   * Begins a new file of entries. The old file is no longer needed, because the record is up to
   * date. If there is no disk space for a new file, each reservation replaces the record.
   */
  private async begin(): Promise<void> {
    const { disk, path } = this
    await this.entries?.close()
    this.entries = undefined
    try {
      await removeIfThere(disk, entriesPath(path))
      const file = await disk.open(entriesPath(path), 'create')
      try {
        await file.preallocate(ENTRIES * ENTRY_BYTES)
        await syncFile(file)
        await syncDirectory(disk, parentOf(path))
      } catch (error) {
        await file.close()
        throw error
      }
      this.entries = file
      this.entriesLeft = ENTRIES
    } catch (error) {
      if (!isDiskFull(error)) throw error
      // The record needs the disk space that is left.
      await removeIfThere(disk, entriesPath(path))
    }
  }
}

function entriesPath(path: string): string {
  return `${path}.entries`
}

/** Returns the highest intact entry, or 0. A torn entry was never synced, and so never used. */
async function readLatest(disk: Disk, path: string): Promise<number> {
  const entries = (await unlessMissing(disk.readFile(path))) ?? Buffer.alloc(0)
  let latestMs = 0
  for (let at = 0; at + ENTRY_BYTES <= entries.length; at += ENTRY_BYTES) {
    const isWhole = entries.readUInt32BE(at + CRC_AT) === crc32(entries.subarray(at, at + CRC_AT))
    if (!isWhole || entries.readUInt32BE(at) !== MAGIC) continue
    const version = entries.readUInt16BE(at + 4)
    if (version !== VERSION) {
      const fault = `format version ${version} is unknown, this program reads ${VERSION}`
      throw new CassioError('CASSIO_CORRUPT', `${path} cannot be read: ${fault}`)
    }
    latestMs = Math.max(latestMs, entries.readUIntBE(at + 6, 6))
  }
  return latestMs
}

function encodeEntry(ms: number): Buffer {
  const entry = Buffer.alloc(ENTRY_BYTES)
  entry.writeUInt32BE(MAGIC, 0)
  entry.writeUInt16BE(VERSION, 4)
  entry.writeUIntBE(ms, 6, 6)
  entry.writeUInt32BE(crc32(entry.subarray(0, CRC_AT)), CRC_AT)
  return entry
}
