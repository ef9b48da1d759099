import { createHash } from 'node:crypto'
import type { DiskFile } from '@cassiopeia/env'
import { packedCellsFault, unpackCells } from '@cassiopeia/protocol'
import { entryBytes } from './entries'

/**
 * The format of the file in which a mirror saves a copy of its cells. Numbers are big-endian.
 *
 *   head     a line of JSON: {"cassiopeiaMirror":1,"subject":…,"entries":N}
 *   blocks   u32 length, then whole cells; a length of 0 ends them
 *   digest   SHA-256 of all bytes before it
 *   marks    f64 `currentWallMs`, f64 `skewMs`, 8 bytes of SHA-256 of the digest and these two
 *
 * The subject names what is mirrored. A mark records how fresh the copy is. The file is renamed
 * into place after its first mark. While the data does not change, further marks are appended. The
 * last intact mark counts.
 */
const FORMAT = 1
const DIGEST_BYTES = 32
const MARK_BYTES = 24
/** A block is encoded and hashed synchronously. At this size that takes about a millisecond. */
const BLOCK_BYTES = 256 * 1024
/** Limits the head, whose `subject` may hold a key prefix of 65,535 bytes in hexadecimal. */
const HEAD_BYTES_MAX = 256 * 1024
/** A file that has this many marks is written anew, so that it does not grow without bound. */
export const MARKS_MAX = 10_000

/** How fresh a copy is, by this host's wall clock, the only clock that survives a restart. */
export interface FreshnessMark {
  /** The copy has every write that was acknowledged before this time. */
  readonly currentWallMs: number
  /** The time on the nodes' clocks minus the time on this host's clock. NaN if it is unknown. */
  readonly skewMs: number
}

/** A file that cannot be used. The message completes "the file is ignored: …". */
export class UnusableFile extends Error {}

/** Writes the head, the blocks and the digest, but no mark. Returns the digest. */
export async function writeCopy(
  file: DiskFile,
  subject: string,
  cells: readonly string[],
): Promise<Buffer> {
  const hash = createHash('sha256')
  const append = (bytes: Buffer) => {
    hash.update(bytes)
    return file.append([bytes])
  }
  const head = { cassiopeiaMirror: FORMAT, subject, entries: cells.length }
  await append(Buffer.from(`${JSON.stringify(head)}\n`))
  for (let from = 0; from < cells.length; ) {
    let to = from
    let length = 0
    for (; to < cells.length && length < BLOCK_BYTES; to += 1) length += cells[to]!.length
    const block = Buffer.allocUnsafe(4 + length)
    block.writeUInt32BE(length)
    block.write(cells.slice(from, to).join(''), 4, 'latin1')
    await append(block)
    from = to
  }
  await append(Buffer.alloc(4))
  const digest = hash.digest()
  await file.append([digest])
  return digest
}

export function encodeMark({ currentWallMs, skewMs }: FreshnessMark, digest: Buffer): Buffer {
  const times = Buffer.alloc(16)
  times.writeDoubleBE(currentWallMs, 0)
  times.writeDoubleBE(skewMs, 8)
  return Buffer.concat([times, checkOf(times, digest)])
}

/**
 * Reads a file, and checks all of it.
 * @param bytesMax The most memory that a mirror may need for the file's cells.
 * @throws UnusableFile; the errors of the disk.
 */
export async function readCopy(
  file: DiskFile,
  subject: string,
  bytesMax: number,
): Promise<{ readonly blocks: Buffer[]; readonly mark: FreshnessMark }> {
  const size = await file.size()
  const hash = createHash('sha256')
  let at = 0
  const read = async (length: number) => {
    if (at + length > size) throw new UnusableFile('it is cut off, or damaged')
    const bytes = Buffer.alloc(length)
    await file.read(bytes, at)
    at += length
    return bytes
  }
  const start = await read(Math.min(size, HEAD_BYTES_MAX))
  at = start.indexOf('\n') + 1
  checkHead(start.toString('utf8', 0, at), subject)
  if (size > bytesMax + MARKS_MAX * MARK_BYTES) throw new UnusableFile('it exceeds bytesMax')
  hash.update(start.subarray(0, at))
  const blocks: Buffer[] = []
  let bytes = 0
  for (;;) {
    const length = await read(4)
    const block = await read(length.readUInt32BE())
    hash.update(length).update(block)
    if (block.length === 0) break
    if (packedCellsFault(block) !== undefined) throw new UnusableFile('it is damaged')
    for (const cell of unpackCells(block)) bytes += entryBytes(cell)
    if (bytes > bytesMax) throw new UnusableFile('it exceeds bytesMax')
    blocks.push(block)
  }
  const digest = await read(DIGEST_BYTES)
  if (!digest.equals(hash.digest())) throw new UnusableFile('it is damaged')
  return { blocks, mark: lastMark(await read(size - at), digest) }
}

function checkHead(line: string, subject: string): void {
  let head: { readonly cassiopeiaMirror?: unknown; readonly subject?: unknown } | undefined
  try {
    head = JSON.parse(line)
  } catch {
    // `head` stays undefined, which the next check reports.
  }
  const format = head?.cassiopeiaMirror
  if (format === undefined) throw new UnusableFile('it does not begin like the file of a mirror')
  if (format !== FORMAT) throw new UnusableFile('another version has written it')
  if (head?.subject !== subject) {
    const [found, wanted] = [head?.subject, subject].map((each) => JSON.stringify(each))
    throw new UnusableFile(`it is a copy of ${found}, not of ${wanted}`)
  }
}

function lastMark(marks: Buffer, digest: Buffer): FreshnessMark {
  for (let i = Math.floor(marks.length / MARK_BYTES) - 1; i >= 0; i -= 1) {
    const mark = marks.subarray(i * MARK_BYTES, (i + 1) * MARK_BYTES)
    if (!checkOf(mark.subarray(0, 16), digest).equals(mark.subarray(16))) continue
    return { currentWallMs: mark.readDoubleBE(0), skewMs: mark.readDoubleBE(8) }
  }
  throw new UnusableFile('it is cut off, or damaged')
}

function checkOf(times: Buffer, digest: Buffer): Buffer {
  return createHash('sha256').update(digest).update(times).digest().subarray(0, 8)
}
