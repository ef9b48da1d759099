import {
  packSql,
  type SqlEvent,
  type SqlQueryAnswer,
  type SqlRows,
  type SqlTableEvent,
  type SqlValue,
  type SqlWriteAnswer,
} from '@cassiopeia/protocol'
import type { Encoded, EncodingName } from './messages'

/** Encodes the answers and events of a SQL view for clients. Pure. */
export interface Encoding {
  query(answer: SqlQueryAnswer): Encoded
  write(answer: SqlWriteAnswer, tookMs: number): Encoded
  other(answer: object): Encoded
  /** @param skipsRows Whether the subscriber wants only changes. */
  event(event: ViewEvent, tookMs: number, skipsRows: boolean): Encoded
}

export type ViewEvent = Exclude<SqlEvent | SqlTableEvent, { readonly type: 'error' }>

/** Lines are sent in parts of about this many characters. */
const PART_LENGTH = 256 * 1024

/** The SDK's encoding. A row in an event has the row id, any type of change, and the values. */
const packed: Encoding = {
  query: ({ rows, ...head }) => packSql(head, rows),
  write: (answer) => packSql(answer),
  other: (answer) => packSql(answer),
  event(event) {
    if (event.type === 'keys') return packSql(event)
    if (event.type === 'changes') {
      const rows = event.changes.map(({ rowId, type, values }) => [rowId, type, ...values])
      return packSql({}, rows)
    }
    const rows = event.rows.map((values, i) => [event.rowIds[i], ...values])
    return packSql({ columns: event.columns }, rows)
  },
}

/** The JSON formats of Fly.io's Corrosion, for HTTP. Their times are in seconds. */
const json: Encoding = {
  query(answer) {
    return partsOf(rowLines(answer, undefined, { time: answer.tookMs / 1_000 }))
  },
  write({ results, seen }, tookMs) {
    const each = results.map(({ rowsAffected, tookMs, columns, rows }) => {
      const counts = `"rows_affected":${rowsAffected},"time":${tookMs / 1_000}`
      if (columns.length === 0) return `{${counts}}`
      return `{${counts},"columns":${JSON.stringify(columns)},"rows":[${rows.map(listText)}]}`
    })
    const rest = `"time":${tookMs / 1_000},"seen":${JSON.stringify(seen)}`
    return partsOf([`{"results":[${each}],${rest}}`])
  },
  other: (answer) => partsOf([JSON.stringify(answer)]),
  event(event, tookMs, skipsRows) {
    if (event.type === 'rows') {
      const end = { time: tookMs / 1_000, change_id: event.changeId }
      return skipsRows ? [] : partsOf(rowLines(event, event.rowIds, end))
    }
    if (event.type === 'keys') {
      return partsOf(event.keys.map(({ type, key }) => `{"notify":["${type}",${listText(key)}]}`))
    }
    const lines = event.changes.map(
      ({ type, rowId, values, changeId }) =>
        `{"change":["${type}",${rowId},${listText(values)},${changeId}]}`,
    )
    return partsOf(lines)
  },
}

export const ENCODINGS: Readonly<Record<EncodingName, Encoding>> = { packed, json }

function* rowLines(
  { columns, rows }: SqlRows,
  rowIds: readonly number[] | undefined,
  eoq: object,
): Generator<string> {
  yield JSON.stringify({ columns })
  for (const [i, row] of rows.entries()) yield `{"row":[${rowIds?.[i] ?? i + 1},${listText(row)}]}`
  yield JSON.stringify({ eoq })
}

function partsOf(lines: Iterable<string>): Encoded {
  const parts: Buffer[] = []
  let text = ''
  for (const line of lines) {
    text += `${line}\n`
    if (text.length < PART_LENGTH) continue
    parts.push(Buffer.from(text))
    text = ''
  }
  return text === '' ? parts : [...parts, Buffer.from(text)]
}

function listText(values: readonly SqlValue[]): string {
  return `[${values.map(valueText)}]`
}

/** Integers keep all their digits. Bytes are a list of numbers, and infinity is null. */
function valueText(value: SqlValue): string {
  if (typeof value === 'bigint') return String(value)
  return typeof value === 'object' && value !== null ? `[${value.join()}]` : JSON.stringify(value)
}
