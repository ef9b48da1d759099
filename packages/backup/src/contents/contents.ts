import type { StoredValue } from '@cassiopeia/client'
import type { FileRecord } from '@cassiopeia/files'

/** The users' data, as `readContents` returns it. */
export type ContentPart = KeysPart | CollectionPart | FilesPart

interface Part {
  /** Pass this as `ContentsOptions.after` to resume after this part. Valid only for this source. */
  readonly position: string
  /** Roughly the fraction of the source that has been read, from 0 to 1. */
  readonly share: number
}

/** The keys of one page of cells. The list may be empty, so that progress is still reported. */
export interface KeysPart extends Part {
  readonly type: 'keys'
  readonly keys: readonly SavedKey[]
}

export interface KeyFacts {
  /** Without the 18-byte keyspace prefix. */
  readonly key: Buffer
  /** The id that its keyspace had in the saved cluster. */
  readonly keyspaceId: number
  /** Undefined if the value never expires. */
  readonly expiresAtMs: number | undefined
  /** The highest fencing token of all writes to the key. Undefined if none had one. */
  readonly fence: bigint | undefined
  /** The stamp of the key's last change, as `MILLISECONDS-COUNTER-TAG`. Formatted on demand. */
  readonly stamp: string
}

/** A key and its value. Both are views into a page of about 1 MiB, so copy them for long use. */
export interface SavedKey extends KeyFacts {
  readonly value: StoredValue
}

/** A key with a large collection: one that the cluster stores as a header and elements. */
export interface CollectionPart extends Part, KeyFacts {
  readonly type: 'collection'
  /** The number of items in the collection, and their total size. */
  readonly count: number
  readonly bytes: number
  /**
   * Returns the collection as one value; undefined if that would exceed `DATA_TYPE_BYTES_MAX`. Both
   * `whole` and `pages` may be called only until the next `ContentPart` is requested.
   */
  whole(): Promise<StoredValue | undefined>
  /** Returns at least one page. Each page is a valid argument for `client.stage(key).append`. */
  pages(): AsyncIterable<StoredValue>
}

/** Completely uploaded files. Their SHA-1 index keys are omitted, as they can be rebuilt. */
export interface FilesPart extends Part {
  readonly type: 'files'
  readonly files: readonly SavedFile[]
}

export interface SavedFile {
  readonly sha256: Buffer
  readonly record: FileRecord
  /** The lists of the file's chunk hashes, in order, if the source has them. */
  readonly lists: readonly Buffer[]
  /** The record of the file's copy in a bucket, if there is one: see `decodeCopy`. */
  readonly copy: Buffer | undefined
}

export interface ContentsOptions {
  /** Values that have expired by then are left out. */
  readonly nowMs: number
  /** Only the keyspace with this id. Files belong to keyspace 0. Default: all keyspaces. */
  readonly keyspaceId?: number | undefined
  readonly withoutFiles?: boolean | undefined
  /** Selects the kinds of keys that belong in an export, instead of those for a restore. */
  readonly isExport?: boolean | undefined
  /** Only keys with this prefix. A non-empty prefix omits all files, because files have no keys. */
  readonly prefix?: Buffer | undefined
  /** The `position` of the last part that an earlier run has processed. */
  readonly after?: string | undefined
  /** Counts the omitted keys that have `prefix`. A resumed run counts some of them again. */
  readonly leftOut?: { expired: number; leased: number } | undefined
}
