import { ConcurrencyLimit } from '@cassiopeia/env'
import { isDamagedFile } from '@cassiopeia/files'
import { CassioError } from '@cassiopeia/protocol'
import { isRefusal, isUnreadable } from '../repository/errors'
import { COPY_ID_BYTES, parseSegmentName } from '../repository/names'
import type { Repository, Sizes } from '../repository/repository'
import {
  type FileContent,
  type Segment,
  segmentBytesOf,
  segmentObject,
} from '../repository/saved-files'
import type { LiveCluster } from './live-cluster'
import type { NoContent, PinnedFiles } from './pinned-files'

/** A file of this size or more takes up to 32 MiB of memory to copy, so such copies are limited. */
const LARGE_BYTES = 1024 * 1024
const LARGE_COPIES_MAX = 4

class UnreadableFile extends Error {
  constructor(readonly reason: NoContent) {
    super(`the file is ${reason}`)
  }
}

/**
 * Copies large files from the cluster to the repository, in parts called segments. A segment that
 * an earlier run has saved, even an interrupted run, is reused if it can still be read.
 */
export class FileCopier {
  copiedBytes = 0
  private readonly large = new ConcurrencyLimit(LARGE_COPIES_MAX)

  constructor(
    private readonly repository: Repository,
    private readonly cluster: Pick<LiveCluster, 'readFile'>,
    private readonly pinned: PinnedFiles,
    private readonly line: string,
    /** Returns the segments of an upload that the repository has. */
    private readonly segmentsOf: (upload: string) => Promise<Sizes>,
    /** Called with the size of each part of a file that is now in the repository. */
    private readonly onSaved: (bytes: number) => void,
  ) {}

  async save(file: FileContent): Promise<Segment[] | NoContent> {
    try {
      const save = () => this.saveSegments(file)
      return await (file.size < LARGE_BYTES ? save() : this.large.run(save))
    } catch (error) {
      if (error instanceof UnreadableFile) return error.reason
      throw error
    }
  }

  private async saveSegments(file: FileContent): Promise<Segment[]> {
    const segments: Segment[] = []
    const segmentBytes = segmentBytesOf(file)
    const copies: Segment[][] = []
    const existing = await this.segmentsOf(file.upload)
    // Sorted, so that all backup processes choose the same copy.
    for (const name of [...existing.keys()].sort()) {
      const { number, copy } = parseSegmentName(name)!
      copies[number] = [...(copies[number] ?? []), [copy, existing.get(name)!]]
    }
    for (let start = 0; start < file.size; start += segmentBytes) {
      const end = Math.min(file.size, start + segmentBytes)
      const number = segments.length
      const intact = await this.intactCopy(file, number, copies[number] ?? [])
      segments.push(intact ?? (await this.copy(file, number, end)))
      this.onSaved(end - start)
    }
    return segments
  }

  private async intactCopy(
    file: FileContent,
    number: number,
    copies: readonly Segment[],
  ): Promise<Segment | undefined> {
    for (const segment of copies) {
      try {
        await this.repository.readObject(segmentObject(this.line, file, number, segment[0]))
        return segment
      } catch (error) {
        // The copy may be archived, or encrypted with a retired key, so a refusal only skips it. If
        // the bucket refuses every request, writing the new copy fails and says why.
        if (!isRefusal(error) && !isUnreadable(error)) throw error
      }
    }
    return undefined
  }

  private async copy(file: FileContent, number: number, end: number): Promise<Segment> {
    const bytes = await this.read(file, number * segmentBytesOf(file), end)
    const copy = this.repository.random.bytes(COPY_ID_BYTES).toString('hex')
    const object = segmentObject(this.line, file, number, copy)
    const sealedBytes = await this.repository.writeObject(object, bytes)
    this.copiedBytes += bytes.length
    return [copy, sealedBytes]
  }

  /**
   * Reads a range of a file from the live cluster, or else from the backup's snapshot. A live read
   * needs only one replica, also finds content in the nodes' bucket, and works after the snapshot
   * is gone. It finds the file by SHA-256, so a later upload of the same content serves too.
   */
  private async read(file: FileContent, start: number, end: number): Promise<Buffer> {
    const live = await this.readLive(file, start, end)
    if (Buffer.isBuffer(live)) return live
    const pinned = await this.pinned.read(file, start, end)
    if (Buffer.isBuffer(pinned)) return pinned
    throw new UnreadableFile(pinned === 'inBucket' && live === 'damaged' ? live : pinned)
  }

  private async readLive(
    { sha256 }: FileContent,
    start: number,
    end: number,
  ): Promise<Buffer | 'deleted' | 'damaged'> {
    try {
      const content = await this.cluster.readFile(sha256, start, end)
      if (content === undefined) return 'deleted'
      const parts: Buffer[] = []
      for await (const part of content) parts.push(part)
      const bytes = Buffer.concat(parts)
      return bytes.length === end - start ? bytes : 'damaged'
    } catch (error) {
      if (!(error instanceof CassioError)) throw error
      if (isDamagedFile(error)) return 'damaged'
      if (error.code !== 'CASSIO_REFUSED') throw error
      // CASSIO_REFUSED may or may not mean that the file was deleted meanwhile, so check.
      if ((await this.cluster.readFile(sha256, 0, 0)) !== undefined) throw error
      return 'deleted'
    }
  }
}
