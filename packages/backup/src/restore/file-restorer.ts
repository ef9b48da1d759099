import {
  aliasKey,
  chunkKey,
  decodeCopy,
  decodeFile,
  encodeFile,
  type FileRecord,
  type FileStore,
  Files,
  fileKey,
  ID_BYTES,
  isDamagedFile,
  linkFile,
  listKey,
  type RecordChange,
} from '@cassiopeia/files'
import { type CassioError, sha256Hex } from '@cassiopeia/protocol'
import type { SavedFile } from '../contents/contents'
import { DamagedObject } from '../repository/errors'
import type { SavedPoint } from '../repository/saved-point'
import type { Change, Mode } from './changes'
import type { Target } from './target'

/**
 * 'gone': neither the backup nor the cluster has the content. 'unchecked': the content is in a
 * bucket that has not answered.
 */
export type FileOutcome = Change | 'gone' | 'unchecked'

/** The fields of a file's record that do not follow from its content. */
const FACTS = ['name', 'type', 'references', 'storedAtMs'] as const
/** A file's old bytes count as success in this many repeats. Each allows for one more outage. */
const REPEATS_MAX = 3
/** A read from the bucket that has failed after this long was not cut short by the run's lease. */
const PROBE_MS_MIN = 10_000

/** How far the attempts have read or written a file, in bytes. */
interface Progress {
  readonly latest: number
  readonly furthest: number
  /** The attempts that have started over since `furthest` last grew. */
  readonly repeats: number
}

/**
 * Restores individual files. Each method makes one attempt, which may be repeated.
 *
 * A large file is uploaded in chunks, just as a client would upload it. So it gets this cluster's
 * chunk size, and if the restore is killed, the nodes remove the abandoned upload. The upload never
 * reuses the id that the file had before, because the cluster may still be deleting the chunks with
 * that id.
 */
export class FileRestorer {
  private readonly store: FileStore
  private readonly files: Files
  /** Whether the nodes have failed to reach a bucket. */
  private isBucketDown = false
  private readonly progress = {
    read: new WeakMap<SavedFile, Progress>(),
    written: new WeakMap<SavedFile, Progress>(),
  }

  /**
   * @param restoreId The same for all runs of one restore, so that they can resume an upload.
   * @param onBytes Called with the size of each part of a file that was processed.
   */
  constructor(
    private readonly target: Target,
    private readonly point: SavedPoint,
    private readonly mode: Mode,
    private readonly restoreId: string,
    private readonly onBytes: (bytes: number) => void,
  ) {
    this.store = target.control.fileStore(target.request.signal)
    this.files = new Files(this.store)
  }

  async restore(saved: SavedFile): Promise<FileOutcome> {
    const { point, mode } = this
    const { sha256, record } = saved
    const isInline = record.upload.length === 0
    if (isInline && !mode.isDry) return this.writeRecord(saved)
    const found = await this.files.find({ hash: 'sha256', digest: sha256 })
    const isSaved = isInline || point.hasFile(record.upload)
    if (found !== undefined && !isSaved) {
      // The backup lacks the content, so check that the cluster has it, not just the file's record.
      const isInPlace = point.isInPlace(found.record.upload)
      const state = isInPlace ? await this.probe(found.record) : await this.isIntact(saved, found)
      if (state !== true) return state === false ? 'gone' : 'unchecked'
    }
    if (found !== undefined && (mode.isBlind || !isSaved || (await this.isIntact(saved, found)))) {
      if (!isInline) this.onBytes(record.size)
      if (mode.onlyMissing || hasSameFacts(found.record, record)) return 'unchanged'
      return mode.isDry ? 'changed' : this.writeRecord(saved)
    }
    if (!isSaved) return point.isInPlace(record.upload) ? this.link(saved) : 'gone'
    if (mode.isDry && !isInline) this.onBytes(record.size)
    try {
      if (!mode.isDry) await this.upload(saved, found !== undefined)
    } catch (error) {
      // The copy existed when the point was opened. If it is missing now, so may be its volume.
      if (error instanceof DamagedObject && error.fault !== 'is missing') return 'gone'
      throw error
    }
    return found === undefined ? 'added' : 'changed'
  }

  /** Removes as many references to a file as `uploads` says. The default, all, deletes the file. */
  async remove(sha256: Buffer, uploads = Number.POSITIVE_INFINITY): Promise<void> {
    const key = fileKey(sha256)
    await this.store.change([key], ([found]) => {
      const record = found && decodeFile(found)
      const isShared = record !== undefined && record.references > 1
      const references = Math.max(1, (record?.references ?? 0) - uploads + 1)
      const changes = isShared ? [{ key, value: encodeFile({ ...record, references }) }] : []
      return { changes, result: undefined }
    })
    await this.files.remove({ hash: 'sha256', digest: sha256 })
  }

  /** Reads the whole file. After a loss of replicas, a file may have a record but lack chunks. */
  private async isIntact(saved: SavedFile, file: Parameters<Files['read']>[0]): Promise<boolean> {
    let bytes = 0
    try {
      for await (const { length } of this.files.read(file)) {
        this.target.checkRunning()
        bytes += length
        this.advance(saved, 'read', bytes)
      }
      return true
    } catch (error) {
      if (isDamagedFile(error)) return false
      throw error
    }
  }

  /**
   * Reports progress to the retry policy. A repeat may need minutes to catch up, so old bytes count
   * too. Without `REPEATS_MAX`, a file that always fails would be retried for ever.
   */
  private advance(saved: SavedFile, what: 'read' | 'written', bytes: number): void {
    const before = this.progress[what].get(saved) ?? { latest: 0, furthest: 0, repeats: 0 }
    const repeats = bytes > before.furthest ? 0 : before.repeats + Number(bytes <= before.latest)
    const furthest = Math.max(bytes, before.furthest)
    this.progress[what].set(saved, { latest: bytes, furthest, repeats })
    if (repeats <= REPEATS_MAX) this.target.retryPolicy.succeeded()
  }

  /** Stores a small file, or resets an existing file's `FACTS` to their saved values. */
  private writeRecord({ sha256, record }: SavedFile): Promise<Change> {
    const [fileAt, aliasAt] = [fileKey(sha256), aliasKey(record.sha1)]
    return this.store.change<Change>([fileAt, aliasAt], ([bytes, alias]) => {
      const found = bytes && decodeFile(bytes)
      const isKept =
        found === undefined
          ? record.upload.length > 0
          : this.mode.onlyMissing || hasSameFacts(found, record)
      if (isKept) return { changes: [], result: 'unchanged' }
      const { name, type, references, storedAtMs } = record
      const value = encodeFile({ ...(found ?? record), name, type, references, storedAtMs })
      const changes: RecordChange[] = [{ key: fileAt, value }]
      if (alias === undefined) changes.push({ key: aliasAt, value: sha256 })
      return { changes, result: found === undefined ? 'added' : 'changed' }
    })
  }

  /** @param isDamaged Whether the cluster has the file's record, but lacks chunks. */
  private async upload(saved: SavedFile, isDamaged: boolean): Promise<void> {
    const { files, mode } = this
    const { sha256, record } = saved
    const { size } = record
    const { name, type } = isDamaged ? { name: '', type: '' } : record
    const digits = sha256Hex(`${this.restoreId} ${sha256.toString('hex')}`)
    const id = Buffer.from(digits, 'hex').subarray(0, ID_BYTES)
    const resumed = await files.resumeOrBegin(id, { name, type, size })
    // A Buffer means that the upload had finished, but its file is now gone or damaged. Start anew.
    const writer = Buffer.isBuffer(resumed) ? files.writer({ name, type, size }) : resumed
    try {
      for await (const chunk of this.point.chunksOf(record.upload)) {
        await writer.write(chunk)
        this.onBytes(chunk.length)
        this.advance(saved, 'written', writer.position)
      }
      // Repairing a damaged file adds no reference to it.
      const references = isDamaged ? 0 : record.references
      await writer.finish(references, sha256, record.storedAtMs)
    } catch (error) {
      this.onBytes(-writer.position)
      await writer.leave().catch(() => {})
      throw error
    }
    if (isDamaged && !mode.onlyMissing) await this.writeRecord(saved)
  }

  /** Restores a file whose content the backup left in a bucket, by linking to that content. */
  private async link({ sha256, record, lists, copy }: SavedFile): Promise<FileOutcome> {
    if (copy === undefined) return 'gone'
    if (this.mode.isDry) return 'added'
    const { store } = this
    for (const [number, list] of lists.entries()) {
      const key = listKey(record.upload, number)
      const found = await store.read(key, 'most')
      // Clients may choose upload ids, so another file may be using this id by now.
      if (found?.equals(list) === false) return 'gone'
      await store.write(key, list)
    }
    const { clusterId } = this.target.client.clusterMap()
    const outcome = await linkFile(store, clusterId, sha256, record, decodeCopy(copy))
    if (outcome !== 'linked') return outcome === 'exists' ? 'unchanged' : 'gone'
    const isThere = await this.probe(record)
    if (isThere !== false) return isThere ? 'added' : 'unchecked'
    // Remove only our references: a client may have uploaded the same file meanwhile.
    await this.remove(sha256, record.references)
    return 'gone'
  }

  /**
   * Tests whether a file's content is still in the bucket. Reading the first chunk is enough,
   * because the cluster that was backed up deletes that chunk first. A bucket that does not answer
   * proves nothing, and must not hold up the restore.
   * @returns whether the content is there; undefined if that is unknown.
   */
  private async probe({ upload }: FileRecord): Promise<boolean | undefined> {
    const { lease, ports, retryPolicy } = this.target
    for (let attempt = 1; !this.isBucketDown; attempt += 1) {
      const fairEndMs = ports.clock.monotonicMs() + PROBE_MS_MIN
      const leaseEndMs = lease?.end.localMs() ?? Number.POSITIVE_INFINITY
      try {
        await this.store.read(chunkKey(upload, 0), 'most')
        return true
      } catch (error) {
        const { code } = error as CassioError
        if (code === 'CASSIO_CORRUPT') return false
        // A read that reached no node, or came after the lease, says nothing about the bucket.
        // Retry here, because a repeat of `restore` would keep the link to a lost file.
        const isCutShort = leaseEndMs <= Math.min(fairEndMs, ports.clock.monotonicMs())
        if (isCutShort || code === 'CASSIO_CONNECTION')
          await retryPolicy.afterFailure(error, attempt)
        else this.isBucketDown = true
      }
    }
    return undefined
  }
}

function hasSameFacts(a: FileRecord, b: FileRecord): boolean {
  return FACTS.every((fact) => a[fact] === b[fact])
}
