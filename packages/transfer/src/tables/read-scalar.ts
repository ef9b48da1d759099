/**
 * Reads numbers, times and other simple values as spreadsheets, cqlsh and DSBulk write them. Each
 * is first respelled for CQL's parser. Text with two possible meanings is refused. Pure.
 */
import { checkValue, type NativeType, parseDate, parseNative, readFloating } from '@cassiopeia/cql'
import { abbreviate, invalid } from '@cassiopeia/protocol'
import { signOfInfinity } from '../formats/file-layout'
import type { InputWarnings } from '../formats/input-warnings'

export interface Spelling {
  readonly format?: 'export' | 'csv' | 'json' | 'cqlsh' | 'dsbulk' | undefined
  readonly separator?: string | undefined
  readonly decimal?: 'point' | 'comma' | undefined
  readonly dates?: 'dmy' | 'mdy' | undefined
  /** The decimal marks that the file's numbers have shown, and whether one was only assumed. */
  readonly marks?: Set<'point' | 'comma' | 'assumed'>
  readonly warnings: InputWarnings
}

/** Spreadsheets translate TRUE and FALSE. */
const TRUE = /^(?:true|t|1|yes|y|wahr|vrai|verdadero|verdadeiro|vero|waar)$/i
const FALSE = /^(?:false|f|0|no|n|falsch|faux|falso|onwaar)$/i
export const ROUNDED_ADVICE =
  'Format the column as text in the spreadsheet, and enter its values again.'
const NUMBER_FORMS = {
  point: /^([+-]?(?:\d*|[1-9]\d{0,2}(?:[,'’\s]\d{3})+))(?:\.(\d*))?(e[+-]?\d+)?$/i,
  comma: /^([+-]?(?:\d*|[1-9]\d{0,2}(?:[.'’\s]\d{3})+))(?:,(\d*))?(e[+-]?\d+)?$/i,
}

/** @param isCell Whether the text is a whole cell of CSV. Only then may numbers follow a locale. */
export function readScalar(
  type: NativeType,
  given: string,
  spelling: Spelling,
  isCell: boolean,
): Buffer | null {
  const { kind } = type
  if (kind === 'text' || kind === 'ascii') {
    if (/\p{Surrogate}/u.test(given)) throw refusal(given, 'has half of a surrogate pair')
    return parseNative(type, given)
  }
  // Some locales write a typographic minus sign.
  const text = given.trim().replace('\u2212', '-')
  if (kind === 'blob') return readBlob(text, spelling)
  // Java prints a duration of zero as nothing.
  const isZero = kind === 'duration' && (!isCell || spelling.format === 'dsbulk')
  if (text === '' ? !isZero : /^null$/i.test(text)) return null
  const bytes = /^blob_as_\w+\(0x((?:[\da-f]{2})*)\)$/.exec(text)
  if (bytes !== null) return checkValue(type, Buffer.from(bytes[1]!, 'hex'))
  const value = parseNative(type, respelled(type, text, spelling, isCell))
  if (kind !== 'float' && kind !== 'double') return value
  const size = Math.abs(readFloating(value))
  if ((size === 0 || size === Infinity) && /^[^e]*[1-9]/i.test(text)) {
    throw refusal(text, `is out of the range of a ${kind}`)
  }
  return value
}

function refusal(text: string, problem: string, advice?: string): Error {
  return invalid(`${abbreviate(text)} ${problem}`, advice)
}

function respelled(
  { kind }: NativeType,
  text: string,
  spelling: Spelling,
  isCell: boolean,
): string {
  switch (kind) {
    case 'boolean':
      return TRUE.test(text) ? 'true' : FALSE.test(text) ? 'false' : text
    case 'tinyint':
    case 'smallint':
    case 'int':
    case 'bigint':
    case 'varint':
      if (/^-?\d+$/.test(text)) return text
      if (/\de\+?\d+$/i.test(text)) throw refusal(text, 'may have lost digits', ROUNDED_ADVICE)
      return (isCell ? plainNumber(text, spelling, true) : text).replace(/(?<=\d)\.0*$/, '')
    case 'float':
    case 'double': {
      const sign = signOfInfinity(text)
      if (sign !== undefined) return `${sign}Infinity`
      if (/^nan$/i.test(text)) return 'NaN'
      return isCell ? plainNumber(text, spelling, false) : text
    }
    case 'decimal':
      return isCell ? plainNumber(text, spelling, false) : text
    case 'inet':
      // CQL reads 10.1 as an address, but in a file it is a damaged one.
      if (/:|^\d+(?:\.\d+){3}$/.test(text)) return text
      throw refusal(text, 'is not an IP address')
    case 'time':
      if (text.includes(':')) return plainTime(text)
      throw refusal(text, 'is not a time such as 23:59:00')
    case 'date':
      return plainDate(text, spelling).replace(/[T ]00?:00:00(?:\.0+)?Z?$/, '')
    case 'timestamp': {
      // A shorter number could be seconds, or a spreadsheet's count of days.
      if (/^-?\d{11,13}$/.test(text) || (spelling.format === 'cqlsh' && /^-?\d+$/.test(text))) {
        return text
      }
      const plain = plainDate(text, spelling)
      if (/^[+-]?[\d-]+(?:[T ][\d:.]+)?$/.test(plain)) {
        spelling.warnings.add('Timestamps without a time zone were read as UTC.')
      }
      return plain
    }
    default:
      return text
  }
}

/** Removes the separators of thousands, and turns a decimal comma into a point. */
function plainNumber(
  text: string,
  { decimal, separator, marks }: Spelling,
  isWhole: boolean,
): string {
  const read = (mark: 'point' | 'comma'): string | undefined => {
    const [, whole, fraction, exponent = ''] = NUMBER_FORMS[mark].exec(text) ?? []
    return whole?.replace(/[^\d+-]/g, '').concat(fraction ? `.${fraction}` : '', exponent)
  }
  if (decimal !== undefined && /\d/.test(text)) {
    const number = read(decimal)
    if (number) return number
    throw refusal(text, `is not a number with a decimal ${decimal}`)
  }
  const [usual, other] =
    separator === ';' ? (['comma', 'point'] as const) : (['point', 'comma'] as const)
  const [asUsual, asOther] = [read(usual), read(other)]
  const advice = "Name the file's decimal mark: --decimal point, or --decimal comma."
  if (asUsual && asOther && asUsual !== asOther) {
    if (isWhole || !asUsual.includes('.')) {
      throw refusal(text, 'may have decimals, or a separator of thousands', advice)
    }
    marks?.add('assumed')
  } else if (asOther && !asUsual) marks?.add(other)
  if (marks?.has('assumed') && marks.has(other)) {
    throw refusal(text, 'and an earlier number seem to have different decimal marks', advice)
  }
  return asUsual || asOther || text
}

/** Returns the date in the form of ISO 8601, and then the time and zone that follow it. */
function plainDate(text: string, { dates }: Spelling): string {
  const parts = /^([+-]?\d+)([-./]) ?(\d\d?)\2 ?(\d+),?(.*)$/.exec(text) ?? []
  const [, first = '', mark, second = '', third = '', rest = ''] = parts
  let [year, month, day] = [first, second, third]
  if (first.length <= 2 && third.length === 4) {
    const isDayFirst = mark === '.' || Number(first) > 12 || Number(first) === Number(second)
    const order = dates ?? (isDayFirst ? 'dmy' : Number(second) > 12 ? 'mdy' : undefined)
    if (order === undefined) {
      throw refusal(text, 'may begin with the day or the month', 'Add --dates dmy, or --dates mdy.')
    }
    year = third
    month = order === 'dmy' ? second : first
    day = order === 'dmy' ? first : second
  }
  const date = `${year}-${month.padStart(2, '0')}-${day.padStart(2, '0')}`
  if (parseDate(date) !== undefined) return date + plainTime(rest)
  throw refusal(text, 'is not a date such as 2026-12-31', 'Format the column as YYYY-MM-DD.')
}

/** Adds missing seconds, and converts AM and PM. */
function plainTime(text: string): string {
  const match = /^([T ]?)(\d\d?):(\d\d)(:\d\d(?:[.,]\d+)?)?(?:\s?([ap])m\b)?(?![\d.:])(.*)$/i.exec(
    text,
  )
  if (match === null) return text
  const [, before, hour, minute, seconds = ':00', half, zone] = match
  if (half !== undefined && Number(hour) > 12) return text
  const hours = half === undefined ? hour : (Number(hour) % 12) + (/p/i.test(half) ? 12 : 0)
  return `${before}${hours}:${minute}${seconds.replace(',', '.')}${zone}`
}

function readBlob(text: string, { format, warnings }: Spelling): Buffer {
  const isHex = /^0x[\da-f]*$/i.test(text) && text.length % 2 === 0
  if (isHex) {
    // Base64 can look like hexadecimal by chance, but hardly for more than eight characters.
    const isInDoubt = format === 'dsbulk' && (text.length === 4 || text.length === 8)
    if (!isInDoubt) return Buffer.from(text.slice(2), 'hex')
    warnings.add("Short blobs that begin with 0x were read as Base64, which is DSBulk's default.")
  }
  const bytes = Buffer.from(text, 'base64')
  const mayBeBase64 = format === 'dsbulk' || text === '' || text.endsWith('=')
  if (mayBeBase64 && bytes.toString('base64') === text) return bytes
  throw refusal(text, 'is not a blob such as 0xcafe', 'For Base64, add --format dsbulk.')
}
