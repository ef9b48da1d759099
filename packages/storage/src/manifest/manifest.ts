import type { Disk } from '@cassiopeia/env'
import { CassioError, featureLevelOf, invariant } from '@cassiopeia/protocol'
import { tableNumberOf, valueFileNumberOf } from '../file-names'
import { syncDirectory } from '../file-operations'
import { readRecord, writeRecord } from '../record-file'
import { Drops } from './drops'
import { decodeManifest, encodeManifest, type ManifestState } from './format'

/**
 * The list of a store's live files. Each change writes a new manifest file, syncs it and renames it
 * into place, so a crash leaves either the old state or the new one.
 */
export class Manifest {
  private constructor(
    private readonly disk: Disk,
    private readonly path: string,
    private current: ManifestState,
  ) {}

  /**
   * Reads the manifest of the store in `directory`, or creates the first one.
   *
   * @param partitions The number of partitions with which the store is opened.
   * @param featureLevel The level of a new store.
   * @throws CassioError CASSIO_CORRUPT when the manifest is damaged, or is missing although there
   * are tables or log segments: only the manifest says which of them count. CASSIO_CONFIG when the
   * store was created with another number of partitions.
   */
  static async open(
    disk: Disk,
    directory: string,
    partitions: number,
    featureLevel: number,
  ): Promise<Manifest> {
    const path = `${directory}/MANIFEST`
    const payload = await readRecord(disk, path)
    if (payload !== undefined) {
      // The previous process may have died after renaming the manifest, but before syncing the
      // directory. A power cut could then bring back the old manifest, after this process has
      // removed files that the old manifest names. So sync first.
      await syncDirectory(disk, directory)
      const state = decodeManifest(payload)
      if (state.partitions !== partitions) {
        const made = `the store in ${directory} was made with ${state.partitions} partitions`
        throw new CassioError('CASSIO_CONFIG', `${made}, and cannot be opened with ${partitions}`)
      }
      return new Manifest(disk, path, state)
    }
    const files = [
      ...(await disk.list(`${directory}/commit-log`)),
      ...(await disk.list(`${directory}/tables`)),
    ].filter(isOfStore)
    if (files.length > 0) {
      throw new CassioError(
        'CASSIO_CORRUPT',
        `${path} is missing, but the directory has other files of a store (${files[0]}, …). Only ` +
          'the missing file says which of them are valid: restore a backup.',
      )
    }
    const drops = Drops.none
    const empty = {
      nextNumber: 1,
      nextRun: 1,
      logFirst: 1,
      partitions,
      tables: [],
      drops,
      valueFiles: [],
      featureLevel,
    }
    const manifest = new Manifest(disk, path, empty)
    await manifest.write(empty)
    return manifest
  }

  get state(): ManifestState {
    return this.current
  }

  /**
   * Makes `state` current, durably. Wait for the promise before the next call.
   *
   * @throws the disk's errors. If the disk was full (`isDiskFull`), the old state is still current,
   * and the call may be repeated. After any other error it is unknown which state is current.
   */
  async write(state: ManifestState): Promise<void> {
    invariant(featureLevelOf(state) >= featureLevelOf(this.current), 'the level never falls')
    await writeRecord(this.disk, this.path, encodeManifest(state))
    this.current = state
  }
}

function isOfStore(name: string): boolean {
  const number = tableNumberOf(name) ?? valueFileNumberOf(name)
  return number !== undefined || name.endsWith('.log')
}
