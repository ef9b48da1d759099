import {
  CqlError,
  type CqlErrorCode,
  type LiveElement,
  type LiveValue,
  type RowContent,
  type RowPage,
  type Schema,
  type Table,
} from '@cassiopeia/cql'
import { fieldsOf } from '@cassiopeia/kv'
import { CassioError, errorFromWire, errorToWire, type WireError } from '@cassiopeia/protocol'
import { tableGoneError } from '../rows/table-gone'
import { inDoubt } from './job'
import { type LeaderAnswer, type LeaderRequest, weightOf } from './leader-request'

/**
 * The call `table-condition`, by which a node forwards a request to the leader of its CQL
 * partition. Tables and columns are named by their numbers.
 *
 * The leader's errors are part of the reply, so that they keep their exact `applied`. Any failure
 * of the call itself leaves the outcome of a change unknown, and the change is then not sent again.
 */
export interface LeaderCall {
  /** The epoch of the caller's map. The leader needs a schema that is at least as new. */
  readonly epoch: number
  readonly table: number
  /** The request, without the `table` of its subject. */
  readonly request: object
  /** Whether the caller needs the cells of an applied change, to write them at its own level. */
  readonly wantsCells: boolean
}

export type LeaderReply =
  /** `columns` has the numbers of the columns by which a page's contents are indexed. */
  | { readonly answer: LeaderAnswer; readonly columns?: readonly number[] }
  | { readonly error: WireError }
  | { readonly refusal: { readonly code: CqlErrorCode; readonly message: string } }
  /** Nothing was changed, and the caller should serve the request itself. */
  | { readonly isDeclined: true }

/** Heavier requests and answers are not sent. The caller serves such a request itself. */
export const SENT_WEIGHT_MAX: number = 6 * 1024 * 1024
export const DECLINED: LeaderReply = Object.freeze({ isDeclined: true } as const)

export function callOf(request: LeaderRequest, epoch: number, wantsCells: boolean): LeaderCall {
  const { table, ...subject } = request.subject
  return { epoch, table: table.number, request: { ...request, subject }, wantsCells }
}

/** @throws CassioError CASSIO_INVALID. */
export function parseCall(params: unknown): LeaderCall {
  const { epoch, table, request, wantsCells } = fieldsOf<LeaderCall>(params)
  const { kind, subject, sentAlong } = fieldsOf<LeaderRequest>(request)
  const { partitionKey, checks, effects, ranges } = fieldsOf<Record<string, unknown>>(subject)
  const isChange =
    kind === 'change' &&
    typeof (request as { timestamp?: unknown }).timestamp === 'bigint' &&
    Array.isArray(checks) &&
    Array.isArray(effects)
  const { pause } = fieldsOf<{ pause: object }>(request)
  const isValid =
    (pause === undefined || typeof fieldsOf<{ id: string }>(pause).id === 'string') &&
    Number.isSafeInteger(epoch) &&
    Number.isSafeInteger(table) &&
    Buffer.isBuffer(partitionKey) &&
    Array.isArray(sentAlong) &&
    sentAlong.every(Buffer.isBuffer) &&
    (isChange || (kind === 'read' && Array.isArray(ranges)))
  if (!isValid) throw new CassioError('CASSIO_INVALID', 'the forwarded statement is malformed')
  return { epoch: epoch!, table: table!, request: request!, wantsCells: wantsCells === true }
}

/** @throws CassioError if the schema no longer has the table. */
export function requestOf(call: LeaderCall, schema: Schema): LeaderRequest {
  const table = schema.tableByNumber(call.table)
  if (table === undefined) throw tableGoneError()
  const request = call.request as LeaderRequest
  return { ...request, subject: { ...request.subject, table } } as LeaderRequest
}

export function replyOf(answer: LeaderAnswer, table: Table, wantsCells: boolean): LeaderReply {
  if (answer.kind === 'applied') return { answer: wantsCells ? answer : { ...answer, cells: [] } }
  if (answer.kind === 'failed') return weightOf(answer) > SENT_WEIGHT_MAX ? DECLINED : { answer }
  const sent = { ...answer, page: withContents(answer.page, plainContent) }
  if (weightOf(sent) > SENT_WEIGHT_MAX) return DECLINED
  return { answer: sent, columns: table.columns.map(({ number }) => number) }
}

export function replyOfError(error: unknown): LeaderReply {
  if (error instanceof CqlError) return { refusal: { code: error.code, message: error.message } }
  return { error: errorToWire(error instanceof CassioError ? error : inDoubt(error)) }
}

/**
 * @param table The caller's version of the table.
 * @returns undefined if the leader has declined. @throws the leader's error.
 */
export function answerOf(reply: LeaderReply, table: Table): LeaderAnswer | undefined {
  if ('isDeclined' in reply) return undefined
  if ('error' in reply) throw errorFromWire(reply.error)
  if ('refusal' in reply) throw new CqlError(reply.refusal.code, reply.refusal.message)
  const { answer, columns = [] } = reply
  if (answer.kind !== 'page') return answer
  return { kind: 'page', page: reindexed(answer.page, columns, table) }
}

/** After `ALTER TABLE`, the leader may have the columns at other indexes than the caller. */
function reindexed(page: RowPage, columns: readonly number[], table: Table): RowPage {
  if (table.columns.every(({ index, number }) => columns[index] === number)) return page
  const indexOf = new Map(columns.map((number, index) => [number, index]))
  return withContents(page, (content) =>
    table.columns.map(({ number }) => content[indexOf.get(number) ?? content.length]),
  )
}

/** A reader's values have getters, which a message would leave out. */
function plainContent(content: RowContent): RowContent {
  const plain = ({ value, timestamp, expiry }: LiveValue) => ({ value, timestamp, expiry })
  return content.map((found) => {
    if (!Array.isArray(found)) return found && plain(found as LiveValue)
    return found.map((element: LiveElement) => ({ path: element.path, ...plain(element) }))
  })
}

/** Returns a copy of the page whose rows are plain objects. */
function withContents(page: RowPage, convert: (content: RowContent) => RowContent): RowPage {
  const partitions = page.partitions.map(({ partitionKey, statics, rows }) => ({
    partitionKey,
    statics: statics && convert(statics),
    rows: rows.map(({ clustering, content, cursor }) => ({
      clustering,
      content: convert(content),
      cursor,
    })),
  }))
  return { ...page, partitions }
}
