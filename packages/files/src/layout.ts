import { CassioError } from '@cassiopeia/protocol'

/** How files are divided into chunks, and their hashes into lists. Pure. */

export const HASH_BYTES = 32
/** Limits the size of a chunk. Larger ones would be no faster, and would delay other requests. */
export const CHUNK_BYTES_MAX = 512 * 1024
const CHUNK_BYTES_MIN = 4 * 1024
/** The hashes of up to this many chunks are stored directly in the file's record, without lists. */
export const DIRECT_MAX = 64
const LIST_HASHES_MAX = 4_096
/**
 * Limits the number of hash lists per file. The file's record holds a hash of each list. The record
 * must stay small: it also holds a name and a media type, and is written in transactions.
 */
const LISTS_MAX = 1_024

/** @throws CassioError CASSIO_CONFIG if `valueBytesMax` is too small for files. */
export function chunkBytesFor(valueBytesMax: number): number {
  if (valueBytesMax >= CHUNK_BYTES_MIN) return Math.min(valueBytesMax, CHUNK_BYTES_MAX)
  const message = `values of at most ${valueBytesMax} bytes are too small for files`
  const advice = `Set --value-bytes-max to ${CHUNK_BYTES_MIN} or more.`
  throw new CassioError('CASSIO_CONFIG', message, { advice })
}

/** A file up to this size is stored in its record, without chunks. */
export function inlineBytesMax(chunkBytes: number): number {
  return Math.min(4 * 1024 - 1, chunkBytes / 4)
}

export function hashesPerList(chunkBytes: number): number {
  return Math.min(LIST_HASHES_MAX, Math.floor(chunkBytes / HASH_BYTES))
}

/** The maximum size of a file with this chunk size. */
export function fileBytesMax(chunkBytes: number): number {
  const lists = Math.min(LISTS_MAX, Math.floor(chunkBytes / 2 / HASH_BYTES))
  return lists * hashesPerList(chunkBytes) * chunkBytes
}

export function chunksOf(size: number, chunkBytes: number): number {
  return Math.ceil(size / chunkBytes)
}
