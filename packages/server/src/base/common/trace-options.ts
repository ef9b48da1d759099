/** Where a node sends its spans: see docs/operating/traces.md. */
export interface TraceOptions {
  /** The whole address of an OTLP/HTTP receiver, such as `http://localhost:4318/v1/traces`. */
  readonly endpoint: string
  /** Headers of each request to it, such as `authorization`. They are never shown. */
  readonly headers?: Readonly<Record<string, string>> | undefined
  /** Attributes of this node. Default for `service.name`: 'cassiopeia'. */
  readonly resource?: Readonly<Record<string, string>> | undefined
}

const NAMES: readonly string[] = ['endpoint', 'headers', 'resource']
const HEADER_NAME = /^[\w!#$%&'*+.^`|~-]+$/
const HEADER_VALUE = /^[\t\x20-\x7e]*$/

/** Returns the mistakes in the option `traces`. They quote nothing that may be a secret. */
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
  return violations
}

function hasTexts(value: unknown): boolean {
  if (typeof value !== 'object' || value === null || Array.isArray(value)) return false
  return Object.values(value).every((each) => typeof each === 'string')
}
