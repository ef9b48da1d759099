/** Renders one page of a result of CQL. What a value contains never controls a terminal. Pure. */
import {
  type CqlType,
  jsonString,
  NUMBER_KINDS,
  nativeText,
  type RowsResult,
  splitParts,
  toJson,
  toLiteral,
  type Value,
} from '@cassiopeia/cql'
import { resultLine, withApostrophe } from '@cassiopeia/transfer'
import type { Style } from '../output/style'
import { renderMessage } from '../output/value'
import { tableLines } from '../sql/render-rows'

/** Each page has a header, since its columns are as wide as its own values. */
export function tablePage({ columns, rows }: RowsResult, style: Style): string {
  const created = columns.findIndex(({ name }) => name === 'create_statement')
  if (created >= 0 && columns[0]!.table === 'describe') {
    return rows.map((row) => `${renderMessage(String(row[created]))}\n\n`).join('')
  }
  const texts = rows.map((row) => row.map((value, at) => textOf(columns[at]!.type, value)))
  const names = columns.map(({ name }) => name)
  const isNumber = columns.map(({ type }) => NUMBER_KINDS.has(type.kind))
  return `${tableLines({ columns: names, rows: texts }, style, isNumber).join('\n')}\n`
}

/** One line for each row, with values as `SELECT JSON` gives them. Numbers keep all digits. */
export function jsonPage({ columns, rows }: RowsResult): string {
  const seen = new Set<string>()
  const names = columns.map((column) => {
    let { name } = column
    for (let n = 2; seen.has(name); n++) name = `${column.name}:${n}`
    seen.add(name)
    return jsonString(name)
  })
  const lineFor = (row: readonly Value[]): string => {
    if (columns.length === 1 && columns[0]!.name === '[json]') return String(row[0])
    const jsonOf = (at: number) =>
      listWithNulls(columns[at]!.type, row[at]!) ?? toJson(columns[at]!.type, row[at]!)
    return `{${names.map((name, at) => `${name}:${jsonOf(at)}`).join(',')}}`
  }
  return rows.map((row) => `${renderMessage(lineFor(row))}\n`).join('')
}

/** Text that a spreadsheet would run as a formula gets a leading apostrophe, as in `cassio sql`. */
export function csvPage({ columns, rows }: RowsResult, hasHeader: boolean): string {
  const cellOf = (value: Value, at: number): string | null => {
    const { type } = columns[at]!
    const text = textOf(type, value)
    return text === null || NUMBER_KINDS.has(type.kind) ? text : withApostrophe(text)
  }
  const lines = rows.map((row) => row.map(cellOf))
  if (hasHeader) lines.unshift(columns.map(({ name }) => withApostrophe(name)))
  return lines.map(resultLine).join('')
}

function textOf(type: CqlType, value: Value): string | null {
  if (value === null) return null
  if ('isFrozen' in type || type.kind === 'tuple' || type.kind === 'vector') {
    return listWithNulls(type, value) ?? toLiteral(type, value)
  }
  return nativeText(type, value)
}

/** Returns the text of a list of `writetime` or `ttl` that holds nulls; otherwise undefined. */
function listWithNulls(type: CqlType, value: Value): string | undefined {
  if (type.kind !== 'list' || value === null) return undefined
  const items = splitParts(value.subarray(4))
  if (!items.includes(null)) return undefined
  return `[${items.map((item) => toJson(type.element, item)).join(', ')}]`
}
