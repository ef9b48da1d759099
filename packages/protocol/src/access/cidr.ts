/** A range of IP addresses. IPv4 addresses are kept in their IPv6 form, ::ffff:a.b.c.d. */
export interface Cidr {
  readonly address: bigint
  readonly bits: number
}

const IPV4 = /^(?:(?:25[0-5]|2[0-4]\d|1\d\d|[1-9]?\d)(?:\.(?!$)|$)){4}$/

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

/** @returns the 4 or 16 bytes of an IP address; undefined for any other text. */
export function ipBytes(address: string): number[] | undefined {
  if (IPV4.test(address)) return address.split('.').map(Number)
  const halves = address.split('::').map((half) => (half === '' ? [] : half.split(':')))
  if (halves.length > 2) return undefined
  const last = halves.at(-1)!
  const tail = IPV4.test(last.at(-1) ?? '') ? last.pop()!.split('.').map(Number) : []
  if (!halves.flat().every((group) => /^[0-9a-f]{1,4}$/i.test(group))) return undefined
  const [left = [], right = []] = halves.map((groups) =>
    groups.map((group) => Number.parseInt(group, 16)).flatMap((word) => [word >> 8, word & 255]),
  )
  const missing = 16 - left.length - right.length - tail.length
  if (halves.length === 1 ? missing !== 0 : missing < 2) return undefined
  return [...left, ...new Array<number>(missing).fill(0), ...right, ...tail]
}

function parseIp(text: string): bigint | undefined {
  const bytes = ipBytes(text)
  if (bytes === undefined) return undefined
  return BigInt(`0x${bytes.length === 4 ? 'ffff' : ''}${Buffer.from(bytes).toString('hex')}`)
}
