import { type Disk, type DiskFile, systemCode } from '@cassiopeia/env'
import { type CellLocation, locationFault } from './reference'
import { type ValueDirectories, type ValueFileId, valueFilePath } from './value-file-id'

const SCRATCH_BYTES_MIN = 64 * 1024

/** Reads whole cells from value files. For jobs only: each read blocks the thread. */
export class ValueSource {
  private readonly files: OpenFiles
  private scratch = Buffer.alloc(0)

  constructor(disk: Disk, directories: ValueDirectories) {
    this.files = new OpenFiles(disk, directories)
  }

  /**
   * @returns the cell, valid until the next call; or a text that describes the damage.
   * @throws the disk's own errors.
   */
  read(location: CellLocation): Buffer | string {
    const file = this.files.get(location.file)
    if (file === undefined) return MISSING
    if (this.scratch.length < location.bytes) {
      this.scratch = Buffer.allocUnsafeSlow(Math.max(SCRATCH_BYTES_MIN, location.bytes))
    }
    const cell = this.scratch.subarray(0, location.bytes)
    return locationFault(cell, file.readSync(cell, location.at), location) ?? cell
  }

  close(): Promise<void> {
    return this.files.close()
  }
}

export const MISSING = 'the value file is missing'

/** Bounds the open files: a large store has more value files than a process may open. */
const OPEN_MAX = 64

/** Opens value files on demand. When too many are open, closes the file that was opened first. */
export class OpenFiles {
  private readonly files = new Map<ValueFileId, DiskFile>()

  constructor(
    private readonly disk: Disk,
    private readonly directories: ValueDirectories,
  ) {}

  /** @returns undefined when the file does not exist. @throws the disk's own errors. */
  get(id: ValueFileId): DiskFile | undefined {
    const known = this.files.get(id)
    if (known !== undefined) return known
    const [oldest] = this.files.keys()
    if (oldest !== undefined && this.files.size >= OPEN_MAX) this.forget(oldest)
    try {
      const file = this.disk.openSync(valueFilePath(this.directories, id))
      this.files.set(id, file)
      return file
    } catch (error) {
      if (systemCode(error) === 'ENOENT') return undefined
      throw error
    }
  }

  /** Closes a file. It may no longer be read. */
  forget(id: ValueFileId): void {
    const file = this.files.get(id)
    this.files.delete(id)
    // These files were only read, so a failure to close one does not matter.
    file?.close().catch(() => {})
  }

  async close(): Promise<void> {
    const files = [...this.files.values()]
    this.files.clear()
    await Promise.allSettled(files.map((file) => file.close()))
  }
}
