import {
  BigNumber,
  BooleanReply,
  CassioError,
  Double,
  Encoded,
  formatScore,
  MultipleReplies,
  NO_ARRAY,
  replyBytes as out,
  PackedStrings,
  Pairs,
  Push,
  type RespReply as Reply,
  ReplyError,
  type RespVersion,
  Status,
  Verbatim,
} from '@cassiopeia/protocol'

export {
  BigNumber,
  BooleanReply,
  Double,
  Encoded,
  MultipleReplies,
  NO_ARRAY,
  NodeRefusal,
  Pairs,
  Push,
  ReplyError,
  type RespReply as Reply,
  type RespVersion,
  Status,
  Verbatim,
} from '@cassiopeia/protocol'

export const OK = new Status('OK')

/**
 * The default limit for an encoded reply: the most that a script may return, plus framing. A limit
 * is needed because a short request can name the same large item many times.
 */
export const REPLY_BYTES_MAX: number = 65 * 1024 * 1024
/** The bytes that `bytesIn` adds to each value for RESP's framing. */
const FRAMING_BYTES = 16
/** The bytes that mark the type of a reply in RESP. */
const COLON = 58
const STAR = 42
const MAP = 37
const PUSH = 62
const SET = 126

/**
 * Encodes a reply.
 *
 * @throws CassioError CASSIO_VALUE_TOO_LARGE above `bytesMax`, before more than that is allocated.
 * @see Redis serialization protocol specification
 */
export function encodeReply(
  reply: Reply,
  version: RespVersion,
  bytesMax: number = REPLY_BYTES_MAX,
): Buffer {
  if (reply instanceof Encoded && reply.bytes.length <= bytesMax) return reply.bytes
  out.begin(bytesMax)
  collect(reply, version)
  const bytes = out.take()
  if (bytes !== undefined) return bytes
  const message = `the answer would have ${out.length} bytes, but only ${bytesMax} fit; ask for less`
  throw new CassioError('CASSIO_VALUE_TOO_LARGE', message)
}

/** The approximate size of a reply in bytes. */
export function bytesIn(reply: Reply): number {
  if (reply instanceof Buffer || typeof reply === 'string') return reply.length + FRAMING_BYTES
  if (typeof reply !== 'object' || reply === null) return FRAMING_BYTES
  if (reply instanceof Encoded) return reply.bytes.length
  if (reply instanceof Status || reply instanceof Verbatim) return bytesIn(reply.text)
  if (reply instanceof ReplyError) return bytesIn(reply.message)
  if (reply instanceof Pairs) return bytesIn(reply.pairs)
  if (reply instanceof Push) return bytesIn(reply.items)
  if (reply instanceof MultipleReplies) return bytesIn(reply.replies)
  if (!(Symbol.iterator in reply)) return FRAMING_BYTES
  let bytes = 0
  for (const each of reply as Iterable<Reply>) bytes += bytesIn(each)
  return bytes
}

function collect(reply: Reply, version: RespVersion): void {
  if (reply instanceof Buffer) out.bulk(reply)
  else if (reply === undefined || reply === null) out.add(nullReply(version))
  else if (typeof reply === 'string') out.bulk(Buffer.from(reply))
  else if (Number.isSafeInteger(reply)) out.line(COLON, reply as number)
  else if (typeof reply === 'bigint' && Number.isSafeInteger(Number(reply))) {
    out.line(COLON, Number(reply))
  } else if (Number.isInteger(reply) || typeof reply === 'bigint') out.text(`:${reply}\r\n`)
  else if (typeof reply === 'number') collectDouble(String(reply), version)
  else if (reply === NO_ARRAY) out.add(version === 3 ? NULL_3 : NO_ARRAY_2)
  else if (Array.isArray(reply)) collectItems(STAR, reply, version)
  else if (reply instanceof Double) collectDouble(formatScore(reply.value), version)
  else if (reply instanceof Encoded) out.add(reply.bytes)
  else if (reply instanceof Status) out.text(`+${reply.text}\r\n`)
  else if (reply instanceof Verbatim) {
    const text = Buffer.from(reply.text as string)
    out.text(version === 3 ? `=${text.length + 4}\r\n${reply.format}:` : `$${text.length}\r\n`)
    out.add(text)
    out.add(CRLF)
  } else if (reply instanceof BigNumber) {
    if (version === 3) out.text(`(${reply.digits}\r\n`)
    else collect(reply.digits, version)
  } else if (reply instanceof BooleanReply) {
    if (version === 3) out.text(reply.holds ? '#t\r\n' : '#f\r\n')
    else collect(Number(reply.holds), version)
  } else if (reply instanceof Push) collectItems(version === 3 ? PUSH : STAR, reply.items, version)
  else if (reply instanceof MultipleReplies) {
    if (reply instanceof PackedStrings) collectHead(reply, version)
    for (const each of reply.replies) collect(each, version)
  } else if (reply instanceof Pairs) {
    collect(version === 3 ? reply.pairs : reply.pairs.flat(), version)
  } else if (reply instanceof ReplyError) out.add(encodeError(reply))
  else if (reply instanceof Map) {
    if (version === 3) out.line(MAP, reply.size)
    else out.line(STAR, reply.size * 2)
    for (const [key, value] of reply) {
      collect(key, version)
      collect(value, version)
    }
  } else collectItems(version === 3 ? SET : STAR, [...(reply as ReadonlySet<Reply>)], version)
}

function collectItems(type: number, items: readonly Reply[], version: RespVersion): void {
  out.line(type, items.length)
  for (const item of items) collect(item, version)
}

function collectHead({ shape, count }: PackedStrings, version: RespVersion): void {
  if (version === 2 || shape === 'array') out.line(STAR, count)
  else if (shape === 'set') out.line(SET, count)
  else out.line(MAP, count / 2)
}

function collectDouble(text: string, version: RespVersion): void {
  if (version === 3) out.text(`,${text}\r\n`)
  else collect(text, version)
}

/** Whether the reply is the null array, also if another node has already encoded it. */
export function isNoArray(reply: Reply): boolean {
  if (!(reply instanceof Encoded)) return reply === NO_ARRAY
  return reply.bytes.equals(NO_ARRAY_2) || reply.bytes.equals(NULL_3)
}

export function nullReply(version: RespVersion): Buffer {
  return version === 3 ? NULL_3 : NULL_2
}

const CRLF = Buffer.from('\r\n')
const NO_ARRAY_2 = Buffer.from('*-1\r\n')
const NULL_2 = Buffer.from('$-1\r\n')
const NULL_3 = Buffer.from('_\r\n')

function encodeError(error: ReplyError): Buffer {
  // A line break would end the error and begin another reply.
  const text = error.message.replace(/[\r\n]+$/, '').replace(/[\r\n]/g, ' ')
  return Buffer.from(`-${text}\r\n`)
}

/** The identity function, for results that need no conversion to a reply. */
export function same(reply: Reply): Reply {
  return reply
}
