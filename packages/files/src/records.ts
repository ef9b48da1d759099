import { CassioError, pack, unpack } from '@cassiopeia/protocol'
import { ID_BYTES } from './file-keys'
import { chunksOf, DIRECT_MAX, HASH_BYTES, hashesPerList } from './layout'

/**
 * The records of files and uploads, as MessagePack arrays. Pure.
 * @see docs/internals/formats/files.md
 */

export const VERSION = 1

/** Describes a stored file. Its content is in chunks, or in `pieces` if the file is small. */
export interface FileRecord {
  readonly size: number
  readonly chunkBytes: number
  /** The id of the upload that stored the chunks; empty if the content is in `pieces`. */
  readonly upload: Buffer
  /**
   * Depending on the file's size, one of:
   * - a small file's content;
   * - the SHA-256 hashes of the file's chunks, for up to `DIRECT_MAX` chunks;
   * - the hashes of separately stored lists, which hold the hashes of the chunks.
   */
  readonly pieces: Buffer
  readonly sha1: Buffer
  /** Uploads minus deletions. The file is deleted when this reaches 0. */
  readonly references: number
  /** Media type; empty if none was given. */
  readonly type: string
  readonly name: string
  readonly storedAtMs: number
  /**
   * Whether the content is in an S3 bucket, so that readers should prefetch more. Only a hint, as
   * old records may lack it. The `CopyRecord` says where the content really is.
   */
  readonly inBucket?: boolean
}

export interface UploadRecord {
  /** When the upload last made progress. */
  readonly activeMs: number
  readonly chunkBytes: number
  /** The size of the whole file; -1 if not known yet. */
  readonly size: number
  readonly type: string
  readonly name: string
  /** How many bytes are stored, and need not be sent again. */
  readonly offset: number
  /** Hashes of the stored bytes: `chain` covers the full chunks, and `tail` covers the rest. */
  readonly chain: Buffer
  readonly tail: Buffer
  /** An upper bound on the chunk numbers: no chunk has this number or a higher one. */
  readonly reserved: number
  /** The id of the only writer that may continue the upload. */
  readonly writer: Buffer
  /**
   * A partial last chunk is stored under a numbered *tail key*. The current writer uses the numbers
   * `turn` and `turn + 1`.
   */
  readonly turn: number
  /** The number of the tail key that holds the current partial last chunk. */
  readonly tailTurn: number
  /** SHA-256 of the file that the upload has become; empty until then. */
  readonly file: Buffer
  /**
   * Whether the upload's chunks are being removed, so that it cannot be continued. If the upload
   * has become a file, only leftovers are removed.
   */
  readonly isDropped: boolean
  /** The caller's opaque text about the file. Empty if none was given; release 0.1 stored none. */
  readonly metadata: string
}

export function encodeFile(record: FileRecord): Buffer {
  const { size, chunkBytes, upload, pieces, sha1, references, type, name, storedAtMs } = record
  const fields = [size, chunkBytes, upload, pieces, sha1, references, type, name, storedAtMs]
  return pack([VERSION, ...fields, ...(record.inBucket ? [1] : [])])
}

/** @throws CassioError CASSIO_CORRUPT. */
export function decodeFile(bytes: Buffer): FileRecord {
  const fields = fieldsOf(bytes, 'nnbbbnssn')
  const [size, chunkBytes, upload, pieces, sha1, references, type, name, storedAtMs] =
    fields as readonly [number, number, Buffer, Buffer, Buffer, number, string, string, number]
  const record = { size, chunkBytes, upload, pieces, sha1, references, type, name, storedAtMs }
  const chunks = chunksOf(size, chunkBytes)
  const isInline = upload.length === 0
  const hashes = chunks > DIRECT_MAX ? Math.ceil(chunks / hashesPerList(chunkBytes)) : chunks
  const isIntact = isInline
    ? pieces.length === size
    : upload.length === ID_BYTES && pieces.length === hashes * HASH_BYTES
  if (!isIntact) throw damaged()
  return fields[9] === 1 ? { ...record, inBucket: true } : record
}

export function encodeUpload(record: UploadRecord): Buffer {
  const { activeMs, chunkBytes, size, type, name, offset, chain, tail } = record
  const { reserved, writer, turn, tailTurn, file, isDropped, metadata } = record
  const fields = [activeMs, chunkBytes, size, type, name, offset, chain, tail]
  const rest = [reserved, writer, turn, tailTurn, file, isDropped ? 1 : 0]
  return pack([VERSION, ...fields, ...rest, ...(metadata === '' ? [] : [metadata])])
}

/** @throws CassioError CASSIO_CORRUPT. */
export function decodeUpload(bytes: Buffer): UploadRecord {
  const fields = fieldsOf(bytes, 'nnnssnbbnbnnbn')
  const [activeMs, chunkBytes, size, type, name, offset, chain, tail, ...rest] =
    fields as readonly [
      ...[number, number, number, string, string, number, Buffer, Buffer],
      ...[number, Buffer, number, number, Buffer, number],
      unknown,
    ]
  const [reserved, writer, turn, tailTurn, file, isDropped, metadata] = rest
  return {
    activeMs,
    chunkBytes,
    size,
    type,
    name,
    offset,
    chain,
    tail,
    reserved,
    writer,
    turn,
    tailTurn,
    file,
    isDropped: isDropped === 1,
    metadata: typeof metadata === 'string' ? metadata : '',
  }
}

/**
 * Unpacks a record and checks its field types. `kinds` has a letter for each field: n for a number,
 * b for bytes, s for a string. Later releases may add fields at the end.
 */
export function fieldsOf(bytes: Buffer, kinds: string): readonly unknown[] {
  let fields: unknown
  try {
    fields = unpack(bytes)
  } catch {
    throw damaged()
  }
  const [version, ...rest] = Array.isArray(fields) ? fields : []
  if (typeof version === 'number' && version > VERSION) {
    throw new CassioError('CASSIO_INVALID', 'a later version has stored this file', {
      advice: 'Upgrade this node or client.',
    })
  }
  const isIntact = [...kinds].every((kind, i) => {
    const value = rest[i]
    if (kind === 'b') return value instanceof Uint8Array
    return typeof value === (kind === 'n' ? 'number' : 'string')
  })
  if (version !== VERSION || !isIntact) throw damaged()
  return rest
}

export function damaged(): CassioError {
  return new CassioError('CASSIO_CORRUPT', 'the stored record of this file is damaged')
}
