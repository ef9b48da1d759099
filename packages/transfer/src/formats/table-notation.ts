import { abbreviate, invalid } from '@cassiopeia/protocol'
import type { TransferEntry } from './lines'
import { readNotation } from './notation'
import { entryOfRow, keyOf, type RowShape } from './rows'

/**
 * Writes keys and values as CSV rows that spreadsheets can show and `cassio import` can read back.
 * The values arrive in the JSON *notation* of exports, where a date is `{"$date":…}`. Pure.
 *
 * Each field of an object has a column; any other value has one cell. Cells contain plain text. If
 * plain text would lose information, the table gets a column `$types`, and these rules apply:
 *
 * - Text gets a leading apostrophe if it looks like a formula, or begins with an apostrophe.
 * - If a row's `$types` is empty, all its cells are text.
 * - Otherwise `$types` lists the columns that contain JSON or a date, or is `$none` if no column
 *   does. Then an empty cell means that the object lacks the field, and a single apostrophe means
 *   an empty text.
 * - `$untyped` in the list means that a Redis client has written the value.
 *
 * @see docs/internals/formats/csv.md
 */

export const KEY = 'key'
/** The column for non-object values. It is named `MIXED_VALUE` if fields have columns too. */
export const VALUE = 'value'
export const MIXED_VALUE = '$value'
export const TYPES = '$types'
export const EXPIRES = '$expires'

const NONE = '$none'
const UNTYPED = '$untyped'
const LIST_SEPARATOR = ', '

/** Matches text that a spreadsheet would take for a formula, including full-width signs. */
export const FORMULA = /^\s*[=+\-@＝＋－＠]|^[\t\r\n]/

/** Adds an apostrophe to text that begins like a formula, or with an apostrophe. */
export function withApostrophe(text: string): string {
  return text.startsWith("'") || FORMULA.test(text) ? `'${text}` : text
}

/** A line of an export, with its key and value still in the export's JSON notation. */
export interface EntryInNotation {
  readonly key: unknown
  readonly value: unknown
  readonly expiresAtMs?: number | undefined
  /** Set if the value is one page of a large collection; see `TransferEntry`. */
  readonly page?: number | undefined
  readonly last?: boolean | undefined
}

/**
 * The fields of an object, if each can have a column of its own; undefined for all other values.
 */
export function fieldsOf(value: unknown): [name: string, notation: unknown][] | undefined {
  if (typeof value !== 'object' || value === null || Array.isArray(value)) return undefined
  const fields = Object.entries(value)
  return fields.length > 0 && fields.every(([name]) => isColumnName(name)) ? fields : undefined
}

/** Whether a field's name can be written in the header and in `$types`, and read back unchanged. */
function isColumnName(name: string): boolean {
  const isPlain = name !== '' && name.trim() === name && !/[,"\p{Cc}]/u.test(name)
  return isPlain && name !== KEY && !/^['$]/.test(name) && !FORMULA.test(name)
}

/** Whether a table without `$types` can contain this value. */
export function isPlainCell(notation: unknown): boolean {
  return typeof notation === 'string' && !isJsonCell(notation) && !FORMULA.test(notation)
}

/** Whether a value needs JSON: it is not text, is only spaces, or has control characters. */
function isJsonCell(notation: unknown): boolean {
  if (typeof notation !== 'string') return true
  return (notation !== '' && notation.trim() === '') || CONTROLS.test(notation)
}

// biome-ignore lint/suspicious/noControlCharactersInRegex: these are what is looked for
const CONTROLS = /[\u0000-\u0008\u000b\u000c\u000e-\u001f]/

/** The text of a value that a Redis client has written; undefined for other values. */
export function untypedText(value: unknown): string | undefined {
  return textNamed('$untyped', value)
}

/**
 * Returns the cells of a row in the order of `columns`, followed by its `$types` cell.
 *
 * @param parts The entry's values in the export's notation, by column.
 * @param decimal The decimal separator.
 */
export function typedCells(
  columns: readonly string[],
  parts: ReadonlyMap<string, unknown>,
  isUntyped: boolean,
  decimal: '.' | ',',
): string[] {
  const isJson = columns.map((name) => parts.has(name) && isJsonCell(parts.get(name)))
  const isText = !isUntyped && columns.every((name, i) => parts.has(name) && !isJson[i])
  const cells = columns.map((name, i) => {
    if (!parts.has(name)) return ''
    const notation = parts.get(name)
    if (typeof notation === 'number') return String(notation).replace('.', decimal)
    if (isJson[i]) return dateCell(notation) ?? JSON.stringify(notation)
    const text = notation as string
    const needsApostrophe = text.startsWith("'") || FORMULA.test(text) || (text === '' && !isText)
    return needsApostrophe ? `'${text}` : text
  })
  if (isText) return [...cells, '']
  const listed = columns.filter((_, i) => isJson[i])
  if (isUntyped) listed.push(UNTYPED)
  return [...cells, listed.length === 0 ? NONE : listed.join(LIST_SEPARATOR)]
}

/**
 * Formats a date as plain ISO 8601. The trailing Z keeps LibreOffice from converting the text to a
 * date, which it would round to 10 ms. Returns undefined for a year of more than four digits: that
 * year begins with a sign and would look like a formula, so the date is written as JSON.
 */
function dateCell(notation: unknown): string | undefined {
  const date = textNamed('$date', notation)
  return date !== undefined && DATE.test(date) ? date : undefined
}

/** The text in `{[name]: text}`. Undefined if there are more fields, as then it is user data. */
function textNamed(name: string, notation: unknown): string | undefined {
  const fields = (notation ?? {}) as Readonly<Record<string, unknown>>
  const text = fields[name]
  return typeof text === 'string' && Object.keys(fields).length === 1 ? text : undefined
}

/** Matches a date cell, which cannot be mistaken for JSON. Hand-typed dates may lack the time. */
const DATE = /^\d{4}-\d\d-\d\d(?:T\d\d:\d\d(?::\d\d(?:\.\d+)?)?Z)?$/

/** Whether the columns include `$types`, which only our own exports have. */
export function isExportedTable(names: readonly string[]): boolean {
  return names.includes(TYPES)
}

/**
 * Reads a row of a table with the column `$types`.
 *
 * @throws CassioError CASSIO_INVALID naming the location and the cell.
 */
export function entryOfExportedRow(
  row: Readonly<Record<string, string>>,
  shape: RowShape,
  location: string,
): TransferEntry {
  const { [TYPES]: types = '', [EXPIRES]: expires = '', ...cells } = row
  const listed =
    types.trim() === '' ? undefined : new Set(types.split(',').map((name) => name.trim()))
  const parts = Object.fromEntries(
    Object.entries(cells).flatMap(([name, cell]) => {
      const isMissing = cell === '' && (listed !== undefined || name === MIXED_VALUE)
      if (isMissing) return []
      return [[name, listed?.has(name) ? jsonOf(cell, name, location) : textOf(cell)]]
    }),
  )
  const isPair = Object.keys(cells).every((name) => name === KEY || name === VALUE)
  const { key, value } = isNamed(shape)
    ? entryOfRow(parts, shape, location)
    : { key: keyOf(parts[KEY], KEY, shape, location), value: wholeValue(parts, isPair) }
  try {
    return {
      key,
      value: readNotation(listed?.has(UNTYPED) ? { [UNTYPED]: value } : value),
      expiresAtMs: expires === '' ? undefined : timeOf(expires),
    }
  } catch (error) {
    if (!(error instanceof RangeError)) throw error
    throw invalid(`${location}: ${error.message}`, 'Correct the cell, or remove the row.')
  }
}

function isNamed({ keyColumn, valueColumn }: RowShape): boolean {
  return keyColumn !== undefined || valueColumn !== undefined
}

function wholeValue(parts: Readonly<Record<string, unknown>>, isPair: boolean): unknown {
  if (isPair) return parts[VALUE] === undefined ? '' : parts[VALUE]
  if (Object.hasOwn(parts, MIXED_VALUE)) return parts[MIXED_VALUE]
  const { [KEY]: _, ...fields } = parts
  return fields
}

function textOf(cell: string): string {
  return cell.startsWith("'") ? cell.slice(1) : cell
}

function jsonOf(cell: string, name: string, location: string): unknown {
  if (DATE.test(cell)) return { $date: cell }
  // Excel writes TRUE for true, and 1,5 for 1.5 in many countries.
  const isWord = /^(?:true|false|null)$/i.test(cell)
  const isNumber = /^-?\d+,\d+(?:e[+-]?\d+)?$/i.test(cell)
  const json = isWord ? cell.toLowerCase() : isNumber ? cell.replace(',', '.') : cell
  try {
    // `JSON.parse` loses no digits, because exports do not write large integers as JSON numbers.
    return JSON.parse(json)
  } catch {
    throw invalid(
      `${location}: ${abbreviate(cell)} in the column ${abbreviate(name)} should be JSON according to ${TYPES}, but is not`,
      `Correct it. To import it as text, remove ${abbreviate(name)} from the list in ${TYPES}.`,
    )
  }
}

/** Formats an expiry as a date, because spreadsheets would round a number of milliseconds. */
export function timeCell(ms: number | undefined): string {
  if (ms === undefined) return ''
  return ms > DATE_MS_MAX ? String(ms) : new Date(ms).toISOString()
}

const DATE_MS_MAX = 8.64e15

function timeOf(text: string): number {
  const ms = /^\d{16}$/.test(text) ? Number(text) : Date.parse(text)
  if (!Number.isNaN(ms)) return ms
  throw new RangeError(
    `${abbreviate(text)} in the column ${EXPIRES} is not a time such as 2026-12-31T23:59:59Z`,
  )
}
