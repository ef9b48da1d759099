/** The effect of a restore on one key, file or user. */
export type Change = 'added' | 'changed' | 'deleted' | 'unchanged'

export type Counts = Record<Change, number>

/** The changes that a restore would make, or that one of its runs has made. */
export interface Changes {
  readonly keys: Counts
  readonly files: Counts
  readonly users: Counts
  /** Those besides the default one. Only their settings count here. */
  readonly keyspaces: Counts
  /** The size of the keys, values and files that are written. */
  bytes: number
  /** Files that now point to a bucket which has not answered. Their content may be gone. */
  uncheckedFiles: number
  /** The parts of the point that a restore does not write. */
  readonly leftOut: {
    /** Keys that have expired. */
    expired: number
    /** Keys that belonged to a lease. */
    leased: number
    /** Keys that a lease holds in the cluster. They stay as they are. */
    held: number
    /** Files whose content no longer exists. */
    files: number
    /** Collections that had lost elements when they were saved. Their keys stay as they are. */
    readonly collections: { readonly keyspace: string; readonly key: string }[]
    /** Keyspaces whose keys the point lacks. Those that the cluster has keep their keys. */
    readonly keyspaces: string[]
    /** Users that a new cluster has already. They keep their passwords and grants. */
    readonly users: string[]
    /** Keyspaces that keep an SQL schema other than that of the point. */
    readonly sqlSchemas: string[]
    /** The `gapCount` of the earlier runs of this restore. */
    earlier: number
  }
}

export function noChanges(): Changes {
  const none = (): Counts => ({ added: 0, changed: 0, deleted: 0, unchanged: 0 })
  const lists = { collections: [], keyspaces: [], users: [], sqlSchemas: [] }
  const leftOut = { expired: 0, leased: 0, held: 0, files: 0, ...lists, earlier: 0 }
  const counts = { keys: none(), files: none(), users: none(), keyspaces: none() }
  return { ...counts, bytes: 0, uncheckedFiles: 0, leftOut }
}

/** Counts the files and collections that have not come back, or may not have. */
export function gapCount({ leftOut, uncheckedFiles }: Changes): number {
  return leftOut.files + leftOut.collections.length + leftOut.earlier + uncheckedFiles
}

/** Whether all data has come back that the saved cluster had. It decides the exit code. */
export function isComplete(changes: Changes): boolean {
  return gapCount(changes) + changes.leftOut.keyspaces.length === 0
}

export function changesAnything({ keys, files, users, keyspaces }: Changes): boolean {
  return [keys, files, users, keyspaces].some(
    ({ added, changed, deleted }) => added + changed + deleted > 0,
  )
}

/** Whether anything that the cluster has would be lost. */
export function replacesAnything({ keys, files, users }: Changes): boolean {
  return [keys, files, users].some(({ changed, deleted }) => changed + deleted > 0)
}

/** How the keys and files of a point meet those of the cluster. */
export interface Mode {
  /** Compares and counts, and writes nothing. */
  readonly isDry: boolean
  /** The cluster had no data when the restore began, so nothing is read before it is written. */
  readonly isBlind: boolean
  /** Whatever the cluster has stays as it is. */
  readonly onlyMissing: boolean
  /** Present in a test of a backup. */
  readonly trial?: TestRestore | undefined
}

/** A test restores into a node that has neither the secret nor the bucket of the saved cluster. */
export interface TestRestore {
  /** Gets the record of the copy of each file in place. The file is not written. */
  onFileInPlace(copy: Buffer | undefined): void
}
