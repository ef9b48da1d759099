import { isLoopbackHost } from '@cassiopeia/protocol'
import { HttpProblem } from './problem'

/**
 * Refuses requests that come from web pages of other sites. Pure.
 *
 * Such a page can call a node on its visitor's machine, and the browser adds the passwords and
 * client certificates that it remembers. So the headers Origin and Sec-Fetch-Site are always
 * checked. If the cluster has no secret, the Host header must also be a name that always means this
 * machine, because a site could make its own name resolve to this machine (DNS rebinding).
 */

type HeaderFields = Readonly<Record<string, string | readonly string[] | undefined>>

/**
 * Accepts a web page's request only if the page was loaded from the address that it calls.
 * @throws HttpProblem 403.
 */
export function checkOrigin(headers: HeaderFields): void {
  const { origin, host, 'sec-fetch-site': site } = headers
  // The browser's own verdict comes first, because a proxy may have changed the Host header.
  if (site === 'same-origin' || site === 'none') return
  const isOwn = origin === undefined || /^https?:\/\/(.*)$/.exec(String(origin))?.[1] === host
  if (site === undefined && isOwn) return
  const message = 'pages of other sites may not send requests to this node'
  throw new HttpProblem(403, message, {}, { code: 'CASSIO_UNAUTHORIZED' })
}

/**
 * Names that always mean this machine. Other names may point elsewhere, depending on the network.
 */
const OWN_NAMES = /^.*\.localhost$/i

/** @throws HttpProblem 421 if the name does not always mean this machine. */
export function checkHost(host: string): void {
  const name = host.replace(/:\d+$/, '')
  if (OWN_NAMES.test(name) || isLoopbackHost(name)) return
  const message = `this node has no secret, so it only accepts requests to localhost, not to ${JSON.stringify(host)}`
  const details = {
    code: 'CASSIO_UNAUTHORIZED',
    advice: 'Use the name localhost, or give the cluster a secret: then any name is accepted.',
  }
  throw new HttpProblem(421, message, {}, details)
}
