import type { Disk, DiskFile, DiskLock } from '@cassiopeia/env'

/** The base for a disk that wraps another disk's files, and forwards all other calls to it. */
export abstract class ForwardingDisk implements Disk {
  constructor(protected readonly disk: Disk) {}

  abstract open(path: string, mode: 'read' | 'append' | 'create'): Promise<DiskFile>

  abstract openSync(path: string): DiskFile

  readFile(path: string): Promise<Buffer> {
    return this.disk.readFile(path)
  }

  list(directory: string): Promise<string[]> {
    return this.disk.list(directory)
  }

  makeDirectory(path: string): Promise<void> {
    return this.disk.makeDirectory(path)
  }

  rename(from: string, to: string): Promise<void> {
    return this.disk.rename(from, to)
  }

  link(from: string, to: string): Promise<void> {
    return this.disk.link(from, to)
  }

  unlink(path: string): Promise<void> {
    return this.disk.unlink(path)
  }

  syncDirectory(directory: string): Promise<void> {
    return this.disk.syncDirectory(directory)
  }

  freeBytes(path: string): Promise<number> {
    return this.disk.freeBytes(path)
  }

  lock(path: string): Promise<DiskLock> {
    return this.disk.lock(path)
  }
}
