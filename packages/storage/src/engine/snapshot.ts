import { type Disk, systemCode } from '@cassiopeia/env'
import { CassioError } from '@cassiopeia/protocol'
import type { LogWriter } from '../commit-log/writer'
import { syncDirectory } from '../file-operations'
import { encodeManifest } from '../manifest/format'
import { writeRecord } from '../record-file'
import { segmentOf } from '../values/value-file-id'
import type { TableSet } from './versions/table-set'
import type { Committer } from './write/committer'

export interface SnapshotParts {
  readonly ports: { readonly disk: Disk }
  readonly tables: TableSet
}

/**
 * Takes a snapshot by hard-linking the files of a store into `directory`.
 *
 * 1. Between two write batches, seal the log's segments, so that they never change, and link them.
 * 2. Link all files that the manifest names, and sync the directories. There may be thousands of
 *    files, so writes resume before this step.
 * 3. Write the manifest last. After a crash before that, the directory does not open as a store, or
 *    is still empty.
 */
export async function takeSnapshot(
  { ports: { disk }, tables }: SnapshotParts,
  committer: Committer,
  log: LogWriter,
  directory: string,
): Promise<void> {
  await disk.makeDirectory(directory)
  if ((await disk.list(directory)).length > 0) {
    throw new CassioError('CASSIO_STORAGE', `a snapshot needs an empty directory: ${directory}`)
  }
  await disk.makeDirectory(`${directory}/commit-log`)
  await disk.makeDirectory(`${directory}/tables`)
  let written: Promise<void> | undefined
  // This waits for pending writes first, so that the snapshot has them.
  await committer.between(async () => {
    await log.seal()
    await new Promise<void>((resumeWrites, reject) => {
      // No edit of the manifest may run while the files are linked.
      written = tables.between(async (state) => {
        for (const path of log.sealedPaths(state.logFirst)) {
          await linkInto(disk, path, `${directory}/commit-log`)
        }
        resumeWrites()
        await linkNamedFiles(disk, tables, directory)
        await writeRecord(disk, `${directory}/MANIFEST`, encodeManifest(state))
      })
      written.catch(reject)
    })
  })
  await written
}

async function linkNamedFiles(disk: Disk, tables: TableSet, directory: string): Promise<void> {
  for (const { file } of tables.state.valueFiles) {
    const folder = segmentOf(file) === undefined ? 'tables' : 'commit-log'
    await linkInto(disk, tables.values.pathOf(file), `${directory}/${folder}`)
  }
  for (const { info } of tables.state.tables) {
    await linkInto(disk, tables.pathOf(info.number), `${directory}/tables`)
  }
  await syncDirectory(disk, `${directory}/commit-log`)
  await syncDirectory(disk, `${directory}/tables`)
}

/** Errors of file systems without hard links, such as FAT, exFAT and some network shares. */
const NO_HARD_LINK_CODES: readonly unknown[] = Object.freeze(['EPERM', 'ENOTSUP', 'ENOSYS'])

async function linkInto(disk: Disk, path: string, directory: string): Promise<void> {
  try {
    await disk.link(path, `${directory}${path.slice(path.lastIndexOf('/'))}`)
  } catch (error) {
    if (!NO_HARD_LINK_CODES.includes(systemCode(error))) throw error
    const message =
      `the file system of ${directory} has no hard links, which snapshots need; ` +
      'close the store and copy its directory instead'
    throw new CassioError('CASSIO_STORAGE', message, {}, { cause: error })
  }
}
