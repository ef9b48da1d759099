/**
 * Checks DNS queries, and fits answers into a message: RFC 1035, RFC 2308 for negative answers, and
 * RFC 6891 for larger datagrams. `dns-packet` reads and writes the bytes. Pure.
 */
import type { Answer, OptAnswer, Packet, Question } from 'dns-packet'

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
const RESPONSE_FLAG = 0x8000
const OPCODE_MASK = 0x7800
const PLAIN_DATAGRAM_BYTES = 512
/** The largest datagram that HAProxy accepts. It is safe, as loopback does not fragment it. */
const DATAGRAM_BYTES_MAX = 8_192
const STREAM_BYTES_MAX = 65_535

export type Query = {
  readonly id: number
  readonly flags: number
  /** The largest datagram that the client accepts, if it has said so (EDNS). */
  readonly datagramBytes?: number | undefined
} & (
  | { readonly question: Question; readonly fault?: undefined }
  /** The query cannot be answered, and `fault` is the result code. */
  | { readonly question?: Question; readonly fault: number }
)

/** A record of the answer, with the addresses of its target if it is an SRV or NS record. */
export interface AnswerRecord {
  readonly answer: Answer
  readonly additional?: readonly Answer[]
}

/** Records have no `ttl`, so it is sent as 0, and no cache keeps a failed server's address. */
export interface Reply {
  readonly code: number
  /** Iterated lazily, and only as far as the records fit into the message. */
  readonly records?: Iterable<AnswerRecord>
  /** The SOA record of a negative answer. */
  readonly authority?: Answer
}

/** Loads the library at the first query, because most commands serve no DNS. */
function dns(): typeof import('dns-packet') {
  return require('dns-packet') as typeof import('dns-packet')
}

/** @returns undefined if the message gets no answer: it is too short, or is itself an answer. */
export function parseQuery(bytes: Buffer): Query | undefined {
  if (bytes.length < HEADER_BYTES) return undefined
  // The library returns nothing of a malformed message, whose answer needs these two fields too.
  const header = { id: bytes.readUInt16BE(0), flags: bytes.readUInt16BE(2) }
  if (header.flags & RESPONSE_FLAG) return undefined
  if (header.flags & OPCODE_MASK) return { ...header, fault: ResultCode.notImplemented }
  const { questions = [], additionals = [] } = decoded(bytes)
  const [question] = questions
  const [opt, secondOpt] = additionals.filter((each) => each.type === 'OPT')
  if (question === undefined || questions.length > 1 || secondOpt !== undefined) {
    return { ...header, fault: ResultCode.malformed }
  }
  const query = { ...header, datagramBytes: opt?.udpPayloadSize }
  if (!isEchoed(question, bytes)) return { ...query, fault: ResultCode.malformed }
  if (opt && opt.ednsVersion !== 0) return { ...query, question, fault: ResultCode.badVersion }
  if (question.class !== 'IN') return { ...query, question, fault: ResultCode.refused }
  return { ...query, question }
}

/** @returns an empty packet if the message is malformed. */
function decoded(bytes: Buffer): Packet {
  try {
    return dns().decode(bytes)
  } catch {
    return {}
  }
}

/**
 * Whether an answer would repeat the question byte for byte, as resolvers demand. The library keeps
 * the case of letters, but not a dot inside a label, bytes that are not UTF-8, or an unknown class.
 */
function isEchoed(question: Question, query: Buffer): boolean {
  const echo = dns().encode({ questions: [question] })
  return echo.subarray(HEADER_BYTES).equals(query.subarray(HEADER_BYTES, echo.length))
}

/**
 * Writes an answer with as many records as fit. It sets the truncation bit only if none fits: a
 * client needs only some of a service's instances, and many clients cannot ask again over TCP.
 */
export function writeAnswer(
  { id, flags, question, datagramBytes }: Query,
  { code, records = [], authority }: Reply,
  transport: 'udp' | 'tcp',
): Buffer {
  const { AUTHORITATIVE_ANSWER, RECURSION_DESIRED, TRUNCATED_RESPONSE } = dns()
  const questions = question === undefined ? [] : [question]
  const opts = datagramBytes === undefined ? [] : [optRecord(code)]
  const udpBytes = Math.min(Math.max(datagramBytes ?? 0, PLAIN_DATAGRAM_BYTES), DATAGRAM_BYTES_MAX)
  const bytesMax = transport === 'tcp' ? STREAM_BYTES_MAX : udpBytes
  const freeBytes = bytesMax - dns().encodingLength({ questions, additionals: opts })
  const { answers, additionals, isTruncated } = fitting(records, freeBytes)
  // A negative answer is valid without its SOA record, for which long names may leave no space.
  const hasSoa = authority && bytesOf([...answers, ...additionals, authority]) <= freeBytes
  const isAuthoritative = code === ResultCode.ok || code === ResultCode.noSuchName
  return dns().encode({
    type: 'response',
    id,
    flags:
      (flags & (OPCODE_MASK | RECURSION_DESIRED)) |
      (isAuthoritative ? AUTHORITATIVE_ANSWER : 0) |
      (isTruncated ? TRUNCATED_RESPONSE : 0) |
      (code & 15),
    questions,
    answers,
    authorities: hasSoa ? [authority] : [],
    additionals: [...additionals, ...opts],
  })
}

/** Takes answers while they fit. Only the first answer may lose additional records. */
function fitting(records: Iterable<AnswerRecord>, bytesMax: number) {
  const answers: Answer[] = []
  const additionals: Answer[] = []
  const targets = new Set<string | undefined>()
  let leftBytes = bytesMax
  for (const { answer, additional = [] } of records) {
    const target = additional[0]?.name
    const taken = [answer, ...(targets.has(target) ? [] : additional)].filter((record) => {
      leftBytes -= bytesOf([record])
      return leftBytes >= 0
    })
    if (leftBytes < 0 && answers.length > 0) break
    if (taken.length === 0) return { answers, additionals, isTruncated: true }
    answers.push(answer)
    additionals.push(...taken.slice(1))
    targets.add(target)
  }
  return { answers, additionals, isTruncated: false }
}

/** The library compresses no names, so a record has the same size anywhere in a message. */
function bytesOf(answers: Answer[]): number {
  return dns().encodingLength({ answers }) - HEADER_BYTES
}

function optRecord(code: number): OptAnswer {
  return {
    type: 'OPT',
    name: '.',
    udpPayloadSize: DATAGRAM_BYTES_MAX,
    extendedRcode: code >> 4,
    ednsVersion: 0,
    flags: 0,
    flag_do: false,
    options: [],
  }
}
