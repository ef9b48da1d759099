/** A range of IP addresses. IPv4 addresses are kept in their IPv6 form, ::ffff:a.b.c.d. */
export interface Cidr {
  readonly address: bigint
  readonly bits: number
}

const IPV4 = /^(0|[1-9]\d{0,2})\.(0|[1-9]\d{0,2})\.(0|[1-9]\d{0,2})\.(0|[1-9]\d{0,2})$/

/** Reads `10.0.0.0/8`, `fd00::/8` or one address. @returns undefined for anything else. */
export function parseCidr(text: string): Cidr | undefined {
  const [, host, length] = /^([^/]+)(?:\/(\d{1,3}))?$/.exec(text) ?? []
  const address = host === undefined ? undefined : parseIp(host)
  if (address === undefined) return undefined
  const bits = length === undefined ? 128 : Number(length) + (IPV4.test(host!) ? 96 : 0)
  return bits <= 128 ? { address, bits } : undefined
}

/** Whether a host is an IP address within the range. */
export function isInCidr(host: string, { address, bits }: Cidr): boolean {
  // A zone such as %eth0 names an interface, and is no part of the address.
  const given = parseIp(host.replace(/%.*$/, ''))
  const shift = BigInt(128 - bits)
  return given !== undefined && given >> shift === address >> shift
}

function parseIp(text: string): bigint | undefined {
  const full = IPV4.test(text) ? `::ffff:${text}` : text
  const tailAt = full.lastIndexOf(':') + 1
  const octets = IPV4.exec(full.slice(tailAt))?.slice(1).map(Number)
  if (octets?.some((octet) => octet > 255)) return undefined
  const tail = octets && Buffer.from(octets).toString('hex').replace(/^..../, '$&:')
  const halves = (tail === undefined ? full : full.slice(0, tailAt) + tail).split('::')
  const [before = [], after = []] = halves.map((half) => (half === '' ? [] : half.split(':')))
  const missing = 8 - before.length - after.length
  const isComplete = halves.length === 1 ? missing === 0 : halves.length === 2 && missing >= 1
  if (!isComplete) return undefined
  const groups = [...before, ...new Array<string>(missing).fill('0'), ...after]
  if (!groups.every((group) => /^[0-9a-f]{1,4}$/i.test(group))) return undefined
  return BigInt(`0x${groups.map((group) => group.padStart(4, '0')).join('')}`)
}
