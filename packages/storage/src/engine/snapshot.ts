import type { Disk } from '@cassiopeia/env'
import { CassioError } from '@cassiopeia/protocol'
import type { LogWriter } from '../commit-log/writer'
import { lacksHardLinks, removeIfThere, syncDirectory } from '../file-operations'
import { encodeManifest, type ManifestState } from '../manifest/format'
import { writeRecord } from '../record-file'
import { segmentOf } from '../values/value-file-id'
import { WATERMARK_FILE, type WatermarkFile } from '../watermark-file'
import type { TableSet } from './versions/table-set'
import type { Committer } from './write/committer'

export interface SnapshotParts {
  readonly ports: { readonly disk: Disk }
  readonly tables: TableSet
  readonly watermarkFile: WatermarkFile | undefined
}

const FOLDERS: readonly string[] = ['commit-log', 'tables']

/**
 * Takes a snapshot by hard-linking the files of a store into `directory`.
 *
 * 1. Between two write batches, seal the log's segments, so that they never change, and link them.
 * 2. Link all files that the manifest names, and sync the directories. There may be thousands of
 *    files, so writes resume before this step.
 * 3. Write the watermarks of step 1, and the manifest last. After a crash before that, the
 *    directory does not open as a store, or is still empty.
 */
export async function takeSnapshot(
  { ports: { disk }, tables, watermarkFile }: SnapshotParts,
  committer: Committer,
  log: LogWriter,
  directory: string,
): Promise<void> {
  await disk.makeDirectory(directory)
  await checkEmpty(disk, directory)
  for (const folder of FOLDERS) await disk.makeDirectory(`${directory}/${folder}`)
  const target = new Target(disk, directory)
  let written: Promise<void> | undefined
  // This waits for pending writes first, so that the snapshot has them.
  const sealed = committer.between(async () => {
    await log.seal()
    const watermarks = watermarkFile?.encode()
    await new Promise<void>((resumeWrites, reject) => {
      // No edit of the manifest may run while the files are linked.
      written = tables.between(async (state) => {
        for (const path of log.sealedPaths(state.logFirst)) await target.link(path, 'commit-log')
        resumeWrites()
        await target.finish(tables, state, watermarks)
      })
      written.catch(reject)
    })
  })
  try {
    await sealed
    await written
  } catch (error) {
    await written?.catch(() => {})
    // The first error explains why the snapshot has failed.
    await target.abandon().catch(() => {})
    throw error
  }
}

/** Refuses a directory that has more than the empty folders which a failed snapshot leaves. */
async function checkEmpty(disk: Disk, directory: string): Promise<void> {
  for (const name of await disk.list(directory)) {
    if (FOLDERS.includes(name) && (await disk.list(`${directory}/${name}`)).length === 0) continue
    throw new CassioError('CASSIO_STORAGE', `a snapshot needs an empty directory: ${directory}`)
  }
}

/** The directory of a snapshot, and the files that this snapshot has made there. */
class Target {
  private readonly files: string[] = []
  private mayHaveManifest = false

  constructor(
    private readonly disk: Disk,
    private readonly directory: string,
  ) {}

  async link(path: string, folder: string): Promise<void> {
    const link = `${this.directory}/${folder}${path.slice(path.lastIndexOf('/'))}`
    try {
      await this.disk.link(path, link)
    } catch (error) {
      if (!lacksHardLinks(error)) throw error
      const message =
        `the file system of ${this.directory} has no hard links, which snapshots need; ` +
        'close the store and copy its directory instead'
      throw new CassioError('CASSIO_STORAGE', message, {}, { cause: error })
    }
    this.files.push(link)
  }

  async finish(tables: TableSet, state: ManifestState, watermarks?: Buffer): Promise<void> {
    const { disk, directory } = this
    for (const { file } of state.valueFiles) {
      const folder = segmentOf(file) === undefined ? 'tables' : 'commit-log'
      await this.link(tables.values.pathOf(file), folder)
    }
    for (const { info } of state.tables) await this.link(tables.pathOf(info.number), 'tables')
    for (const folder of FOLDERS) await syncDirectory(disk, `${directory}/${folder}`)
    if (watermarks !== undefined) {
      const path = `${directory}/${WATERMARK_FILE}`
      this.files.push(path, `${path}.aside`)
      await writeRecord(disk, path, watermarks)
    }
    this.mayHaveManifest = true
    await writeRecord(disk, `${directory}/MANIFEST`, encodeManifest(state))
  }

  /** Removes the files, which would hold disk space and stand in the way of another attempt. */
  async abandon(): Promise<void> {
    const { disk, directory } = this
    if (this.mayHaveManifest) {
      // The manifest goes first, so that an incomplete copy never opens.
      await removeIfThere(disk, `${directory}/MANIFEST`)
      await removeIfThere(disk, `${directory}/MANIFEST.aside`)
      await syncDirectory(disk, directory)
    }
    for (const path of this.files) await removeIfThere(disk, path)
  }
}
