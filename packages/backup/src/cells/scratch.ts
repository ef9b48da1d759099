import type { Disk, DiskFile, Random } from '@cassiopeia/env'
import { CassioError } from '@cassiopeia/protocol'

/**
 * Temporary files for data that does not fit into memory. They hold unencrypted user data, so each
 * is unlinked as soon as it is open, and not even a killed process leaves one behind.
 */
export class Scratch {
  private readonly files = new Set<ScratchFile>()

  /** @param directory It need not exist until the first file is created. */
  constructor(
    private readonly ports: { readonly disk: Disk; readonly random: Random },
    private readonly directory: string,
  ) {}

  /** @throws CassioError CASSIO_STORAGE. */
  async create(): Promise<ScratchFile> {
    const { ports, directory, files } = this
    const path = `${directory}/cassio-${ports.random.bytes(8).toString('hex')}.tmp`
    try {
      const opened = await ports.disk.open(path, 'create')
      const file: ScratchFile = new ScratchFile(opened, directory, () => files.delete(file))
      files.add(file)
      await ports.disk.unlink(path)
      return file
    } catch (error) {
      throw scratchError(directory, error)
    }
  }

  /** Frees the space of all files. It may be called twice, and never rejects. */
  async close(): Promise<void> {
    await Promise.all([...this.files].map((file) => file.close()))
  }
}

export interface Extent {
  readonly offset: number
  readonly bytes: number
}

/** A file of `Scratch`. Its methods throw CassioError CASSIO_STORAGE. */
export class ScratchFile {
  private bytes = 0

  constructor(
    private readonly file: DiskFile,
    private readonly directory: string,
    private readonly onClosed: () => void,
  ) {}

  /** Await each call before the next one. */
  async append(buffer: Buffer): Promise<Extent> {
    await this.file.append([buffer]).catch((error) => {
      throw scratchError(this.directory, error)
    })
    const offset = this.bytes
    this.bytes += buffer.length
    return { offset, bytes: buffer.length }
  }

  /** Reads synchronously, because its caller, the decoder of collections, is synchronous. */
  read({ offset, bytes }: Extent): Buffer {
    const buffer = Buffer.allocUnsafeSlow(bytes)
    try {
      if (this.file.readSync(buffer, offset) === bytes) return buffer
      throw new Error('the file is cut off')
    } catch (error) {
      throw scratchError(this.directory, error)
    }
  }

  async close(): Promise<void> {
    this.onClosed()
    await this.file.close().catch(() => {})
  }
}

function scratchError(directory: string, cause: unknown): CassioError {
  const message = `a temporary file in ${directory} cannot be used: ${(cause as Error).message}`
  const advice = 'Set TMPDIR to a directory that you may write, and that has free space.'
  return new CassioError('CASSIO_STORAGE', message, { advice }, { cause })
}
