import { CassioError, COPY_KEY_PREFIX, FILE_KEY_PREFIX } from '@cassiopeia/protocol'

/**
 * Builds the keys under which files are stored: `FILE_KEY_PREFIX`, a letter for the kind of record,
 * and an id. Chunks are keyed by the id of the upload that wrote them. Pure.
 *
 * @see docs/internals/formats/files.md
 */
export const ID_BYTES = 16
export const COPY_ID_BYTES = 8
const SHA256_BYTES = 32

function keyOf(letter: string, ...rest: Buffer[]): Buffer {
  return Buffer.concat([FILE_KEY_PREFIX, Buffer.from(letter), ...rest])
}

function numbered(letter: string, upload: Buffer, number: number): Buffer {
  const suffix = Buffer.alloc(4)
  suffix.writeUInt32BE(number)
  return keyOf(letter, upload, suffix)
}

const CHUNKS_PREFIX = keyOf('c')
export const FILES_PREFIX: Buffer = keyOf('f')
export const UPLOADS_PREFIX: Buffer = keyOf('u')
/** The prefix of the records that track which files have a copy in an S3 bucket. */
export const COPIES_PREFIX: Buffer = COPY_KEY_PREFIX

/** The range of all chunks. */
export const CHUNK_KEYS = Object.freeze({ lower: keyOf('c'), upper: keyOf('d') })

/** Whether a key holds file content: a chunk, or the partial last chunk of an upload. */
export function isFileContent(key: Buffer): boolean {
  const { length } = FILE_KEY_PREFIX
  if (key.length <= length || FILE_KEY_PREFIX.compare(key, 0, length) !== 0) return false
  return 'ct'.includes(String.fromCharCode(key[length]!))
}

export function fileKey(sha256: Buffer): Buffer {
  return keyOf('f', sha256)
}

/** The key that maps a file's SHA-1 to its SHA-256. */
export function aliasKey(sha1: Buffer): Buffer {
  return keyOf('s', sha1)
}

export function uploadKey(upload: Buffer): Buffer {
  return keyOf('u', upload)
}

export function chunkKey(upload: Buffer, number: number): Buffer {
  return numbered('c', upload, number)
}

/** The key of an upload's tail (its partial last chunk). `turn` picks one of several keys. */
export function tailKey(upload: Buffer, turn: number): Buffer {
  return numbered('t', upload, turn)
}

/** The key of a list of chunk hashes, used if the hashes do not fit into the file's record. */
export function listKey(upload: Buffer, number: number): Buffer {
  return numbered('l', upload, number)
}

/** The key of the record that tracks a file's current copy in a bucket. */
export function copyKey(upload: Buffer): Buffer {
  return Buffer.concat([COPIES_PREFIX, upload])
}

/** The key of the record of a bucket copy that no file needs any more. */
export function retiredKey(upload: Buffer, copy: Buffer): Buffer {
  return Buffer.concat([COPIES_PREFIX, upload, copy])
}

export interface ChunkName {
  readonly upload: Buffer
  readonly number: number
}

/**
 * Parses what `chunkKey` returns. The result shares the key's memory.
 * @returns undefined for all other keys.
 */
export function readChunkKey(key: Buffer): ChunkName | undefined {
  const uploadAt = CHUNKS_PREFIX.length
  const numberAt = uploadAt + ID_BYTES
  if (key.length !== numberAt + 4 || CHUNKS_PREFIX.compare(key, 0, uploadAt) !== 0) return undefined
  return { upload: key.subarray(uploadAt, numberAt), number: key.readUInt32BE(numberAt) }
}

/** A file's hash, as a caller gives it. */
export interface FileName {
  readonly hash: 'sha256' | 'sha1'
  readonly digest: Buffer
}

/**
 * Parses `sha256:HEX`, `sha1:HEX`, or the digits alone.
 * @throws CassioError CASSIO_INVALID.
 */
export function readFileName(text: string): FileName {
  const [, hash, digits = ''] = /^(?:(sha256|sha1):)?([\da-f]+)$/i.exec(text) ?? []
  const digest = Buffer.from(digits, 'hex')
  const found = digits.length === SHA256_BYTES * 2 ? 'sha256' : digits.length === 40 ? 'sha1' : ''
  if (found !== '' && (hash ?? found).toLowerCase() === found) return { hash: found, digest }
  const message = `a file is named by its SHA-256, 64 hexadecimal digits, not by ${JSON.stringify(text.slice(0, 100))}`
  throw new CassioError('CASSIO_INVALID', message)
}

/** Parses an upload's id. @throws CassioError CASSIO_INVALID. */
export function readUploadId(text: string): Buffer {
  if (/^[\da-f]{32}$/i.test(text)) return Buffer.from(text, 'hex')
  throw new CassioError('CASSIO_INVALID', "an upload's id has 32 hexadecimal digits")
}
