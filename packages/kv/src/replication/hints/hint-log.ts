import type { Clock, Disk, Timers, Tuning } from '@cassiopeia/env'
import { decodeFileHeader, FILE_HEADER_BYTES, hintFileName, hintFileNumberOf } from './hint-format'
import type { HintLedger } from './hint-ledger'

/** `HintLog.discover` tries this many times before it discards the files that it cannot read. */
const DISCOVER_ATTEMPTS = 20

export interface HintPorts {
  readonly disk: Disk
  readonly timers: Timers
  readonly clock: Clock
  readonly tuning?: Tuning | undefined
}

export interface HintFile {
  readonly number: number
  readonly path: string
  /** Seeds the checksums of the file's batches. */
  readonly seed: number
  /** When the first hint was stored. */
  readonly createdMs: number
  /** How many bytes are written. */
  bytes: number
  /** Nothing more will be appended. */
  isSealed: boolean
}

/**
 * The hint files for one member, the oldest first. Files of an earlier process are only read, and
 * never appended to. So a torn write at the end need not be truncated: the reader skips it.
 */
export class HintLog {
  readonly directory: string
  readonly files: HintFile[] = []
  /** Bytes in the files. */
  bytes = 0
  /** The number of the next file. Unknown until `discover` has succeeded. */
  nextNumber = 1
  isDiscovered = false
  private discovering: Promise<void> | undefined
  private attempts = 0
  /** Files with lower numbers are from an earlier process. */
  private firstNewNumber = 1
  /** Obsolete files that could not be removed yet. */
  private leftovers: { readonly path: string; readonly bytes: number }[] = []

  constructor(
    readonly memberId: string,
    directory: string,
    private readonly disk: Disk,
    private readonly ledger: HintLedger,
  ) {
    this.directory = `${directory}/${memberId}`
  }

  get hasLeftovers(): boolean {
    return this.leftovers.length > 0
  }

  get hasEarlierFiles(): boolean {
    return this.files.length > 0 && this.files[0]!.number < this.firstNewNumber
  }

  pathOf(number: number): string {
    return `${this.directory}/${hintFileName(number)}`
  }

  /**
   * Finds the existing files. Nothing may be written before this has succeeded. It rejects with the
   * disk's error, and may then be called again. See `DISCOVER_ATTEMPTS` for unreadable files.
   */
  discover(): Promise<void> {
    if (this.isDiscovered) return Promise.resolve()
    this.discovering ??= this.scanDirectory().finally(() => {
      this.discovering = undefined
    })
    return this.discovering
  }

  fileAfter(number: number): HintFile | undefined {
    return this.files.find((file) => file.number > number)
  }

  add(file: HintFile): void {
    this.files.push(file)
    this.count(file.bytes)
  }

  /** Counts appended bytes, but not in the ledger, which counted them while they were in memory. */
  onAppended(file: HintFile, bytes: number): void {
    file.bytes += bytes
    this.bytes += bytes
  }

  /** Removes all files below this number, in the background. Their hints are no longer needed. */
  removeBelow(number: number): void {
    while (this.files.length > 0 && this.files[0]!.number < number) {
      const { path, bytes } = this.files.shift()!
      void this.unlink(path, bytes)
    }
  }

  retryRemovals(): void {
    const again = this.leftovers
    this.leftovers = []
    for (const { path, bytes } of again) void this.unlink(path, bytes)
  }

  /** Removes a file, perhaps only after some attempts. Its bytes count until then. */
  private async unlink(path: string, bytes: number): Promise<void> {
    try {
      await this.disk.unlink(path)
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'ENOENT') {
        this.leftovers.push({ path, bytes })
        return
      }
    }
    this.count(-bytes)
  }

  /** Removes the remains of a file that could not be begun, or is unusable. */
  discard(path: string): void {
    void this.unlink(path, 0)
  }

  private count(bytes: number): void {
    this.bytes += bytes
    this.ledger.bytes += bytes
  }

  private async scanDirectory(): Promise<void> {
    this.attempts += 1
    const names = await listIfExists(this.disk, this.directory)
    const found: HintFile[] = []
    const refused: { readonly path: string; readonly reason: string }[] = []
    for (const name of names) {
      const number = hintFileNumberOf(name)
      if (number === undefined) continue
      const path = this.pathOf(number)
      const file = await this.examine(path, number)
      if (typeof file === 'string') refused.push({ path, reason: file })
      else found.push(file)
      this.nextNumber = Math.max(this.nextNumber, number + 1)
    }
    found.sort((a, b) => a.number - b.number)
    for (const file of found) this.add(file)
    for (const { path, reason } of refused) {
      this.ledger.onLost(path, reason)
      this.discard(path)
    }
    this.firstNewNumber = this.nextNumber
    this.isDiscovered = true
  }

  /** @returns the file, or the reason why it is unusable. */
  private async examine(path: string, number: number): Promise<HintFile | string> {
    try {
      const handle = await this.disk.open(path, 'read')
      try {
        const bytes = await handle.size()
        const start = Buffer.alloc(FILE_HEADER_BYTES)
        const got = await handle.read(start, 0)
        const reading = decodeFileHeader(start.subarray(0, got), this.memberId, number)
        if (reading.fault !== undefined) return reading.fault
        const { createdMs } = reading.header
        return { number, path, seed: reading.seed, createdMs, bytes, isSealed: true }
      } finally {
        await handle.close()
      }
    } catch (error) {
      if (this.attempts < DISCOVER_ATTEMPTS) throw error
      return `it cannot be read: ${(error as Error).message}`
    }
  }
}

/** The names in a directory; empty if the directory does not exist. */
export async function listIfExists(disk: Disk, directory: string): Promise<string[]> {
  try {
    return await disk.list(directory)
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException
    if (code === 'ENOENT' || code === 'ENOTDIR') return []
    throw error
  }
}
