import { needOfRoute } from '@cassiopeia/kv'
import { type ConsistencyLevel, parseConsistencyLevel } from '@cassiopeia/protocol'

/** A node knows at once whether it is ready. A machine has to ask its lanes. */
interface Readiness {
  unreadiness(level?: ConsistencyLevel): string | undefined | Promise<string | undefined>
}

export interface HttpQuestion {
  readonly method?: string | undefined
  readonly url?: string | undefined
  readonly httpVersion: string
  readonly headers: { readonly host?: string | undefined }
}

export interface HttpAnswer {
  readonly status: number
  readonly body: object
  readonly allow?: string
}

const LIVE: readonly string[] = ['/live', '/health/live']
const READY: readonly string[] = ['/ready', '/health/ready']

export const HEALTH_PATHS: readonly string[] = [...LIVE, ...READY]

/** Whether a path is a health check, which `answerOf` answers without a login. */
export function isHealthPath(path: string): boolean {
  return HEALTH_PATHS.includes(path) && needOfRoute(`GET ${path}`) === 'anyone'
}

/**
 * Answers `GET /live` and `GET /ready`, for supervisors and load balancers. Any answer to `/live`
 * means that the process is alive; `/ready` says whether the node serves requests. Everyone may
 * ask, so the answers contain no addresses, names or data. Pure.
 */
export function answerOf(
  question: HttpQuestion,
  source: Readiness,
): HttpAnswer | Promise<HttpAnswer> {
  const { method, url = '', httpVersion, headers } = question
  if (httpVersion === '1.1' && headers.host === undefined) {
    return refuse(400, 'an HTTP/1.1 request needs a Host header')
  }
  const [path = '', query] = url.split('?', 2)
  if (method !== 'GET' && method !== 'HEAD') {
    return { ...refuse(405, `${path} supports GET and HEAD`), allow: 'GET, HEAD' }
  }
  return LIVE.includes(path) ? { status: 200, body: { live: true } } : readiness(query, source)
}

function readiness(query: string | undefined, source: Readiness): HttpAnswer | Promise<HttpAnswer> {
  const level = new URLSearchParams(query).get('consistency')
  try {
    const reason = source.unreadiness(level === null ? undefined : parseConsistencyLevel(level))
    return typeof reason === 'object' ? reason.then(verdict) : verdict(reason)
  } catch (error) {
    if (error instanceof RangeError) return refuse(400, error.message)
    throw error
  }
}

function verdict(reason: string | undefined): HttpAnswer {
  if (reason === undefined) return { status: 200, body: { ready: true } }
  return { status: 503, body: { ready: false, reason } }
}

function refuse(status: number, message: string): HttpAnswer {
  return { status, body: { error: { message } } }
}
