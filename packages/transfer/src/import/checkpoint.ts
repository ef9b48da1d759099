import { stat } from 'node:fs/promises'
import { homedir } from 'node:os'
import { join, resolve } from 'node:path'
import type { StoredValue } from '@cassiopeia/client'
import { crc32, invalid, sha256Hex } from '@cassiopeia/protocol'
import { loadJson, removeFile, saveJson } from '../common/output-file'

/**
 * How far an import is. The checksum tells a later run whether its source still begins with the
 * same entries.
 */
export interface ImportCheckpoint {
  /** The number of entries, from the first one, that are all in the cluster. */
  readonly done: number
  /** Checksum of these entries; absent in records of earlier versions. */
  readonly crc?: number
  /** The random and other choices of an import of SQL, which a later run must repeat. */
  readonly origin?: object
}

/** A later run can continue after every 64th entry, so it repeats at most that many. */
const KEEP_EVERY = 64

/**
 * Computes a running checksum of an import's entries as they are read, and keeps the values that
 * `checkpointAt` may need. Pure.
 */
export class ImportChecksums {
  private crc = 0
  private count = 0
  private checkpoints: ImportCheckpoint[] = []
  private latest: ImportCheckpoint = { done: 0, crc: 0 }

  add(key: string | Buffer, value: string | StoredValue, expiresAtMs: number | undefined): void {
    this.crc = crc32(toBuffer(key), this.crc)
    this.crc = crc32(typeof value === 'string' ? Buffer.from(value) : value.bytes, this.crc)
    if (expiresAtMs !== undefined) this.crc = crc32(Buffer.from(String(expiresAtMs)), this.crc)
    this.count += 1
    if (this.count % KEEP_EVERY === 0) this.checkpoints.push({ done: this.count, crc: this.crc })
  }

  /**
   * Adds a page of a collection. All its pages together count as one entry, so no checkpoint lies
   * between them. One follows the last page, because the collection may have taken long.
   */
  addPage(key: string | Buffer, page: StoredValue, isLast: boolean): void {
    this.crc = crc32(page.bytes, crc32(toBuffer(key), this.crc))
    if (!isLast) return
    this.count += 1
    this.checkpoints.push({ done: this.count, crc: this.crc })
  }

  /** Whether the entries read so far match `checkpoint`. Call it after `done` entries. */
  agreesWith(checkpoint: ImportCheckpoint): boolean {
    return checkpoint.crc === undefined || checkpoint.crc === this.crc
  }

  /** @returns the last checkpoint with at most `done` entries. `done` must never decrease. */
  checkpointAt(done: number): ImportCheckpoint {
    const later = this.checkpoints.findIndex((checkpoint) => checkpoint.done > done)
    const past = this.checkpoints.splice(0, later === -1 ? this.checkpoints.length : later)
    this.latest = past.at(-1) ?? this.latest
    return this.latest
  }
}

function toBuffer(text: string | Buffer): Buffer {
  return typeof text === 'string' ? Buffer.from(text) : text
}

const SAVE_EVERY_MS = 1_000

interface SavedState extends ImportCheckpoint {
  /** Version 1 has no checksum; its terms contain the file's size and time of change instead. */
  readonly version: 1 | 2
  readonly terms: string
}

/**
 * Records how much of a file has been imported, in FILE.import.json, or in the home directory if
 * the file's directory is not writable.
 */
export class CheckpointFile {
  private savedMs: number
  /** -1 until a checkpoint was saved or loaded. */
  private savedDone = -1
  /** Whether the last attempt to save failed in all places. */
  private isLost = false

  constructor(
    private readonly paths: readonly string[],
    /** The options that must be the same in the run that continues. */
    private readonly terms: string,
    private readonly termsOfVersion1: string,
    private readonly nowMs: () => number,
  ) {
    this.savedMs = nowMs()
  }

  static async of(path: string, terms: string, nowMs: () => number): Promise<CheckpointFile> {
    const { size, mtimeMs } = await stat(path)
    const termsOfVersion1 = JSON.stringify([size, mtimeMs, terms])
    const paths = [`${path}.import.json`, ...pathAtHome(path)]
    return new CheckpointFile(paths, terms, termsOfVersion1, nowMs)
  }

  /** Whether a later run can continue from here. */
  get canResume(): boolean {
    return this.savedDone >= 0 && !this.isLost
  }

  /**
   * @returns undefined if no import was interrupted.
   * @throws CassioError if its options were different.
   */
  async load(): Promise<ImportCheckpoint | undefined> {
    for (const path of this.paths) {
      const state = (await loadJson(path)) as SavedState | undefined
      if (state?.version !== 1 && state?.version !== 2) continue
      const terms = state.version === 1 ? this.termsOfVersion1 : this.terms
      if (state.terms === terms) {
        this.savedDone = state.done
        return state
      }
      throw invalid(
        `${path} belongs to an import with other options, into another cluster, or of another file`,
        'Use the same ones, or start again without --resume.',
      )
    }
    return undefined
  }

  async update(checkpoint: () => ImportCheckpoint): Promise<void> {
    const nowMs = this.nowMs()
    if (nowMs - this.savedMs < SAVE_EVERY_MS) return
    this.savedMs = nowMs
    await this.save(checkpoint())
  }

  /**
   * Saves the state if possible. If no place is writable the import continues, and `canResume`
   * becomes false.
   */
  async save(checkpoint: ImportCheckpoint): Promise<void> {
    if (checkpoint.done > Math.max(0, this.savedDone)) await this.begin(checkpoint)
  }

  /** Like `save`, but also if nothing is done yet. */
  async begin({ done, crc, origin }: ImportCheckpoint): Promise<void> {
    const state = { version: 2, terms: this.terms, done, crc, origin }
    for (const path of this.paths) {
      try {
        await saveJson(path, state)
        this.savedDone = done
        this.isLost = false
        return
      } catch {
        // This directory is read-only or full: try the next one.
      }
    }
    this.isLost = true
  }

  async remove(): Promise<void> {
    for (const path of this.paths) await removeFile(path).catch(() => {})
  }
}

function pathAtHome(path: string): string[] {
  try {
    return [join(homedir(), `.cassio_import_${sha256Hex(resolve(path)).slice(0, 16)}.json`)]
  } catch {
    // A user without a home directory, as is common in containers.
    return []
  }
}
