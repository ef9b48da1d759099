/** As `FilesSetting.address`, this keeps all files on the replicas instead of in a bucket. */
export const LOCAL_FILES = 'local'

/** Where a cluster keeps the content of large files. */
export interface FilesSetting {
  /** s3://BUCKET/PREFIX, or 'local' for the replicas. */
  readonly address: string
  /** How long the objects of a deleted file stay in the bucket, in milliseconds. */
  readonly keepMs: number
}

/** The progress of moving files to or from the bucket, as counted by the node that moves them. */
export interface FilesProgress {
  /** When the count was taken, in milliseconds since the Unix epoch. */
  readonly atMs: number
  /** The number of files that lie in the bucket which `FilesSetting` names. */
  readonly files: number
  /** Their size. */
  readonly bytes: number
  /** The files that have yet to move, in either direction. */
  readonly waitingFiles: number
  /** The bytes of those files that have yet to be copied. */
  readonly waitingBytes: number
  /** The size of objects that no file needs, and that stay for `keepMs`. */
  readonly keptBytes: number
}

/** The report of a node that has the option `files`. */
export interface FilesLoad {
  /** The setting that the node's options ask for. Present once the node has tested the bucket. */
  readonly offer?: FilesSetting
  /** Whether the node is moving files, or looking for files to move. */
  readonly isMoving: boolean
  /** Absent until the node has counted the files. */
  readonly progress?: FilesProgress
}

/** The cluster's setting for files, and how far they have moved. */
export interface FilesStatus extends FilesSetting {
  /** The latest count by any member; absent if no member has counted since its own start. */
  readonly progress?: FilesProgress
}

export function isFilesSetting(given: unknown): given is FilesSetting {
  const { address, keepMs } = (given ?? {}) as Partial<FilesSetting>
  const isAddress = typeof address === 'string' && /^(local$|s3:\/\/)/.test(address)
  return isAddress && Number.isSafeInteger(keepMs) && keepMs! > 0
}
