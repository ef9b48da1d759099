import { readUint32, writeUint32 } from '../common/bytes'

/** Names a span of a trace that is being recorded. Both ids are in lower-case hexadecimal. */
export interface TraceContext {
  /** 32 digits, not all 0. */
  readonly traceId: string
  /** 16 digits, not all 0. */
  readonly spanId: string
  /** The `tracestate`, in which vendors keep their own data about the trace. Often absent. */
  readonly state?: string | undefined
}

/**
 * A TRACE message says which trace the next request belongs to. Its body is the request's id (u32),
 * then a W3C `traceparent` in ASCII. A tab and a `tracestate` may follow.
 */
const PARENT_AT = 4
/** Later versions of `traceparent` may be longer than today's 55 characters, up to this. */
const PARENT_LENGTH_MAX = 512
/** A node accepts this many TRACE messages per client request, and ignores the rest. */
export const REQUEST_TRACES_MAX = 8

const PARENT = /^([0-9a-f]{2})-([0-9a-f]{32})-([0-9a-f]{16})-([0-9a-f]{2})(-[\x21-\x7e]*)?$/
const ZEROS = /^0+$/
const SAMPLED = 1

/** The length of a `tracestate` that W3C asks everyone to pass on. */
const STATE_LENGTH_MAX = 512
const STATE_MEMBERS_MAX = 32
/** If a `tracestate` (a list) is too long, its members above this length are dropped first. */
const LARGE_MEMBER = 128
const STATE_MEMBER = /^[a-z\d][a-z\d_*/@-]{0,255}=[ -+\--<>-~]{1,256}$/

/**
 * Reads a `traceparent`.
 * @returns undefined if it is invalid, or if its trace is not sampled.
 * @see https://www.w3.org/TR/trace-context/#traceparent-header
 */
export function parseTraceparent(text: string): TraceContext | undefined {
  const match = text.length > PARENT_LENGTH_MAX ? null : PARENT.exec(text)
  if (match === null) return undefined
  const [, version, traceId = '', spanId = '', flags = '', rest] = match
  if (version === 'ff' || (version === '00' && rest !== undefined)) return undefined
  if (ZEROS.test(traceId) || ZEROS.test(spanId)) return undefined
  return (Number.parseInt(flags, 16) & SAMPLED) === 0 ? undefined : { traceId, spanId }
}

/**
 * Adds the `tracestate` in `text` to a context. An invalid `tracestate` is ignored. If it is too
 * long, some of its comma-separated members are dropped.
 * @see https://www.w3.org/TR/trace-context/#tracestate-header
 */
export function withTracestate(context: TraceContext, text = ''): TraceContext {
  const members = text
    .split(',')
    .map((member) => member.trim())
    .filter(Boolean)
  const isValid = members.length <= STATE_MEMBERS_MAX && members.every((m) => STATE_MEMBER.test(m))
  if (!isValid || members.length === 0) return context
  while (members.join().length > STATE_LENGTH_MAX) {
    // If no member is large, the index is -1, and the last one goes.
    members.splice(members.map(({ length }) => length > LARGE_MEMBER).lastIndexOf(true), 1)
  }
  return members.length === 0 ? context : { ...context, state: members.join() }
}

/** Encodes the body of a TRACE message. */
export function encodeTrace(id: number, context: TraceContext): Buffer {
  const { traceId, spanId, state } = context
  const rest = state === undefined ? '' : `\t${state}`
  const body = Buffer.from(`${' '.repeat(PARENT_AT)}00-${traceId}-${spanId}-01${rest}`, 'latin1')
  writeUint32(body, 0, id)
  return body
}

/** Reads a TRACE message's body. Undefined if the trace is invalid or not sampled. */
export function decodeTrace(
  buffer: Buffer,
  from: number,
  to: number,
): { readonly id: number; readonly parent: TraceContext } | undefined {
  const length = to - from - PARENT_AT
  if (length <= 0 || length > PARENT_LENGTH_MAX + 1 + STATE_LENGTH_MAX) return undefined
  const [text, state] = buffer.toString('latin1', from + PARENT_AT, to).split('\t')
  const parent = parseTraceparent(text!)
  return parent && { id: readUint32(buffer, from), parent: withTracestate(parent, state) }
}
