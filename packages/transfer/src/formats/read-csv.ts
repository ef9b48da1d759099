import { Readable } from 'node:stream'
import { abbreviate, invalid } from '@cassiopeia/protocol'
import { unlessBad } from './bad-lines'
import { PLAIN_LAYOUT, readAsValues } from './file-layout'
import { findHeader, type TableStart } from './find-header'
import type { InputWarnings } from './input-warnings'
import type { RecordBatches } from './lines'
import { entryOfRow, type RowShape } from './rows'
import { entryOfExportedRow, isExportedTable } from './table-notation'

/** The longest row: a value of 16 MiB with its quotes doubled, plus space for the other cells. */
const ROW_LENGTH_MAX = 40 * 1024 * 1024
/** Four times as many as Excel has. The limit on a row's length does not count empty cells. */
const COLUMNS_MAX = 65_536
const BATCH_ROWS = 512

export interface TableOptions extends Pick<RowShape, 'trim' | 'warnings' | 'layout' | 'badLines'> {
  /** The default is whichever common separator occurs most often in the row of column names. */
  readonly separator: string | undefined
  /** The column names, for a table whose first row does not contain them. */
  readonly columns: readonly string[] | undefined
  /** Whether an empty cell without quotes is null, unless `--null` names another text. */
  readonly emptyIsNull?: boolean
}

export interface CsvOptions extends RowShape, TableOptions {}

/** Consecutive rows of a table. */
export interface TableRows {
  /** The names of the columns, or null for one that is left out. Empty if the file has no row. */
  readonly names: readonly (string | null)[]
  readonly rows: readonly { readonly row: CsvRow; readonly line: number }[]
}

/** The cells by column name. Only `--null` and `emptyIsNull` make a cell null. */
export type CsvRow = Readonly<Record<string, string | null>>

interface RawRecord {
  readonly record: readonly string[]
  readonly raw: string
}

export interface ParsedRow {
  readonly cells: readonly string[]
  /** The row as it is in the file. */
  readonly raw: string
  /** The number of the line on which the row begins. */
  readonly line: number
}

/** Reads a CSV file as entries to import. `readTable` does the parsing. */
export async function* readCsv(
  chunks: AsyncIterable<Buffer>,
  head: string,
  reading: CsvOptions,
): RecordBatches {
  const key = (reading.keyColumn ?? 'key').toLowerCase()
  const hasKey = (names: readonly string[]) => names.includes(key)
  for await (const { names, rows } of readTable(chunks, head, reading, hasKey)) {
    const isExported =
      reading.columns === undefined && isExportedTable(names.filter((name) => name !== null))
    if (isExported) reading.layout?.refuseFor('an exported table', ['null', 'rename'])
    const keepsNameless = reading.valueColumn === undefined && key !== ''
    if (keepsNameless && rows.some(({ row }) => '' in row)) {
      const at = names.indexOf('') + 1
      reading.warnings.add(
        `Column ${at} has no name, and became the field "". ` +
          `Use --omit column${at}, or --rename column${at}=NAME.`,
      )
    }
    yield rows.flatMap(({ row, line }) =>
      unlessBad(reading.badLines, () => {
        const location = () => `line ${line}`
        const entry = isExported
          ? entryOfExportedRow(row as Record<string, string>, reading, location())
          : entryOfRow(row, reading, location())
        return { ...entry, location }
      }),
    )
  }
}

/**
 * Reads the rows of a table, as RFC 4180 and spreadsheets write them. The first row names the
 * columns, unless a title stands above it. Empty rows are skipped. All values are text exactly as
 * in the file, including decimal commas and leading zeros.
 *
 * @param head The beginning of the text, including the column names.
 * @param isHeader See `findHeader`.
 * @throws CassioError CASSIO_INVALID naming the line.
 */
export async function* readTable(
  chunks: AsyncIterable<Buffer>,
  head: string,
  reading: TableOptions,
  isHeader: (names: readonly string[]) => boolean,
): AsyncGenerator<TableRows> {
  const { layout = PLAIN_LAYOUT } = reading
  const isRenamedHeader = (cells: readonly string[]) =>
    isHeader(layout.renamed(cells).map((name) => name.toLowerCase()))
  const start = findHeader(head, reading.separator, reading.columns ? undefined : isRenamedHeader)
  yield* readRows(parseRows(chunks, start, reading), start.separator, reading)
}

/**
 * Splits a table into rows of cells, beginning with the column names.
 * @param quoteEscape Stands before a quote inside a quoted cell.
 */
export async function* parseRows(
  chunks: AsyncIterable<Buffer>,
  start: TableStart,
  reading: { readonly trim?: boolean | undefined; readonly warnings: InputWarnings },
  quoteEscape = '"',
): AsyncGenerator<ParsedRow> {
  const { separator, skippedLines, title } = start
  if (title !== undefined) reading.warnings.skippedTitle(skippedLines, title)
  const { parse } = require('csv-parse') as typeof import('csv-parse')
  const lines = new LineCounter(skippedLines)
  const parser = parse({
    delimiter: separator,
    escape: quoteEscape,
    raw: true,
    // With `raw`, a record is an object, although csv-parse types it as an array.
    on_record: (record, info) =>
      lines.next(record as unknown as RawRecord, info.lines) as unknown as string[],
    // A table that was pasted together from several files may contain all three line ends.
    record_delimiter: ['\r\n', '\n', '\r'],
    relax_column_count: true,
    // Accept quotes that are not doubled inside a cell. `withoutStrayQuotes` repairs such cells.
    relax_quotes: true,
    trim: reading.trim === true,
    skip_empty_lines: true,
    max_record_size: ROW_LENGTH_MAX,
  })
  const source = Readable.from(skipBytes(chunks, start.skippedBytes), { objectMode: false })
  source.on('error', (error) => parser.destroy(error))
  source.pipe(parser)
  // The parser has no option for this limit, so the unfinished row is checked after each chunk.
  const { state } = parser as unknown as { readonly state: { readonly record: readonly string[] } }
  source.on('data', () => {
    if (state.record.length <= COLUMNS_MAX) return
    const problem = `line ${lines.last + 1}: the row has more than ${COLUMNS_MAX} values`
    parser.destroy(invalid(problem, 'Check --separator, and the line ends of the file.'))
  })
  try {
    yield* parser as AsyncIterable<ParsedRow>
  } catch (error) {
    throw explained(error, lines.last + 1)
  } finally {
    source.destroy()
  }
}

async function* skipBytes(chunks: AsyncIterable<Buffer>, bytes: number): AsyncGenerator<Buffer> {
  let left = bytes
  for await (const chunk of chunks) {
    if (chunk.length > left) yield chunk.subarray(left)
    left = Math.max(0, left - chunk.length)
  }
}

async function* readRows(
  rows: AsyncIterable<ParsedRow>,
  separator: string,
  reading: TableOptions,
): AsyncGenerator<TableRows> {
  const { columns: given, warnings, layout = PLAIN_LAYOUT } = reading
  let columns = given && Columns.of(given, '--columns', reading)
  let isFirst = true
  let batch: TableRows['rows'][number][] = []
  for await (const record of rows) {
    const { raw, line } = record
    const location = () => `line ${line}`
    const isText = !isFirst && reading.emptyIsNull && raw.includes('"')
    if (!isText && record.cells.every((cell) => cell.trim() === '')) continue
    const hasQuotes = record.cells.some((cell) => cell.trimStart().startsWith('"'))
    const cells = () =>
      hasQuotes ? withoutStrayQuotes(record.cells, raw, separator, location()) : record.cells
    if (isFirst) {
      isFirst = false
      columns ??= Columns.of(cells(), location(), reading)
      // Skip the file's own row of names if it repeats --columns.
      if (given === undefined || layout.flags.header || isAlike(cells(), given)) continue
      warnings.add(readAsValues(location()))
    }
    const read = () => ({ row: columns!.row(cells(), raw, separator, location()), line })
    batch.push(...unlessBad(reading.badLines, read))
    if (batch.length < BATCH_ROWS) continue
    yield { names: columns!.names, rows: batch }
    batch = []
  }
  yield { names: columns?.names ?? [], rows: batch }
}

function isAlike(cells: readonly string[], names: readonly string[]): boolean {
  const plain = (each: readonly string[]) =>
    each.map((name) => name.trim().toLowerCase()).join('\n')
  return plain(cells) === plain(names)
}

/**
 * Computes the line on which each row begins. The parser's own count will not do: it gives the line
 * on which a row ends, and it counts \r\n within a cell as two lines.
 */
class LineCounter {
  /** The line where the last row ended. */
  last: number
  /** The parser's line count minus the true line number. */
  private surplus: number

  /** @param skipped The number of lines above the table, which the parser never sees. */
  constructor(skipped: number) {
    this.last = skipped
    this.surplus = -skipped
  }

  /** @param lines The parser's line count at the end of this row. */
  next({ record: cells, raw }: RawRecord, lines: number): ParsedRow {
    let breaks = 0
    for (const cell of cells) {
      if (!cell.includes('\n') && !cell.includes('\r')) continue
      breaks += cell.match(/\r\n|\n|\r/g)!.length
      this.surplus += cell.match(/\r\n/g)?.length ?? 0
    }
    this.last = lines - this.surplus
    return { cells, raw, line: this.last - breaks }
  }
}

/** Turns a parser's error into one for the user. @param line Where the unreadable row begins. */
function explained(error: unknown, line: number): unknown {
  const { CsvError } = require('csv-parse') as typeof import('csv-parse')
  if (!(error instanceof CsvError)) return error
  const isOpen = error.code === 'CSV_QUOTE_NOT_CLOSED' || error.code === 'CSV_MAX_RECORD_SIZE'
  if (isOpen) {
    return invalid(
      `line ${line}: the row has no end, as a quote in it or after it is not closed`,
      'Put quotes around values that contain separators or line ends, and double the quotes inside them.',
    )
  }
  return invalid(`line ${line}: the table cannot be read: ${error.message}`)
}

/** Turns the cells of a row into an object keyed by column name. Pure. */
class Columns {
  private constructor(
    /** Without surrounding spaces; empty for a column without a name, null for one left out. */
    readonly names: readonly (string | null)[],
    private readonly reading: TableOptions,
  ) {}

  /** @throws CassioError CASSIO_INVALID for two columns with the same name. */
  static of(cells: readonly string[], location: string, reading: TableOptions): Columns {
    const { warnings, layout = PLAIN_LAYOUT } = reading
    const names = layout.namesOf(cells, location).map((name) => name?.trim() ?? null)
    if (cells.length > 1 && cells.slice(1).every((name) => /^ +\S/.test(name))) {
      warnings.add(SPACES_BEFORE)
    }
    // Spreadsheets leave separators behind where a column was deleted.
    while (names.at(-1) === '') names.pop()
    const twice = names.find((name, i) => name && names.indexOf(name) !== i)
    if (twice === undefined) return new Columns(names, reading)
    throw invalid(
      `${location} has two columns named ${JSON.stringify(twice)}`,
      'Give each column a different name.',
    )
  }

  /**
   * Returns the cells by column name. Missing trailing cells, which Excel omits, become ''.
   *
   * @throws CassioError CASSIO_INVALID for a cell without a column.
   */
  row(cells: readonly string[], raw: string, separator: string, location: string): CsvRow {
    const { names } = this
    const { warnings, layout = PLAIN_LAYOUT } = this.reading
    const surplus = cells.slice(names.length).find((cell) => cell !== '')
    if (surplus !== undefined) {
      throw invalid(
        `${location} has ${cells.length} values for ${names.length} columns; ${abbreviate(surplus)} has no column`,
        'Put quotes around values that contain separators, check --separator, and ' +
          'remove any lines above the column names.',
      )
    }
    if (cells.length < names.length) warnings.shortRow(location)
    const row: [name: string, cell: string | null][] = []
    const emptyIsNull = this.reading.emptyIsNull && !layout.flags.null
    const mayHaveNull = emptyIsNull || layout.flags.null !== undefined || raw.includes('\\')
    const quoted = mayHaveNull ? quotedCells(cells, raw, separator) : undefined
    for (let i = 0; i < names.length; i += 1) {
      const [name, cell = ''] = [names[i], cells[i]]
      if (name === null) continue
      const isNull =
        quoted !== undefined &&
        !quoted[i] &&
        ((emptyIsNull && cell === '') || layout.isNull(cell, warnings))
      if (name !== '') row.push([name!, isNull ? null : cell])
      else if (cell !== '') row.push(this.unnamed(cell, i, location))
    }
    return Object.fromEntries(row)
  }

  /** Accepts a value in a nameless column (usually row numbers), unless there are several. */
  private unnamed(cell: string, i: number, location: string): [name: string, cell: string] {
    if (this.names.indexOf('') === this.names.lastIndexOf('')) return ['', cell]
    throw invalid(
      `${location}: ${abbreviate(cell)} is in column ${i + 1}, which has no name`,
      `Use --omit column${i + 1}, or --rename column${i + 1}=NAME.`,
    )
  }
}

/** Returns for each cell whether it is in quotes, which the parser does not report. */
function quotedCells(cells: readonly string[], raw: string, separator: string): boolean[] {
  let from = 0
  return cells.map((cell) => {
    let end = raw.indexOf(separator, from)
    const text = raw.slice(from, end < 0 ? undefined : end)
    const isInQuotes = text.trimStart().startsWith('"')
    if (isInQuotes) {
      // Only a cell whose inner quotes are doubled may contain the separator.
      const [at, written] = [from + text.indexOf('"'), `"${cell.replaceAll('"', '""')}"`]
      if (raw.startsWith(written, at)) end = raw.indexOf(separator, at + written.length)
    }
    from = end + separator.length
    return isInQuotes
  })
}

export const SPACES_BEFORE =
  'The table has a space after each separator, and it became part of the values. --trim removes such spaces.'

/**
 * Repairs quoted cells whose inner quotes are not doubled, as some programs write them despite RFC
 * 4180. The parser returns such a cell as it is in the file, with its outer quotes. Pure.
 *
 * @param raw The row as it is in the file.
 * @throws CassioError CASSIO_INVALID when the end of a cell is ambiguous.
 */
function withoutStrayQuotes(
  cells: readonly string[],
  raw: string,
  separator: string,
  location: string,
): readonly string[] {
  const isStray = cells.map((cell) => cell.trimStart().startsWith('"') && !isQuoted(cell, raw))
  if (!isStray.includes(true)) return cells
  return cells.map((cell, i) => {
    if (!isStray[i]) {
      // A separator inside stray quotes may have split one cell in two: `"5" nail, 7" pipe"`.
      if (!cell.endsWith('"') || isQuoted(cell, raw)) return cell
      throw unclear(location)
    }
    const whole = cell.trimEnd()
    if (whole.length < 2 || !whole.startsWith('"') || !whole.endsWith('"')) throw unclear(location)
    const inner = whole.slice(1, -1)
    // The cell is properly quoted, and merely has spaces after its closing quote.
    if (isQuoted(inner, raw)) return inner
    if (inner.includes(separator) || /[\r\n]/.test(inner)) throw unclear(location)
    return inner
  })
}

/** Whether the raw row has this cell properly quoted, with its inner quotes doubled. */
function isQuoted(cell: string, raw: string): boolean {
  return raw.includes(`"${cell.replaceAll('"', '""')}"`)
}

function unclear(location: string): Error {
  return invalid(
    `${location} has quotes inside a quoted value, or a space before the opening quote`,
    'Double the quotes inside values. --trim ignores spaces around values.',
  )
}
