/** Reads the rows of a table from CSV as RFC 4180, cqlsh or DSBulk define it. */
import type { BoundValue } from '@cassiopeia/cql'
import { abbreviate, invalid } from '@cassiopeia/protocol'
import {
  COLUMNS_ADVICE,
  type FileLayout,
  indexOfName,
  PLAIN_LAYOUT,
  readAsValues,
} from '../formats/file-layout'
import { findHeader } from '../formats/find-header'
import { type ParsedRow, parseRows, SPACES_BEFORE } from '../formats/read-csv'
import { type FileColumn, hasOnlyStatics, isKey } from './find-table'
import { ROUNDED_ADVICE, type Spelling } from './read-scalar'
import { located, readValue } from './read-value'
import { needsApostrophe, ROUNDED } from './write-rows'

export interface RowReading extends Spelling {
  readonly encoding?: string | undefined
  /** The columns of a CSV file, in its order. `-` leaves one out. */
  readonly columns?: readonly string[] | undefined
  readonly trim?: boolean | undefined
  readonly layout?: FileLayout | undefined
}

export interface FileRow {
  /** Such as `line 3`. */
  place: string
  /** Returns a value for each column of the table; undefined if the file lacks that column. */
  values(): BoundValue[]
}

const FORMAT_ADVICE =
  'Name the program that wrote the file: --format cqlsh, --format dsbulk, or else --format csv.'
const ESCAPES: Readonly<Record<string, string>> = { n: '\n', r: '\r', t: '\t' }

export async function* csvRows(
  chunks: AsyncIterable<Buffer>,
  head: string,
  columns: readonly FileColumn[],
  reading: RowReading,
): AsyncGenerator<FileRow> {
  const { format, warnings, layout = PLAIN_LAYOUT } = reading
  const { header: hasHeader } = layout.flags
  const names = columns.map(({ name }) => name)
  const given = reading.columns ?? (format === 'cqlsh' && !hasHeader ? names : undefined)
  const hasKey = (cells: readonly string[]) =>
    layout.renamed(cells).some((c) => indexOfName([names[0]!], c) === 0)
  const separator = reading.separator ?? (format === 'cqlsh' ? ',' : undefined)
  const start = findHeader(head, separator, given ? undefined : hasKey)
  const reader = new CellReader(columns, {
    ...reading,
    layout,
    separator: start.separator,
    marks: new Set(),
  })
  if (given !== undefined) reader.setNames(given, '--columns')
  if (format === 'cqlsh') {
    warnings.add('cqlsh writes empty text as null, and by default rounds floats and doubles.')
  }
  let header: string | undefined
  for await (const row of parseRows(chunks, start, reading, reader.hasBackslashes ? '\\' : '"')) {
    const { cells, raw } = row
    const place = `line ${row.line}`
    const isBlank = cells.every((cell) => (reader.hasBackslashes ? cell : cell.trim()) === '')
    if (isBlank && !raw.includes('"')) continue
    if (header === undefined) {
      header = ''
      const expected = (at: number) => (reading.columns ? [given![at] ?? ''] : names)
      const isName = (cell: string, at: number) => indexOfName(expected(at), cell) >= 0
      const matches = cells.filter(isName).length
      const named = reading.columns?.filter((name) => name !== '-') ?? cells
      const isHeader = given === undefined || hasHeader || matches >= named.length
      if (!isHeader && matches > 0 && format !== 'cqlsh') {
        throw invalid(
          `${place} has only some of the names in --columns`,
          'Add --header to skip this row.',
        )
      }
      if (isHeader) {
        header = raw
        if (reading.columns === undefined) reader.setNames(cells, place)
        continue
      }
      if (reading.columns) warnings.add(readAsValues(place))
    }
    if (raw === header) warnings.add('A line that repeats the column names was read as a row.')
    yield { place, values: () => reader.valuesOf(row) }
  }
}

/** Turns the cells of a CSV file into the values of a table's columns. Pure. */
class CellReader {
  readonly hasBackslashes: boolean
  /** Matches a cell and its separator in the raw row, since the parser does not report quotes. */
  private readonly rawCell: RegExp
  private readonly rounded = new Set<FileColumn>()
  /** The column of each cell. It is -1 if the cell is left out, and undefined without a name. */
  private targets: (number | undefined)[] = []

  constructor(
    private readonly columns: readonly FileColumn[],
    private readonly reading: RowReading & {
      readonly separator: string
      readonly layout: FileLayout
    },
  ) {
    this.hasBackslashes = reading.format === 'cqlsh' || reading.format === 'dsbulk'
    const ends = `\\u${reading.separator.charCodeAt(0).toString(16).padStart(4, '0')}\\r\\n`
    const inner = this.hasBackslashes ? /[^"\\]*(?:\\.[^"\\]*)*/ : /[^"]*(?:""[^"]*)*/
    const space = reading.trim ? `[^\\S${ends}]*` : ''
    const cell = `${space}"(${inner.source})"${space}|(?!${space}")[^${ends}]*`
    this.rawCell = new RegExp(`(?:${cell})(?:[${ends}]|$)`, 'sy')
  }

  setNames(given: readonly string[], place: string): void {
    const names = this.columns.map(({ name }) => name)
    if (given[1]?.startsWith(' ')) this.reading.warnings.add(SPACES_BEFORE)
    const { layout, warnings } = this.reading
    const unknown: string[] = []
    const renamed = layout.namesOf(
      given.map((name) => this.withoutApostrophe(name)),
      place,
    )
    this.targets = renamed.map((name) => {
      if (name === null) return -1
      const at = indexOfName(names, name)
      if (at >= 0 || name === '-') return at
      if (name.trim() !== '') unknown.push(name.trim())
      return undefined
    })
    if (unknown.length > 0) {
      throw invalid(
        `${place}: ${abbreviate(unknown[0])} is not one of the columns ${names.join(', ')}`,
        `${layout.adviceOnUnknown(unknown)} ${COLUMNS_ADVICE} ` +
          "For a file of cqlsh's COPY, add --format cqlsh.",
      )
    }
    // pandas and R write their index first, without a name. Usually it only numbers the rows.
    if (this.targets[0] === undefined) {
      const key = this.columns.find((column, at) => isKey(column) && !this.targets.includes(at))
      if (key !== undefined) {
        const problem = `${place}: column 1 has no name, and no column is named ${key.name}`
        throw invalid(problem, `If column 1 has these values, add --rename column1=${key.name}.`)
      }
      this.targets[0] = -1
      warnings.add('Column 1 has no name, and was left out. --rename column1=COLUMN imports it.')
    }
    const twice = names.find((_, at) => this.targets.indexOf(at) !== this.targets.lastIndexOf(at))
    if (twice !== undefined) throw invalid(`${place}: ${twice} is given twice`)
  }

  valuesOf(row: ParsedRow): BoundValue[] {
    const { columns, targets, reading } = this
    const cells = this.cellsOf(row)
    const isShort = targets.some((target, at) => target !== undefined && at >= cells.length)
    const nameless = cells.findIndex((cell, at) => cell && targets[at] === undefined) + 1
    if (nameless > 0 && nameless <= targets.length) {
      const advice =
        `Use --omit column${nameless}, or --rename column${nameless}=COLUMN. ` +
        'Or put quotes around values with separators.'
      throw invalid(`column ${nameless} has a value, but no name`, advice)
    }
    if (nameless > 0 || (isShort && this.hasBackslashes)) {
      const named = targets.filter((target) => target !== undefined).length
      const advice = 'Put quotes around values with separators, or check --separator and --columns.'
      throw invalid(`there are ${cells.length} values for ${named} named columns`, advice)
    }
    if (isShort && !/[\r\n]$/.test(row.raw)) {
      throw invalid('the last line lacks values and its line end, so the file may be cut off')
    }
    if (isShort) reading.warnings.shortRow(`line ${row.line}`)
    const values: BoundValue[] = columns.map(() => undefined)
    targets.forEach((target = -1, at) => {
      if (target < 0) return
      const [{ name, type }, cell = null] = [columns[target]!, cells[at]]
      try {
        if (cell !== null && ROUNDED.test(cell)) this.checkRounded(columns[target]!, cell, row)
        values[target] = cell === null ? null : readValue(type, cell, reading, true)
      } catch (error) {
        throw located(name, error, reading.layout.adviceOnNull([cell]))
      }
    })
    if (reading.format !== 'cqlsh' || hasOnlyStatics(columns, values)) return values
    // cqlsh writes empty text as it writes null, but no part of a key can be null.
    const isTextKey = (each: FileColumn) => isKey(each) && /text|ascii/.test(each.type.kind)
    return values.map((each, at) => (each === null && isTextKey(columns[at]!) ? Buffer.of() : each))
  }

  /** Reports a column's first number that Excel may have rounded. Rounded keys would merge rows. */
  private checkRounded(column: FileColumn, cell: string, { raw, line }: ParsedRow): void {
    const isText = /text|ascii/.test(column.type.kind)
    if (this.hasBackslashes || (!isText && column.type.kind !== 'decimal')) return
    const problem = `${abbreviate(cell)} may have lost digits`
    if (isText && isKey(column) && cell[0] !== '-' && !raw.includes(`"${cell}"`)) {
      throw invalid(problem, `${ROUNDED_ADVICE} If it is right, put quotes around it.`)
    }
    if (this.rounded.has(column)) return
    this.rounded.add(column)
    this.reading.warnings.add(`Line ${line}: ${column.name}: ${problem} in a spreadsheet.`)
  }

  /** An empty cell is null, unless it has quotes or `--null` names another text. */
  private cellsOf({ cells, raw }: ParsedRow): (string | null)[] {
    const { format, separator, layout, warnings } = this.reading
    if (format === undefined && /\\["\\nrtx]/.test(raw)) {
      throw invalid('a backslash may be an escape, or a part of the text', FORMAT_ADVICE)
    }
    this.rawCell.lastIndex = raw.search(/[^\r\n]/)
    return cells.map((cell) => {
      const match = this.rawCell.exec(raw)
      if (match === null) {
        throw invalid('text follows a closing quote', 'Double the quotes inside quoted values.')
      }
      const inQuotes = match[1]
      if (inQuotes === undefined && layout.isNull(cell, warnings)) return null
      if (cell === '') return layout.flags.null ? '' : (inQuotes ?? null)
      if (format !== 'cqlsh') return this.withoutApostrophe(cell)
      // cqlsh escapes controls and backslashes, and Python's CSV writer escapes the result again.
      // Before Python 3.10 that writer put quotes around a cell with a backslash instead.
      const once = inQuotes === undefined ? cell.replace(/\\(.)/g, '$1') : cell
      const isOld =
        inQuotes && (!cell.includes(separator) || /\\/.test(inQuotes.replace(/\\["\\]/g, '')))
      return (isOld ? inQuotes : once).replace(/\\(?:x([\da-f]{2})|([nrt"\\]))/g, (_, hex, one) =>
        hex ? String.fromCharCode(Number.parseInt(hex, 16)) : (ESCAPES[one] ?? one),
      )
    })
  }

  private withoutApostrophe(cell: string): string {
    if (this.hasBackslashes || cell[0] !== "'" || !needsApostrophe(cell.slice(1))) return cell
    this.reading.warnings.removedApostrophes()
    return cell.slice(1)
  }
}
