import { posix } from 'node:path'
import { systemError } from '../system-error'
import type { SimFileSystem } from './sim-file-system'
import type { SimInode } from './sim-inode'

/**
 * Tracks the files that a process has open until it ends, and simulates the rules of Windows:
 *
 * - A rename cannot replace a file that is open.
 * - A deleted file keeps its name until it is closed. The name is listed, but cannot be opened,
 *   deleted or given to another file. Later versions of Windows free it immediately on NTFS.
 *
 * The rules apply only with `SimFileSystem.followsWindows`. They draw no random numbers and add no
 * events, so a program that obeys them has the same history with or without that option.
 */
export class OpenNames {
  private readonly handles = new Map<SimInode, number>()
  private readonly deleted = new Map<string, SimInode>()

  constructor(private readonly files: SimFileSystem) {}

  opened(inode: SimInode): void {
    this.handles.set(inode, (this.handles.get(inode) ?? 0) + 1)
  }

  closed(inode: SimInode): void {
    const left = this.handles.get(inode)! - 1
    if (left > 0) return void this.handles.set(inode, left)
    this.handles.delete(inode)
    for (const [path, each] of this.deleted) if (each === inode) this.deleted.delete(path)
  }

  /** Call this before `path` is removed from its directory. */
  deleting(path: string): void {
    this.checkName(path, 'unlink')
    const inode = this.openAt(path)
    if (inode !== undefined) this.deleted.set(posix.resolve('/', path), inode)
  }

  /** @throws EPERM if a deleted file still has this name. */
  checkName(path: string, syscall: string): void {
    if (this.deleted.size === 0 || !this.deleted.has(posix.resolve('/', path))) return
    throw this.refusal(syscall, path, 'was deleted, but is still open')
  }

  /** @throws EPERM if a rename cannot replace `path`. */
  checkReplaceable(path: string): void {
    this.checkName(path, 'rename')
    if (this.openAt(path) !== undefined) throw this.refusal('rename', path, 'is open')
  }

  /** Adds the names of deleted files to the sorted listing of a directory. */
  withDeleted(directory: string, names: string[]): string[] {
    if (this.deleted.size === 0) return names
    const whole = posix.resolve('/', directory)
    const paths = [...this.deleted.keys()].filter((path) => posix.dirname(path) === whole)
    const all = [...names, ...paths.map((path) => posix.basename(path))]
    return all.sort((a, b) => Buffer.compare(Buffer.from(a), Buffer.from(b)))
  }

  private openAt(path: string): SimInode | undefined {
    const { files } = this
    if (!files.followsWindows || !files.has(path)) return undefined
    const inode = files.find(path, 'open')
    return this.handles.has(inode) ? inode : undefined
  }

  private refusal(syscall: string, path: string, reason: string): Error {
    this.files.firstRefusal ??= `Windows refuses to ${syscall}: ${path} ${reason}`
    return systemError('EPERM', syscall, path)
  }
}
