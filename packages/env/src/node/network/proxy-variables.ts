import { BlockList, isIP } from 'node:net'

type Variables = Readonly<Record<string, string | undefined>>

const LOOPBACK = /^((.+\.)?localhost|127\.\d+\.\d+\.\d+|::1)$/

/**
 * Chooses the proxy for a request by `https_proxy`, `http_proxy` and `no_proxy`, in lower or upper
 * case. Loopback addresses never use a proxy. Pure.
 *
 * @returns the proxy's address; undefined for a direct connection.
 * @throws RangeError if the variable does not name an HTTP proxy. The message leaves out the value,
 * which may contain a password.
 */
export function proxyFor(url: URL, variables: Variables): string | undefined {
  const name = `${url.protocol.slice(0, -1)}_proxy`
  const text = read(variables, name)
  if (text === undefined) return undefined
  const host = url.hostname.replace(/^\[|\]$|\.$/g, '')
  const port = url.port || (url.protocol === 'https:' ? '443' : '80')
  const exceptions =
    read(variables, 'no_proxy')
      ?.toLowerCase()
      .split(/[\s,]+/) ?? []
  if (LOOPBACK.test(host) || exceptions.some((entry) => covers(entry, host, port))) return undefined
  const address = text.includes('://') ? text : `http://${text}`
  if (/^https?:/i.test(address) && URL.canParse(address)) return new URL(address).href
  throw new RangeError(`${name.toUpperCase()} is not the address of an HTTP proxy`)
}

export function namesProxy(variables: Variables): boolean {
  return (read(variables, 'https_proxy') ?? read(variables, 'http_proxy')) !== undefined
}

function read(variables: Variables, name: string): string | undefined {
  return variables[name]?.trim() || variables[name.toUpperCase()]?.trim() || undefined
}

/** @param entry `*`, a domain or an IP address with an optional port, or a network. */
function covers(entry: string, host: string, port: string): boolean {
  if (entry === '*') return true
  const [, bare = entry, only = port] = /^(\[.*\]|[^:]*):(\d+)$/.exec(entry) ?? []
  if (only !== port) return false
  const name = bare.replace(/^\[|\]$|^\*?\.|\.$/g, '')
  const version = isIP(host)
  if (version === 0) return name !== '' && `.${host}`.endsWith(`.${name}`)
  const bitsMax = version === 4 ? 32 : 128
  const [, first = '', bits = bitsMax] = /^([^/%]*)(?:\/(\d+))?$/.exec(name) ?? []
  if (isIP(first) !== version || Number(bits) > bitsMax) return false
  const [network, family] = [new BlockList(), version === 4 ? 'ipv4' : 'ipv6'] as const
  network.addSubnet(first, Number(bits), family)
  return network.check(host, family)
}
