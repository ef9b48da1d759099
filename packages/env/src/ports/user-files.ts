/** Reads files that other programs use too. A `Disk` would restrict their permissions. */
export interface UserFiles {
  /** The user's home directory. @throws Error if the system knows none. */
  home(): string
  read(path: string): Promise<Buffer>
}
