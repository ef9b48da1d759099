import {
  COPIES_PREFIX,
  type CopyRecord,
  decodeCopy,
  decodeFile,
  FILES_PREFIX,
  ID_BYTES,
} from '@cassiopeia/files'
import { CassioError, type FilesProgress } from '@cassiopeia/protocol'
import { fateOf, nextStep, type Step } from './copy-core'
import { FileMover, type FileMoverParts, type Upload } from './file-mover'

/** After this many failures in a row, a pass skips the remaining files of that bucket. */
const FAILURES_MAX = 3
/**
 * The key length of the record of a *copy*, a file's content in a bucket. A copy that is no longer
 * used is *retired*, and its record has a longer key.
 */
const CURRENT_KEY_BYTES = COPIES_PREFIX.length + ID_BYTES

export interface MoverPassParts extends FileMoverParts {
  /** Runs a step that handles this many bytes of chunks, and then pauses. */
  paced(kind: Step['kind'], bytes: number, run: () => Promise<boolean>): Promise<boolean>
  /** Resolves if all live members reach the same bucket at this address. */
  requireShared(address: string): Promise<void>
  onFailed(error: CassioError, sha256: Buffer | undefined): void
}

type Counts = { -readonly [Name in Exclude<keyof FilesProgress, 'atMs'>]: number }

/**
 * One walk over all files and copies, to move files between the replicas and a bucket. `survey`
 * counts them and changes nothing, so that progress reports have a total. `work` walks them again,
 * and takes all steps that are due. A file that fails does not hold up the others.
 */
export class MoverPass {
  readonly counts: Counts = { files: 0, bytes: 0, waitingFiles: 0, waitingBytes: 0, keptBytes: 0 }
  private readonly mover: FileMover
  private readonly failures = new Map<string, number>()

  constructor(private readonly parts: MoverPassParts) {
    this.mover = new FileMover(parts)
  }

  /** @returns whether there is work. @throws CassioError if a scan fails. */
  async survey(): Promise<boolean> {
    let hasWork = false
    await this.walk(
      async (upload) => {
        this.count(upload, 1)
        hasWork ||= nextStep(upload) !== undefined
      },
      async (copy, isDue) => {
        this.counts.keptBytes += copy.size
        hasWork ||= isDue
      },
    )
    return hasWork
  }

  /** @throws CassioError if a scan fails. */
  work(): Promise<void> {
    return this.walk(
      (upload) => this.settle(upload),
      async (copy, isDue) => {
        if (!isDue) return
        await this.unlessBroken(copy.address, async () => {
          // If this node used the wrong S3 server, the deletes would succeed there, and the real
          // objects would leak. So the server is checked first, with the current bucket. The copy
          // may be in a former bucket, which is on the same server but may refuse the check.
          await this.parts.requireShared(this.parts.setting().address)
          await this.mover.dispose(copy)
        })
      },
    )
  }

  /** Visits each copy whose file is gone, each retired copy, and then each large file. */
  private async walk(
    onUpload: (upload: Upload) => Promise<void>,
    onRetired: (copy: CopyRecord, isDue: boolean) => Promise<void>,
  ): Promise<void> {
    const { parts, mover } = this
    const { store, clusterId } = parts
    for await (const { key, value } of store.scan(COPIES_PREFIX)) {
      await this.attempt(undefined, async () => {
        const copy = decodeCopy(value)
        if (key.length > CURRENT_KEY_BYTES) {
          return onRetired(
            copy,
            fateOf(copy, clusterId, parts.setting(), store.wallMs()) !== 'keep',
          )
        }
        const { upload: id, sha256 } = copy
        const upload = mover.uploadOf(id, sha256, await mover.findFile(sha256), copy)
        if (upload.file === undefined) await onUpload(upload)
      })
    }
    for await (const { key, value } of store.scan(FILES_PREFIX)) {
      const sha256 = key.subarray(FILES_PREFIX.length)
      await this.attempt(sha256, async () => {
        const file = decodeFile(value)
        const mayMove = file.upload.length > 0 && (file.size >= parts.fileBytesMin || file.inBucket)
        if (mayMove) await onUpload(await mover.find(file.upload, sha256, file))
      })
    }
  }

  private async settle(first: Upload): Promise<void> {
    const { mover, parts } = this
    let upload = first
    for (let step = nextStep(upload); step !== undefined; step = nextStep(upload)) {
      parts.signal.throwIfAborted()
      // Another mover or a client has been faster. The next pass looks at the file again.
      if (!(await this.take(upload, step))) return
      const after = await mover.find(upload.id, upload.sha256)
      this.count(upload, -1)
      this.count(after, 1)
      if (step.kind === 'retire') this.counts.keptBytes += upload.copy!.size
      upload = after
    }
  }

  private async take(upload: Upload, step: Step): Promise<boolean> {
    const { kind, from, to } = step
    const run = () => this.mover.take(upload, step)
    if (from === to) return run()
    const { address, size, chunkBytes } = upload.copy!
    const bytes = Math.min(size, to * chunkBytes) - from * chunkBytes
    const paced = async () => {
      if (kind !== 'restore') await this.parts.requireShared(address)
      return this.parts.paced(kind, bytes, run)
    }
    try {
      return (await this.unlessBroken(address, paced)) ?? false
    } catch (error) {
      // A file that was deleted or replaced during the step does not count as a failure.
      if ((await this.mover.find(upload.id, upload.sha256)).file === undefined) return false
      throw error
    }
  }

  /** Adds an upload to the counts, or takes it out of them. */
  private count(upload: Upload, sign: 1 | -1): void {
    const { counts } = this
    const { file, copy } = upload
    const kind = nextStep(upload)?.kind
    if (file === undefined) return
    if (kind !== undefined && kind !== 'mark') {
      const isPartial = kind === 'copy' || kind === 'restore'
      const doneBytes = isPartial ? copy!.next * file.chunkBytes : 0
      const leftBytes = kind === 'release' || kind === 'retire' ? 0 : file.size - doneBytes
      // Clamp at 0: files that were uploaded after the survey were never added.
      counts.waitingFiles = Math.max(0, counts.waitingFiles + sign)
      counts.waitingBytes = Math.max(0, counts.waitingBytes + sign * leftBytes)
    } else if (copy !== undefined) {
      counts.files = Math.max(0, counts.files + sign)
      counts.bytes = Math.max(0, counts.bytes + sign * file.size)
    }
  }

  /** Skips `run` for a bucket that keeps failing, because each failure can take minutes. */
  private async unlessBroken<Result>(
    address: string,
    run: () => Promise<Result>,
  ): Promise<Result | undefined> {
    const failures = this.failures.get(address) ?? 0
    if (failures >= FAILURES_MAX) return undefined
    try {
      const result = await run()
      this.failures.delete(address)
      return result
    } catch (error) {
      // Corruption is not counted against the bucket, or a few damaged files would stop the pass.
      const isOfFile = (error as CassioError).code === 'CASSIO_CORRUPT'
      if (!isOfFile) this.failures.set(address, failures + 1)
      throw error
    }
  }

  private async attempt(sha256: Buffer | undefined, run: () => Promise<void>): Promise<void> {
    const { signal } = this.parts
    signal.throwIfAborted()
    try {
      await run()
    } catch (error) {
      if (signal.aborted || !(error instanceof CassioError)) throw error
      this.parts.onFailed(error, sha256)
    }
  }
}
