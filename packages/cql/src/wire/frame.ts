import { CqlError, CqlErrorCode, invalid } from '../common/errors'

/** A header has the version (1 byte), flags (1), stream (2), opcode (1) and body's size (4). */
export const HEADER_BYTES = 9
/** This bit of the version's byte is set in responses. */
export const RESPONSE_BIT = 0x80
/** The protocol's own limit on a body. */
export const RESPONSE_BODY_BYTES_MAX = 256 * 1024 * 1024
export const EVENT_STREAM = -1

export type CqlVersion = 3 | 4 | 5

export const CqlOpcode = Object.freeze({
  error: 0x00,
  startup: 0x01,
  ready: 0x02,
  authenticate: 0x03,
  options: 0x05,
  supported: 0x06,
  query: 0x07,
  result: 0x08,
  prepare: 0x09,
  execute: 0x0a,
  register: 0x0b,
  event: 0x0c,
  batch: 0x0d,
  authChallenge: 0x0e,
  authResponse: 0x0f,
  authSuccess: 0x10,
})

export const FrameFlag = Object.freeze({ compressed: 1, tracing: 2, payload: 4, warnings: 8 })

export const QueryFlag = Object.freeze({
  values: 0x01,
  skipsMetadata: 0x02,
  pageSize: 0x04,
  pagingState: 0x08,
  serialLevel: 0x10,
  timestamp: 0x20,
  names: 0x40,
  keyspace: 0x80,
  nowSeconds: 0x100,
})

export const PrepareFlag = Object.freeze({ keyspace: 1 })

export const ResultKind = Object.freeze({
  void: 1,
  rows: 2,
  keyspace: 3,
  prepared: 4,
  schemaChange: 5,
})

export const MetadataFlag = Object.freeze({ oneTable: 1, morePages: 2, noMetadata: 4, changed: 8 })

/** By their numbers in a BATCH frame. */
export const BATCH_TYPES = ['logged', 'unlogged', 'counter'] as const

/** The sizes that stand for a null, and from version 4 on for a value that is not set. */
export const NULL_SIZE = -1
export const UNSET_SIZE = -2

export interface CqlFrame {
  readonly version: CqlVersion
  readonly flags: number
  readonly stream: number
  readonly opcode: number
  /** A copy that belongs to the receiver. Decoded values are views of it. */
  readonly body: Buffer
}

/** The peer has broken the protocol. */
export function protocolError(message: string): CqlError {
  return new CqlError(CqlErrorCode.protocol, message)
}

/** Most drivers step down when they find the beginning of this text. gocql 2.0 reads its end. */
export function versionError(version: number, greatest: CqlVersion, when = ''): CqlError {
  return protocolError(
    `Invalid or unsupported protocol version (${version}); ` +
      `${when}the lowest supported version is 3 and the greatest is ${greatest}`,
  )
}

export function tooBigError(bodyBytes: number, bodyBytesMax: number): CqlError {
  return invalid(
    `Request is too big: length ${bodyBytes + HEADER_BYTES} exceeds maximum allowed ` +
      `length ${bodyBytesMax + HEADER_BYTES}.`,
  )
}
