import type { StoredValue } from '@cassiopeia/client'
import type { FileRecord } from '@cassiopeia/files'

/** The users' data, as `readContents` returns it. */
export type ContentPart = KeysPart | CollectionPart | FilesPart

interface Part {
  /** Pass it as `ContentsOptions.after` to go on after this part. It fits only the same cells. */
  readonly position: string
  /** Roughly how much of the cells has been read, from 0 to 1. */
  readonly share: number
}

/** The keys of a page of cells. They may be none, so that progress is reported nevertheless. */
export interface KeysPart extends Part {
  readonly type: 'keys'
  readonly keys: readonly SavedKey[]
}

/** The fields of every key besides its value. */
export interface KeyFacts {
  /** Without the 18 bytes of its keyspace. */
  readonly key: Buffer
  /** The id that its keyspace had in the saved cluster. */
  readonly keyspaceId: number
  /** Undefined if the value never expires. */
  readonly expiresAtMs: number | undefined
  /** The highest fencing token of all writes to the key. Undefined if none had one. */
  readonly fence: bigint | undefined
  /** The stamp of the key's last change, as `MILLISECONDS-COUNTER-TAG`. It is made on demand. */
  readonly stamp: string
}

/** A key with one value. Both are views of a page of about 1 MiB: copy them to keep them long. */
export interface SavedKey extends KeyFacts {
  readonly value: StoredValue
}

/** A key with a large collection: one that the cluster stores as a header and elements. */
export interface CollectionPart extends Part, KeyFacts {
  readonly type: 'collection'
  /** The number of its items, and their size. */
  readonly count: number
  readonly bytes: number
  /**
   * Returns the collection as one value; undefined if that would exceed `DATA_TYPE_BYTES_MAX`.
   * Like `pages`, it is valid only until the next part is asked for.
   */
  whole(): Promise<StoredValue | undefined>
  /** Returns at least one page, each as `client.stage(key).append` takes it. */
  pages(): AsyncIterable<StoredValue>
}

/** Complete files. The keys of their SHA-1s follow from their records. */
export interface FilesPart extends Part {
  readonly type: 'files'
  readonly files: readonly SavedFile[]
}

export interface SavedFile {
  readonly sha256: Buffer
  readonly record: FileRecord
  /** Its lists of hashes in their order, if the cells have them. */
  readonly lists: readonly Buffer[]
  /** The record of its copy in a bucket, if there is one: see `decodeCopy`. */
  readonly copy: Buffer | undefined
}

export interface ContentsOptions {
  /** Values that have expired by then are left out. */
  readonly nowMs: number
  /** Only the keyspace with this id. Files belong to keyspace 0. Default: all keyspaces. */
  readonly keyspaceId?: number | undefined
  readonly withoutFiles?: boolean | undefined
  /** Returns the kinds of keys that an export has, instead of those that a restore writes. */
  readonly isExport?: boolean | undefined
  /** Only keys with this prefix. Files have no keys, so any prefix but an empty one omits them. */
  readonly prefix?: Buffer | undefined
  /** The `position` of the last part that an earlier run has dealt with. */
  readonly after?: string | undefined
  /** Counts what was left out, among the keys with the prefix. A resumed run counts some again. */
  readonly leftOut?: { expired: number; leased: number } | undefined
}
