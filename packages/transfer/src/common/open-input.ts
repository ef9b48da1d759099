import { createReadStream } from 'node:fs'
import { stat } from 'node:fs/promises'
import { pipeline, type Readable } from 'node:stream'
import * as zlib from 'node:zlib'
import { type CassioError, invalid } from '@cassiopeia/protocol'
import { isZstd, MAGIC_BYTES, zstdFrames } from './zstd-frames'

/** The size of each read: large enough to be fast, small enough for steady progress. */
const CHUNK_BYTES = 256 * 1024

const GZIP = Buffer.from([0x1f, 0x8b])
const ZIP = Buffer.from('PK\u0003\u0004', 'latin1')
/** The magic number of Office files from before 2007. */
const COMPOUND = Buffer.from([0xd0, 0xcf, 0x11, 0xe0])

export interface OpenInput {
  /** The decompressed content. Ending the iteration early closes the file. */
  readonly chunks: AsyncIterable<Buffer>
  /** Bytes of the file that have been read so far, before decompression. */
  bytesRead(): number
  /** Size of the whole file; undefined for a pipe. */
  readonly totalBytes: number | undefined
}

/**
 * Opens a file, or standard input for '-'. Input compressed with gzip or zstd is recognised by its
 * first bytes, not by its name, and decompressed while it is read.
 *
 * @throws CassioError CASSIO_INVALID for spreadsheets that are not text.
 */
export async function openInput(path: string, standardInput: () => Readable): Promise<OpenInput> {
  const isPipe = path === '-'
  const info = isPipe ? undefined : await stat(path)
  if (info?.isDirectory()) throw invalid(`${path} is a directory`, 'Name a file.')
  let bytes = 0
  const source = isPipe ? standardInput() : createReadStream(path, { highWaterMark: CHUNK_BYTES })
  const read = async function* (): AsyncGenerator<Buffer> {
    for await (const part of source as AsyncIterable<Buffer | string>) {
      const chunk = typeof part === 'string' ? Buffer.from(part) : part
      bytes += chunk.length
      yield chunk
    }
  }
  return {
    chunks: await decompressed(read(), path),
    bytesRead: () => bytes,
    totalBytes: info?.isFile() ? info.size : undefined,
  }
}

async function decompressed(
  chunks: AsyncGenerator<Buffer>,
  path: string,
): Promise<AsyncIterable<Buffer>> {
  let head = Buffer.alloc(0)
  while (head.length < MAGIC_BYTES) {
    const next = await chunks.next()
    if (next.done) break
    head = Buffer.concat([head, next.value])
  }
  const whole = async function* (): AsyncGenerator<Buffer> {
    if (head.length > 0) yield head
    yield* chunks
  }
  const begins = (magic: Buffer) => head.subarray(0, magic.length).equals(magic)
  if (begins(ZIP) || begins(COMPOUND)) {
    await chunks.return(undefined)
    throw invalid(
      `${path} is a workbook or an archive, not text`,
      'Save the sheet as CSV (in Excel: Save As, CSV UTF-8), or unpack the archive.',
    )
  }
  if (begins(GZIP)) return inflated(whole(), zlib.createGunzip({ chunkSize: CHUNK_BYTES }), path)
  if (!isZstd(head)) return whole()
  const { createZstdDecompress } = zstd
  if (createZstdDecompress === undefined) throw noZstd(`zstd -dc ${path} | cassio import -`)
  return (async function* () {
    for await (const frame of zstdFrames(whole(), (problem) => damaged(path, problem))) {
      yield* inflated(frame, createZstdDecompress(), path)
    }
  })()
}

async function* inflated(
  source: AsyncGenerator<Buffer>,
  inflater: NodeJS.ReadWriteStream,
  path: string,
): AsyncGenerator<Buffer> {
  // Ignore errors here: the `yield*` below throws them.
  pipeline(source, inflater, () => {})
  try {
    yield* inflater as unknown as AsyncIterable<Buffer>
  } catch (error) {
    const code = String((error as NodeJS.ErrnoException).code)
    if (!code.startsWith('Z')) throw error
    if (code.endsWith('windowTooLarge')) {
      const advice = 'Unpack it first, with zstd -d --long=31.'
      throw invalid(`${path} was compressed with a window above 128 MiB`, advice)
    }
    throw damaged(path, (error as Error).message)
  }
}

function damaged(path: string, problem: string): CassioError {
  const advice = 'Copy the file again, or use an older backup.'
  return invalid(`${path} is damaged or cut off: ${problem}`, advice)
}

interface ZstdModule {
  createZstdDecompress?: () => NodeJS.ReadWriteStream
  zstdCompress?: (bytes: Buffer, done: (error: Error | null, packed: Buffer) => void) => void
}

/** Node supports zstd from version 22.15. */
export const zstd = zlib as ZstdModule

export function noZstd(workaround: string): CassioError {
  return invalid(
    `Node ${process.version} cannot read and write zstd`,
    `Use Node 22.15 or later, or ${workaround}`,
  )
}
