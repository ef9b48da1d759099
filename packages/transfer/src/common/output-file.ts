import type { Stats } from 'node:fs'
import { type FileHandle, open, readFile, realpath, rm, stat, writeFile } from 'node:fs/promises'
import { PRIVATE_FILE, renameFile } from '@cassiopeia/env'
import { invalid } from '@cassiopeia/protocol'

/** An output path, and what already exists there. */
export interface Destination {
  readonly path: string
  /** Whether the path is a device or a named pipe, which must be written to, not replaced. */
  readonly isStream: boolean
  /** The `stat` of what is at the path now; undefined if there is nothing. */
  readonly earlier: Stats | undefined
}

/**
 * Refuses an address such as s3://BUCKET, which the file system would take for a folder "s3:".
 * @throws CassioError CASSIO_INVALID
 */
export function checkLocalPath(path: string): void {
  // A scheme needs two letters, because a single letter is a Windows drive.
  if (!/^[a-z][a-z0-9+.-]+:\/\/|^s3:\//i.test(path)) return
  throw invalid(
    `${path} is an address, and this command writes only local files`,
    'To save keys and files in a bucket, use: cassio backup s3://BUCKET/PREFIX',
  )
}

/** Inspects an output path. Symlinks are resolved, so that their target gets replaced. */
export async function inspectOutput(path: string): Promise<Destination> {
  checkLocalPath(path)
  try {
    const earlier = await stat(path)
    const isStream = !earlier.isFile() && !earlier.isDirectory()
    return { path: isStream ? path : await realpath(path), isStream, earlier }
  } catch {
    return { path, isStream: false, earlier: undefined }
  }
}

/** Gives `file` the group and permissions of the file that it replaces. */
export async function copyPermissions({ gid, mode }: Stats, file: FileHandle): Promise<void> {
  try {
    await file.chown(-1, gid)
    await file.chmod(mode & 0o777)
  } catch {
    // The user does not own the earlier file, or the file system has no owners: keep the defaults.
  }
}

const PIECE_LENGTH = 64 * 1024

/** Replaces a small file atomically: after a crash it has the old content or the new one. */
export function saveJson(path: string, content: unknown): Promise<void> {
  return saveLines(path, [content])
}

/** Like `saveJson`, with one line of JSON for each element. */
export async function saveLines(path: string, contents: Iterable<unknown>): Promise<void> {
  const aside = `${path}.new`
  const file = await open(aside, 'w', PRIVATE_FILE)
  try {
    await writeFile(file, linesOf(contents))
    await file.datasync()
    await file.close()
    await renameFile(aside, path)
  } catch (error) {
    await file.close()
    await removeFile(aside)
    throw error
  }
}

function* linesOf(contents: Iterable<unknown>): Generator<string> {
  let lines = ''
  for (const content of contents) {
    lines += `${JSON.stringify(content)}\n`
    // Lines are written in pieces, so that the whole file is never in memory.
    if (lines.length < PIECE_LENGTH) continue
    yield lines
    lines = ''
  }
  yield lines
}

/** @returns undefined if the file is missing or unreadable. */
export async function loadJson(path: string): Promise<unknown> {
  try {
    return JSON.parse(await readFile(path, 'utf8'))
  } catch {
    return undefined
  }
}

export async function removeFile(path: string): Promise<void> {
  await rm(path, { force: true })
}
