import type { SqlRows, SqlValue } from '@cassiopeia/protocol'
import { resultLine, withApostrophe } from '@cassiopeia/transfer'
import type { Style } from '../output/style'
import { renderText, toJson } from '../output/value'

/** Renders the results of SQL. Pure. */

/** Limits a column's width, so that one long value does not widen all rows. */
const WIDTH_MAX = 60
/** WIDE characters take two columns of a terminal, and MARKS take none. */
const WIDE = /[\p{sc=Han}\p{sc=Hiragana}\p{sc=Katakana}\p{sc=Hangul}\p{Emoji_Presentation}！-｠]/gu
const MARKS = /\p{M}/gu

/**
 * Returns a header line and one line per row. Avoids `renderTable`, slow on large results.
 * @param isNumber Which columns are aligned to the right. By default, those that have a number.
 */
export function tableLines(
  { columns, rows }: SqlRows,
  style: Style,
  isNumber?: readonly boolean[],
): string[] {
  const cells = [columns.map(cellText), ...rows.map((row) => row.map(cellText))]
  const layout = columns.map((_, i) => ({
    width: cells.reduce((most, row) => Math.max(most, Math.min(widthOf(row[i]!), WIDTH_MAX)), 0),
    isRight:
      isNumber?.[i] ?? rows.some((row) => typeof row[i] === 'number' || typeof row[i] === 'bigint'),
  }))
  const pad = (text: string, i: number) => {
    const { width, isRight } = layout[i]!
    const space = ' '.repeat(Math.max(0, width - widthOf(text)))
    return isRight ? space + text : text + space
  }
  const lines = cells.map((row) => row.map(pad).join('  ').trimEnd())
  return [style.dim(lines[0]!), ...lines.slice(1)]
}

/** Formats a value. Text is quoted if it is ambiguous, or could control a terminal. */
export function cellText(value: SqlValue): string {
  if (value === null) return 'NULL'
  if (typeof value !== 'string') return plainText(value)
  const quoted = renderText(value)
  const isEscaped = /\\[^"\\]/.test(quoted.replaceAll('\\\\', ''))
  return isEscaped || /^$|^NULL$|^["\s]|^x'|\s$/.test(value) ? quoted : value
}

/** Formats a CSV line. Text that a spreadsheet would run as a formula gets a leading apostrophe. */
export function csvLine(values: readonly SqlValue[]): string {
  const cells = values.map((value) => {
    if (typeof value !== 'string') return value === null ? null : plainText(value)
    return withApostrophe(value)
  })
  return resultLine(cells)
}

/** Converts a row for `--json`. If two columns are called `id`, the second becomes `id:2`. */
export function rowJson(columns: readonly string[], values: readonly SqlValue[]): object {
  const fields = new Map<string, unknown>()
  for (const [i, column] of columns.entries()) {
    let name = column
    for (let n = 2; fields.has(name); n += 1) name = `${column}:${n}`
    fields.set(name, toJson(values[i]))
  }
  return Object.fromEntries(fields)
}

function plainText(value: number | bigint | Uint8Array): string {
  return typeof value === 'object' ? `x'${Buffer.from(value).toString('hex')}'` : String(value)
}

function widthOf(text: string): number {
  if (/^[ -~]*$/.test(text)) return text.length
  return [...text.replace(MARKS, '').replace(WIDE, '  ')].length
}
