/** The effect of a restore on one key, file or user. */
export type Change = 'added' | 'changed' | 'deleted' | 'unchanged'

export type Counts = Record<Change, number>

/** The changes that a restore would make, or that one of its runs has made. */
export interface Changes {
  readonly keys: Counts
  readonly files: Counts
  readonly users: Counts
  /** The keyspaces besides the default one. Only their settings count here, not their keys. */
  readonly keyspaces: Counts
  /** Absent if neither the point nor the cluster has CQL tables in the restored keyspaces. */
  tables?: TableChanges
  /** The size of the keys, values, rows and files that are written. */
  bytes: number
  /** Files whose content is in a bucket that did not answer, so the content may be lost. */
  uncheckedFiles: number
  /** The parts of the backup that a restore does not write. */
  readonly leftOut: {
    expired: number
    /** Keys that belonged to a lease. */
    leased: number
    /** Keys that a lease now holds in the target cluster. They stay as they are. */
    held: number
    /** Files whose content no longer exists. */
    files: number
    /** Collections that had lost elements when they were saved. Their keys stay as they are. */
    readonly collections: { readonly keyspace: string; readonly key: string }[]
    /** Keyspaces that the backup could not save. Their keys in the cluster, if any, are kept. */
    readonly keyspaces: string[]
    /** Users that the target cluster has already. They keep their passwords and grants. */
    readonly users: string[]
    /** Memberships in roles whose names now belong to other roles, with further grants. */
    memberships: readonly { readonly member: string; readonly role: string }[]
    /** Keyspaces whose SQL schema differs from the backup's, and was not replaced. */
    readonly sqlSchemas: string[]
    /** How many files and collections earlier runs of this restore left out: see `gapCount`. */
    earlier: number
  }
}

/** The effect of a restore on CQL tables. Their names are KEYSPACE.TABLE, as in the cluster. */
export interface TableChanges {
  readonly added: readonly string[]
  /** A table is replaced as a whole, and is not compared first. */
  readonly replaced: readonly string[]
  /** The point's tables, if only some keys are restored. */
  readonly leftOut: readonly string[]
  /** The cluster's tables that the point lacks. */
  readonly leftAlone: readonly string[]
  /** The number of cells that are written. A row has one or more. */
  cells: number
  /** Only in a test: how many of the written cells the cluster lacks. */
  missingCells?: number
  /**
   * The members that have not confirmed that the tables were replaced. Absent if there are none.
   */
  unconfirmedBy?: readonly string[]
}

export function noChanges(): Changes {
  const none = (): Counts => ({ added: 0, changed: 0, deleted: 0, unchanged: 0 })
  const lists = { collections: [], keyspaces: [], users: [], memberships: [], sqlSchemas: [] }
  const leftOut = { expired: 0, leased: 0, held: 0, files: 0, ...lists, earlier: 0 }
  const counts = { keys: none(), files: none(), users: none(), keyspaces: none() }
  return { ...counts, bytes: 0, uncheckedFiles: 0, leftOut }
}

/** Counts the files and collections that were not restored, or may not have been. */
export function gapCount({ leftOut, uncheckedFiles }: Changes): number {
  return leftOut.files + leftOut.collections.length + leftOut.earlier + uncheckedFiles
}

/** Whether all data of the saved cluster was restored. This decides the exit code. */
export function isComplete(changes: Changes): boolean {
  return gapCount(changes) + changes.leftOut.keyspaces.length === 0
}

export function changesAnything({ keys, files, users, keyspaces, tables }: Changes): boolean {
  if (tables !== undefined && tables.added.length + tables.replaced.length > 0) return true
  return [keys, files, users, keyspaces].some(
    ({ added, changed, deleted }) => added + changed + deleted > 0,
  )
}

/** Whether anything that the cluster has would be lost. */
export function replacesAnything({ keys, files, users, tables }: Changes): boolean {
  if (tables !== undefined && tables.replaced.length > 0) return true
  return [keys, files, users].some(({ changed, deleted }) => changed + deleted > 0)
}

/** How a restore treats the keys and files that the cluster already has. */
export interface Mode {
  /** Compares and counts, and writes nothing. */
  readonly isDry: boolean
  /** Whether the cluster was empty when the restore began. If so, writes need no read first. */
  readonly isBlind: boolean
  /** Restores only what the cluster lacks, and changes nothing that it has. */
  readonly onlyMissing: boolean
  /** Set if this restore only tests a backup. */
  readonly trial?: TestRestore | undefined
}

/** A test restores into a node that has neither the secret nor the bucket of the saved cluster. */
export interface TestRestore {
  /** Called instead of restoring a file left in that bucket. `copy` locates the file's objects. */
  onFileInPlace(copy: Buffer | undefined): void
}
