import { pack } from '@cassiopeia/protocol'
import { COPY_ID_BYTES, ID_BYTES } from '../file-keys'
import { CHUNK_BYTES_MAX, chunksOf, HASH_BYTES } from '../layout'
import { damaged, type FileRecord, fieldsOf, VERSION } from '../records'

/**
 * The record of a "copy": the content of one file, stored as objects in an S3 bucket. No I/O here.
 *
 * The copy's record is separate from the file's record. A node that finds a chunk missing knows
 * only the id of the upload that wrote the chunk, so the copy's record must be keyed by that id.
 *
 * @see docs/internals/formats/files.md
 */

/** The number of chunks in one bucket object: 16 MiB at the default chunk size. */
export const OBJECT_CHUNKS = 32

const PHASES = Object.freeze(['copying', 'stored', 'returning', 'retired', 'deleting'] as const)

/**
 * The phase of a copy. `next` is the chunk number in `CopyRecord.next`.
 *
 * - copying: the replicas have all chunks, and the bucket has those below `next`.
 * - stored: the bucket has all chunks. Those below `next` were deleted from the replicas.
 * - returning: chunks are copied back. The bucket has all, and the replicas those below `next`.
 * - retired: no file needs the objects. They are kept for the sake of backups.
 * - deleting: any of the objects may be gone.
 */
export type CopyPhase = (typeof PHASES)[number]

export interface CopyRecord {
  /** s3://BUCKET/PREFIX. */
  readonly address: string
  /** The cluster that wrote the objects. No other cluster deletes them. */
  readonly clusterId: string
  readonly upload: Buffer
  /** A random id, so that a delayed S3 request cannot affect a later copy of the same upload. */
  readonly id: Buffer
  /** This field and the next three have the same values as for the file. */
  readonly sha256: Buffer
  readonly size: number
  readonly chunkBytes: number
  readonly storedAtMs: number
  readonly phase: CopyPhase
  /** The next chunk that the current phase must process. */
  readonly next: number
  /** Milliseconds since 1970; 0 until the copy is retired. */
  readonly retiredAtMs: number
}

export function encodeCopy(copy: CopyRecord): Buffer {
  const { address, clusterId, upload, id, sha256, size, chunkBytes, storedAtMs } = copy
  const state = [PHASES.indexOf(copy.phase), copy.next, copy.retiredAtMs]
  const file = [sha256, size, chunkBytes, storedAtMs]
  return pack([VERSION, address, clusterId, upload, id, ...file, ...state])
}

/** @throws CassioError CASSIO_CORRUPT; CASSIO_INVALID for the record of a later version. */
export function decodeCopy(bytes: Buffer): CopyRecord {
  const [address, clusterId, upload, id, sha256, size, chunkBytes, storedAtMs, ...state] = fieldsOf(
    bytes,
    'ssbbbnnnnnn',
  ) as readonly [string, string, Buffer, Buffer, Buffer, ...Six<number>]
  const [phaseNumber, next, retiredAtMs] = state
  const phase = PHASES[phaseNumber]
  // Validate strictly: the record may come from a backup, and decides which objects are read.
  const isIntact =
    address.startsWith('s3://') &&
    /^[\w-]{1,64}$/.test(clusterId) &&
    upload.length === ID_BYTES &&
    id.length === COPY_ID_BYTES &&
    sha256.length === HASH_BYTES &&
    isIntegerIn(chunkBytes, 1, CHUNK_BYTES_MAX) &&
    isIntegerIn(size, 1, chunkBytes * 2 ** 22) &&
    isIntegerIn(next, 0, chunksOf(size, chunkBytes))
  const isAtObject = next % OBJECT_CHUNKS === 0 && next * chunkBytes < size
  if (!isIntact || phase === undefined || (phase === 'copying' && !isAtObject)) throw damaged()
  const file = { sha256, size, chunkBytes, storedAtMs }
  return { address, clusterId, upload, id, ...file, phase, next, retiredAtMs }
}

type Six<Each> = [Each, Each, Each, Each, Each, Each]

function isIntegerIn(value: number, min: number, max: number): boolean {
  return Number.isInteger(value) && value >= min && value <= max
}

type Layout = Pick<FileRecord, 'upload' | 'size' | 'chunkBytes'>

/** Whether the copy belongs to this file. An upload's id may be used again for another file. */
export function isCopyOf(copy: CopyRecord, sha256: Buffer, file: Layout): boolean {
  const { upload, size, chunkBytes } = file
  const isSameLayout = copy.size === size && copy.chunkBytes === chunkBytes
  return copy.sha256.equals(sha256) && copy.upload.equals(upload) && isSameLayout
}

/** Whether the bucket has the whole file. The replicas may then lack any of its chunks. */
export function isInBucket(copy: CopyRecord, sha256: Buffer, file: Layout): boolean {
  return (copy.phase === 'stored' || copy.phase === 'returning') && isCopyOf(copy, sha256, file)
}

/** The name of the object that has a chunk, relative to the copy's address. */
export function objectOf({ clusterId, upload, id }: CopyRecord, chunk: number): string {
  const number = Math.floor(chunk / OBJECT_CHUNKS)
  return `${clusterId}/${upload.toString('hex')}-${id.toString('hex')}/${number}`
}
