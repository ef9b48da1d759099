/** Reads files that other programs use too. Unlike a `Disk`, it leaves their permissions alone. */
export interface UserFiles {
  /** The user's home directory. @throws Error if the system knows none. */
  home(): string
  read(path: string): Promise<Buffer>
}
