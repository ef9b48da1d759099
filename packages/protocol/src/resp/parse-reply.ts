import { CassioError } from '../common/errors'

/** A Redis reply. Statuses and integers are kept as bytes too, so that no digit is lost. */
export type ParsedReply = Buffer | undefined | readonly ParsedReply[]

/**
 * Parses a whole reply in RESP 2, without nested arrays. The result shares its bytes.
 * @throws CassioError CASSIO_PROTOCOL.
 */
export function parseReply(bytes: Buffer): ParsedReply {
  let at = 0
  const next = (depth: number): ParsedReply => {
    const type = String.fromCharCode(bytes[at] ?? 0)
    const end = bytes.indexOf('\r\n', at)
    if (end < 0) throw malformed()
    const line = bytes.subarray(at + 1, end)
    at = end + 2
    if (type === ':' || type === '+') return line
    const length = Number(line.toString('latin1'))
    if (length === -1) return undefined
    if (!Number.isInteger(length) || length < 0 || length > bytes.length - at) throw malformed()
    if (type === '*' && depth === 0) return Array.from({ length }, () => next(depth + 1))
    if (type !== '$') throw malformed()
    at += length + 2
    return bytes.subarray(at - length - 2, at - 2)
  }
  if (!Buffer.isBuffer(bytes)) throw malformed()
  const reply = next(0)
  if (at !== bytes.length) throw malformed()
  return reply
}

function malformed(): Error {
  return new CassioError('CASSIO_PROTOCOL', 'the reply of a command on a collection is malformed')
}
