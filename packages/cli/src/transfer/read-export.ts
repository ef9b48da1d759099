import { CassioError, short } from '@cassiopeia/protocol'
import { type ExportEnd, type ExportHeader, LineSum, readEntryLine, readHeader } from './lines'
import { invalid } from './open-input'
import type { RecordBatches, TransferRecord } from './record'

const NEWLINE = 0x0a
/** The largest value with every byte escaped as \u0001, and the largest key. */
const LINE_BYTES_MAX = 112 * 1024 * 1024
/** The beginning of the last line. Other lines cannot contain this, as JSON has no raw \n. */
const END_MARK = Buffer.from('\n{"end":')

export interface ExportReading {
  /**
   * Read all lines that can be read, even if the file is cut off, was changed by hand, or is
   * damaged. Otherwise such a file causes an error at its last line.
   */
  readonly unchecked: boolean
  readonly onHeader: (header: ExportHeader) => void
}

/**
 * Reads the entries of an export.
 *
 * @throws CassioError CASSIO_INVALID naming the line, or when the file is incomplete.
 */
export function readExport(chunks: AsyncIterable<Buffer>, reading: ExportReading): RecordBatches {
  return readExportLines(chunks, reading, readLine)
}

/** Like `readExport`, but `read` parses each line. @param read Gets a line's text and number. */
export async function* readExportLines<Entry>(
  chunks: AsyncIterable<Buffer>,
  { unchecked, onHeader }: ExportReading,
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
    sum.add(lines, entries.length)
    return entries
  }
  for await (const { lines, isTorn } of wholeLines(chunks)) {
    if (isTorn && !isJson(lines)) break
    if (end !== undefined) throw invalid(`line ${line + 2} follows the last line of the export`)
    const endAt = lines.indexOf(END_MARK)
    const isEndFirst = lines.indexOf(END_MARK.subarray(1)) === 0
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
    throw invalid(`line ${line} should be the last line of the export, but is not: ${short(text)}`)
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

/**
 * Splits the text into blocks of whole lines. Every line ends with \n, whatever its end in the
 * file.
 */
async function* wholeLines(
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
  // A last line without a line end is complete if it can be parsed.
  const lines = withoutReturns(Buffer.concat([...parts, Buffer.from('\n')]))
  if (length > 0) yield { lines, isTorn: true }
}

/** JSON escapes \r, so a raw one was added by an editor. */
function withoutReturns(lines: Buffer): Buffer {
  if (!lines.includes(0x0d)) return lines
  return Buffer.from(lines.toString('latin1').replaceAll('\r', ''), 'latin1')
}
