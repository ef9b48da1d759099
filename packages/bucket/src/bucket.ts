import { CassioError } from '@cassiopeia/protocol'

/**
 * A store of named objects, each written whole. It is a prefix of an S3 bucket, or a directory.
 *
 * A name has parts separated by '/', and is relative to `address`. Each method retries its request
 * after transient failures. When it gives up, it rejects with a `CassioError` that says what to do:
 * CASSIO_BUCKET_UNAVAILABLE if a later attempt may succeed, CASSIO_BUCKET_REFUSED if credentials,
 * permissions or the address are wrong. A failed `put` or `delete` may still take effect.
 *
 * A bucket may return corrupted bytes, so callers check what they read.
 */
export interface Bucket {
  /** The bucket's address, as shown in messages: s3://BUCKET/PREFIX, or a path. */
  readonly address: string
  /** Stores an object durably and atomically. It replaces an object of the same name. */
  put(name: string, bytes: Buffer, options?: BucketCallOptions): Promise<void>
  /** Returns an object or a range of it, or undefined if there is no such object. */
  get(name: string, options?: GetOptions): Promise<Buffer | undefined>
  /** Lists the objects in a folder and all its subfolders. `folder` is '' or ends with '/'. */
  list(folder: string, options?: BucketCallOptions): AsyncIterable<ListedObject>
  /**
   * Lists the folders directly in `folder`, by their full names, which end with '/'. Some servers
   * also list folders whose objects were all deleted.
   */
  folders(folder: string, options?: BucketCallOptions): AsyncIterable<string>
  /** Removes an object. It is no error if there is none. */
  delete(name: string, options?: BucketCallOptions): Promise<void>
}

export interface BucketCallOptions {
  readonly signal?: AbortSignal | undefined
  /** The time limit for all attempts together. By default a call lasts while data still flows. */
  readonly timeoutMs?: number | undefined
}

export interface GetOptions extends BucketCallOptions {
  /** The bytes to read. The result is shorter, or empty, if the object ends earlier. */
  readonly range?: { readonly offset: number; readonly length: number } | undefined
}

/** An entry of a listing. The order of entries is not specified. */
export interface ListedObject {
  readonly name: string
  readonly bytes: number
}

/** The limit on an object's size. S3 needs a multipart upload only from 5 GiB on. */
export const OBJECT_BYTES_MAX = 64 * 1024 * 1024

/** Thrown for an object that must first be restored from an archive. Others remain readable. */
export class ArchivedObject extends CassioError {
  constructor(message: string, advice: string) {
    super('CASSIO_BUCKET_REFUSED', message, { advice })
  }
}
