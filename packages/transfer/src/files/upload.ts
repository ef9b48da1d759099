import { createHash } from 'node:crypto'
import { constants, createReadStream, type PathLike, type Stats } from 'node:fs'
import { access, realpath, stat } from 'node:fs/promises'
import { hostname } from 'node:os'
import type { FileInfo, FilePutOptions } from '@cassiopeia/client'
import { CassioError, invalid } from '@cassiopeia/protocol'
import type { FilesClient } from '../common/client'
import { fileError } from '../common/errors'
import type { ListedFile } from './file-list'

const READ_BYTES = 256 * 1024
/** How many resumable upload ids are tried. After that, the upload runs without resuming. */
const ATTEMPTS_MAX = 4

/**
 * Stores a file under a reproducible upload id, so that a repeated command resumes the upload.
 * @param flags What else makes two commands differ. Each of them counts as an upload.
 */
export async function putResumable(
  put: (more: FilePutOptions) => Promise<FileInfo>,
  found: FoundFile,
  flags: readonly string[] = [],
): Promise<FileInfo> {
  for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt += 1) {
    try {
      return await put({ upload: uploadIdOf(found, flags, attempt) })
    } catch (error) {
      // Try the next id if refused: the file has changed, was deleted from the cluster, or is being
      // stored by another process.
      if (!(error instanceof CassioError) || error.code !== 'CASSIO_REFUSED') throw error
    }
  }
  return put({})
}

export interface FoundFile extends Pick<Stats, 'size' | 'mtimeMs' | 'ino'> {
  readonly path: string
}

/** @returns undefined for a device or a pipe, which can be read only once and has no size. */
export async function inspectInput(path: PathLike): Promise<FoundFile | undefined> {
  let stats: Stats
  try {
    stats = await stat(path)
    if (stats.isFile()) {
      // Checked now, before anything is stored in the cluster.
      await access(path, constants.R_OK)
      const { size, mtimeMs, ino } = stats
      return { path: await realpath(path), size, mtimeMs, ino }
    }
  } catch (error) {
    throw fileError(String(path), error, 'Name a file that can be read.')
  }
  if (!stats.isDirectory()) return undefined
  throw invalid(`${path} is a directory`, 'Name a file. To store a directory, pack it with tar.')
}

/** Reads a file. Opens it only at the first read, so that a failure to open reaches the reader. */
export async function* readChunks(path: PathLike): AsyncGenerator<Buffer> {
  yield* createReadStream(path, { highWaterMark: READ_BYTES }) as AsyncIterable<Buffer>
}

/**
 * Derives an upload id from the machine and the file, so that a later run finds the same id without
 * saving it.
 *
 * @param attempt The number of earlier ids whose uploads cannot be continued.
 */
function uploadIdOf(found: FoundFile, flags: readonly string[], attempt: number): string {
  const { path, size, mtimeMs, ino } = found
  const rest = attempt > 0 ? [...flags, attempt] : flags
  const what = JSON.stringify([hostname(), path, size, mtimeMs, ino, ...rest])
  return createHash('sha256').update(what).digest('hex').slice(0, 32)
}

/** Uploads a file that `cassio files --save` wrote, and checks its content against its key. */
export async function loadFile(
  client: FilesClient,
  { key, type, name, references }: ListedFile,
  found: FoundFile,
  signal: AbortSignal,
  onBytes: (bytes: number) => void,
): Promise<void> {
  let reported = 0
  const onProgress = (bytes: number) => {
    onBytes(bytes - reported)
    reported = bytes
  }
  const options = { type, name, references, signal, onProgress }
  try {
    await putResumable(
      (more) => client.files.put(checked(found.path, key), { ...options, ...more }),
      found,
    )
  } catch (error) {
    throw fileError(found.path, error, 'Name a folder whose files can be read.')
  }
}

/**
 * Reads a file's bytes.
 * @throws CassioError CASSIO_CORRUPT at the end, if their SHA-256 is not `key`.
 */
async function* checked(path: string, key: string): AsyncGenerator<Buffer> {
  const hash = createHash('sha256')
  for await (const part of readChunks(path)) {
    hash.update(part)
    yield part
  }
  if (hash.digest('hex') === key) return
  throw new CassioError('CASSIO_CORRUPT', `${path} is damaged: its SHA-256 differs from its name`, {
    advice: 'Restore it from another copy, or remove its line from files.jsonl.',
  })
}
