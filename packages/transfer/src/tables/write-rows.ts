/** Writes rows as lines of CSV or JSON, from which `read-rows.ts` gets the same values. Pure. */
import {
  type CqlType,
  isStringOrBlob,
  itemType,
  type NativeType,
  NUMBER_KINDS,
  nativeText,
  parseDuration,
  parseTime,
  splitCollection,
  splitParts,
  splitVector,
  type Value,
} from '@cassiopeia/cql'
import { quoted } from '../export/write-table'
import { FORMULA } from '../formats/table-notation'

type Columns = readonly { readonly name: string; readonly type: CqlType; readonly kind?: string }[]

/** Matches what Excel saves for a number of 12 digits or more. */
export const ROUNDED = /^-?\d(?:[.,]\d{1,5})?E\+(?:1[1-9]|[2-9]\d)$/

export function isNative(type: CqlType): type is NativeType {
  return !('isFrozen' in type) && type.kind !== 'tuple' && type.kind !== 'vector'
}

/** Whether a cell gets a leading apostrophe. A spreadsheet may drop a control before a formula. */
export function needsApostrophe(text: string): boolean {
  return /^['\p{Cc}]/u.test(text) || FORMULA.test(text)
}

/** The byte-order mark makes Excel recognise UTF-8. */
export function csvHeader(columns: Columns, separator: string): string {
  return `\ufeff${columns.map(({ name }) => textCell(name, separator)).join(separator)}\r\n`
}

export function csvLine(columns: Columns, row: readonly Value[], separator: string): string {
  const cells = row.map((value, at) => {
    const { type, kind } = columns[at]!
    if (value === null) return ''
    const text = isNative(type) ? scalarText(type, value) : jsonOf(type, value, kind)
    if (!isNumber(type, text)) return textCell(text, separator)
    // Semicolons imply a locale with decimal commas, where spreadsheets read 1.5 as a date.
    // A single column shows no semicolon, so it would be read with commas as separators.
    return separator === ';' && row.length > 1 ? text.replace('.', ',') : quoted(text, separator)
  })
  return `${cells.join(separator)}\r\n`
}

export function jsonLine(columns: Columns, row: readonly Value[]): string {
  return `{${columns.map(({ name, type, kind }, at) => memberOf(name, type, row[at]!, kind)).join()}}\n`
}

function textCell(text: string, separator: string): string {
  if (text === '' || (ROUNDED.test(text) && text[0] !== '-')) return `"${text}"`
  return quoted(needsApostrophe(text) ? `'${text}` : text, separator)
}

function isNumber({ kind }: CqlType, text: string): boolean {
  return NUMBER_KINDS.has(kind) && /^-?\d/.test(text)
}

/** Drivers can write a few values that have no text of their own. These are written as bytes. */
function scalarText(type: NativeType, value: Buffer): string {
  const { kind } = type
  const text = nativeText(type, value)
  if (isStringOrBlob(type)) return text
  const isLossy =
    value.length === 0 ||
    (kind === 'inet' && value.length > 4 && !text.includes(':')) ||
    (kind === 'time' && parseTime(text) === undefined) ||
    (kind === 'duration' && text[0] === '-' && parseDuration(text) === undefined)
  return isLossy ? `blob_as_${kind}(0x${value.toString('hex')})` : text || '0s'
}

function memberOf(name: string, type: CqlType, value: Value, columnKind?: string): string {
  return `${JSON.stringify(name)}:${jsonOf(type, value, columnKind)}`
}

function jsonOf(type: CqlType, value: Value, columnKind?: string): string {
  if (value === null) return 'null'
  switch (type.kind) {
    case 'list':
    case 'set':
      return `[${splitCollection(type, value).map((item) => jsonOf(type.element, item, columnKind))}]`
    case 'vector':
      return `[${splitVector(type, value).map((item) => jsonOf(type.element, item, columnKind))}]`
    case 'tuple':
      return `[${splitParts(value).map((part, at) => jsonOf(type.parts[at]!, part, columnKind))}]`
    case 'user': {
      const parts = splitParts(value)
      // Nulls for the missing fields would change a partition key's bytes, and so its token.
      if (columnKind === 'partition_key' && parts.length < type.parts.length) {
        return jsonOf({ kind: 'tuple', parts: type.parts }, value, columnKind)
      }
      const fieldOf = (name: string, i: number) =>
        memberOf(name, type.parts[i]!, parts[i] ?? null, columnKind)
      return `{${type.fieldNames.map(fieldOf)}}`
    }
    case 'map': {
      const items = splitCollection(type, value).map((item, at) => {
        const json = jsonOf(itemType(type, at), item, columnKind)
        if (at % 2 === 1) return `:${json}`
        return `${at === 0 ? '' : ','}${json[0] === '"' ? json : JSON.stringify(json)}`
      })
      return `{${items.join('')}}`
    }
  }
  const text = scalarText(type, value)
  const isBare = type.kind === 'boolean' ? value.length > 0 : isNumber(type, text)
  return isBare ? text : JSON.stringify(text)
}
