import {
  chunkKey,
  chunksOf,
  copyKey,
  decodeCopy,
  decodeFile,
  fileKey,
  HashListReader,
  isInBucket,
  matches,
} from '@cassiopeia/files'
import { partitionOfKey } from '@cassiopeia/placement'
import { cellKey, cellValue } from '@cassiopeia/protocol'
import type { CellSource } from '../cells/cell-source'
import { LockResolver } from '../cells/lock-resolver'
import { visitLiveCells } from '../contents/live-cells'
import type { FileContent } from '../repository/saved-files'

/**
 * Why a cut (the snapshot that a backup reads) has no content for a file:
 * - absent: the file does not exist in the cut. Its record was found only in a transaction that has
 *   ended, or in a value that a transaction has locked.
 * - inBucket: the nodes had moved the content to their bucket.
 * - damaged: a part is missing, or has a wrong hash.
 */
export type NoContent = 'absent' | 'inBucket' | 'damaged'

class PartLost extends Error {}

/** Reads large files from a cut, which still has the files that were deleted after it was taken. */
export class PinnedFiles {
  private readonly locks: LockResolver

  /** @param source All cells of the cut, even if an incremental backup saves only some. */
  constructor(private readonly source: CellSource) {
    this.locks = new LockResolver(source)
  }

  /** Returns whole chunks, each checked against its hash. @throws the cut's errors. */
  async read(file: FileContent, start: number, end: number): Promise<Buffer | NoContent> {
    const sha256 = Buffer.from(file.sha256, 'hex')
    const found = await this.get(fileKey(sha256))
    const record = found && decodeFile(found)
    if (record?.upload.toString('hex') !== file.upload) return 'absent'
    const { upload, size, chunkBytes } = record
    const hashes = new HashListReader(record, chunksOf(size, chunkBytes), this.readPart)
    const chunks: Buffer[] = []
    try {
      for (let number = start / chunkBytes; number * chunkBytes < end; number++) {
        chunks.push(await this.readPart(chunkKey(upload, number), await hashes.hashOf(number)))
      }
      return Buffer.concat(chunks)
    } catch (error) {
      if (!(error instanceof PartLost)) throw error
      const copy = await this.get(copyKey(upload))
      return copy && isInBucket(decodeCopy(copy), sha256, record) ? 'inBucket' : 'damaged'
    }
  }

  private readonly readPart = async (key: Buffer, hash: Buffer): Promise<Buffer> => {
    const part = await this.get(key)
    if (part === undefined || !matches(part, hash)) throw new PartLost()
    return part
  }

  private async get(key: Buffer): Promise<Buffer | undefined> {
    const { source, locks } = this
    const fromPartition = partitionOfKey(key, source.partitionBits)
    const pages = source.cells({ fromPartition, toPartition: fromPartition + 1, prefix: key })
    let value: Buffer | undefined
    for await (const page of pages) {
      await visitLiveCells(page.cells, locks, (cells, at) => {
        if (cellKey(cells, at).equals(key)) value = cellValue(cells, at)
      })
    }
    return value
  }
}
