import { type FileHandle, open, stat } from 'node:fs/promises'
import { promisify } from 'node:util'
import { gzip } from 'node:zlib'
import { isFileAt, PRIVATE_FILE, renameFile } from '@cassiopeia/env'
import { CassioError, invalid } from '@cassiopeia/protocol'
import { fileError } from '../common/errors'
import { noZstd, zstd } from '../common/open-input'
import { copyPermissions, loadJson, removeFile, saveJson } from '../common/output-file'

/** The progress of an export: everything needed to resume it. */
export interface ExportCheckpoint {
  /** The number of keys written so far, and the checksum of all lines so far. */
  readonly keys: number
  readonly crc: number
  /** The last key or a paging state in Base64, or a position in a backup. Absent at first. */
  readonly afterKey?: string
  /** Bytes of keys and values so far. */
  readonly bytes: number
}

/** Receives the blocks of an export in order. */
export interface ExportTarget {
  /** @param checkpoint The state of the export once `lines` are written. */
  write(lines: Buffer, checkpoint: ExportCheckpoint): Promise<void>
  /** Writes the closing line. If this is interrupted, the next run writes the line again. */
  finish(lastLine: Buffer): Promise<void>
  /** Saves what `--resume` needs. */
  suspend(): Promise<void>
}

interface SavedState {
  readonly version: 1
  /** The export's options. A run that resumes the export must have the same options. */
  readonly terms: string
  readonly fileBytes: number
  /** The checkpoint. `mark` is its name in the saved JSON. */
  readonly mark: ExportCheckpoint
}

const SAVE_EVERY_MS = 1_000

type Pack = (bytes: Buffer) => Promise<Buffer>

/**
 * An export file that gets its name only when it is complete. Until then it grows as FILE.part, and
 * FILE.part.json records how much of that is valid. Each block is compressed separately, so that a
 * resumed run can truncate the file after any block. Both gzip and zstd allow such concatenation.
 */
export class ExportFile implements ExportTarget {
  private readonly pack: Pack
  private savedMs = 0
  private checkpoint: ExportCheckpoint | undefined
  /** The write of the previous block, which runs while the next block is collected. */
  private pending: Promise<void> = Promise.resolve()

  private constructor(
    private readonly path: string,
    private readonly file: FileHandle,
    private readonly terms: string,
    private fileBytes: number,
    private readonly nowMs: () => number,
  ) {
    this.pack = packerFor(path)
  }

  /**
   * Opens a file for an export.
   *
   * @param terms The options that must be the same in all runs that write one file.
   * @param isResumed Whether to continue an earlier run, if there is one.
   * @returns the file, and where the earlier run stopped.
   */
  static async open(
    path: string,
    terms: string,
    isResumed: boolean,
    nowMs: () => number,
  ): Promise<{ target: ExportFile; checkpoint: ExportCheckpoint | undefined }> {
    // Fails for zstd on an old Node, before any file is touched.
    packerFor(path)
    const part = `${path}.part`
    const earlier = await stat(path).catch(() => undefined)
    if (earlier?.isDirectory()) {
      throw invalid(`${path} is a directory`, 'Name a file.')
    }
    try {
      const state = isResumed ? await readState(path, terms) : undefined
      if (state === undefined) {
        // Unlink rather than truncate: another export may still be writing the old file. That
        // export then writes on to the unlinked file, and notices the replacement in `finish`.
        await removeFile(part)
        await removeFile(`${part}.json`)
      }
      const file = await open(part, state === undefined ? 'wx' : 'r+', PRIVATE_FILE)
      if (earlier?.isFile()) await copyPermissions(earlier, file)
      const fileBytes = state?.fileBytes ?? 0
      await file.truncate(fileBytes)
      return {
        target: new ExportFile(path, file, terms, fileBytes, nowMs),
        checkpoint: state?.mark,
      }
    } catch (error) {
      throw fileError(part, error, 'Choose a directory where you may write.')
    }
  }

  async write(lines: Buffer, checkpoint: ExportCheckpoint): Promise<void> {
    await this.pending
    this.pending = this.store(lines, checkpoint)
    // If the write fails, the next `write` or `finish` throws the error.
    this.pending.catch(() => {})
  }

  async finish(lastLine: Buffer): Promise<void> {
    await this.pending
    const part = `${this.path}.part`
    try {
      await this.append(await this.pack(lastLine))
      await this.file.sync()
      const isOurs = await isFileAt(this.file, part)
      await this.file.close()
      if (!isOurs) {
        throw new CassioError('CASSIO_STORAGE', `another export has replaced ${part}`, {
          advice: 'Do not run two exports to the same file at the same time.',
        })
      }
      await renameFile(part, this.path)
      await removeFile(`${part}.json`)
    } catch (error) {
      throw fileError(part, error, 'Make the directory writable, then continue with --resume.')
    }
  }

  async suspend(): Promise<void> {
    await this.pending.catch(() => {})
    try {
      // Drop any half-written block first: on a full disk, that frees space for the saved state.
      await this.file.truncate(this.fileBytes)
      await this.save()
    } finally {
      await this.file.close()
    }
  }

  private async store(lines: Buffer, checkpoint: ExportCheckpoint): Promise<void> {
    try {
      this.fileBytes += await this.append(await this.pack(lines))
      this.checkpoint = checkpoint
      if (this.nowMs() - this.savedMs >= SAVE_EVERY_MS) await this.save()
    } catch (error) {
      throw fileError(`${this.path}.part`, error, 'Free some space, then continue with --resume.')
    }
  }

  /** Writes `bytes` after the last complete block. */
  private async append(bytes: Buffer): Promise<number> {
    for (let from = 0; from < bytes.length; ) {
      const length = bytes.length - from
      from += (await this.file.write(bytes, from, length, this.fileBytes + from)).bytesWritten
    }
    return bytes.length
  }

  private async save(): Promise<void> {
    const { checkpoint, terms, fileBytes } = this
    if (checkpoint === undefined) return
    await this.file.datasync()
    const state: SavedState = { version: 1, terms, fileBytes, mark: checkpoint }
    await saveJson(`${this.path}.part.json`, state)
    this.savedMs = this.nowMs()
  }
}

async function readState(path: string, terms: string): Promise<SavedState | undefined> {
  const part = `${path}.part`
  const state = (await loadJson(`${part}.json`)) as SavedState | undefined
  if (state?.version !== 1) return undefined
  const size = (await stat(part).catch(() => undefined))?.size ?? -1
  if (size < state.fileBytes) return undefined
  if (state.terms === terms) return state
  throw invalid(
    `${part} was written with other options, or from another cluster`,
    'Use the same ones, or start again without --resume.',
  )
}

function packerFor(path: string): Pack {
  if (path.endsWith('.gz')) return promisify(gzip) as Pack
  if (!path.endsWith('.zst')) return async (bytes) => bytes
  if (zstd.zstdCompress !== undefined) return promisify(zstd.zstdCompress) as Pack
  throw noZstd(`give the file a name that ends with .gz, or: cassio export | zstd > ${path}`)
}
