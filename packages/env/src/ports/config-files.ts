export interface FileAccess {
  readonly mode: number
  readonly uid: number
  readonly gid: number
}

export interface FileFacts extends FileAccess {
  /** Changes whenever the file is written or replaced. */
  readonly version: string
}

/** The operations that a `Disk` lacks for replacing the configuration file of another program. */
export interface ConfigFiles {
  /**
   * The absolute path without links. The file need not exist.
   * @throws ENOENT if its directory does not exist; EINVAL if it is not a regular file.
   */
  resolve(path: string): Promise<string>
  /** Reads a whole file. Unlike a `Disk`, it does not make the file private. */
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
   * Gives `to` the mode and owner of `from`. If `from` is missing, `to` gets the access in
   * `otherwise`, or else the mode of an ordinary new file.
   * @throws EPERM if this process may not give a file to that owner.
   */
  copyAccess(from: string, to: string, otherwise?: FileAccess): Promise<void>
  /**
   * Arranges that `path` is replaced by `backup`, or removed if there is none, as soon as this
   * process dies. It cannot help after a power cut, and does nothing on Windows.
   * @param inPlace Copies the backup into the file instead of renaming it.
   * @returns a function that cancels this.
   */
  restoreAtDeath(
    path: string,
    backup: string | undefined,
    inPlace?: boolean,
  ): Promise<() => Promise<void>>
  /** Sends a signal, such as 'SIGHUP', to the process whose number is in a file. */
  signal(pidFile: string, signal: string): Promise<void>
}
