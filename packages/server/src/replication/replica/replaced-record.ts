import type { Disk } from '@cassiopeia/env'
import {
  parentOf,
  readRecord,
  removeIfThere,
  syncDirectory,
  watermarksOf,
  writeRecord,
} from '@cassiopeia/storage'
import { decodeCells } from './slice-format'

const TIME_BYTES = 6

/**
 * The record file `replaced`, which keeps the state of `ReplacedWrites` over a restart:
 *
 *   0  u48  `weakUntilMs`
 *   6       the replaced weak writes, as cells
 */
export class ReplacedRecord {
  /** No weak write in the store has a later time. */
  weakUntilMs = 0
  /** The `weakUntilMs` on which a restart can rely. */
  savedUntilMs = 0
  cells: readonly Buffer[] = []
  /** The file was damaged or is missing, so any key may have a weak write. */
  isLost = false
  private isStale = false
  private saved: Promise<void> = Promise.resolve()

  constructor(
    private readonly disk: Disk,
    private readonly path: string,
  ) {}

  /** Call it if `DirectoryCheck` has found that the file was written. @throws as `readRecord`. */
  async load(): Promise<void> {
    const bytes = await readRecord(this.disk, this.path)
    this.isLost = bytes === undefined
    if (bytes === undefined) {
      // The next start must miss the file too.
      watermarksOf(this.disk)?.note(this.path, [0])
      return
    }
    this.weakUntilMs = bytes.readUIntBE(0, TIME_BYTES)
    this.savedUntilMs = this.weakUntilMs
    this.cells = decodeCells(bytes, TIME_BYTES, bytes.length) ?? []
  }

  change(weakUntilMs: number, cells: readonly Buffer[]): void {
    this.isStale ||=
      weakUntilMs !== this.weakUntilMs ||
      cells.length !== this.cells.length ||
      cells.some((cell, i) => cell !== this.cells[i])
    this.weakUntilMs = weakUntilMs
    this.cells = cells
  }

  /** Resolves once all changes are durable. @throws the disk's errors. */
  save(): Promise<void> {
    const write = () => this.write()
    this.saved = this.saved.then(write, write)
    return this.saved
  }

  private async write(): Promise<void> {
    const { disk, path, cells, weakUntilMs } = this
    if (!this.isStale) return
    this.isStale = false
    const time = Buffer.alloc(TIME_BYTES)
    time.writeUIntBE(weakUntilMs, 0, TIME_BYTES)
    try {
      await writeRecord(disk, path, Buffer.concat([time, ...cells]))
    } catch (error) {
      this.isStale = true
      if (cells.length > 0) throw error
      // A full disk must not hold up the proofs that let it purge.
      await removeIfThere(disk, path)
      await syncDirectory(disk, parentOf(path))
      // Only a watermark tells a removed file from one that was never needed.
      if (!watermarksOf(disk)?.of(path)?.length) return
    }
    this.savedUntilMs = weakUntilMs
  }
}
