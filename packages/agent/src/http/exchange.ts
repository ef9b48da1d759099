import { type CassioError, decodeText, isLoopbackHost } from '@cassiopeia/protocol'

/** The agent's HTTP requests, answers and routing, independent of any connection. Pure. */

export interface Request {
  readonly method: string
  /** Still percent-encoded. */
  readonly path: string
  /** The text after the question mark, still percent-encoded. */
  readonly search: string
  readonly query: URLSearchParams
  readonly headers: Readonly<Record<string, string | string[] | undefined>>
  readonly body: Buffer
  /** The address of the client, without its port. */
  readonly caller: string
  /** Fires when the client has gone. */
  readonly signal: AbortSignal
}

export type RequestHead = Omit<Request, 'body' | 'signal'>

export interface Answer {
  readonly status?: number
  readonly headers?: Readonly<Record<string, string | number>>
  readonly body?: string | Buffer | AsyncIterable<string>
}

export type Handler = (request: Request) => Answer | Promise<Answer>

/** Handlers by method and path. A final `*` matches any suffix; `rest` is that suffix, decoded. */
export type Routes = Readonly<
  Record<
    `${'GET' | 'PUT' | 'DELETE'} /${string}`,
    (request: Request, rest: string) => Answer | Promise<Answer>
  >
>

export class HttpError extends Error {
  constructor(
    readonly status: number,
    message: string,
  ) {
    super(message)
  }
}

/** The error for an unsupported Consul feature. Clients would read a 404 as an empty result. */
export function notOffered(what: string): HttpError {
  return new HttpError(501, `this agent does not offer ${what}`)
}

const STATUS_OF_CODE: Readonly<Record<string, number>> = {
  CASSIO_INVALID: 400,
  CASSIO_FORBIDDEN: 403,
  CASSIO_UNAUTHORIZED: 403,
  CASSIO_REFUSED: 429,
}

export function json(value: unknown, headers: Answer['headers'] = {}, status = 200): Answer {
  const body = `${JSON.stringify(value)}\n`
  return { status, headers: { 'Content-Type': 'application/json', ...headers }, body }
}

/** Answers with the error as JSON. Consul's clients show it as text; mirrors read `detail`. */
export function answerOfError(error: unknown): Answer {
  const { code, message } = error as CassioError
  const status = error instanceof HttpError ? error.status : (STATUS_OF_CODE[code] ?? 500)
  const headers = { 'Content-Type': 'application/problem+json' }
  return json({ status, detail: message, code }, headers, status)
}

/**
 * @param unknown Gives the error for a path without a route. Default: 404.
 * @returns a handler, which may also throw HttpError 405 or 400.
 */
export function router(routes: Routes, unknown?: (path: string) => Error | undefined): Handler {
  const table = Object.entries(routes).map(([route, handle]) => {
    const [method, path] = route.split(' ') as [string, string]
    return { method, start: path.replace(/\*$/, ''), takesRest: path.endsWith('*'), handle }
  })
  return (request) => {
    const { path } = request
    const rows = table.filter(({ start, takesRest }) =>
      takesRest ? path.startsWith(start) : path === start,
    )
    if (rows.length === 0) {
      throw unknown?.(path) ?? new HttpError(404, `this agent has no route ${path}`)
    }
    const row = rows.find(({ method }) => method === request.method)
    if (row !== undefined) return row.handle(request, unescaped(path.slice(row.start.length)))
    throw new HttpError(405, `this route takes ${rows.map(({ method }) => method).join(' or ')}`)
  }
}

function unescaped(text: string): string {
  try {
    return decodeURIComponent(text)
  } catch {
    throw new HttpError(400, 'the path is not escaped UTF-8; write a % as %25')
  }
}

/**
 * Refuses requests that a web page may have sent. The agent holds a credential that a page could
 * misuse, and the agent serves no pages itself. Browsers mark a page's requests with `Origin` or
 * `Sec-Fetch-Site`. A site can also point its own name at this machine (DNS rebinding), so `Host`
 * must be a loopback name.
 * @param hasToken Whether a token is required. If so, any `Host` is allowed, because a page cannot
 * know the token.
 * @throws HttpError 403 or 421.
 */
export function refuseWebPages(headers: Request['headers'], hasToken = false): void {
  const { origin, host = '', 'sec-fetch-site': site = 'none' } = headers
  if (origin !== undefined || site !== 'none') {
    throw new HttpError(403, 'web pages may not send requests to an agent')
  }
  const name = String(host).replace(/:\d+$/, '')
  if (hasToken || /\.localhost$/i.test(name) || isLoopbackHost(name)) return
  const message = `an agent only accepts requests to localhost, not to ${JSON.stringify(host)}`
  throw new HttpError(421, message)
}

/** Compares in a time that does not depend on where the texts differ. */
export function isSameSecret(given: string, secret: string): boolean {
  let difference = given.length ^ secret.length
  for (let i = 0; i < given.length; i += 1) {
    difference |= given.charCodeAt(i) ^ secret.charCodeAt(i % secret.length)
  }
  return difference === 0
}

/** Whether a query parameter such as `?recurse` is present, with a value other than 0 or false. */
export function isSet({ query }: RequestHead, name: string): boolean {
  return !/^(0|f|false)$/i.test(query.get(name) ?? 'false')
}

/** @throws HttpError 400. */
export function jsonBody({ body }: Request): unknown {
  try {
    return JSON.parse(decodeText(body, { what: 'it' }))
  } catch (error) {
    throw new HttpError(400, `the body is not JSON: ${(error as Error).message}`)
  }
}
