/**
 * The parts of DNS's wire format that an authoritative server needs: RFC 1035, RFC 2308 for
 * negative answers, and RFC 6891 for larger datagrams. Pure.
 */

export const RecordType = Object.freeze({
  a: 1,
  ns: 2,
  cname: 5,
  soa: 6,
  aaaa: 28,
  srv: 33,
  opt: 41,
  ixfr: 251,
  axfr: 252,
  any: 255,
})
export const ResultCode = Object.freeze({
  ok: 0,
  malformed: 1,
  serverFailure: 2,
  noSuchName: 3,
  notImplemented: 4,
  refused: 5,
  badVersion: 16,
})

const HEADER_BYTES = 12
const NAME_BYTES_MAX = 255
const CLASS_INTERNET = 1
const OPT_BYTES = 11
const PLAIN_DATAGRAM_BYTES = 512
/** The largest datagram that HAProxy accepts. It is safe, as loopback does not fragment it. */
const DATAGRAM_BYTES_MAX = 8_192
const STREAM_BYTES_MAX = 65_535
/** A compression pointer to the question's name, which begins right after the header. */
const QUESTION_NAME = Buffer.from([0xc0, HEADER_BYTES])
/**
 * The SOA record's times, in seconds. Refresh, retry and expiry have Consul's values. The last is
 * how long a negative answer may be cached. It is 0, so that a new service is found immediately.
 */
const SOA_TIMES = [3_600, 600, 86_400, 0]
/** The label of the zone's name server. */
export const SERVER_LABEL = 'ns'

export interface Query {
  readonly id: number
  readonly flags: number
  /** In lower case. */
  readonly labels: readonly string[]
  readonly type: number
  /** The question as it was sent: some resolvers compare the letter case of the name. */
  readonly question: Buffer
  /** The largest datagram that the client accepts, if it has said so (EDNS). */
  readonly datagramBytes?: number | undefined
  /** Set if the query cannot be answered: the result code to reply with. */
  readonly fault?: number | undefined
}

export interface ResourceRecord {
  /** The record's name, as text or in the wire format. Default: the name of the question. */
  readonly name?: string | Buffer | undefined
  readonly type: number
  readonly data: Buffer
}

/** A record of the answer, with the addresses of its target if it is an SRV or NS record. */
export interface AnswerRecord {
  readonly answer: ResourceRecord
  readonly additional?: readonly ResourceRecord[]
}

export interface Reply {
  readonly code: number
  /** Iterated lazily, and only as far as the records fit into the message. */
  readonly records?: Iterable<AnswerRecord>
  /** The SOA record of a negative answer. */
  readonly authority?: ResourceRecord
}

/** @returns undefined if the message gets no answer: it is too short, or is itself an answer. */
export function parseQuery(bytes: Buffer): Query | undefined {
  if (bytes.length < HEADER_BYTES || bytes[2]! & 0x80) return undefined
  const flags = bytes.readUInt16BE(2)
  const bare = { id: bytes.readUInt16BE(0), flags, labels: [], type: 0, question: Buffer.alloc(0) }
  if (flags & 0x7800) return { ...bare, fault: ResultCode.notImplemented }
  const labels: string[] = []
  let at = HEADER_BYTES
  // The first name has nothing to point to, so a compression pointer here is malformed.
  while (bytes[at]! > 0 && bytes[at]! < 64 && at - HEADER_BYTES < NAME_BYTES_MAX) {
    labels.push(bytes.toString('latin1', at + 1, at + 1 + bytes[at]!).toLowerCase())
    at += 1 + bytes[at]!
  }
  const end = at + 5
  const isWhole = bytes[at] === 0 && end <= bytes.length && at - HEADER_BYTES < NAME_BYTES_MAX
  if (!isWhole || bytes.readUInt16BE(4) !== 1) return { ...bare, fault: ResultCode.malformed }
  const hasOpt =
    bytes.length >= end + OPT_BYTES &&
    bytes[end] === 0 &&
    bytes.readUInt16BE(end + 1) === RecordType.opt
  let fault: number | undefined
  if (bytes.readUInt16BE(at + 3) !== CLASS_INTERNET) fault = ResultCode.refused
  if (hasOpt && bytes[end + 6] !== 0) fault = ResultCode.badVersion
  return {
    ...bare,
    labels,
    type: bytes.readUInt16BE(at + 1),
    question: bytes.subarray(HEADER_BYTES, end),
    datagramBytes: hasOpt ? bytes.readUInt16BE(end + 3) : undefined,
    fault,
  }
}

/**
 * Writes an answer with as many records as fit. It never sets the truncation bit: a client needs
 * only some of a service's instances, and many clients cannot ask again over TCP.
 */
export function writeAnswer(
  query: Query,
  { code, records = [], authority }: Reply,
  transport: 'udp' | 'tcp',
): Buffer {
  const { datagramBytes, question } = query
  const hasOpt = datagramBytes !== undefined
  const udpBytes = Math.min(Math.max(datagramBytes ?? 0, PLAIN_DATAGRAM_BYTES), DATAGRAM_BYTES_MAX)
  let leftBytes = transport === 'tcp' ? STREAM_BYTES_MAX : udpBytes
  leftBytes -= HEADER_BYTES + question.length + (hasOpt ? OPT_BYTES : 0)
  const soa = authority === undefined ? [] : [writeRecord(authority)]
  const { answers, last: additionals } = writeFitting(records, leftBytes - (soa[0]?.length ?? 0))
  if (hasOpt) {
    const opt = uint16s(RecordType.opt, DATAGRAM_BYTES_MAX, (code >> 4) << 8, 0, 0)
    additionals.push(Buffer.concat([Buffer.alloc(1), opt]))
  }
  const isAuthoritative = code === ResultCode.ok || code === ResultCode.noSuchName
  const flags = 0x8000 | (query.flags & 0x7900) | (isAuthoritative ? 0x0400 : 0) | (code & 15)
  const header = uint16s(
    query.id,
    flags,
    question.length > 0 ? 1 : 0,
    answers.length,
    soa.length,
    additionals.length,
  )
  return Buffer.concat([header, question, ...answers, ...soa, ...additionals])
}

/** Encodes answers while they fit. Only the first answer may lose additional records. */
function writeFitting(records: Iterable<AnswerRecord>, bytesMax: number) {
  const answers: Buffer[] = []
  const additionals: Buffer[] = []
  const targets = new Set<ResourceRecord['name']>()
  let leftBytes = bytesMax
  for (const { answer, additional = [] } of records) {
    const target = additional[0]?.name
    const parts = [answer, ...(targets.has(target) ? [] : additional)].map(writeRecord)
    const fitting = parts.filter(({ length }) => {
      leftBytes -= length
      return leftBytes >= 0
    })
    if (leftBytes < 0 && answers.length > 0) break
    answers.push(...fitting.slice(0, 1))
    additionals.push(...fitting.slice(1))
    targets.add(target)
  }
  return { answers, last: additionals }
}

/** Encodes the data of an SRV record. The priority is 1 for all instances of a service. */
export function srvData(weight: number, port: number, target: string): Buffer {
  return Buffer.concat([uint16s(1, weight, port), writeName(target)])
}

/**
 * The SOA record of `domain`. The question's name must end in `domain`: the record's names are
 * pointers into that name, so that the record fits into a datagram however long the domain is.
 */
export function soaRecord({ question }: Query, domain: string, serial: number): ResourceRecord {
  const nameEnd = HEADER_BYTES + question.length - 4
  const name = uint16s(0xc000 | (nameEnd - writeName(domain).length))
  const below = (label: string) => [writeName(label).subarray(0, -1), name]
  const numbers = uint16s(...[serial, ...SOA_TIMES].flatMap((each) => [each >>> 16, each & 0xffff]))
  const data = Buffer.concat([...below(SERVER_LABEL), ...below('hostmaster'), numbers])
  return { name, type: RecordType.soa, data }
}

export function uint16s(...values: number[]): Buffer {
  return Buffer.from(values.flatMap((value) => [value >> 8, value & 255]))
}

/** Encodes a record with a time to live of 0, so that no cache keeps a failed server's address. */
function writeRecord({ name = QUESTION_NAME, type, data }: ResourceRecord): Buffer {
  const owner = typeof name === 'string' ? writeName(name) : name
  return Buffer.concat([owner, uint16s(type, CLASS_INTERNET, 0, 0, data.length), data])
}

export function writeName(name: string): Buffer {
  const labels = name.split('.').map((label) => String.fromCharCode(label.length) + label)
  return Buffer.from(`${labels.join('')}\0`, 'latin1')
}
