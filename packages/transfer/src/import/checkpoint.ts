import { stat } from 'node:fs/promises'
import { homedir } from 'node:os'
import { join, resolve } from 'node:path'
import type { StoredValue } from '@cassiopeia/client'
import { crc32, invalid, sha256Hex } from '@cassiopeia/protocol'
import { loadJson, removeFile, saveJson } from '../common/output-file'

/** The progress of an import. The checksum lets a resumed run detect a changed source. */
export interface ImportCheckpoint {
  /** The first `done` entries of the source are all in the cluster. */
  readonly done: number
  /** The checksum of those entries; absent in checkpoints of older releases. */
  readonly crc?: number
  /** For an SQL import: its random seed, start time and first id, which a resumed run reuses. */
  readonly origin?: object
}

/** The number of entries between possible checkpoints. */
const KEEP_EVERY = 64

/**
 * Computes a running checksum of an import's entries as they are read. Writing lags behind reading,
 * so it also keeps earlier checksums, until `checkpointAt` has passed them. Pure.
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
   * Adds a page of a collection. A collection counts as one entry, so no checkpoint lies between
   * its pages. A checkpoint always follows the last page, because importing a whole collection
   * again may take long.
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
  /** Version 1 has no checksum. To detect changes, its `terms` have the file's size and mtime. */
  readonly version: 1 | 2
  /** The import's options. A run that resumes the import must have the same options. */
  readonly terms: string
}

/**
 * Records how much of a file has been imported. The checkpoint is FILE.import.json, or a file in
 * the home directory if the file's directory is not writable.
 */
export class CheckpointFile {
  private savedMs: number
  /** The `done` of the checkpoint that was last saved or loaded; -1 if there is none. */
  private savedDone = -1
  /** Whether the last save failed for all of `paths`. */
  private isLost = false

  constructor(
    private readonly paths: readonly string[],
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
   * @returns the checkpoint of an interrupted import; undefined if there is none.
   * @throws CassioError if that import had other options.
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

  /** Saves a checkpoint if it has advanced. A failed save only makes `canResume` false. */
  async save(checkpoint: ImportCheckpoint): Promise<void> {
    if (checkpoint.done > Math.max(0, this.savedDone)) await this.begin(checkpoint)
  }

  /** Like `save`, but saves even if no entry is done yet. */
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
