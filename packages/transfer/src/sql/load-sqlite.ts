import { open, realpath, stat } from 'node:fs/promises'
import { invalid } from '@cassiopeia/protocol'
import { explainStaging, type Staging } from './staging'

export const SQLITE_MAGIC = Buffer.from('SQLite format 3\0', 'latin1')

/** SQLite can address only 2 GiB of memory, and needs some of that for more than the file. */
const FILE_BYTES_MAX = 1_900 * 1024 * 1024
/** The offset of two header bytes. Both have the value 2 in WAL mode, and otherwise 1. */
const LOG_MODE_AT = 18

/**
 * Loads an SQLite database file into the staging database.
 * @param path Undefined if the file comes through a pipe.
 * @throws CassioError CASSIO_INVALID if it is damaged, too large, or being written.
 */
export async function loadSqlite(
  staging: Staging,
  chunks: AsyncIterable<Buffer>,
  path: string | undefined,
): Promise<void> {
  const before = path === undefined ? undefined : await stateOf(path)
  if (before !== undefined && before.size > FILE_BYTES_MAX) throw tooLarge()
  const parts: Buffer[] = []
  let bytes = 0
  for await (const chunk of chunks) {
    bytes += chunk.length
    if (bytes > FILE_BYTES_MAX) throw tooLarge()
    parts.push(chunk)
  }
  if (path !== undefined && (await stateOf(path)).mtimeMs !== before!.mtimeMs) {
    throw inUse(path, 'has changed while it was read')
  }
  while (parts.length > 1 && parts[0]!.length < LOG_MODE_AT + 2) {
    parts.unshift(Buffer.concat(parts.splice(0, 2)))
  }
  // Turn off WAL mode, which an in-memory database cannot use. `stateOf` found no WAL content.
  parts[0]!.subarray(LOG_MODE_AT, LOG_MODE_AT + 2).fill(1)
  const advice = 'Copy the file again, or rescue its rows with: sqlite3 FILE .recover'
  try {
    staging.db.load(parts)
    staging.objects()
  } catch (error) {
    throw explainStaging(error, 'the SQLite file is damaged or cut off', advice)
  }
}

/** Stats the file. @throws CassioError if a WAL or a journal holds part of the database. */
async function stateOf(path: string): Promise<{ size: number; mtimeMs: number }> {
  // SQLite keeps these files beside the database itself, not beside a link to it.
  const real = await realpath(path).catch(() => path)
  if (await isFilled(`${real}-wal`)) throw inUse(path, `has its latest changes in ${real}-wal`)
  if (await isFilled(`${real}-journal`)) throw inUse(path, 'is in the middle of a transaction')
  return stat(path)
}

/** Whether a WAL or journal is in use. SQLite deletes, empties or zeroes a finished one. */
async function isFilled(path: string): Promise<boolean> {
  const file = await open(path).catch(() => undefined)
  if (file === undefined) return false
  const { buffer } = await file.read(Buffer.alloc(1), 0, 1, 0).finally(() => file.close())
  return buffer[0] !== 0
}

function inUse(path: string, why: string): Error {
  const advice = 'Stop the program that uses it, or import a copy: sqlite3 FILE ".backup copy.db"'
  return invalid(`${path} ${why}`, advice)
}

function tooLarge(): Error {
  const advice =
    'If most of it is indexes or free space: sqlite3 FILE .dump | cassio sql --import -'
  return invalid('an SQLite file may have 1,900 MiB', advice)
}
