import { open } from 'node:fs/promises'
import { abbreviate, CassioError, encodingByMark, invalid } from '@cassiopeia/protocol'
import {
  type ExportEnd,
  type ExportHeader,
  endsKey,
  FORMAT,
  LineSum,
  type RecordBatches,
  readEntryLine,
  readHeader,
  type TransferEntry,
  type TransferRecord,
} from './lines'

const NEWLINE = 0x0a
/** Enough for the largest value with every byte escaped as \u0001, plus the largest key. */
const LINE_BYTES_MAX = 112 * 1024 * 1024
/** Begins an export's closing line. No value can contain these bytes, as JSON escapes \n. */
const END_PREFIX = Buffer.from('\n{"end":')

export interface ExportReadOptions {
  /**
   * Skips the check of the key count and checksum in the export's closing line. That check throws
   * at the end of a file that is cut off, edited or damaged.
   */
  readonly unchecked: boolean
  readonly onHeader: (header: ExportHeader) => void
}

/**
 * Reads the entries of an export.
 *
 * @throws CassioError CASSIO_INVALID naming the line, or when the file is incomplete.
 */
export function readExport(
  chunks: AsyncIterable<Buffer>,
  reading: ExportReadOptions,
): RecordBatches {
  return readExportLines(chunks, reading, readLine)
}

/** Like `readExport`, but each line is parsed by `read`. */
export async function* readExportLines<Entry extends Pick<TransferEntry, 'page' | 'last'>>(
  chunks: AsyncIterable<Buffer>,
  { unchecked, onHeader }: ExportReadOptions,
  read: (text: string, line: number) => Entry,
): AsyncGenerator<readonly Entry[], void> {
  const sum = new LineSum()
  let line = 0
  let end: ExportEnd['end'] | undefined
  const readBatch = (lines: Buffer): Entry[] => {
    const entries: Entry[] = []
    for (const text of lines.toString('utf8').split('\n')) {
      if (text === '') continue
      line += 1
      if (line === 1) onHeader(readHeader(text)!)
      else entries.push(read(text, line))
    }
    sum.add(lines, entries.filter(endsKey).length)
    return entries
  }
  for await (const { lines, isTorn } of wholeLines(chunks)) {
    if (isTorn && !isJson(lines)) break
    if (end !== undefined) throw invalid(`line ${line + 2} follows the last line of the export`)
    const endAt = lines.indexOf(END_PREFIX)
    const isEndFirst = lines.indexOf(END_PREFIX.subarray(1)) === 0
    if (endAt === -1 && !isEndFirst) {
      yield readBatch(lines)
      continue
    }
    const from = isEndFirst ? 0 : endAt + 1
    yield readBatch(lines.subarray(0, from))
    end = readEnd(lines.subarray(from), line + 1)
  }
  if (!unchecked) checkEnd(end, sum)
}

function isJson(line: Buffer): boolean {
  try {
    JSON.parse(line.toString('utf8'))
    return true
  } catch {
    return false
  }
}

function readLine(text: string, line: number): TransferRecord {
  const location = () => `line ${line}`
  try {
    const entry = readEntryLine(JSON.parse(text) as Record<string, unknown>)
    return { ...entry, location }
  } catch (error) {
    if (error instanceof CassioError) throw error
    throw invalid(`line ${line}: ${(error as Error).message}`, 'Correct the line, or remove it.')
  }
}

function readEnd(bytes: Buffer, line: number): ExportEnd['end'] {
  const text = bytes.toString('utf8').trim()
  try {
    return (JSON.parse(text) as ExportEnd).end
  } catch {
    throw invalid(
      `line ${line} should be the last line of the export, but is not: ${abbreviate(text)}`,
    )
  }
}

function checkEnd(end: ExportEnd['end'] | undefined, sum: LineSum): void {
  const advice =
    'Copy the file again, or use another backup. To import the file anyway, use --unchecked.'
  if (end === undefined) {
    throw invalid(`the export is cut off: after ${sum.keys} keys its last line is missing`, advice)
  }
  const found = sum.end().end
  if (end.keys === found.keys && end.crc32 === found.crc32) return
  const what = `its last line says ${end.keys} keys with the checksum ${end.crc32}`
  const message = `${what}, but the file has ${found.keys} with ${found.crc32}`
  throw invalid(`the export was changed or damaged: ${message}`, advice)
}

/** Yields blocks of whole lines. `isTorn` marks a last line that lacked its \n in the file. */
export async function* wholeLines(
  chunks: AsyncIterable<Buffer>,
): AsyncGenerator<{ lines: Buffer; isTorn: boolean }> {
  let parts: Buffer[] = []
  let length = 0
  for await (const chunk of chunks) {
    const end = chunk.lastIndexOf(NEWLINE) + 1
    if (end > 0) {
      const lines = withoutReturns(Buffer.concat([...parts, chunk.subarray(0, end)]))
      yield { lines, isTorn: false }
      parts = []
      length = 0
    }
    parts.push(chunk.subarray(end))
    length += chunk.length - end
    if (length > LINE_BYTES_MAX) throw invalid(`a line is longer than ${LINE_BYTES_MAX} bytes`)
  }
  // The caller accepts a last line without a line end only if it is valid JSON.
  const lines = withoutReturns(Buffer.concat([...parts, Buffer.from('\n')]))
  if (length > 0) yield { lines, isTorn: true }
}

/** Removes every \r. JSON escapes that character, so a raw one came from an editor. */
function withoutReturns(lines: Buffer): Buffer {
  if (!lines.includes(0x0d)) return lines
  return Buffer.from(lines.toString('latin1').replaceAll('\r', ''), 'latin1')
}

const HEAD_BYTES = 256
const TAIL_BYTES = 1024

/**
 * Refuses an export that lacks its closing line, before anything is imported. A compressed file
 * cannot be checked this way, so its missing end shows only after the whole file has been read.
 */
export async function checkTail(path: string): Promise<void> {
  const file = await open(path)
  try {
    const { size } = await file.stat()
    const read = async (from: number, length: number) => {
      const { buffer, bytesRead } = await file.read(Buffer.alloc(length), 0, length, from)
      return buffer.subarray(0, bytesRead)
    }
    const head = await read(0, HEAD_BYTES)
    // Both pieces may be cut inside a character, so this decoder must not be strict.
    const decoder = new TextDecoder(encodingByMark(head))
    if (!decoder.decode(head).includes(`"format":"${FORMAT}"`)) return
    const tail = decoder.decode(await read(Math.max(0, size - TAIL_BYTES), TAIL_BYTES))
    if (tail.includes('{"end":{')) return
  } finally {
    await file.close()
  }
  throw invalid(
    `${path} is cut off: its last line is missing`,
    'Copy the file again, or use another backup. To import the incomplete file anyway, use --unchecked.',
  )
}
