import { protocolError } from '../dispatch/answers'

/** A Redis reply. Statuses and integers are kept as bytes too, so that no digit is lost. */
export type Reply = Buffer | undefined | readonly Reply[]

/** Parses a whole reply in RESP 2. @throws CassioError CASSIO_PROTOCOL. */
export function parseReply(bytes: Buffer): Reply {
  let at = 0
  const next = (isNested: boolean): Reply => {
    const type = String.fromCharCode(bytes[at] ?? 0)
    const end = bytes.indexOf('\r\n', at)
    if (end < 0) throw malformed()
    const line = bytes.subarray(at + 1, end)
    at = end + 2
    if (type === ':' || type === '+') return line
    const length = Number(line.toString('latin1'))
    if (length === -1) return undefined
    if (!Number.isInteger(length) || length < 0 || length > bytes.length - at) throw malformed()
    if (type === '*' && !isNested) return Array.from({ length }, () => next(true))
    if (type !== '$') throw malformed()
    at += length + 2
    return bytes.subarray(at - length - 2, at - 2)
  }
  if (!Buffer.isBuffer(bytes)) throw malformed()
  const reply = next(false)
  if (at !== bytes.length) throw malformed()
  return reply
}

/** Parses an integer or a score. */
export function numberOf(reply: Reply): number {
  return Number(String(reply).replace('inf', 'Infinity'))
}

export function optionalNumberOf(reply: Reply): number | undefined {
  return reply === undefined ? undefined : numberOf(reply)
}

function malformed(): Error {
  return protocolError('the reply of a command on a collection is malformed')
}
