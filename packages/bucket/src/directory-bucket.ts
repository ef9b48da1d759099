import { isDiskFull, messageOf, type Ports, systemCode } from '@cassiopeia/env'
import { CassioError } from '@cassiopeia/protocol'
import {
  type Bucket,
  type BucketCallOptions,
  type GetOptions,
  type ListedObject,
  OBJECT_BYTES_MAX,
} from './bucket'
import { checkFolder, checkName, checkObject, isOwnName } from './names'

/** An object is first written to this folder, and is renamed into place once it is durable. */
const PARTIAL = '.partial'
/** A file in `PARTIAL` that is older than this was left by a process that has died. */
const PARTIAL_AGE_MAX_MS = 24 * 3_600_000
/** `put` retries its rename, because a concurrent `delete` may remove the empty target folder. */
const RENAME_ATTEMPTS = 3
const REFUSAL_CODES: readonly unknown[] = [
  'EACCES',
  'EPERM',
  'EROFS',
  'ENOTDIR',
  'EEXIST',
  'EISDIR',
]

/** Keeps each object in a file. As in S3, a folder exists only while it has an object. */
export class DirectoryBucket implements Bucket {
  private isPrepared = false

  constructor(
    readonly address: string,
    private readonly ports: Pick<Ports, 'disk' | 'clock' | 'random'>,
  ) {}

  async put(name: string, bytes: Buffer, options: BucketCallOptions = {}): Promise<void> {
    checkObject(name, bytes)
    const { disk, clock, random } = this.ports
    const partial = this.pathOf(`${PARTIAL}/${clock.wallMs()}-${random.bytes(8).toString('hex')}`)
    await this.attempt('write', name, options, async () => {
      await this.prepare()
      try {
        const file = await disk.open(partial, 'create')
        try {
          await file.append([bytes])
          await file.sync()
        } finally {
          await file.close()
        }
        await this.publish(partial, name)
      } catch (error) {
        this.isPrepared = false
        await disk.unlink(partial).catch(() => {})
        throw error
      }
    })
  }

  async get(name: string, options: GetOptions = {}): Promise<Buffer | undefined> {
    checkName(name)
    return this.attempt('read', name, options, async () => {
      const file = await unlessMissing(this.ports.disk.open(this.pathOf(name), 'read'))
      if (file === undefined) return undefined
      try {
        const { offset, length } = options.range ?? { offset: 0, length: Infinity }
        const size = Math.max(0, Math.min(length, (await file.size()) - offset))
        if (size > OBJECT_BYTES_MAX) {
          throw new CassioError('CASSIO_CORRUPT', `${this.pathOf(name)} is larger than any object`)
        }
        const bytes = Buffer.allocUnsafeSlow(size)
        return bytes.subarray(0, await file.read(bytes, offset))
      } finally {
        await file.close()
      }
    })
  }

  async *list(folder: string, options: BucketCallOptions = {}): AsyncIterable<ListedObject> {
    checkFolder(folder)
    for (const name of await this.entriesOf(folder, options)) {
      const bytes = await this.attempt('list', name, options, () => this.sizeOf(name))
      if (bytes === 'folder') yield* this.list(`${name}/`, options)
      else if (bytes !== undefined) yield { name, bytes }
    }
  }

  async *folders(folder: string, options: BucketCallOptions = {}): AsyncIterable<string> {
    checkFolder(folder)
    for (const name of await this.entriesOf(folder, options)) {
      if (await this.mayHaveObjects(`${name}/`, options)) yield `${name}/`
    }
  }

  async delete(name: string, options: BucketCallOptions = {}): Promise<void> {
    checkName(name)
    const { disk } = this.ports
    await this.attempt('delete', name, options, async () => {
      await unlessMissing(disk.unlink(this.pathOf(name)))
      // Sync, because callers rely on their deletes taking effect in order, even in a power cut.
      await unlessMissing(disk.syncDirectory(this.pathOf(parentOf(name))))
    })
    try {
      for (let folder = parentOf(name); folder !== ''; folder = parentOf(folder)) {
        await disk.removeDirectory?.(this.pathOf(folder))
      }
    } catch {
      // The folder is not empty.
    }
  }

  private async prepare(): Promise<void> {
    if (this.isPrepared) return
    const { disk, clock } = this.ports
    const folder = this.pathOf(PARTIAL)
    await disk.makeDirectory(folder)
    for (const name of await disk.list(folder)) {
      const isOld = clock.wallMs() - Number.parseInt(name, 10) > PARTIAL_AGE_MAX_MS
      if (isOld) await unlessMissing(disk.unlink(`${folder}/${name}`))
    }
    this.isPrepared = true
  }

  private async publish(partial: string, name: string): Promise<void> {
    const { disk } = this.ports
    const folder = this.pathOf(parentOf(name))
    for (let attempt = 1; ; attempt += 1) {
      try {
        await disk.makeDirectory(folder)
        await disk.rename(partial, this.pathOf(name))
        return await disk.syncDirectory(folder)
      } catch (error) {
        if (systemCode(error) !== 'ENOENT' || attempt === RENAME_ATTEMPTS) throw error
      }
    }
  }

  private async entriesOf(folder: string, options: BucketCallOptions): Promise<string[]> {
    const read = () => unlessMissing(this.ports.disk.list(this.pathOf(folder)))
    const names = (await this.attempt('list', folder, options, read)) ?? []
    // The top of a volume has a `lost+found`, which only root may read.
    const own = names.filter((name) => isOwnName(name) && name !== 'lost+found')
    return own.map((name) => folder + name)
  }

  /** A forbidden folder counts as filled, so only a caller that looks into it gets the refusal. */
  private async mayHaveObjects(folder: string, options: BucketCallOptions): Promise<boolean> {
    try {
      for await (const _ of this.list(folder, options)) return true
      return false
    } catch (error) {
      if ((error as CassioError).code === 'CASSIO_BUCKET_REFUSED') return true
      throw error
    }
  }

  private async sizeOf(name: string): Promise<number | 'folder' | undefined> {
    const { disk } = this.ports
    if ((await unlessMissing(disk.list(this.pathOf(name)))) !== undefined) return 'folder'
    const file = await unlessMissing(disk.open(this.pathOf(name), 'read'))
    return file?.size().finally(() => file.close())
  }

  private pathOf(name: string): string {
    return name === '' ? this.address : `${this.address}/${name}`
  }

  private async attempt<Result>(
    verb: string,
    name: string,
    { signal }: BucketCallOptions,
    work: () => Promise<Result>,
  ): Promise<Result> {
    if (signal?.aborted) throw new CassioError('CASSIO_ABORTED', 'interrupted')
    try {
      return await work()
    } catch (cause) {
      if (cause instanceof CassioError) throw cause
      const message = `cannot ${verb} ${this.pathOf(name)}: ${messageOf(cause)}`
      if (REFUSAL_CODES.includes(systemCode(cause))) {
        const advice = `Choose a directory that this user may ${verb === 'list' ? 'read' : verb}.`
        throw new CassioError('CASSIO_BUCKET_REFUSED', message, { advice }, { cause })
      }
      const advice = isDiskFull(cause) ? 'Free some space there.' : 'Check the disk, and try again.'
      const details = { advice, applied: 'unknown' } as const
      throw new CassioError('CASSIO_BUCKET_UNAVAILABLE', message, details, { cause })
    }
  }
}

function parentOf(name: string): string {
  return name.slice(0, Math.max(0, name.lastIndexOf('/')))
}

function unlessMissing<Result>(work: Promise<Result>): Promise<Result | undefined> {
  return work.catch((error) => {
    if (systemCode(error) === 'ENOENT' || systemCode(error) === 'ENOTDIR') return undefined
    throw error
  })
}
