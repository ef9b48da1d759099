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

/** Decides which requests the agent takes, and what they may make it reach. Pure. */

/** The routes that ask a datacenter. Consul ignores `dc` on the others, and clients rely on it. */
const OF_DATACENTER = /^\/v1\/(catalog\/(?!datacenters)|health\/|kv\/|session\/)/
const OF_NAMESPACE = /^\/v1\/agent\/(service|check|health)/
const LOCAL_LIST = /^\/v1\/agent\/(services|checks|members)$/
const MEMBERS = /^\/v1\/agent\/members$/

/** Parameters, with the routes whose answers would be wrong if they ignored them. */
const PARAMETERS_UNOFFERED: Readonly<Record<string, readonly RegExp[]>> = {
  filter: [OF_DATACENTER, LOCAL_LIST],
  peer: [OF_DATACENTER],
  'sameness-group': [OF_DATACENTER],
  connect: [OF_DATACENTER],
  segment: [MEMBERS],
  wan: [MEMBERS],
}

/** @throws HttpError 403 or 421. */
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

/** The datacenter that a request names, if its route asks one. */
export function datacenterOf({ path, query }: RequestHead): string | undefined {
  return (OF_DATACENTER.test(path) && query.get('dc')) || undefined
}

/** @throws HttpError for parameters that the agent cannot honour. */
export function checkParameters({ path, query }: RequestHead): void {
  const isAmong = (...routes: readonly RegExp[]) => routes.some((route) => route.test(path))
  const differs = (name: string, usual: string) => (query.get(name) || usual) !== usual
  const isElsewhere = differs('ns', 'default') || differs('partition', 'default')
  if (isElsewhere && isAmong(OF_DATACENTER, OF_NAMESPACE)) {
    throw notOffered('namespaces or partitions')
  }
  for (const [name, routes] of Object.entries(PARAMETERS_UNOFFERED)) {
    if (differs(name, 'false') && isAmong(...routes)) throw notOffered(`the parameter ${name}`)
  }
}

/**
 * A check makes the agent send a request of the caller's choice, and shows the caller the answer.
 * A caller on another address may therefore check only itself and the hosts that the settings
 * allow. Names are compared as text, since what they resolve to can change.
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

/** Whether a text may stand in the setting `check-host`. */
export function isHostPattern(pattern: string): boolean {
  return parseCidr(pattern) !== undefined || isHostName(pattern)
}

function covers(pattern: string, host: string): boolean {
  const network = parseCidr(pattern)
  if (network === undefined) return pattern.toLowerCase() === host.toLowerCase()
  // A network of one family allows no host of the other, not even in the form ::ffff:a.b.c.d.
  return (
    ipBytes(host)?.length === ipBytes(pattern.split('/')[0]!)!.length && isInCidr(host, network)
  )
}
