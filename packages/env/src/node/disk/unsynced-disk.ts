import type { DiskFile } from '../../ports/disk'
import { NodeDisk } from './node-disk'

/**
 * A disk that skips all syncs, because on macOS each sync flushes the whole drive's cache. It is
 * for data that is deleted when the program ends, and so need not survive a power cut.
 */
export class UnsyncedDisk extends NodeDisk {
  override async open(path: string, mode: 'read' | 'append' | 'create'): Promise<DiskFile> {
    const file = await super.open(path, mode)
    // Like a sync, this ends in a later turn, and fails if the file is closed.
    file.sync = async () => void (await file.size())
    return Object.assign(file, { maySyncNow: false })
  }

  override async syncDirectory(): Promise<void> {}
}
