import { stat } from 'node:fs/promises'
import { join } from 'node:path'
import type { FileInfo } from '@cassiopeia/client'
import { forEachLimited } from '@cassiopeia/env'
import { abbreviate, CassioError, invalid } from '@cassiopeia/protocol'
import { openInput } from '../common/open-input'
import { saveLines } from '../common/output-file'
import { defaultReadOptions, readRecords } from '../formats/read-records'

/** This file lists the files that `cassio files --save` has saved in a folder under their keys. */
const LIST_NAME = 'files.jsonl'
/** How many files are copied at a time. For small files, latency dominates. */
const CONCURRENCY = 4

export interface ListedFile extends Pick<FileInfo, 'key' | 'type' | 'name' | 'references'> {
  readonly storedAtMs?: number
  /** The cluster that last had the file. Absent in lists written by 0.3.0 and earlier. */
  readonly clusterId?: string
}

export function saveFileList(folder: string, files: readonly ListedFile[]): Promise<void> {
  return saveLines(join(folder, LIST_NAME), files)
}

/** Like `readFileList`, but returns no entries if the folder has no list. */
export async function readEarlierFileList(folder: string): Promise<readonly ListedFile[]> {
  const exists = await stat(join(folder, LIST_NAME)).then(Boolean, () => false)
  return exists ? readFileList(folder) : []
}

/**
 * Returns the earlier list's entries that must stay although this cluster lacks their files. An
 * entry is dropped only when the cluster that had the file has deleted it. Otherwise a save from a
 * new, empty cluster would empty the list after a disaster.
 */
export function filesOfOtherClusters(
  earlier: readonly ListedFile[],
  present: ReadonlyMap<string, FileInfo>,
  clusterId: string,
): ListedFile[] {
  // An old list has no cluster ids. Loading a file into another cluster changes its `storedAtMs`,
  // so a matching time shows that the list is from this cluster.
  const isOldListOwn = earlier.some(
    (file) =>
      file.clusterId === undefined && file.storedAtMs === (present.get(file.key)?.storedAtMs ?? -1),
  )
  return earlier
    .filter(({ key }) => !present.has(key))
    .map((file) => ({ clusterId: isOldListOwn ? clusterId : 'unknown', ...file }))
    .filter((file) => file.clusterId !== clusterId)
}

/** @throws CassioError CASSIO_INVALID naming the entry that does not describe a file. */
export async function readFileList(folder: string): Promise<readonly ListedFile[]> {
  const path = join(folder, LIST_NAME)
  const input = await openInput(path, () => {
    throw new TypeError('a list of files is a file')
  }).catch((error: NodeJS.ErrnoException) => {
    if (error.code !== 'ENOENT') throw error
    throw invalid(
      `${path} does not exist`,
      'Name a folder that was written by cassio files --save.',
    )
  })
  const reading = { ...defaultReadOptions(), format: 'json', keyColumn: 'key' } as const
  const files: ListedFile[] = []
  // The cluster had no files.
  if (input.totalBytes === 0) return files
  for await (const batch of readRecords(input.chunks, reading)) {
    for (const { key, value, location } of batch) files.push(listed(String(key), value, location()))
  }
  return files
}

function listed(key: string, value: unknown, location: string): ListedFile {
  const { type = '', name = '', references = 1, ...more } = value as Partial<ListedFile>
  const isText = typeof type === 'string' && typeof name === 'string'
  const isCount = Number.isSafeInteger(references) && references > 0
  if (/^[0-9a-f]{64}$/.test(key) && isText && isCount)
    return { ...more, key, type, name, references }
  throw invalid(
    `${location} of ${LIST_NAME} does not describe a file: ${abbreviate({ key, ...(value as object) })}`,
  )
}

/**
 * Copies several files at a time. After a failure no more are started.
 * @throws the first failure.
 */
export async function copyEach<File>(
  files: readonly File[],
  signal: AbortSignal,
  copy: (file: File) => Promise<void>,
): Promise<void> {
  const errors = await forEachLimited(files.values(), CONCURRENCY, copy, () => signal.aborted)
  if (signal.aborted) throw new CassioError('CASSIO_ABORTED', 'interrupted')
  if (errors.length > 0) throw errors[0]
}
