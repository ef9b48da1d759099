/**
 * Reads the ALPN protocols from a TLS ClientHello (RFC 8446, 4.1.2) before OpenSSL does. Pure.
 *
 * A Node.js server that offers ALPN protocols refuses a client that names only other protocols.
 * Redis clients and proxies may name others, so they are given a server that offers no protocols.
 */

const RECORD_HEAD_BYTES = 5
const RECORD_BYTES_MAX = 16 * 1024
const MAJOR_VERSION = 3
/** The fixed start of a ClientHello: its type and length, the version and the random bytes. */
const FIXED_BYTES = 4 + 2 + 32
const ALPN = 16

/** Whether `bytes` are the start of a TLS record whose rest has yet to arrive. */
export function isPartOfRecord(bytes: Buffer): boolean {
  if (bytes.length > 1 && bytes[1] !== MAJOR_VERSION) return false
  if (bytes.length < RECORD_HEAD_BYTES) return true
  const length = bytes.readUInt16BE(3)
  return length <= RECORD_BYTES_MAX && bytes.length < RECORD_HEAD_BYTES + length
}

/** The ALPN protocols that the first record names. Empty if the record cannot be parsed. */
export function protocolsIn(record: Buffer): string[] {
  let at = RECORD_HEAD_BYTES + FIXED_BYTES
  const readNumber = (width: number): number => {
    at += width
    return record.readUIntBE(at - width, width)
  }
  const readField = (width: number): Buffer => {
    const length = readNumber(width)
    at += length
    return record.subarray(at - length, at)
  }
  try {
    // Skip the session id, the cipher suites and the compression methods.
    for (const width of [1, 2, 1]) readField(width)
    const extensionsEnd = readNumber(2) + at
    while (at < extensionsEnd && readNumber(2) !== ALPN) readField(2)
    if (at >= extensionsEnd) return []
    const namesEnd = readNumber(2) + at
    const names: string[] = []
    for (at += 2; at < namesEnd; ) names.push(readField(1).toString('latin1'))
    return names
  } catch {
    // A length points beyond the record. Leave it to OpenSSL to judge the message.
    return []
  }
}
