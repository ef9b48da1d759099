import { type Disk, type DiskFile, messageOf, systemCode, unlessMissing } from '@cassiopeia/env'

/** The code of an error after which it is unknown what has reached the disk. */
export const SYNC_FAILED = 'ESYNC'

/**
 * Syncs a file.
 * @throws Error with code 'ESYNC' for every failure, even ENOSPC. A failed sync must never be
 * retried, because the operating system may report success for pages that it has dropped.
 */
export async function syncFile(file: DiskFile): Promise<void> {
  try {
    await file.sync()
  } catch (error) {
    throw syncFailed(error)
  }
}

/** Like `syncFile`, for the entries of a directory. */
export async function syncDirectory(disk: Disk, directory: string): Promise<void> {
  try {
    await disk.syncDirectory(directory)
  } catch (error) {
    throw syncFailed(error)
  }
}

export function syncFailed(cause: unknown): Error {
  const message = `a sync failed: ${messageOf(cause)}`
  return Object.assign(new Error(message, { cause }), { code: SYNC_FAILED })
}

/** Whether a file system has no hard links, like FAT, exFAT and some network shares. */
export function lacksHardLinks(linkError: unknown): boolean {
  const code = systemCode(linkError)
  return code === 'EPERM' || code === 'ENOTSUP' || code === 'ENOSYS'
}

/** Gives a file a second name, or copies it if the file system has no hard links. */
export async function linkOrCopy(disk: Disk, from: string, to: string): Promise<void> {
  try {
    await disk.link(from, to)
  } catch (error) {
    if (!lacksHardLinks(error)) throw error
    const bytes = await disk.readFile(from)
    const copy = await disk.open(to, 'create')
    try {
      await copy.append([bytes])
      await copy.sync()
    } finally {
      await copy.close()
    }
  }
}

export async function removeIfThere(disk: Disk, path: string): Promise<void> {
  await unlessMissing(disk.unlink(path))
}
