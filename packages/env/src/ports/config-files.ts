export interface FileAccess {
  readonly mode: number
  readonly uid: number
  readonly gid: number
}

export interface FileFacts extends FileAccess {
  /** Changes whenever the file is written or replaced. */
  readonly version: string
}

/** File operations for replacing another program's configuration file, which `Disk` lacks. */
export interface ConfigFiles {
  /**
   * The absolute path without links. The file need not exist.
   * @throws ENOENT if its directory does not exist; EINVAL if it is not a regular file.
   */
  resolve(path: string): Promise<string>
  /** Reads a whole file. Unlike `Disk.readFile`, it never changes the file's permissions. */
  read(path: string): Promise<Buffer>
  /** @returns undefined if there is no such file. */
  stat(path: string): Promise<FileFacts | undefined>
  /** Whether a file is mounted at this path, so that it cannot be renamed. Only Linux can tell. */
  isMounted(path: string): Promise<boolean>
  /**
   * Replaces the contents of a file, durably but not atomically. If the disk is full, the old
   * contents stay. Without `bytes`, it only checks that the file can be written.
   */
  overwrite(path: string, bytes?: Buffer): Promise<void>
  /**
   * Gives `to` the mode and owner of `from`. If `from` is missing, `otherwise` supplies them.
   * Without `otherwise`, `to` then gets the mode of an ordinary new file.
   * @throws EPERM if this process may not give a file to that owner.
   */
  copyAccess(from: string, to: string, otherwise?: FileAccess): Promise<void>
  /**
   * Arranges that, as soon as this process dies, `path` is replaced by `backup`. Without a
   * `backup`, `path` is removed. This cannot help after a power cut, and does nothing on Windows.
   * @param inPlace Copies the backup into the file instead of renaming it.
   * @returns a function that cancels the arrangement.
   */
  restoreAtDeath(
    path: string,
    backup: string | undefined,
    inPlace?: boolean,
  ): Promise<() => Promise<void>>
  /** Sends a signal, such as 'SIGHUP', to the process whose number is in a file. */
  signal(pidFile: string, signal: string): Promise<void>
}
