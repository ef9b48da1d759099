import { invalid } from '@cassiopeia/protocol'
import { firstLine } from './find-header'
import { InputWarnings } from './input-warnings'
import { CommentFilter, type JsonKind, kindOfObjects } from './json-text'
import { type ExportHeader, type RecordBatches, readHeader } from './lines'
import { type CsvOptions, readCsv } from './read-csv'
import { readExport } from './read-export'
import { readJson } from './read-json'
import { withHead } from './text-head'

export const FILE_FORMATS = Object.freeze(['export', 'csv', 'json'] as const)
export type FileFormat = (typeof FILE_FORMATS)[number]

export interface ReadOptions extends CsvOptions {
  readonly format: FileFormat | undefined
  readonly encoding: string | undefined
  readonly unchecked: boolean
  readonly onHeader: (header: ExportHeader) => void
}

export function defaultReadOptions(): ReadOptions {
  return {
    keyColumn: undefined,
    valueColumn: undefined,
    parseValue: undefined,
    trim: false,
    warnings: new InputWarnings(),
    columns: undefined,
    separator: undefined,
    format: undefined,
    encoding: undefined,
    unchecked: false,
    onHeader: () => {},
  }
}

/**
 * Reads the entries of an export, a CSV file or a JSON file, detected by its first characters.
 *
 * @throws CassioError CASSIO_INVALID
 */
export async function* readRecords(
  chunks: AsyncIterable<Buffer>,
  reading: ReadOptions,
): RecordBatches {
  yield* withHead(chunks, reading.encoding, (text, head) => readAs(text, head, reading))
}

function readAs(chunks: AsyncGenerator<Buffer>, head: string, reading: ReadOptions): RecordBatches {
  const header = readHeader(firstLine(head))
  const format = reading.format ?? (header !== undefined ? 'export' : guessFormat(head))
  if (format === 'csv') return readCsv(chunks, head, reading)
  if (format === 'json') return readAnyJson(chunks, head, reading)
  reading.layout?.refuseFor('an export')
  if (header !== undefined) return readExport(chunks, reading)
  throw invalid(
    'the file does not begin like an export',
    'Use a file that cassio export has written, or omit --format.',
  )
}

export function guessFormat(head: string): FileFormat {
  return /^[[{]/.test(withoutComments(head)) ? 'json' : 'csv'
}

function withoutComments(head: string): string {
  return new CommentFilter().push(Buffer.from(head)).toString().trimStart()
}

async function* readAnyJson(
  chunks: AsyncGenerator<Buffer>,
  head: string,
  reading: ReadOptions,
): RecordBatches {
  reading.layout?.refuseFor('JSON', ['header', 'null'])
  if (reading.columns)
    reading.warnings.add('--columns is for CSV. For JSON, use --rename or --omit.')
  const filter = new CommentFilter()
  const json = async function* (): AsyncGenerator<Buffer> {
    for await (const chunk of chunks) yield filter.push(chunk)
  }
  let text = json()
  let kind: JsonKind = withoutComments(head).startsWith('[') ? 'array' : 'lines'
  if (kind === 'lines' && reading.keyColumn === undefined) {
    const found = await kindOfObjects(text)
    text = found.chunks
    kind = found.kind
    if (kind === 'object' && found.hasKey) reading.warnings.add(NAMES_ARE_KEYS)
  }
  yield* readJson(text, kind, reading)
  reading.layout?.noteUnseen(reading.warnings)
}

const NAMES_ARE_KEYS =
  'The file is a single object, so each of its field names became a key. If it is one entry, use --key key.'
