import { pack } from '@cassiopeia/protocol'
import { damaged } from './errors'
import { isBytes, isCount, isTable, isText, type Manifest, unpackOrUndefined } from './manifest'
import { segmentName } from './names'
import { packReaders, readStream } from './packs'
import type { Repository } from './repository'
import type { WholeObject } from './seal'

/**
 * Large files are saved outside the chains of backups. Each file is split into objects called
 * *segments*, which are stored under the id of the file's upload. Each point (backup) has a list,
 * named `uploads`, of the files that the point adds and of their segments.
 *
 * @see docs/internals/formats/backup.md
 */

/** Half the size of a backup's other objects (packs), as four files are copied at a time. */
const SEGMENT_BYTES_MAX = 8 * 1024 * 1024

/** Identifies the content of a large file. `upload` and `sha256` are hexadecimal. */
export interface FileContent {
  readonly upload: string
  readonly sha256: string
  readonly size: number
  readonly chunkBytes: number
}

export interface SavedFile extends FileContent {
  /** Empty if the file is `isInPlace`, is damaged in the cluster, or was not in the snapshot. */
  readonly segments: readonly Segment[]
  /** Whether the content was left in the bucket in which the cluster keeps its files. */
  readonly isInPlace: boolean
}

/** The random id in the name of a segment's object, and the object's size in the bucket. */
export type Segment = readonly [copy: string, sealedBytes: number]

export function isSaved({ segments, isInPlace }: SavedFile): boolean {
  return segments.length > 0 || isInPlace
}

/** The bytes of content in each segment but the last: a whole number of chunks. */
export function segmentBytesOf({ chunkBytes }: FileContent): number {
  return Math.max(1, Math.floor(SEGMENT_BYTES_MAX / chunkBytes)) * chunkBytes
}

/** Identifies a segment's object. Includes the file's hash, since clients may reuse upload ids. */
export function segmentObject(
  line: string,
  { upload, sha256, chunkBytes }: FileContent,
  number: number,
  copy: string,
): WholeObject {
  const name = segmentName(line, { upload, number, copy })
  return { name, context: `\n${sha256}\n${chunkBytes}` }
}

/** The objects of a file in their order, each with its size. */
export function segmentsOf(line: string, file: SavedFile): (WholeObject & { bytes: number })[] {
  return file.segments.map(([copy, bytes], number) => ({
    ...segmentObject(line, file, number, copy),
    bytes,
  }))
}

/** @throws CassioError CASSIO_CORRUPT. */
export async function* readChunks(
  repository: Repository,
  line: string,
  file: SavedFile,
): AsyncGenerator<Buffer, void> {
  for (const segment of segmentsOf(line, file)) {
    const bytes = await repository.readObject(segment)
    for (let at = 0; at < bytes.length; at += file.chunkBytes) {
      yield bytes.subarray(at, at + file.chunkBytes)
    }
  }
}

/** The files that a point names. @throws CassioError CASSIO_CORRUPT. */
export async function* readSavedFiles(
  repository: Repository,
  point: string,
  { packs }: Manifest,
): AsyncGenerator<SavedFile, void> {
  const readers = packReaders(repository, point, 'uploads', packs.uploads)
  for await (const { bytes } of readStream(readers)) yield* decodeSavedFiles(bytes, point)
}

export function encodeSavedFiles(files: readonly SavedFile[]): Buffer {
  return pack(
    files.map(({ upload, sha256, size, chunkBytes, segments, isInPlace }) => [
      ...[Buffer.from(upload, 'hex'), Buffer.from(sha256, 'hex')],
      ...[size, chunkBytes, segments, isInPlace],
    ]),
  )
}

/** Pure. @throws CassioError CASSIO_CORRUPT. */
export function decodeSavedFiles(bytes: Buffer, point: string): SavedFile[] {
  const rows = unpackOrUndefined(bytes)
  const isChunkSize = (value: unknown) => isCount(value) && value !== 0
  const isCopy = (value: unknown) => isText(value) && /^[\da-f]{8}$/.test(value as string)
  const areSegments = (value: unknown) => isTable(value, [isCopy, isCount])
  const isFlag = (value: unknown) => typeof value === 'boolean'
  const columns = [isBytes, isBytes, isCount, isChunkSize, areSegments, isFlag]
  if (!isTable<[Buffer, Buffer, number, number, Segment[], boolean]>(rows, columns)) {
    throw damaged(point, 'has no valid list of files')
  }
  return rows.map(([upload, sha256, size, chunkBytes, segments, isInPlace]) => ({
    upload: upload.toString('hex'),
    sha256: sha256.toString('hex'),
    size,
    chunkBytes,
    segments,
    isInPlace,
  }))
}
