import { readUint32, writeUint32 } from '../common/bytes'

/** Names a span of a trace that is being recorded. Both ids are in lower-case hexadecimal. */
export interface TraceContext {
  /** 32 digits, not all 0. */
  readonly traceId: string
  /** 16 digits, not all 0. */
  readonly spanId: string
}

/** TRACE: u32 id of the request that follows, then a `traceparent` in ASCII. */
const PARENT_AT = 4
/** Later versions of `traceparent` may be longer than today's 55 characters, up to this. */
const PARENT_LENGTH_MAX = 512
/** A node takes this many TRACE messages for one request of a client, and ignores the rest. */
export const REQUEST_TRACES_MAX = 8

const PARENT = /^([0-9a-f]{2})-([0-9a-f]{32})-([0-9a-f]{16})-([0-9a-f]{2})(-[\x21-\x7e]*)?$/
const ZEROS = /^0+$/
const SAMPLED = 1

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

/** The body of a TRACE. */
export function encodeTrace(id: number, { traceId, spanId }: TraceContext): Buffer {
  const body = Buffer.from(`${' '.repeat(PARENT_AT)}00-${traceId}-${spanId}-01`, 'latin1')
  writeUint32(body, 0, id)
  return body
}

/** Reads the body of a TRACE. @returns undefined where `parseTraceparent` does. */
export function decodeTrace(
  buffer: Buffer,
  from: number,
  to: number,
): { readonly id: number; readonly parent: TraceContext } | undefined {
  const length = to - from - PARENT_AT
  if (length <= 0 || length > PARENT_LENGTH_MAX) return undefined
  const parent = parseTraceparent(buffer.toString('latin1', from + PARENT_AT, to))
  return parent && { id: readUint32(buffer, from), parent }
}
