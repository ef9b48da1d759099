import { CassioError, type ErrorCode, errorToWire } from '@cassiopeia/protocol'

const STATUSES: Readonly<Record<ErrorCode, number>> = Object.freeze({
  CASSIO_UNAVAILABLE: 503,
  CASSIO_TIMEOUT: 504,
  CASSIO_FAILED: 502,
  CASSIO_OVERLOADED: 503,
  CASSIO_INVALID: 400,
  CASSIO_KEY_TOO_LARGE: 400,
  CASSIO_VALUE_TOO_LARGE: 413,
  CASSIO_STAMP_AHEAD: 503,
  CASSIO_STAMP_OLD: 409,
  CASSIO_STALE_MAP: 503,
  CASSIO_FENCED: 409,
  CASSIO_UNAUTHORIZED: 401,
  CASSIO_FORBIDDEN: 403,
  CASSIO_TLS_REQUIRED: 403,
  CASSIO_PROTOCOL: 502,
  CASSIO_CONNECTION: 503,
  CASSIO_CLOSED: 503,
  CASSIO_ABORTED: 409,
  CASSIO_CONFIG: 400,
  CASSIO_ADDRESS_IN_USE: 500,
  CASSIO_FOUNDING_MISMATCH: 409,
  CASSIO_IDENTITY: 409,
  CASSIO_REFUSED: 409,
  CASSIO_LOCKED: 409,
  CASSIO_NO_KEYSPACE: 400,
  CASSIO_QUOTA: 507,
  CASSIO_DISK_FULL: 507,
  CASSIO_CORRUPT: 500,
  CASSIO_STORAGE: 500,
  CASSIO_BUCKET_UNAVAILABLE: 503,
  CASSIO_BUCKET_REFUSED: 502,
  CASSIO_INTERNAL: 500,
})

const TITLES: Readonly<Record<number, string>> = Object.freeze({
  400: 'Bad Request',
  401: 'Unauthorized',
  403: 'Forbidden',
  404: 'Not Found',
  405: 'Method Not Allowed',
  408: 'Request Timeout',
  409: 'Conflict',
  411: 'Length Required',
  412: 'Precondition Failed',
  413: 'Content Too Large',
  415: 'Unsupported Media Type',
  416: 'Range Not Satisfiable',
  417: 'Expectation Failed',
  421: 'Misdirected Request',
  429: 'Too Many Requests',
  431: 'Request Header Fields Too Large',
  500: 'Internal Server Error',
  501: 'Not Implemented',
  502: 'Bad Gateway',
  503: 'Service Unavailable',
  504: 'Gateway Timeout',
  507: 'Insufficient Storage',
})

export const PROBLEM_TYPE = 'application/problem+json'

export type Headers = Readonly<Record<string, string | number | readonly string[]>>

/** An error that is sent to the client as a problem document (RFC 9457). */
export class HttpProblem extends Error {
  constructor(
    readonly status: number,
    message: string,
    readonly headers: Headers = {},
    /** Additional fields of the problem document. */
    readonly details: Readonly<Record<string, unknown>> = {},
  ) {
    super(message)
  }

  get title(): string {
    return TITLES[this.status] ?? 'Error'
  }
}

/** The error for a request without TLS, if TLS is required. */
export function tlsRequired(): HttpProblem {
  const advice = 'Use https. curl needs --cacert ca.crt, and cassio cert ca prints that file.'
  const details = { code: 'CASSIO_TLS_REQUIRED', advice }
  return new HttpProblem(403, 'this node accepts only connections with TLS', {}, details)
}

export function problemOf(error: unknown): HttpProblem {
  if (error instanceof HttpProblem) return error
  if (error instanceof CassioError) {
    const { message, code, ...details } = errorToWire(error)
    const { advice } = error
    // A user's limit gets 429, because a load balancer would treat 503 as a fault of the node.
    const status = error.userLimit === undefined ? STATUSES[code] : 429
    const headers: Headers =
      // Invite a retry only if the request was certainly not applied.
      code === 'CASSIO_OVERLOADED' && error.applied === 'none'
        ? { 'Retry-After': 1 }
        : status === 401
          ? { 'WWW-Authenticate': 'Bearer' }
          : {}
    return new HttpProblem(status, message, headers, { code, ...details, advice })
  }
  return new HttpProblem(500, String(error), {}, { code: 'CASSIO_INTERNAL' })
}

/**
 * The body of an answer that reports a problem.
 * @see RFC 9457
 */
export function problemDocument({ status, title, message, details }: HttpProblem): object {
  const { code } = details
  return {
    type: code === undefined ? 'about:blank' : `urn:cassiopeia:error:${code}`,
    title,
    status,
    detail: message,
    ...details,
  }
}
