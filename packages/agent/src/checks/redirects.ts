import type { ProbeResult, Probes } from '@cassiopeia/env'
import type { HttpTarget } from './check'

/** The most requests in a chain of redirects. Consul's checks have this limit from Go. */
const REQUESTS_MAX = 10
const REDIRECTS: ReadonlySet<number> = new Set([301, 302, 303, 307, 308])
/** These headers are dropped when a redirect leads to another host. */
const SAME_HOST_HEADERS = /^(authorization|proxy-authorization|cookie|host)$/i

/**
 * Sends the request of a check, and follows the redirects that the target allows.
 * @throws Error for a redirect that it may not follow, and the errors of the probe.
 */
export async function requestFollowing(
  probes: Pick<Probes, 'request'>,
  first: HttpTarget,
  signal: AbortSignal,
): Promise<ProbeResult> {
  let target = first
  for (let count = 0; count < REQUESTS_MAX; count += 1) {
    const result = await probes.request(target, signal)
    const { code, location } = result
    if (!target.redirects || !REDIRECTS.has(code) || location === undefined) return result
    target = redirected(target, code, location)
  }
  throw new Error(`stopped after ${REQUESTS_MAX} redirects`)
}

function redirected(target: HttpTarget, code: number, location: string): HttpTarget {
  const url = new URL(location, target.url)
  const isSameHost = url.hostname === new URL(target.url).hostname
  if (!/^https?:$/.test(url.protocol) || (!isSameHost && target.redirects === 'sameHost')) {
    throw new Error(`status ${code}: this check may not follow a redirect to ${url.origin}`)
  }
  const keepsBody = code >= 307
  const headers = Object.entries(target.headers ?? {})
    .filter(([name]) => isSameHost || !SAME_HOST_HEADERS.test(name))
    .filter(([name]) => keepsBody || !/^content-/i.test(name))
  return {
    ...target,
    url: url.href,
    headers: Object.fromEntries(headers),
    ...(!keepsBody && { body: undefined, method: target.method === 'HEAD' ? 'HEAD' : 'GET' }),
  }
}
