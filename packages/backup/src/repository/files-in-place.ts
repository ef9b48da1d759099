import type { Bucket } from '@cassiopeia/bucket'
import {
  COPIES_PREFIX,
  type CopyRecord,
  chunksOf,
  decodeCopy,
  FILES_PREFIX,
  OBJECT_CHUNKS,
  objectOf,
} from '@cassiopeia/files'
import { CassioError, cellKey, cellSize, cellValue, keyBeginsWith } from '@cassiopeia/protocol'
import { forEach } from './chain'
import { undefinedIfUnreadable } from './errors'
import { REQUESTS_MAX } from './repository'
import { isSaved, type SavedFile } from './saved-files'

/**
 * Checks the users' files that a backup did not copy, but left in place in the cluster's own
 * bucket. Only the nodes can decrypt their content, so this only checks that each object exists.
 */

export interface InPlaceReport {
  readonly count: number
  /** How many of the files have lost objects from the bucket. */
  readonly gone: number
  /** Why the bucket could not be listed. `gone` may then be too low. */
  readonly problem?: CassioError | undefined
}

export class InPlaceCheck {
  private readonly buckets = new Map<string, Bucket>()
  private readonly problems = new Map<string, CassioError>()
  private readonly isThere = new Map<string, boolean>()

  constructor(
    private readonly open: (address: string) => Bucket,
    private readonly signal?: AbortSignal,
  ) {}

  /** @param copies Each file's encoded `CopyRecord`; undefined if the backup lacks the record. */
  async check(copies: readonly (Buffer | undefined)[]): Promise<InPlaceReport> {
    let gone = 0
    let problem: CassioError | undefined
    await forEach(copies, REQUESTS_MAX, async (bytes) => {
      const decode = async () => bytes && decodeCopy(bytes)
      const copy = await decode().catch(undefinedIfUnreadable)
      const found = copy !== undefined && (await this.find(copy))
      if (found === false) gone += 1
      else if (found !== true) problem = found
    })
    return { count: copies.length, gone, problem }
  }

  private async find(copy: CopyRecord): Promise<boolean | CassioError> {
    const { address } = copy
    const folder = objectOf(copy, 0).slice(0, -1)
    const known = this.isThere.get(`${address}/${folder}`) ?? this.problems.get(address)
    if (known !== undefined) return known
    const missing = new Set<string>()
    for (let chunk = 0; chunk < chunksOf(copy.size, copy.chunkBytes); chunk += OBJECT_CHUNKS) {
      missing.add(objectOf(copy, chunk))
    }
    try {
      const bucket = this.buckets.get(address) ?? this.open(address)
      this.buckets.set(address, bucket)
      for await (const { name } of bucket.list(folder, { signal: this.signal }))
        missing.delete(name)
    } catch (error) {
      if (!(error instanceof CassioError) || error.code === 'CASSIO_ABORTED') throw error
      this.problems.set(address, error)
      return error
    }
    this.isThere.set(`${address}/${folder}`, missing.size === 0)
    return missing.size === 0
  }
}

/** Tracks the files left in place across a full backup and its increments, oldest first. Pure. */
export class FilesInPlace {
  /** The SHA-256 of each file, by its upload id. */
  private readonly files = new Map<string, string>()
  private readonly copies = new Map<string, Buffer>()
  private readonly deleted = new Set<string>()

  addCells(cells: Buffer): void {
    for (let at = 0; at < cells.length; at += cellSize(cells, at)) {
      const isCopy = keyBeginsWith(cells, at, COPIES_PREFIX)
      if (!isCopy && !keyBeginsWith(cells, at, FILES_PREFIX)) continue
      const id = cellKey(cells, at).toString('hex', (isCopy ? COPIES_PREFIX : FILES_PREFIX).length)
      const value = cellValue(cells, at)
      if (isCopy && value.length > 0) this.copies.set(id, Buffer.from(value))
      else if (isCopy) this.copies.delete(id)
      else if (value.length > 0) this.deleted.delete(id)
      else this.deleted.add(id)
    }
  }

  addFile(file: SavedFile): void {
    if (file.isInPlace) this.files.set(file.upload, file.sha256)
    else if (isSaved(file)) this.files.delete(file.upload)
  }

  /** Returns the argument of `InPlaceCheck.check` for the last backup that was added. */
  needed(): (Buffer | undefined)[] {
    for (const [upload, sha256] of this.files)
      if (this.deleted.has(sha256)) this.files.delete(upload)
    return [...this.files.keys()].map((upload) => this.copies.get(upload))
  }
}
