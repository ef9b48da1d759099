import type { Bucket, GetOptions } from '@cassiopeia/bucket'
import type { Random } from '@cassiopeia/env'
import { CassioError } from '@cassiopeia/protocol'
import { damaged, isBadSector, isDamage } from './errors'
import { decodeManifest, type Manifest } from './manifest'
import {
  byAge,
  type ChainName,
  isLineName,
  type MarkName,
  manifestName,
  type PointName,
  parseChainName,
  parseLineName,
  parseMarkName,
  parsePointName,
  parseSegmentName,
  uploadsFolder,
} from './names'
import {
  type ObjectVersion,
  openObject,
  SALT_BYTES,
  Seal,
  sealObject,
  type WholeObject,
} from './seal'

/** An object counts as damaged only after this many reads: the fault may be in the transfer. */
const READS_MAX = 3
/** The limit on concurrent requests for small objects. */
export const REQUESTS_MAX = 16

export interface RepositoryOptions {
  /** The encryption key. Without it, objects are written and expected unencrypted. */
  readonly key?: Buffer | undefined
  readonly signal?: AbortSignal | undefined
}

export type Sizes = ReadonlyMap<string, number>

export interface ChainListing {
  /** The points (backups) whose manifest exists, and which are thus complete, from the oldest. */
  readonly points: readonly PointName[]
  /** The points without a manifest. They are being written, or their process was killed. */
  readonly unfinished: readonly PointName[]
  readonly marks: readonly MarkName[]
  readonly sizes: Sizes
}

/**
 * The backups in a bucket. A *point* is one backup, a *chain* is a full backup with its increments,
 * and a *line* has the chains of one cluster. This class lists, reads and writes their objects.
 *
 * - `names`, `seal`, `manifest`, `packs` and `saved-files` define the format.
 * - `chain` finds the earlier points that a point needs, and checks that their objects exist.
 * - `choose-point` and `open-point` select a point for a restore, and read its cells.
 * - `verify` reads everything, and `files-in-place` checks the files that were not copied.
 * - `retention` deletes what has expired, unless a restore protects it with a `reader-mark`.
 *
 * Methods reject with the bucket's errors. Objects whose names do not fit the format are ignored.
 */
export class Repository {
  constructor(
    private readonly bucket: Bucket,
    readonly random: Random,
    private readonly options: RepositoryOptions = {},
  ) {}

  get address(): string {
    return this.bucket.address
  }

  /** Returns the same repository, with `signal` as the signal that aborts its requests. */
  until(signal: AbortSignal | undefined): Repository {
    return new Repository(this.bucket, this.random, { ...this.options, signal })
  }

  /** Returns the repository with a different key; `this` if the key is the same. */
  withKey(key: Buffer): Repository {
    if (this.options.key?.equals(key)) return this
    return new Repository(this.bucket, this.random, { ...this.options, key })
  }

  /** Lists the lines that have at least one point. */
  async lines(): Promise<string[]> {
    const lines: string[] = []
    for (const folder of (await this.folders('')).filter(isLineName)) {
      if ((await this.latestPoint(folder)) !== undefined) lines.push(folder)
    }
    return lines.sort()
  }

  /** The lines of one cluster, ordered by number, including those without a point. */
  async linesOf(clusterId: string): Promise<string[]> {
    const own = (await this.folders('')).filter((at) => parseLineName(at).clusterId === clusterId)
    return own.sort((a, b) => parseLineName(a).number - parseLineName(b).number)
  }

  /** The chains of a line, oldest first, including those without a point. */
  async chains(line: string): Promise<ChainName[]> {
    const folders = await this.folders(`${line}/`)
    return folders.flatMap((folder) => parseChainName(folder) ?? []).sort(byAge)
  }

  async listChain(chain: string): Promise<ChainListing> {
    const sizes = new Map<string, number>()
    const found = new Map<string, PointName>()
    const marks: MarkName[] = []
    for await (const { name, bytes } of this.bucket.list(`${chain}/`, this.call)) {
      const folder = name.slice(0, name.lastIndexOf('/'))
      const point = found.get(folder) ?? parsePointName(folder)
      if (point === undefined) {
        marks.push(...[parseMarkName(name) ?? []].flat())
        continue
      }
      found.set(folder, point)
      sizes.set(name, bytes)
    }
    const all = [...found.values()].sort(byAge)
    const isFinished = ({ name }: PointName) => sizes.has(manifestName(name))
    const unfinished = all.filter((point) => !isFinished(point))
    return { points: all.filter(isFinished), unfinished, marks, sizes }
  }

  /** Lists the objects that hold a line's large files, or only the file of one upload. */
  async listSegments(line: string, upload?: string): Promise<Sizes> {
    const sizes = new Map<string, number>()
    const folder = uploadsFolder(line) + (upload === undefined ? '' : `${upload}/`)
    for await (const { name, bytes } of this.bucket.list(folder, this.call)) {
      if (parseSegmentName(name) !== undefined) sizes.set(name, bytes)
    }
    return sizes
  }

  /** The points of a line, from the oldest. */
  async points(line: string): Promise<PointName[]> {
    const chains: (readonly PointName[])[] = []
    for (const { name } of await this.chains(line)) {
      chains.push((await this.listChain(name)).points)
    }
    return chains.flat()
  }

  /** The last point of a line by sequence number, even if a clock was set back. */
  async latestPoint(line: string): Promise<PointName | undefined> {
    return (await this.latestPoints(line)).at(-1)
  }

  /** The points of the line's newest chain. Chains without a point are skipped. */
  async latestPoints(line: string): Promise<readonly PointName[]> {
    for (const chain of (await this.chains(line)).reverse()) {
      const { points } = await this.listChain(chain.name)
      if (points.length > 0) return points
    }
    return []
  }

  async has(point: string): Promise<boolean> {
    const range = { offset: 0, length: 0 }
    return (await this.bucket.get(manifestName(point), { ...this.call, range })) !== undefined
  }

  /** @throws CassioError as `openObject`. */
  async manifest(point: string): Promise<Manifest> {
    const name = manifestName(point)
    return decodeManifest(await this.readObject({ name }), name)
  }

  /** @throws CassioError as `openObject`. */
  readObject(object: WholeObject): Promise<Buffer> {
    return this.read(object.name, undefined, (bytes) => openObject(this.options.key, object, bytes))
  }

  /**
   * Reads an object or a range of it, and returns the result of `check` on its bytes.
   * @throws CassioError CASSIO_CORRUPT if the object is missing, or if each read meets a bad sector
   * or `check` finds damage.
   */
  async read<Result>(
    name: string,
    range: GetOptions['range'],
    check: (bytes: Buffer) => Result,
  ): Promise<Result> {
    for (let reads = 1; ; reads++) {
      try {
        const bytes = await this.bucket.get(name, { ...this.call, range })
        if (bytes === undefined) break
        return check(bytes)
      } catch (cause) {
        const error = isBadSector(cause) ? damaged(name, 'cannot be read: EIO') : cause
        if (!isDamage(error) || reads === READS_MAX) throw error
      }
    }
    throw damaged(name, 'is missing')
  }

  /** Seals an object (see `Seal`), and stores it with `write`. @returns its stored size. */
  async writeObject(object: WholeObject, bytes: Buffer, version?: ObjectVersion): Promise<number> {
    const salt = this.random.bytes(SALT_BYTES)
    const sealed = sealObject(this.options.key, salt, object, bytes, version)
    await this.write(object.name, sealed)
    return sealed.length
  }

  /**
   * Stores an object under a name that was never used, and reads it back.
   * @throws CassioError CASSIO_CORRUPT if the bytes read back differ. The object is then deleted.
   */
  async write(name: string, bytes: Buffer): Promise<void> {
    await this.bucket.put(name, bytes, this.call)
    try {
      await this.read(name, undefined, (found) => {
        if (!found.equals(bytes)) throw damaged(name, 'was changed')
      })
    } catch (error) {
      if (!isDamage(error)) throw error
      // If the delete fails, readers of the object will detect the damage.
      await this.delete(name).catch(() => {})
      const message = `${this.address} does not return the bytes that it was given for ${name}`
      const advice = 'Check the bucket, its disks and proxies. This restore point was not saved.'
      throw new CassioError('CASSIO_CORRUPT', message, { advice })
    }
  }

  /** Stores an empty object, which carries information only in its name. */
  writeEmpty(name: string, timeoutMs: number): Promise<void> {
    return this.bucket.put(name, Buffer.alloc(0), { ...this.call, timeoutMs })
  }

  delete(name: string, timeoutMs?: number): Promise<void> {
    return this.bucket.delete(name, { ...this.call, timeoutMs })
  }

  sealOf(name: string, salt: Buffer): Seal {
    return new Seal(this.options.key, salt, name)
  }

  private get call(): { readonly signal: AbortSignal | undefined } {
    return { signal: this.options.signal }
  }

  /** The folders in a folder, without the slash at their end. */
  private async folders(folder: string): Promise<string[]> {
    const names: string[] = []
    for await (const name of this.bucket.folders(folder, this.call)) names.push(name.slice(0, -1))
    return names
  }
}
