import { invalid } from '@cassiopeia/protocol'

export const SEPARATORS = Object.freeze({ comma: ',', semicolon: ';', tab: '\t', pipe: '|' })

/** Where the row of column names is, and how the table separates its cells. */
export interface TableStart {
  readonly separator: string
  /** The number of lines above the column names, which are not part of the table. */
  readonly skippedLines: number
  readonly skippedBytes: number
  /** The first skipped line; undefined if none, or only Excel's `sep=` line, was skipped. */
  readonly title: string | undefined
}

interface HeadRow {
  readonly text: string
  /** The row's offset in the text, in characters. */
  readonly from: number
}

interface SplitRow {
  /** The cells up to the last non-empty one, trimmed and in lower case. */
  readonly cells: readonly string[]
  readonly separator: string
}

/** The most rows that are searched for the column names. Titles above a table are short. */
const TITLE_ROWS_MAX = 50
const LINE_END = /\r\n|\n|\r/g
/**
 * Matches one row, including line breaks inside quoted cells. A quote that does not enclose a whole
 * cell is an ordinary character, as in a title that mentions 5" nails.
 */
const ROW = /(?:"(?<=(?:^|[,;\t|] *)")(?:[^"]|"")*"(?= *(?:[,;\t|]|$))|[^\r\n])*(?:\r\n|\n|\r|$)/gm

/**
 * Finds the row of column names in a CSV file. Usually that is the first row. If `isHeader` rejects
 * the first row and accepts exactly one later row, the lines above are skipped as a title. Pure.
 *
 * Those lines are not skipped if they look like the start of a table themselves. `isHeader` looks
 * for a column that the user has named. So in that case the table lacks this column, and the later
 * row merely has the column's name as a value.
 *
 * @param head The beginning of the text.
 * @param given The separator, if the user has named it.
 * @param isHeader Is given the non-empty cells of a row, trimmed and in lower case.
 * @throws CassioError CASSIO_INVALID if several rows below a title could be the column names.
 */
export function findHeader(
  head: string,
  given: string | undefined,
  isHeader: ((names: readonly string[]) => boolean) | undefined,
): TableStart {
  const rows: HeadRow[] = []
  for (const { 0: text, index: from } of head.matchAll(ROW)) {
    if (rows.length > 0 || text.trim() !== '')
      rows.push({ text: text.replace(/[\r\n]+$/, ''), from })
    if (rows.length > TITLE_ROWS_MAX) break
  }
  // Excel writes `sep=,` as the first line.
  const declared = /^"?sep=(.)"?$/i.exec(rows[0]?.text.trimStart() ?? '')?.[1]
  if (declared !== undefined) rows.shift()
  const separatorOf = (row: HeadRow | undefined) =>
    given ?? declared ?? guessSeparator(row?.text ?? '')
  const linesAbove = (from: number) => head.slice(0, from).match(LINE_END)?.length ?? 0
  const startAt = (row: HeadRow | undefined, title?: string): TableStart => {
    const from = row?.from ?? head.length
    const skippedBytes = Buffer.byteLength(head.slice(0, from))
    return { separator: separatorOf(row), skippedLines: linesAbove(from), skippedBytes, title }
  }

  const split = rows.map((row) => splitRow(row.text, separatorOf(row)))
  const names = split.map(({ cells }) => cells.filter((cell) => cell !== ''))
  const first = names.findIndex((cells) => cells.length > 0)
  const usual = startAt(rows[Math.max(0, first)])
  const [at, other] = names.flatMap((cells, i) => (isHeader?.(cells) ? [i] : []))
  if (at === undefined || at === first || isWithinTable(split, first, at)) return usual
  if (other === undefined) return startAt(rows[at], rows[first]!.text)
  const [one, two] = [at, other].map((i) => linesAbove(rows[i]!.from) + 1)
  throw invalid(
    `both line ${one} and line ${two} look like the row of column names`,
    'Remove the lines above the column names, and keep one table in a file.',
  )
}

/** Whether row `at` could be a data row of a table that begins at row `first`. */
function isWithinTable(rows: readonly SplitRow[], first: number, at: number): boolean {
  const { cells, separator } = rows[at]!
  const isEmpty = (row: SplitRow | undefined) => row?.cells.length === 0
  const isAsWide = (row: SplitRow) =>
    row.cells.length >= cells.length && (row.separator === separator || cells.length === 1)
  if (!isAsWide(rows[first]!)) return false
  // An empty line marks the end of a title, unless the table has empty lines too.
  const hasGap = rows.slice(first, at).some(isEmpty)
  return !hasGap || isAsWide(rows[at - 1]!) || isEmpty(rows[at + 1])
}

export function firstLine(head: string): string {
  return /^[^\r\n]*/.exec(head.trimStart())![0]
}

/** The separator that occurs most often outside quotes. */
function guessSeparator(row: string): string {
  const outside = row.replaceAll(/"[^"]*"/g, '')
  const count = (separator: string) => outside.split(separator).length
  return Object.values(SEPARATORS).reduce((best, each) => (count(each) > count(best) ? each : best))
}

function splitRow(row: string, separator: string): SplitRow {
  const cells = ['']
  for (const [i, part] of row.split('"').entries()) {
    const [rest, ...next] = i % 2 === 0 ? part.split(separator) : [part]
    cells[cells.length - 1] += rest!
    for (const cell of next) cells.push(cell)
  }
  const plain = cells.map((cell) => cell.trim().toLowerCase())
  return { cells: plain.slice(0, plain.findLastIndex((cell) => cell !== '') + 1), separator }
}
