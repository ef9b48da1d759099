import {
  decodeValue,
  KEY_KINDS,
  pack,
  SQL_SCHEMA_KEY,
  type SqlValue,
  STAMP_BYTES,
  type StampText,
  type StoredValue,
  ValueKind,
} from '@cassiopeia/protocol'
import { isConverted, keyPart, parseKeyPart } from './key-parts'
import type { Column, Table } from './schema/schema'

/**
 * Encodes rows. A row is a MessagePack map of its columns, under the key `sql/TABLE/KEY`: see
 * docs/internals/formats/sql.md. These keys are ASCII, so they are handled as strings. A variable
 * called `name` holds such a key.
 */

export const SQL_PREFIX: string = KEY_KINDS.sql.prefix
export const SCHEMA_KEY: string = SQL_SCHEMA_KEY.toString()
export const WRITE_ID_BYTES = 8
/** A row's map may hold an array in this field: the three parts of `WriteMark`, then `reals`. */
const MARK_FIELD = ''
/** The index of `reals` in that array. It lists the columns of `Row.reals` by name. */
const REALS_AT = 3

/** The values of a row, in the order of its table's columns. */
export type Row = readonly SqlValue[] & {
  /** The columns that hold a whole number as a REAL, such as 1.0. See `keepsReals`. */
  readonly reals?: readonly number[]
}
/** A row's stored MessagePack map, decoded. */
export type Fields = Readonly<Record<string, unknown>>

/** Stored in each row of a multi-key write, so that readers can show all its rows together. */
export interface WriteMark {
  /** Random bytes in hexadecimal, the same in all rows of the write. */
  readonly writeId: string
  /** How many keys the write has changed. */
  readonly count: number
  /** The stamp of the key's previous value. Empty if the key had no value. */
  readonly replaced: StampText
}

export type ParsedRow =
  | {
      /** Generated columns are NULL here, and SQLite's type affinity is not applied yet. */
      readonly row: Row
      /** Whether the stored map has no extra fields, and no value that SQLite converts. */
      readonly isWhole: boolean
      /** The columns that are missing from the stored map, if any. */
      readonly lacked: readonly string[] | undefined
    }
  /** `reason` says why the value is not a valid row. It is undefined for a deleted row's marker. */
  | {
      readonly row?: undefined
      readonly reason: string | undefined
      /** Set if the row's only fault is that another row has the same UNIQUE value. */
      readonly hasCollided?: boolean
    }

export function prefixOf(table: string): string {
  return `${SQL_PREFIX}${encodeURIComponent(table)}/`
}

/** Returns the table name in a key that begins with `SQL_PREFIX`, or '' if there is none. */
export function tableIn(name: string): string {
  const end = name.indexOf('/', SQL_PREFIX.length)
  const part = end < 0 ? '' : name.slice(SQL_PREFIX.length, end)
  try {
    return part.includes('%') ? decodeURIComponent(part) : part
  } catch {
    return part
  }
}

export function keyValues(table: Table, row: Row): SqlValue[] {
  return table.key.map((at) => row[at]!)
}

export function rowKey(table: Table, key: readonly SqlValue[]): string {
  let name = table.prefix
  for (let i = 0; i < key.length; i += 1) {
    const part = keyPart(key[i]!, table.columns[table.key[i]!]!.affinity, table.keyCollations[i]!)
    name += i === 0 ? part : `/${part}`
  }
  return name
}

/** Parses a row's key into the primary key's values, up to collation. Undefined if invalid. */
export function parseRowKey(table: Table, name: string): SqlValue[] | undefined {
  const parts = name.slice(table.prefix.length).split('/')
  if (parts.length !== table.key.length) return undefined
  try {
    const affinities = table.key.map((at) => table.columns[at]!.affinity)
    const key = parts.map((part, i) => parseKeyPart(part, affinities[i]!))
    // SQLite's type affinity would change such a value, and so find the row of another key.
    if (key.some((value, i) => isConverted(value, affinities[i]!))) return undefined
    return rowKey(table, key) === name ? key : undefined
  } catch {
    return undefined
  }
}

/** @returns undefined if the value is not a map. */
export function fieldsOf({ kind, bytes }: StoredValue): Fields | undefined {
  if (kind !== ValueKind.messagePack) return undefined
  try {
    const value = decodeValue(kind, bytes)
    return Object.prototype.toString.call(value) === '[object Object]'
      ? (value as Fields)
      : undefined
  } catch {
    return undefined
  }
}

export function writeMarkIn(fields: Fields | undefined): WriteMark | undefined {
  const mark = fields?.[MARK_FIELD]
  if (!Array.isArray(mark)) return undefined
  const [id, count, replaced] = mark as unknown[]
  if (!Buffer.isBuffer(id) || id.length !== WRITE_ID_BYTES) return undefined
  if (typeof count !== 'number' || !Buffer.isBuffer(replaced)) return undefined
  return { writeId: id.toString('hex'), count, replaced: replaced.toString('hex', 0, STAMP_BYTES) }
}

export function parseRow(table: Table, name: string, fields: Fields | undefined): ParsedRow {
  if (fields === undefined) return { reason: 'the value is not a map of columns' }
  let extraFields = Object.keys(fields).length - Number(Object.hasOwn(fields, MARK_FIELD))
  if (extraFields === 0 && writeMarkIn(fields) !== undefined) return { reason: undefined }
  const row: SqlValue[] = []
  let lacked: string[] | undefined
  let reals: number[] | undefined
  let isExact = true
  for (const column of table.columns) {
    const at = row.length
    if (column.isGenerated) {
      row.push(null)
      continue
    }
    const field = fieldOf(column.name)
    const isGiven = Object.hasOwn(fields, field)
    const value = isGiven ? columnValue(column, fields[field]) : column.fill
    const isChanged = value !== undefined && !column.isTyped && isConverted(value, column.affinity)
    if (value === undefined || (isChanged && table.key.includes(at))) {
      const fault = isGiven ? `is not of the type ${column.type}` : 'is missing'
      return { reason: `the column ${column.name} ${fault}` }
    }
    row.push(value)
    isExact &&= !isChanged
    if (isGiven) extraFields -= 1
    else lacked = [...(lacked ?? []), column.name]
    if (!keepsReals(column) || !Number.isSafeInteger(value)) continue
    if (isGiven ? realsIn(fields).includes(field) : column.isFillReal)
      reals = [...(reals ?? []), at]
  }
  const key = rowKey(table, keyValues(table, row))
  if (key !== name) return { reason: `the row belongs at ${key}` }
  return {
    row: reals ? Object.assign(row, { reals }) : row,
    isWhole: isExact && extraFields === 0,
    lacked,
  }
}

/**
 * @param row Undefined for a deleted row, which needs a `mark`.
 * @param kept The key's previous map. Its fields that are not columns are preserved.
 * @param lacked Columns to leave out.
 */
export function encodeRow(
  table: Table,
  row: Row | undefined,
  kept: Fields | undefined,
  mark: WriteMark | undefined,
  lacked?: readonly string[],
): Buffer {
  const fields: Record<string, unknown> = { ...kept }
  delete fields[MARK_FIELD]
  let reals = realsIn(kept)
  for (const [at, value] of row?.entries() ?? []) {
    const { name, isGenerated } = table.columns[at]!
    if (isGenerated || lacked?.includes(name)) continue
    const field = fieldOf(name)
    fields[field] = value
    if (reals.length > 0) reals = reals.filter((each) => each !== field)
    if (row!.reals?.includes(at)) reals = [...reals, field]
  }
  const items = mark && [
    Buffer.from(mark.writeId, 'hex'),
    mark.count,
    Buffer.from(mark.replaced, 'hex'),
  ]
  if (reals.length > 0) fields[MARK_FIELD] = [...(items ?? [null, null, null]), reals]
  else if (items !== undefined) fields[MARK_FIELD] = items
  return Buffer.from(pack(fields))
}

/** Whether a column keeps 1.0 and 1 distinct. Other columns convert them by their affinity. */
export function keepsReals({ affinity, isTyped, type }: Column): boolean {
  return affinity === 'BLOB' && (!isTyped || type === 'ANY')
}

/** Whether two definitions of a column give the same value to a stored row that lacks it. */
export function haveSameFill(a: Column, b: Column): boolean {
  if (a.fill === undefined || b.fill === undefined) return a.fill === b.fill
  return fingerprint([a.fill]) === fingerprint([b.fill]) && a.isFillReal === b.isFillReal
}

/** @returns undefined if SQLite has no such value. */
export function sqlValueOf(value: unknown): SqlValue | undefined {
  if (value === null || value instanceof Uint8Array) return value
  if (typeof value === 'boolean') return Number(value)
  if (typeof value === 'number') return Number.isNaN(value) ? undefined : value
  if (typeof value === 'string') return value.isWellFormed() ? value : undefined
  if (typeof value === 'bigint' && BigInt.asIntN(64, value) === value) return integerOf(value)
  return undefined
}

/** Encodes values as a string. Two lists get the same string only if they are equal. */
export function fingerprint(values: readonly SqlValue[]): string {
  let text = ''
  for (const value of values) {
    if (typeof value === 'string') text += `t${value.length}:${value}`
    else if (value instanceof Uint8Array) text += `b${Buffer.from(value).toString('base64')};`
    else text += `${typeof value === 'bigint' ? 'i' : 'n'}${value};`
  }
  return text
}

/** An estimate of the memory that the values take, in bytes. */
export function memoryOfValues(values: readonly SqlValue[]): number {
  let bytes = 32
  for (const value of values) {
    bytes += typeof value === 'string' || value instanceof Uint8Array ? value.length + 16 : 8
  }
  return bytes
}

/**
 * A column's field name. Decoders would rename `__proto__`. `__PROTO__` cannot clash with another
 * column, because column names ignore case.
 */
function fieldOf(column: string): string {
  return column === '__proto__' ? '__PROTO__' : column
}

function realsIn(fields: Fields | undefined): readonly unknown[] {
  const mark = fields?.[MARK_FIELD]
  return Array.isArray(mark) && Array.isArray(mark[REALS_AT]) ? mark[REALS_AT] : []
}

function integerOf(value: bigint): number | bigint {
  return Number.isSafeInteger(Number(value)) ? Number(value) : value
}

function columnValue({ type, isNullable, isTyped }: Column, given: unknown): SqlValue | undefined {
  const value = sqlValueOf(given ?? null)
  if (value === null) return isNullable ? null : undefined
  if (value === undefined || !isTyped || type === 'ANY') return value
  if (typeof value === 'string') return type === 'TEXT' ? value : undefined
  if (value instanceof Uint8Array) return type === 'BLOB' ? value : undefined
  if (type === 'REAL') return Number(value)
  const isInteger = typeof value === 'bigint' || Number.isSafeInteger(value)
  return isInteger && type.startsWith('INT') ? value : undefined
}
