/** Where a node sends its spans: see docs/operating/traces.md. */
export interface TraceOptions {
  /** The whole address of an OTLP/HTTP receiver, such as `http://localhost:4318/v1/traces`. */
  readonly endpoint: string
  /** Headers of each request to the endpoint, such as `authorization`. They are never shown. */
  readonly headers?: Readonly<Record<string, string>> | undefined
  /** OpenTelemetry resource attributes of this node. Default `service.name`: 'cassiopeia'. */
  readonly resource?: Readonly<Record<string, string>> | undefined
  /** Compresses the requests. Default: 'none'. */
  readonly compression?: 'gzip' | 'none' | undefined
  /** How long one attempt to export may take; 0 for no limit. Default: 10,000. */
  readonly timeoutMs?: number | undefined
  /** A file with the CAs to trust for an `https:` endpoint, as PEM. Default: those of Node.js. */
  readonly caFile?: string | undefined
  /** A file with the certificate that the node shows to the collector. It needs `keyFile`. */
  readonly certFile?: string | undefined
  /** A file with the private key of `certFile`. */
  readonly keyFile?: string | undefined
}

/** The longest time that a timer can wait. */
export const TRACE_TIMEOUT_MS_MAX = 2 ** 31 - 1

const FILES = ['caFile', 'certFile', 'keyFile'] as const
const NAMES = ['endpoint', 'headers', 'resource', 'compression', 'timeoutMs', ...FILES]
const HEADER_NAME = /^[\w!#$%&'*+.^`|~-]+$/
const HEADER_VALUE = /^[\t\x20-\x7e]*$/

/** Returns the mistakes in the option `traces`. No message quotes a possible secret. */
export function traceViolations(given: unknown): string[] {
  if (typeof given !== 'object' || given === null) return []
  const { endpoint, headers = {}, resource = {} } = given as TraceOptions
  const violations = Object.keys(given)
    .filter((name) => !NAMES.includes(name))
    .map((name) => `traces has no option ${name}, only ${NAMES.join(', ')}`)
  const url = typeof endpoint === 'string' && URL.canParse(endpoint) ? new URL(endpoint) : undefined
  if (url?.protocol !== 'http:' && url?.protocol !== 'https:') {
    violations.push('the endpoint of traces must begin with http:// or https://')
  } else if (url.username !== '' || url.password !== '') {
    violations.push('the endpoint of traces has a user or password; give them as a header')
  }
  const isHeader = ([name, value]: [string, string]) =>
    HEADER_NAME.test(name) && HEADER_VALUE.test(value)
  if (!hasTexts(headers) || !Object.entries(headers).every(isHeader)) {
    violations.push('the headers of traces must be names of HTTP headers with texts in ASCII')
  }
  if (!hasTexts(resource)) violations.push('the resource of traces must be names with texts')
  return [...violations, ...transportViolations(given as TraceOptions, url?.protocol)]
}

function transportViolations(options: TraceOptions, protocol: string | undefined): string[] {
  const { compression = 'none', timeoutMs = 0, certFile, keyFile } = options
  const violations: string[] = []
  if (compression !== 'gzip' && compression !== 'none') {
    violations.push('the compression of traces must be gzip or none')
  }
  if (!Number.isInteger(timeoutMs) || timeoutMs < 0 || timeoutMs > TRACE_TIMEOUT_MS_MAX) {
    violations.push(`the timeoutMs of traces must be from 0 to ${TRACE_TIMEOUT_MS_MAX}`)
  }
  for (const name of FILES.filter((each) => options[each] !== undefined)) {
    if (typeof options[name] !== 'string' || options[name] === '') {
      violations.push(`the ${name} of traces must be a path`)
    } else if (protocol === 'http:') {
      violations.push(`the ${name} of traces needs an endpoint with https://`)
    }
  }
  if ((certFile === undefined) !== (keyFile === undefined)) {
    violations.push("traces need both the client's certificate and its key, or neither")
  }
  return violations
}

function hasTexts(value: unknown): boolean {
  if (typeof value !== 'object' || value === null || Array.isArray(value)) return false
  return Object.values(value).every((each) => typeof each === 'string')
}
