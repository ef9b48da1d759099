import { createHash, type Hash } from 'node:crypto'
import { constants } from 'node:fs'
import { type FileHandle, open, stat } from 'node:fs/promises'
import { basename, dirname, join, resolve } from 'node:path'
import { addAbortSignal } from 'node:stream'
import type { FileContent, FileInfo } from '@cassiopeia/client'
import { isFileAt, PRIVATE_FILE, renameFile } from '@cassiopeia/env'
import { CassioError } from '@cassiopeia/protocol'
import type { FilesClient } from '../common/client'
import { fileError } from '../common/errors'
import { copyPermissions, type Destination, inspectOutput, removeFile } from '../common/output-file'

const READ_BYTES = 256 * 1024
/** The longest file name on all common file systems. */
const NAME_BYTES_MAX = 255

/**
 * A download in progress. It grows as a .part file, and gets its final name only when complete. The
 * .part file's name contains the content's hash (`key`), so that a later run can resume it.
 *
 * Several processes may fetch the same file to the same place. Each writes the same bytes at the
 * same offsets, so it does not matter which one finishes first.
 */
export class PartFile {
  bytes = 0

  private constructor(
    private readonly destination: Destination,
    private readonly partPath: string,
    private readonly key: string,
    private readonly file: FileHandle,
    private readonly hash: Hash,
  ) {}

  static async open(destination: Destination, key: string): Promise<PartFile> {
    const { path, earlier } = destination
    const partPath = partPathOf(path, key)
    try {
      // The file being replaced may be private. Keep the part file private until `finish`.
      const mode = earlier === undefined ? undefined : PRIVATE_FILE
      const file = await open(partPath, constants.O_RDWR | constants.O_CREAT, mode)
      const part = new PartFile(destination, partPath, key, file, createHash('sha256'))
      try {
        await part.readEarlier()
      } catch (error) {
        await file.close()
        throw error
      }
      return part
    } catch (error) {
      throw fileError(partPath, error, 'Choose a directory where you may write.')
    }
  }

  async write(part: Buffer): Promise<void> {
    try {
      for (let from = 0; from < part.length; ) {
        const position = this.bytes + from
        from += (await this.file.write(part, from, part.length - from, position)).bytesWritten
      }
    } catch (error) {
      throw fileError(this.partPath, error, 'Free some space, then repeat the command to continue.')
    }
    this.add(part)
  }

  /** Checks the hash, and gives the file its final name. @throws CassioError CASSIO_CORRUPT. */
  async finish(): Promise<void> {
    const { partPath, file } = this
    const { path, earlier } = this.destination
    if (this.hash.digest('hex') !== this.key) {
      await removeFile(partPath)
      throw new CassioError(
        'CASSIO_CORRUPT',
        `${partPath} did not contain the part that was fetched before`,
        {
          advice: 'It was deleted. Repeat the command to start again.',
        },
      )
    }
    try {
      if (earlier !== undefined) await copyPermissions(earlier, file)
      await file.sync()
      if (await isFileAt(file, partPath)) await renameFile(partPath, path)
    } catch (error) {
      // Another process may have renamed the part file a moment earlier.
      if (!(await isFileAt(file, path))) throw fileError(path, error, 'Choose another directory.')
    }
    if (await isFileAt(file, path)) return
    throw new CassioError('CASSIO_STORAGE', `${partPath} was deleted or replaced in the meantime`, {
      advice: 'Repeat the command to start again.',
    })
  }

  /** Deletes the part file, for a download that will not be resumed. */
  discard(): Promise<void> {
    return removeFile(this.partPath)
  }

  close(): Promise<void> {
    return this.file.close()
  }

  private async readEarlier(): Promise<void> {
    const buffer = Buffer.allocUnsafe(READ_BYTES)
    for (;;) {
      const { bytesRead } = await this.file.read(buffer, 0, buffer.length, this.bytes)
      if (bytesRead === 0) return
      this.add(buffer.subarray(0, bytesRead))
    }
  }

  private add(part: Buffer): void {
    this.hash.update(part)
    this.bytes += part.length
  }
}

function partPathOf(path: string, key: string): string {
  const ending = `.${key.slice(0, 16)}.part`
  const isLong = Buffer.byteLength(basename(path) + ending) > NAME_BYTES_MAX
  return isLong ? join(dirname(path), `cassio${ending}`) : `${path}${ending}`
}

export type Write = (part: Buffer) => Promise<void>

/**
 * Copies a file's content. Returns early if `signal` fires, even while the nodes send nothing.
 * @param onBytes Called with the number of bytes of the file that have been copied.
 */
export async function copyFile(
  file: FileContent | undefined,
  from: number,
  signal: AbortSignal,
  write: Write,
  onBytes: (bytes: number) => void,
): Promise<void> {
  if (file === undefined) {
    throw new CassioError('CASSIO_REFUSED', 'the file was deleted in the meantime')
  }
  let bytes = from
  try {
    for await (const part of addAbortSignal(signal, file.content)) {
      await write(part)
      bytes += part.length
      onBytes(bytes)
    }
  } catch (error) {
    if (!signal.aborted) throw error
  }
}

/**
 * Downloads a file into a folder, with the file's key as its name.
 * @returns false if the file was deleted from the cluster in the meantime.
 */
export async function saveFile(
  client: FilesClient,
  { key, size }: FileInfo,
  folder: string,
  signal: AbortSignal,
  onBytes: (bytes: number) => void,
): Promise<boolean> {
  const target = await PartFile.open(await inspectOutput(resolve(folder, key)), key)
  try {
    const content = await client.files.get(key, { start: Math.min(target.bytes, size) })
    let reported = 0
    const report = (bytes: number) => {
      onBytes(bytes - reported)
      reported = bytes
    }
    report(target.bytes)
    await copyFile(content, target.bytes, signal, (part) => target.write(part), report)
    if (target.bytes >= size) await target.finish()
    return true
  } catch (error) {
    if ((await client.files.info(key)) !== undefined) throw error
    await target.discard()
    return false
  } finally {
    await target.close()
  }
}

/** Whether the file is saved. The size suffices, as only a complete download gets this name. */
export async function isSaved(path: string, size: number): Promise<boolean> {
  const found = await stat(path).catch(() => undefined)
  return found?.size === size
}
