/** Where a process listens. It is written `HOST:PORT`, with brackets around an IPv6 host. */
export interface HostPort {
  readonly host: string
  readonly port: number
}

/** @throws RangeError, which says what was expected. */
export function parseAddress(text: string): HostPort {
  const match = /^(?:\[([0-9a-fA-F:.]+(?:%[\w.-]+)?)\]|([^\s:[\]]+)):(\d{1,5})$/.exec(text.trim())
  const port = Number(match?.[3])
  if (match === null || port > 65_535) {
    // A URL may have a password before its host, or in a parameter.
    const shown = text.replace(/^.*@/s, '***@').replace(/([?=]).+/s, '$1***')
    throw new RangeError(
      `not an address: ${JSON.stringify(shown)}; expected HOST:PORT, such as 127.0.0.1:9000`,
    )
  }
  return { host: (match[1] ?? match[2])!, port }
}

export function formatAddress(address: HostPort): string {
  const host = address.host.includes(':') ? `[${address.host}]` : address.host
  return `${host}:${address.port}`
}

/**
 * Whether a host always means this machine, however it is written: `[0:0:0:0:0:0:0:1]` is `::1`.
 * @param host An IPv6 address may be in brackets.
 */
export function isLoopbackHost(host: string): boolean {
  // Refuse other parts of a URL, such as a user name, which would be taken for part of the host.
  if (!/^[\w.:-]+$/.test(host.replace(/^\[(.*)\]$/, '$1'))) return false
  const text = host.includes(':') && !host.startsWith('[') ? `[${host}]` : host
  if (!URL.canParse(`http://${text}`)) return false
  const { hostname } = new URL(`http://${text}`)
  return /^(localhost|127(\.\d+){3}|\[::1\]|\[::ffff:7f[\da-f]{2}:[\da-f]+\])$/.test(hostname)
}

/** Returns the NAME of `srv:NAME`; undefined for other texts. `srv:9000` is a host and a port. */
export function srvNameOf(seed: string): string | undefined {
  return /^srv:(?!\d+$)(?=.{1,254}$)((?:[\w-]{1,63}(?:\.|$))+)$/.exec(seed.trim())?.[1]
}

/** Normalises an item of a node's option `join`: HOST:PORT or srv:NAME. @throws RangeError */
export function normaliseSeed(seed: string): string {
  if (srvNameOf(seed) !== undefined) return seed.trim()
  if (!/^\s*srv:(?!\d+\s*$)/.test(seed)) return formatAddress(parseAddress(seed))
  throw new RangeError('srv: takes a DNS name without a port, as in srv:_cassio._tcp.example.com')
}
