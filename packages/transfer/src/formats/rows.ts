import { abbreviate, invalid, readKeyNotation } from '@cassiopeia/protocol'
import type { BadLines } from './bad-lines'
import type { FileLayout } from './file-layout'
import type { InputWarnings } from './input-warnings'
import type { TransferEntry } from './lines'
import { notationOrPlain } from './notation'

/** Says which parts of a row are its key and its value. */
export interface RowShape {
  readonly keyColumn: string | undefined
  readonly valueColumn: string | undefined
  /** Converts a text value to the type that the user asked for. Throws if that is impossible. */
  readonly parseValue: ((text: string) => unknown) | undefined
  /** Whether to trim the spaces around a row's key and its text values. */
  readonly trim: boolean
  readonly warnings: InputWarnings
  readonly layout?: FileLayout | undefined
  /** Set in a dry run, which goes on after a bad row. */
  readonly badLines?: BadLines | undefined
}

/** A row of a table, or an object of a JSON file. */
export type Row = Readonly<Record<string, unknown>>

/**
 * Turns a row into an entry. The value is the column named by --value, or else the whole row
 * without its key. If a row has only the columns `key` and `value`, and no option names a column,
 * the value is the column `value`. Pure.
 *
 * @param location The row's location, for errors.
 * @throws CassioError CASSIO_INVALID naming the location, the value and what to do.
 */
export function entryOfRow(row: Row, shape: RowShape, location: string): TransferEntry {
  const names = Object.keys(row)
  const keyColumn = columnOf(row, shape.keyColumn ?? 'key', '--key', location)
  const isPair = names.length === 2 && shape.keyColumn === undefined
  const valueName = shape.valueColumn ?? (isPair ? names.find(isNamedValue) : undefined)
  const key = keyOf(row[keyColumn], keyColumn, shape, location)
  if (valueName !== undefined) {
    const value = row[columnOf(row, valueName, '--value', location)]
    return { key, value: typedValue(shape.trim ? trimmed(value) : value, shape, location) }
  }
  const { [keyColumn]: _, ...rest } = row
  if (!shape.trim) return { key, value: rest }
  const fields = Object.entries(rest).map(([name, value]) => [name, trimmed(value)])
  return { key, value: Object.fromEntries(fields) }
}

/** The field names in lines of exports, `GET /v1/keys` and `cassio scan --json`. */
const LINE_NAMES: ReadonlySet<string> = new Set(['key', 'value', 'expiresAtMs', 'stamp'])
const STAMP = /^\d+-\d+-[0-9a-f]{16}$/

/**
 * Turns an object whose fields are all in `LINE_NAMES` into an entry; else returns undefined.
 *
 * @throws CassioError CASSIO_INVALID for a key that was listed without its value.
 */
export function entryOfLine(
  row: Row,
  shape: RowShape,
  location: string,
): TransferEntry | undefined {
  const { key, value, expiresAtMs, stamp } = row
  const isPlain = shape.keyColumn === undefined && shape.valueColumn === undefined
  if (!isPlain || key === undefined) return undefined
  if (isOmitted(row)) {
    const message = `${location} has only the size of a large collection`
    throw invalid(message, 'Copy large collections with export and import.')
  }
  if (!Object.keys(row).every((name) => LINE_NAMES.has(name))) return undefined
  if (expiresAtMs !== undefined && !Number.isSafeInteger(expiresAtMs)) return undefined
  if (stamp !== undefined && !STAMP.test(String(stamp))) return undefined
  if (value === undefined) {
    if (stamp === undefined) return undefined
    throw invalid(`${location} has a key without its value`, 'List the keys with their values.')
  }
  return {
    key: keyOf(key, 'key', shape, location),
    value: typedValue(notationOrPlain(value), shape, location),
    expiresAtMs: expiresAtMs as number | undefined,
    stamp: stamp as string | undefined,
  }
}

/** Whether a line stands for a large collection, and gives only its size instead of its value. */
function isOmitted({ collection, ...rest }: Row): boolean {
  if (typeof collection !== 'object' || collection === null || 'value' in rest) return false
  const isSize = Object.keys(collection).join() === 'type,count,bytes'
  return isSize && Object.keys(rest).every((name) => LINE_NAMES.has(name))
}

function trimmed(value: unknown): unknown {
  return typeof value === 'string' ? value.trim() : value
}

/** @throws CassioError CASSIO_INVALID when a text does not have the requested type. */
export function typedValue(value: unknown, { parseValue }: RowShape, location: string): unknown {
  if (parseValue === undefined || typeof value !== 'string') return value
  try {
    return parseValue(value)
  } catch (error) {
    throw invalid(`${location}: ${abbreviate(value)}: ${(error as Error).message}`)
  }
}

function isNamedValue(name: string): boolean {
  return name.toLowerCase() === 'value'
}

/** Returns a column's name as the file spells it. Case is ignored if that is unambiguous. */
function columnOf(row: Row, column: string, flag: string, location: string): string {
  if (Object.hasOwn(row, column)) return column
  const names = Object.keys(row)
  const alike = names.filter((name) => name.toLowerCase() === column.toLowerCase())
  if (alike.length === 1) return alike[0]!
  const quoted = names.map((name) => JSON.stringify(name))
  const found = names.length > 12 ? [...quoted.slice(0, 12), '…'] : quoted
  const nameless = names.includes('') ? ` For the column without a name, use ${flag} ''.` : ''
  throw invalid(
    `${location} has no ${JSON.stringify(column)}; it has ${found.join(', ') || 'nothing'}`,
    `Name the right one with ${flag} NAME. In a table the column names come from the first row, or from --columns.${nameless}`,
  )
}

/**
 * @param column The column's name, for errors.
 * @throws CassioError CASSIO_INVALID when the value cannot be a key.
 */
export function keyOf(
  value: unknown,
  column: string,
  { trim, warnings }: RowShape,
  location: string,
): string | Buffer {
  if (typeof value === 'number' || typeof value === 'bigint') return String(value)
  if (typeof value === 'string') {
    const bare = value.trim()
    const key = trim ? bare : value
    if (bare !== value && !trim) warnings.spacedKey(value, location)
    if (key !== '') return key
  }
  if (isBytes(value)) return readKeyNotation(value)
  const what =
    typeof value === 'string' ? 'is empty' : `is ${abbreviate(value)}, neither text nor a number`
  throw invalid(
    `${location}: the key, ${JSON.stringify(column)}, ${what}`,
    'Add a key, or remove the row.',
  )
}

/** Whether this is `{"$bytes":…}`, which is how `--json` and exports write a binary key. */
function isBytes(value: unknown): boolean {
  return typeof value === 'object' && value !== null && Object.keys(value).join() === '$bytes'
}
