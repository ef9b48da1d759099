import { CqlError, CqlErrorCode, CqlLevel, type WriteType } from '@cassiopeia/cql'
import {
  CassioError,
  type ErrorCode,
  isErrorCode,
  isOfKind,
  mayHaveApplied,
} from '@cassiopeia/protocol'

/** What the error of a statement reports about it. */
export interface FailedRequest {
  readonly level: CqlLevel
  readonly serialLevel: CqlLevel
  /** Undefined unless the statement has begun to change something. */
  readonly writeType: WriteType | undefined
  /** How many replicas the level can count, if that is known. */
  readonly replicas?: number | undefined
}

/** A request that has failed before it could change anything. */
export const NOT_BEGUN: FailedRequest = Object.freeze({
  level: CqlLevel.ONE,
  serialLevel: CqlLevel.SERIAL,
  writeType: undefined,
})

/** The usual advice is for a client that reaches no node, but this driver has reached one. */
const LOST_PEER_ADVICE = 'The coordinator has lost that node. A write may still have been applied.'

/**
 * Converts any error to the one that a driver receives.
 *
 * Drivers repeat every statement at another node after UNAVAILABLE, and some after OVERLOADED and
 * SERVER_ERROR, even the change of a counter. So a write that may have been applied always fails
 * with WRITE_TIMEOUT, whatever the cause is. The message names the cause.
 */
export function clientErrorOf(thrown: unknown, request: FailedRequest): CqlError {
  if (thrown instanceof CqlError) return thrown
  const error =
    thrown instanceof CassioError ? thrown : new CassioError('CASSIO_INTERNAL', String(thrown))
  const { code } = error
  const { level, serialLevel, writeType } = request
  // A driver shows only the text, so the text names why the replicas have failed.
  const causes = [...new Set(error.causes.map((cause) => cause.code))].join(', ')
  const advice = code === 'CASSIO_CONNECTION' ? LOST_PEER_ADVICE : error.advice
  const message = `${code}: ${error.message}${causes && ` (${causes})`}. ${advice}`
  const required = error.required ?? 1
  // Drivers repeat a read at the same node if enough replicas have answered.
  const received = Math.max(0, Math.min(error.received ?? 0, required - 1))
  const counts = { consistency: level, required, received }
  if (writeType !== undefined && mayHaveApplied(error)) {
    const consistency = writeType === 'CAS' ? serialLevel : level
    return new CqlError(CqlErrorCode.writeTimeout, message, { ...counts, consistency, writeType })
  }
  if (code === 'CASSIO_TIMEOUT') {
    return new CqlError(CqlErrorCode.readTimeout, message, { ...counts, isDataPresent: false })
  }
  if (isOfKind(code, 'silent', 'replicas', 'stamp', 'storage')) {
    const { length: down } = error.causes
    const alive = Math.min((request.replicas ?? 0) - down, required - 1)
    const details = { ...counts, received: Math.max(received, alive) }
    return new CqlError(CqlErrorCode.unavailable, message, details)
  }
  if (isOfKind(code, 'busy', 'stopping', 'space', 'aborted')) {
    return new CqlError(CqlErrorCode.overloaded, message)
  }
  if (isOfKind(code, 'access')) return new CqlError(CqlErrorCode.unauthorized, message)
  if (code === 'CASSIO_CONFIG') return new CqlError(CqlErrorCode.config, message)
  const isRefused = isOfKind(code, 'request', 'settings', 'state', 'peer')
  return new CqlError(isRefused ? CqlErrorCode.invalid : CqlErrorCode.server, message)
}

/** Any other error of CQL is a mistake in the statement. */
const OWN_CODES: Readonly<Partial<Record<CqlErrorCode, ErrorCode>>> = Object.freeze({
  [CqlErrorCode.server]: 'CASSIO_INTERNAL',
  [CqlErrorCode.unavailable]: 'CASSIO_UNAVAILABLE',
  [CqlErrorCode.overloaded]: 'CASSIO_OVERLOADED',
  [CqlErrorCode.truncate]: 'CASSIO_TIMEOUT',
  [CqlErrorCode.readTimeout]: 'CASSIO_TIMEOUT',
  [CqlErrorCode.writeTimeout]: 'CASSIO_TIMEOUT',
  [CqlErrorCode.unauthorized]: 'CASSIO_FORBIDDEN',
})

/** Converts any error of a statement to the one that the SDK and HTTP report. */
export function ownErrorOf(thrown: unknown): CassioError {
  if (thrown instanceof CassioError) return thrown
  if (!(thrown instanceof CqlError)) return new CassioError('CASSIO_INTERNAL', String(thrown))
  const [, named, rest] = /^(\w+): (.*)/s.exec(thrown.message) ?? []
  const isInDoubt =
    thrown.code === CqlErrorCode.writeTimeout || thrown.code === CqlErrorCode.truncate
  const details = { ...thrown.details, applied: isInDoubt ? 'unknown' : 'none' } as const
  if (isErrorCode(named)) return new CassioError(named, rest!, details)
  return new CassioError(OWN_CODES[thrown.code] ?? 'CASSIO_INVALID', thrown.message, details)
}

/** Explains the timeout of a `SELECT` that has made progress until its time was over. */
export function longReadError(error: unknown): unknown {
  if (!(error instanceof CassioError) || error.code !== 'CASSIO_TIMEOUT') return error
  const message = 'the SELECT has passed too many rows to finish a page in time'
  const advice = 'Restrict more of the primary key or the tokens, or raise --resp-timeout-ms.'
  return new CassioError(error.code, message, { advice, causes: error.causes })
}

export function protocolError(message: string): CqlError {
  return new CqlError(CqlErrorCode.protocol, message)
}

/** The error for a request that has had no effect, and that a driver may send to another node. */
export function overloaded({ code, message }: CassioError): CqlError {
  return new CqlError(CqlErrorCode.overloaded, `${code}: ${message}`)
}

/** The error for a statement that a stopping node does not begin. */
export function stoppingError(): CqlError {
  const details = { consistency: CqlLevel.ONE, required: 1, received: 0 }
  return new CqlError(CqlErrorCode.unavailable, 'CASSIO_CLOSED: the node is stopping', details)
}

/** The error for a connection that the node does not serve. Drivers show its text. */
export function connectionErrorOf(error: CassioError): CqlError {
  if (isOfKind(error.code, 'busy', 'stopping')) return overloaded(error)
  return protocolError(`${error.code}: ${error.message}`)
}
