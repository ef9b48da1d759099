import { ipBytes, isInCidr, isLoopbackHost, parseCidr } from '@cassiopeia/protocol'
import { isHostName } from '../catalog/records'
import type { Check } from '../checks/check'
import {
  HttpError,
  isSameSecret,
  notOffered,
  type RequestHead,
  refuseWebPages,
} from '../http/exchange'

/** Decides which HTTP requests the agent accepts, and what health checks may target. Pure. */

/** The routes that honour `dc` (the datacenter). Clients rely on other routes to ignore it. */
const DATACENTER_ROUTES = /^\/v1\/(catalog\/(?!datacenters)|health\/|kv\/|session\/)/
const NAMESPACE_ROUTES = /^\/v1\/agent\/(service|check|health)/
const LOCAL_LIST = /^\/v1\/agent\/(services|checks|members)$/
const MEMBERS = /^\/v1\/agent\/members$/

/** Unsupported query parameters, each with the routes where ignoring it gives a wrong answer. */
const PARAMETERS_UNOFFERED: Readonly<Record<string, readonly RegExp[]>> = {
  filter: [DATACENTER_ROUTES, LOCAL_LIST],
  peer: [DATACENTER_ROUTES],
  'sameness-group': [DATACENTER_ROUTES],
  connect: [DATACENTER_ROUTES],
  segment: [MEMBERS],
  wan: [MEMBERS],
}

/** @throws HttpError 403 or 421 if the request comes from a web page or lacks the token. */
export function admit({ headers, query }: RequestHead, token: string | undefined): void {
  refuseWebPages(headers, token !== undefined)
  if (token === undefined) return
  const bearer = /^Bearer +(.*)$/i.exec(String(headers.authorization))?.[1]
  const given = query.get('token') || headers['x-consul-token'] || bearer
  if (isSameSecret(String(given ?? ''), token)) return
  // Consul's clients recognize these words.
  const cause = given ? 'ACL not found: the token is wrong' : 'Permission denied: no token was sent'
  throw new HttpError(403, `${cause}; set CONSUL_HTTP_TOKEN to the agent's --http-token-file`)
}

/** Returns the request's `dc` parameter, if the route honours that parameter. */
export function datacenterOf({ path, query }: RequestHead): string | undefined {
  return (DATACENTER_ROUTES.test(path) && query.get('dc')) || undefined
}

/** @throws HttpError for parameters that the agent cannot honour. */
export function checkParameters({ path, query }: RequestHead): void {
  const isAmong = (...routes: readonly RegExp[]) => routes.some((route) => route.test(path))
  const differs = (name: string, usual: string) => (query.get(name) || usual) !== usual
  const isElsewhere = differs('ns', 'default') || differs('partition', 'default')
  if (isElsewhere && isAmong(DATACENTER_ROUTES, NAMESPACE_ROUTES)) {
    throw notOffered('namespaces or partitions')
  }
  for (const [name, routes] of Object.entries(PARAMETERS_UNOFFERED)) {
    if (differs(name, 'false') && isAmong(...routes)) throw notOffered(`the parameter ${name}`)
  }
}

/**
 * Refuses health checks of hosts that the caller may not target. A check makes the agent send a
 * request of the caller's choice, and shows the caller the answer. So a remote caller may check
 * only its own address and the hosts in `allowed`. Names are compared as text, since what they
 * resolve to can change.
 * @param allowed Host names, IP addresses, and networks such as 172.17.0.0/16.
 * @throws HttpError 403.
 */
export function refuseFarChecks(
  checks: readonly Check[],
  caller: string,
  allowed: readonly string[],
): void {
  if (isLoopbackHost(caller)) return
  for (const { target } of checks) {
    if (target.type === 'ttl') continue
    let host = ''
    if ('url' in target) host = new URL(target.url).hostname.replace(/^\[|\]$/g, '')
    else if (target.type === 'tcp') host = target.address.host
    if ([caller, ...allowed].some((pattern) => covers(pattern, host))) continue
    const advice = `or start the agent with --check-host ${host}`
    throw new HttpError(403, `a client at ${caller} may only check that address; use it, ${advice}`)
  }
}

/** Whether `pattern` is a valid value of the setting `check-host`. */
export function isHostPattern(pattern: string): boolean {
  return parseCidr(pattern) !== undefined || isHostName(pattern)
}

function covers(pattern: string, host: string): boolean {
  const network = parseCidr(pattern)
  if (network === undefined) return pattern.toLowerCase() === host.toLowerCase()
  // An IPv4 network matches no IPv6 host, not even ::ffff:a.b.c.d, and vice versa.
  return (
    ipBytes(host)?.length === ipBytes(pattern.split('/')[0]!)!.length && isInCidr(host, network)
  )
}
