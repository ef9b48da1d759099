import { recognizeCopies } from './recognize-copies'

/**
 * Every error code, with what it means and what to do. Codes are stable; messages may improve. A
 * test checks that `docs/reference/errors.md` describes the same codes.
 */
export const ERROR_CODES = Object.freeze({
  CASSIO_UNAVAILABLE: 'Start the nodes named. A read or write can also use a lower level.',
  CASSIO_TIMEOUT: 'Too few replicas answered in time; see which are down or busy, or wait longer.',
  CASSIO_FAILED: 'Replicas refused the request; the causes say why.',
  CASSIO_OVERLOADED: 'The node had too much work and did nothing; try again after a pause.',
  CASSIO_INVALID: 'The request cannot be carried out as written; correct it.',
  CASSIO_KEY_TOO_LARGE: 'Keys are 1 to 65,535 bytes; use a shorter key.',
  CASSIO_VALUE_TOO_LARGE: 'The value is larger than allowed; split it, or raise --value-bytes-max.',
  CASSIO_NO_KEYSPACE: 'The keyspace does not exist, or was dropped; `cassio keyspaces` lists them.',
  CASSIO_QUOTA: 'The keyspace is larger than its quota; delete keys, or raise it with --quota.',
  CASSIO_STAMP_AHEAD: 'The stamp is too far in the future; set the clocks right, or omit it.',
  CASSIO_STAMP_OLD:
    'The stamp is too old: the replicas were already compared. Use a newer one, or omit it.',
  CASSIO_STALE_MAP: 'The sender has another epoch of the cluster map; fetch it, then try again.',
  CASSIO_FENCED:
    'A later holder of the lock has written the key; take the lock again, and read the key again.',
  CASSIO_UNAUTHORIZED:
    'Both sides need the same shared secret, or none: --secret-file, CASSIO_SECRET.',
  CASSIO_FORBIDDEN:
    'The user or token lacks this permission; `cassio users` lists grants, `cassio grant` adds one.',
  CASSIO_TLS_REQUIRED: 'The node accepts only encrypted connections; connect with TLS.',
  CASSIO_PROTOCOL:
    'The peer speaks another protocol or sent damaged bytes; check port and version.',
  CASSIO_CONNECTION: 'No node could be reached; check the addresses and that the nodes run.',
  CASSIO_CLOSED: 'The client or node has been closed; make a new one.',
  CASSIO_ABORTED: 'The caller ended the request, for example by Ctrl-C; repeat it if you need it.',
  CASSIO_CONFIG: 'An option is wrong; the message names each one and what is allowed.',
  CASSIO_ADDRESS_IN_USE: 'The port is taken; stop its owner or choose another port.',
  CASSIO_FOUNDING_MISMATCH:
    'The settings differ from those that this data was founded with; use the original ones.',
  CASSIO_IDENTITY: 'This node is not the one the cluster knows here; use its own data directory.',
  CASSIO_REFUSED:
    'The members cannot be changed like this; the message says why, and what to do instead.',
  CASSIO_LOCKED: 'Another process uses the data directory; stop it or choose another directory.',
  CASSIO_DISK_FULL:
    'Free some space on the disk. Deleting keys also helps, while a little space is left.',
  CASSIO_CORRUPT: 'Stored bytes are damaged. Keep the files, and see what cassio status advises.',
  CASSIO_STORAGE: 'A disk operation failed; the node stops, as it cannot know what was stored.',
  CASSIO_BUCKET_UNAVAILABLE: 'The bucket is down or too slow; check its server, and try again.',
  CASSIO_BUCKET_REFUSED: 'The bucket refuses requests; check address, credentials and permissions.',
  CASSIO_INTERNAL: 'This is a bug; please report it with the log.',
} as const)

/** The stable name of a kind of failure, such as 'CASSIO_TIMEOUT'. */
export type ErrorCode = keyof typeof ERROR_CODES

export function isErrorCode(text: unknown): text is ErrorCode {
  return typeof text === 'string' && Object.hasOwn(ERROR_CODES, text)
}

/** Classifies each code by what it means for a retry. The predicates below read this table. */
const ERROR_KINDS = {
  // No answer came. The request may have been carried out, or may still be.
  CASSIO_CONNECTION: 'silent',
  CASSIO_TIMEOUT: 'silent',
  // A node is stopping, or the client was closed. Requests in progress get no answer.
  CASSIO_CLOSED: 'stopping',
  // The node cannot take the request now, but probably can in a moment.
  CASSIO_OVERLOADED: 'busy',
  CASSIO_STALE_MAP: 'busy',
  // Too few replicas took part. The missing ones may come back, or another node may reach them.
  CASSIO_UNAVAILABLE: 'replicas',
  CASSIO_FAILED: 'replicas',
  // Only an attempt with a new stamp can succeed.
  CASSIO_STAMP_AHEAD: 'stamp',
  CASSIO_STAMP_OLD: 'stamp',
  // Compaction or an operator may free space.
  CASSIO_DISK_FULL: 'space',
  // The caller must correct the request, its login or an option.
  CASSIO_INVALID: 'request',
  CASSIO_KEY_TOO_LARGE: 'request',
  CASSIO_VALUE_TOO_LARGE: 'request',
  CASSIO_UNAUTHORIZED: 'access',
  CASSIO_FORBIDDEN: 'access',
  CASSIO_CONFIG: 'settings',
  CASSIO_NO_KEYSPACE: 'settings',
  CASSIO_ADDRESS_IN_USE: 'settings',
  CASSIO_BUCKET_REFUSED: 'settings',
  // The two sides of a connection do not fit together. Other nodes may be set up correctly.
  CASSIO_TLS_REQUIRED: 'peer',
  CASSIO_IDENTITY: 'peer',
  CASSIO_FOUNDING_MISMATCH: 'peer',
  // The cluster's present state forbids the request ('state'), or the caller has aborted it.
  CASSIO_REFUSED: 'state',
  CASSIO_FENCED: 'state',
  CASSIO_LOCKED: 'state',
  CASSIO_QUOTA: 'state',
  CASSIO_ABORTED: 'aborted',
  // A disk or a bucket has failed. Another replica may still have the data.
  CASSIO_CORRUPT: 'storage',
  CASSIO_STORAGE: 'storage',
  CASSIO_BUCKET_UNAVAILABLE: 'storage',
  // A program has misbehaved, so nothing is known about the request.
  CASSIO_PROTOCOL: 'bug',
  CASSIO_INTERNAL: 'bug',
} as const

/** This type does not compile if a code is missing from `ERROR_KINDS`. */
export type ErrorKind = (typeof ERROR_KINDS)[ErrorCode]

/** Whether a code is of one of these kinds. False for any code that is not a Cassiopeia code. */
export function isOfKind(code: unknown, ...kinds: readonly ErrorKind[]): boolean {
  return isErrorCode(code) && kinds.includes(ERROR_KINDS[code])
}

/** Whether the call has ended without an answer from the node. */
export function isUnanswered(code: unknown): boolean {
  return isOfKind(code, 'silent', 'stopping')
}

/** Whether a retry at the same node or replica may succeed soon. */
export function isMomentary(code: unknown): boolean {
  return isOfKind(code, 'silent', 'stopping', 'busy')
}

/** Whether the failure is temporary: the same request may succeed soon without any correction. */
export function mayPass(code: unknown): boolean {
  return isOfKind(code, 'silent', 'stopping', 'busy', 'replicas')
}

/** Whether every attempt will fail until the request, a grant or an option is corrected. */
export function isMistake(code: unknown): boolean {
  return isOfKind(code, 'request', 'access', 'settings')
}

/** Whether the request itself was refused, so that any other node would refuse it too. */
export function isRejected(code: unknown): boolean {
  return isMistake(code) || isOfKind(code, 'state')
}

/** Whether a node will refuse every further connection, until an operator does something. */
export function refusesConnection(code: unknown): boolean {
  return isOfKind(code, 'access', 'peer')
}

/** One node's error in a failed request. */
export interface NodeCause {
  /** The node's address, or its id if the address is unknown. */
  readonly node: string
  /** The kind of failure at that node. */
  readonly code: ErrorCode
  /** The node's error message. */
  readonly message: string
}

/** A constraint of a table that an SQL statement has violated. */
export interface SqlConstraint {
  /** The kind of constraint. 'type' means a value that the column cannot hold. */
  readonly kind: 'primary-key' | 'unique' | 'not-null' | 'check' | 'type'
  /** The table's name. */
  readonly table: string
  /** The columns of the constraint, or those that its expression uses. */
  readonly columns: readonly string[]
  /** The name of a CHECK that has one, or of a unique index on an expression. */
  readonly name?: string
}

/** The fields of an error besides its code and message. All of them are sent over the wire. */
export interface ErrorDetails {
  /**
   * 'none': no replica has applied the write, and none will. 'unknown': some may have; `stamp`
   * allows repeating exactly that write. Reads always have 'none'.
   */
  readonly applied?: 'none' | 'unknown'
  /** Set if a retry cannot succeed, even though this code usually means a temporary failure. */
  readonly isFinal?: boolean
  /** How many replicas answered. */
  readonly received?: number
  /** How many answers the consistency level requires. */
  readonly required?: number
  /** The write's stamp, if it got one. */
  readonly stamp?: string
  /** Identifies an atomic operation that may have taken effect. Pass it to `client.outcome`. */
  readonly operation?: string
  /** The errors of the individual nodes. */
  readonly causes?: readonly NodeCause[]
  /** The constraint that an SQL statement has violated. */
  readonly constraint?: SqlConstraint
  /** Set if an SQL write is too large: roughly how many of its rows would fit into one write. */
  readonly rowsMax?: number
  /** Which of the user's limits was reached. */
  readonly userLimit?: 'connections' | 'requestsPerSecond'
  /** Advice that replaces the general advice for the code. */
  readonly advice?: string
}

/**
 * A failure that the caller can act on. Match its `code`, never its text. Wrong arguments throw a
 * TypeError or RangeError instead.
 */
export class CassioError extends Error {
  /** Always 'CassioError'. */
  override readonly name = 'CassioError'
  /**
   * 'none': the call had no effect, and will have none. 'unknown': some replica may have applied
   * the write. Reads always have 'none'.
   */
  readonly applied: 'none' | 'unknown'
  /** Whether a retry cannot succeed, even if this code usually means a temporary failure. */
  readonly isFinal: boolean
  /** How many replicas answered, if the node has reported it. */
  readonly received: number | undefined
  /** How many answers the consistency level requires, if the node has reported it. */
  readonly required: number | undefined
  /** The write's stamp, if it got one. Pass it as `timestamp` to repeat exactly that write. */
  readonly stamp: string | undefined
  /** Set when an atomic operation may have taken effect: pass it to `client.outcome`. */
  readonly operation: string | undefined
  /** The errors of the individual nodes. */
  readonly causes: readonly NodeCause[]
  /** Set when an SQL statement has violated a constraint. The code is CASSIO_INVALID. */
  declare readonly constraint?: SqlConstraint
  /** Set when an SQL write is too large: roughly how many of its rows would fit into one write. */
  declare readonly rowsMax?: number
  /** Set when a user's limit is the cause of CASSIO_OVERLOADED. */
  declare readonly userLimit?: 'connections' | 'requestsPerSecond'
  /** Advice on how to fix the error. */
  readonly advice: string

  /** Makes an error. Without `details.advice` it has the advice of its code. */
  constructor(
    /** The kind of failure. */
    readonly code: ErrorCode,
    message: string,
    details: ErrorDetails = {},
    options?: { cause?: unknown },
  ) {
    super(message, options)
    this.applied = details.applied ?? 'none'
    this.isFinal = details.isFinal ?? false
    this.received = details.received
    this.required = details.required
    this.stamp = details.stamp
    this.operation = details.operation
    this.causes = details.causes ?? []
    if (details.userLimit !== undefined) this.userLimit = details.userLimit
    this.advice = details.advice ?? ERROR_CODES[code]
    if (details.constraint !== undefined) this.constraint = details.constraint
    if (details.rowsMax !== undefined) this.rowsMax = details.rowsMax
  }
}

recognizeCopies(CassioError, 'CassioError')

/** The error for wrong input. @param advice What to do, unless the message says so. */
export function invalid(message: string, advice?: string): CassioError {
  return new CassioError('CASSIO_INVALID', message, advice === undefined ? {} : { advice })
}

/** Whether the leader of the voters refuses an edit for good, as its `sinceEpoch` is too old. */
export function isStaleEdit(error: unknown): boolean {
  return error instanceof CassioError && error.code === 'CASSIO_STALE_MAP' && error.isFinal
}

/**
 * Whether a client's retry of the request may succeed. If `applied` is 'unknown', only an
 * idempotent request may be retried.
 */
export function isTransient(error: unknown): boolean {
  if (!(error instanceof CassioError)) return false
  // `applied` is 'unknown' if a node was stopping, and 'none' if the client itself was closed.
  if (error.code === 'CASSIO_CLOSED') return error.applied === 'unknown'
  if (isStaleEdit(error)) return false
  return mayPass(error.code) || isOfKind(error.code, 'space')
}

/**
 * Whether a node may have carried out a call that has failed. `applied` is not enough to tell:
 * errors from the transport always say 'none', as it does not know which calls change something.
 */
export function mayHaveApplied({ code, applied }: CassioError): boolean {
  return applied !== 'none' || isUnanswered(code) || isOfKind(code, 'bug')
}

/**
 * Returns the error with `applied: 'unknown'`, as a copy if needed. Other errors stay as they are.
 * @param changes Other fields to replace.
 */
export function asUnknown<Thrown>(
  error: Thrown,
  changes?: Partial<WireError>,
): Thrown | CassioError {
  if (!(error instanceof CassioError)) return error
  if (error.applied === 'unknown' && changes === undefined) return error
  const { code, message, ...details } = { ...errorToWire(error), ...changes }
  const cause = error.cause ?? error
  return new CassioError(code, message, { ...details, applied: 'unknown' }, { cause })
}

/**
 * Returns the error to report when a retry has failed, and an earlier attempt may have taken
 * effect. A node looks for the earlier attempt before it checks the request or the key's state, so
 * errors from those checks are kept. Others, such as a failed login or a missing keyspace, say
 * nothing about the earlier attempt, so they get `applied: 'unknown'`.
 */
export function errorOfRepeat<Thrown>(error: Thrown): Thrown | CassioError {
  if (!(error instanceof CassioError)) return error
  return isOfKind(error.code, 'request', 'state', 'aborted') ? error : asUnknown(error)
}

/** The error as plain data, for the wire and for `--json`. */
export interface WireError extends ErrorDetails {
  readonly code: ErrorCode
  readonly message: string
}

export function errorToWire(error: CassioError): WireError {
  const { code, message, applied, received, required, stamp, operation, causes, advice } = error
  return {
    code,
    message,
    applied,
    ...(error.isFinal ? { isFinal: true } : {}),
    ...(received === undefined ? {} : { received }),
    ...(required === undefined ? {} : { required }),
    ...(stamp === undefined ? {} : { stamp }),
    ...(operation === undefined ? {} : { operation }),
    ...(causes.length === 0 ? {} : { causes }),
    ...(error.constraint === undefined ? {} : { constraint: error.constraint }),
    ...(error.rowsMax === undefined ? {} : { rowsMax: error.rowsMax }),
    ...(error.userLimit === undefined ? {} : { userLimit: error.userLimit }),
    // The default advice is not sent: the receiver looks it up by the code.
    ...(advice === ERROR_CODES[code] ? {} : { advice }),
  }
}

/** Reads an error from another process. A malformed error becomes CASSIO_PROTOCOL. */
export function errorFromWire(wire: unknown): CassioError {
  const error = (wire ?? {}) as Partial<WireError>
  if (!isErrorCode(error.code) || typeof error.message !== 'string') {
    return new CassioError('CASSIO_PROTOCOL', 'the node sent an error that cannot be read')
  }
  const causes = Array.isArray(error.causes) ? error.causes : []
  return new CassioError(error.code, error.message, {
    applied: error.applied === 'unknown' ? 'unknown' : 'none',
    isFinal: error.isFinal === true,
    ...(typeof error.received === 'number' ? { received: error.received } : {}),
    ...(typeof error.required === 'number' ? { required: error.required } : {}),
    ...(typeof error.stamp === 'string' ? { stamp: error.stamp } : {}),
    ...(typeof error.operation === 'string' ? { operation: error.operation } : {}),
    ...(typeof error.userLimit === 'string' ? { userLimit: error.userLimit } : {}),
    ...(typeof error.advice === 'string' ? { advice: error.advice } : {}),
    ...(isConstraint(error.constraint) ? { constraint: error.constraint } : {}),
    ...(typeof error.rowsMax === 'number' ? { rowsMax: error.rowsMax } : {}),
    causes: causes.filter(isCause),
  })
}

function isConstraint(given: SqlConstraint | undefined): given is SqlConstraint {
  if (!Array.isArray(given?.columns)) return false
  return [given.kind, given.table, ...given.columns].every((text) => typeof text === 'string')
}

function isCause(cause: Partial<NodeCause> | null): boolean {
  const texts = [cause?.node, cause?.message]
  return isErrorCode(cause?.code) && texts.every((text) => typeof text === 'string')
}
