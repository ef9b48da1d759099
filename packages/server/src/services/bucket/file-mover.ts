import type { Bucket } from '@cassiopeia/bucket'
import {
  COPY_ID_BYTES,
  type CopyRecord,
  chunkKey,
  chunksOf,
  copyKey,
  decodeCopy,
  decodeFile,
  encodeCopy,
  encodeFile,
  type FileRecord,
  type FileStore,
  Files,
  fileKey,
  OBJECT_CHUNKS,
  objectOf,
  type RecordChange,
  retiredKey,
} from '@cassiopeia/files'
import { CassioError, type FilesSetting, invariant } from '@cassiopeia/protocol'
import { type CopyFacts, copyAfter, fateOf, nextStep, type Step } from './copy-core'

/** An object is read back in parts of this size, so that memory need not hold it twice. */
const READ_BACK_BYTES = 4 * 1024 * 1024

export interface FileMoverParts {
  /** The files' records and chunks. It reads a chunk from the bucket if the replicas lack it. */
  readonly store: FileStore
  readonly clusterId: string
  readonly fileBytesMin: number
  readonly signal: AbortSignal
  setting(): FilesSetting
  bucketAt(address: string): Bucket
}

/** One upload of a file, with the file's record and that of its *copy* in the bucket, if any. */
export interface Upload extends CopyFacts {
  readonly id: Buffer
}

/** Carries out the steps that `copy-core.ts` decides on. It keeps no state between them. */
export class FileMover {
  private readonly files: Files

  constructor(private readonly parts: FileMoverParts) {
    this.files = new Files(parts.store)
  }

  /** Builds an `Upload` from records that may be inconsistent. `take` checks them again. */
  uploadOf(id: Buffer, sha256: Buffer, found: FileRecord | undefined, copy?: CopyRecord): Upload {
    const { clusterId, fileBytesMin } = this.parts
    const file = found?.upload.equals(id) ? found : undefined
    return { id, sha256, file, copy, clusterId, fileBytesMin, setting: this.parts.setting() }
  }

  /**
   * Reads the records of an upload. If the copy record under `id` belongs to another file than
   * `sha256`, the result describes that other file.
   *
   * @param known The file's record, if it has just been read.
   */
  async find(id: Buffer, sha256: Buffer, known?: FileRecord): Promise<Upload> {
    const found = await this.parts.store.read(copyKey(id), 'most')
    const copy = found && decodeCopy(found)
    const digest = copy?.sha256 ?? sha256
    const isKnown = known !== undefined && digest.equals(sha256)
    return this.uploadOf(id, digest, isKnown ? known : await this.findFile(digest), copy)
  }

  async findFile(digest: Buffer): Promise<FileRecord | undefined> {
    return (await this.files.find({ hash: 'sha256', digest }))?.record
  }

  /**
   * Takes a step. @returns false if it had no effect, because the records have changed.
   * @throws CassioError as the store and the bucket do. The step may have taken effect.
   */
  async take(upload: Upload, step: Step): Promise<boolean> {
    const { id, sha256 } = upload
    if (step.kind === 'copy') await this.copyObject(upload, step)
    const chunks = await this.chunkChanges(upload, step)
    const retiredAt = step.kind === 'retire' ? [retiredKey(id, upload.copy!.id)] : []
    const keys = [copyKey(id), fileKey(sha256), ...retiredAt, ...chunks.map(({ key }) => key)]
    return this.parts.store.change(keys, ([copy, file]) => {
      const now = this.uploadOf(id, sha256, file && decodeFile(file), copy && decodeCopy(copy))
      if (!this.isStillDue(step, upload, now)) return { changes: [], result: false }
      return { changes: [...this.recordChanges(now, step), ...chunks], result: true }
    })
  }

  /** Deletes the objects of a retired copy after the time `--files-keep`, and then its record. */
  async dispose({ upload, id }: CopyRecord): Promise<void> {
    const { store, clusterId, signal } = this.parts
    const key = retiredKey(upload, id)
    const doomed = await store.change<CopyRecord | undefined>([key], ([found]) => {
      const copy = found && decodeCopy(found)
      const fate = copy && fateOf(copy, clusterId, this.parts.setting(), store.wallMs())
      if (fate === 'forget') return { changes: [{ key, value: null }], result: undefined }
      if (fate !== 'delete') return { changes: [], result: undefined }
      return {
        changes: [{ key, value: encodeCopy({ ...copy!, phase: 'deleting' }) }],
        result: copy,
      }
    })
    if (doomed === undefined) return
    const bucket = this.parts.bucketAt(doomed.address)
    const chunks = chunksOf(doomed.size, doomed.chunkBytes)
    for (let chunk = 0; chunk < chunks; chunk += OBJECT_CHUNKS) {
      await bucket.delete(objectOf(doomed, chunk), { signal })
    }
    await store.change([key], () => ({ changes: [{ key, value: null }], result: undefined }))
  }

  private isStillDue(step: Step, before: Upload, now: Upload): boolean {
    const [was, is] = [before, now].map(({ copy }) => copy && encodeCopy(copy).toString('hex'))
    return was === is && nextStep(now)?.kind === step.kind
  }

  private recordChanges({ id, sha256, file, copy, setting }: Upload, step: Step): RecordChange[] {
    const { store, clusterId } = this.parts
    const key = copyKey(id)
    if (step.kind === 'mark') {
      const value = encodeFile({ ...file!, inBucket: copy !== undefined })
      return [{ key: fileKey(sha256), value }]
    }
    if (step.kind === 'begin') {
      const { size, chunkBytes, storedAtMs } = file!
      const place = { address: setting.address, clusterId, id: store.randomBytes(COPY_ID_BYTES) }
      const content = { upload: id, sha256, size, chunkBytes, storedAtMs }
      const value = encodeCopy({ ...place, ...content, phase: 'copying', next: 0, retiredAtMs: 0 })
      return [{ key, value }]
    }
    if (step.kind !== 'retire') return [{ key, value: encodeCopy(copyAfter(copy!, step)) }]
    const value = encodeCopy({
      ...copy!,
      phase: 'retired',
      retiredAtMs: Math.floor(store.wallMs()),
    })
    return [
      { key, value: null },
      { key: retiredKey(id, copy!.id), value },
    ]
  }

  private async chunkChanges(upload: Upload, step: Step): Promise<RecordChange[]> {
    if (step.kind !== 'release' && step.kind !== 'restore') return []
    const { chunkBytes } = upload.copy!
    const bytes = step.kind === 'restore' ? await this.contentOf(upload, step) : undefined
    return Array.from({ length: step.to - step.from }, (_, i) => ({
      key: chunkKey(upload.id, step.from + i),
      value: bytes?.subarray(i * chunkBytes, (i + 1) * chunkBytes) ?? null,
    }))
  }

  private async copyObject(upload: Upload, step: Step): Promise<void> {
    const copy = upload.copy!
    invariant(step.from % OBJECT_CHUNKS === 0, 'a copy proceeds by whole objects')
    invariant(copy.clusterId === this.parts.clusterId, 'a cluster writes only under its own id')
    const bucket = this.parts.bucketAt(copy.address)
    const name = objectOf(copy, step.from)
    const bytes = await this.contentOf(upload, step)
    await bucket.put(name, bytes, { signal: this.parts.signal })
    await this.readBack(bucket, name, bytes)
  }

  /** Compares the stored object with `bytes`, whose hashes have already been checked. */
  private async readBack(bucket: Bucket, name: string, bytes: Buffer): Promise<void> {
    const { signal } = this.parts
    for (let offset = 0; offset < bytes.length; offset += READ_BACK_BYTES) {
      const written = bytes.subarray(offset, offset + READ_BACK_BYTES)
      const range = { offset, length: written.length }
      const found = await bucket.get(name, { range, signal })
      if (found?.equals(written)) continue
      const what = found === undefined ? 'does not find' : 'returns other bytes for'
      const message = `${bucket.address} ${what} ${name}, which was just written`
      throw new CassioError('CASSIO_CORRUPT', message, {
        advice: 'Check the S3 server. The file stays on the replicas, and is copied again.',
      })
    }
  }

  /** The chunks of a step in one buffer. Each has been checked against its hash. */
  private async contentOf({ sha256, file }: Upload, { from, to }: Step): Promise<Buffer> {
    // `inBucket` is cleared because it turns on a long read-ahead, which takes too much memory.
    const record = { ...file!, inBucket: false }
    const start = from * record.chunkBytes
    const bytes = Buffer.allocUnsafe(Math.min(record.size, to * record.chunkBytes) - start)
    let filled = 0
    for await (const part of this.files.read({ sha256, record }, start, start + bytes.length)) {
      filled += part.copy(bytes, filled)
    }
    if (filled === bytes.length) return bytes
    throw new CassioError('CASSIO_CORRUPT', 'the chunks of the file are shorter than its size')
  }
}
