/**
 * The file operations that a storage engine needs. Each step that makes something durable is an
 * operation of its own, because the simulated disk forgets whatever was not synced when it crashes.
 *
 * Errors are Node's system errors (`code`: 'ENOENT', 'EEXIST', 'ENOSPC', 'EIO', …). Paths are
 * absolute or relative to the process; their parts are joined with '/'.
 */
export interface Disk {
  /**
   * Opens a file. Mode 'read' needs an existing file, and 'create' a missing one. Mode 'append'
   * creates the file if missing, and writes at its end; use `truncate` to cut a torn tail first.
   */
  open(path: string, mode: 'read' | 'append' | 'create'): Promise<DiskFile>
  /**
   * Opens an existing file for reading, and blocks the event loop for some microseconds.
   * @throws ENOENT
   */
  openSync(path: string): DiskFile
  /** Reads a whole file. Only for files that are known to be small. */
  readFile(path: string): Promise<Buffer>
  /**
   * The names (not paths) in a directory, sorted by their bytes.
   * @throws ENOENT
   */
  list(directory: string): Promise<string[]>
  /** Creates a directory and its parents, if they are missing. They are durable on return. */
  makeDirectory(path: string): Promise<void>
  /**
   * The absolute path of a directory, without symbolic links. The directory need not exist. A disk
   * that has neither a working directory nor such links omits this.
   */
  realPath?(path: string): Promise<string>
  /**
   * Atomically replaces `to` by `from`. This is durable only after `syncDirectory` of the folder.
   * If both names belong to the same file, nothing happens and both stay. Close `to` first: Windows
   * cannot replace a file that is open.
   */
  rename(from: string, to: string): Promise<void>
  /**
   * Gives the file `from` a second name `to` (a hard link). Both names have the same contents, and
   * each is removed alone. This is durable only after `syncDirectory` of the folder of `to`.
   * @throws EEXIST when `to` exists, EXDEV when it is on another file system.
   */
  link(from: string, to: string): Promise<void>
  /**
   * Removes a file. On Windows its name may stay taken until the file is closed.
   * @throws ENOENT
   */
  unlink(path: string): Promise<void>
  /**
   * Removes an empty directory. A disk on which empty directories cost nothing omits this.
   * @throws ENOTEMPTY
   */
  removeDirectory?(path: string): Promise<void>
  /** Makes the creation, linking, renaming and removal of files in `directory` durable. */
  syncDirectory(directory: string): Promise<void>
  /**
   * How many bytes this process may still write on the file system that contains `path`, a file or
   * folder. Infinity if there is no limit. Other processes may use the space at any time.
   * @throws ENOENT
   */
  freeBytes(path: string): Promise<number>
  /**
   * Locks `path` for this process until `release`, or until the process dies in whatever way.
   * @throws Error with code 'ELOCKED', which names the owner, when a live process holds the lock.
   */
  lock(path: string): Promise<DiskLock>
}

/** A lock on a path, which one process holds. */
export interface DiskLock {
  /** Gives the lock up. */
  release(): Promise<void>
  /**
   * Calls `run` when another process has taken the lock, because this process was paused and seemed
   * dead, or because its lock files were deleted. The owner must not write anything from then on.
   * Absent where this cannot happen.
   */
  onLost?(run: () => void): void
  /**
   * Calls `run` the first time that deleted lock files have been restored. Absent where this cannot
   * happen.
   */
  onRestored?(run: () => void): void
}

/** An open file. */
export interface DiskFile {
  /** The current size in bytes. */
  size(): Promise<number>
  /**
   * Writes all `buffers` in order to the end of the file. Readers see them at once, but they are
   * not durable yet. The buffers belong to the disk until the promise settles. Only one append may
   * run at a time. If it rejects, any prefix of the bytes may have been written.
   */
  append(buffers: readonly Buffer[]): Promise<void>
  /**
   * Like `append`, but blocks the event loop. Use it for small writes, which reach the page cache
   * faster than another thread could start. If it throws, any prefix of the bytes may have been
   * written.
   */
  appendSync(buffers: readonly Buffer[]): void
  /**
   * Extends the file with zeros to `length` bytes. The next appends overwrite the zeros, and are
   * cheaper to sync: a file that grows must also write its new size, which on most file systems
   * waits for a journal that all files share. Must not run during an append. If it rejects, some of
   * the zeros may have been written, and appends continue as before.
   */
  preallocate(length: number): Promise<void>
  /**
   * Fills `target` with the bytes from `position` on.
   * @returns how many bytes were read: fewer than asked for only at the end of the file.
   */
  read(target: Buffer, position: number): Promise<number>
  /**
   * Like `read`, but blocks the event loop, which is cheaper for bytes in the page cache.
   * @throws the system's error; EBADF after `close`.
   */
  readSync(target: Buffer, position: number): number
  /**
   * Makes the contents durable (fdatasync). If it rejects, the state of all bytes since the last
   * successful sync is unknown, and a retry may succeed without writing them. Callers must treat
   * this as fatal.
   */
  sync(): Promise<void>
  /** Whether `syncNow` may be called. It is false if an application shares the event loop. */
  readonly maySyncNow?: boolean
  /** Like `sync`, but blocks the event loop. */
  syncNow?(): void
  /** Cuts the file to `length` bytes, where the next append begins. Durable after `sync`. */
  truncate(length: number): Promise<void>
  /** Closes the file without a sync. May be called twice. */
  close(): Promise<void>
}
