import { Catalog, serviceKey } from '../../src'
import type { Zone } from '../../src/dns/resolve'

/** The types' numbers, because these tests read and write messages without the library. */
export const RecordType = Object.freeze({
  a: 1,
  ns: 2,
  cname: 5,
  soa: 6,
  aaaa: 28,
  srv: 33,
  opt: 41,
  ixfr: 251,
  axfr: 252,
  any: 255,
})

const WEB = { name: 'web', host: 'h1', address: '10.0.0.1', port: 80, status: 'passing' }

/** A zone with one instance for each argument, which says how it differs from the usual one. */
export function zoneOf(...changes: object[]): Zone {
  const records = changes.map((change, i) => ({ ...WEB, id: `i${i}`, ...change }))
  const catalog = Catalog.of(records.map((record) => [serviceKey(record), record]))
  catalog.apply('hosts/H1.lan', { name: 'H1.lan', address: '10.0.0.9' })
  catalog.apply('hosts/h2', { name: 'h2', address: 'db.example' })
  return {
    domain: 'consul',
    datacenter: 'dc1',
    serverAddress: '127.0.0.1',
    serial: 4_000_000_000,
    catalog,
    random: { unit: () => 0.5 },
    outside: () => ['10.9.9.9'],
  }
}

/**
 * Reads an answer, with a line for each record but OPT.
 * @throws Error if a length or pointer is wrong.
 */
export function readReply(bytes: Buffer) {
  let at = 12
  const number = (length: number) => {
    at += length
    return bytes.readUIntBE(at - length, length)
  }
  const labels = (): string[] => {
    const length = number(1)
    if (length === 0) return []
    if (length < 64) {
      at += length
      return [bytes.toString('latin1', at - length, at), ...labels()]
    }
    const [to, next] = [((length - 0xc0) << 8) | number(1), at]
    if (to < 12 || to >= next - 2) throw new Error(`a pointer to ${to}`)
    at = to
    const rest = labels()
    at = next
    return rest
  }
  const name = () => labels().join('.')
  const data: Record<string, () => (string | number)[]> = {
    a: () => [number(4).toString(16).padStart(8, '0')],
    aaaa: () => [4, 4, 4, 4].map(number),
    ns: () => [name()],
    cname: () => [name()],
    srv: () => [...[2, 2, 2].map(number), name()],
    soa: () => [name(), name(), ...[4, 4, 4, 4, 4].map(number)],
    opt: () => [],
  }
  let code = bytes[3]! & 15
  const record = (): string[] => {
    const [owner, type, , ttl, length] = [name(), number(2), number(2), number(4), number(2)]
    const [word] = Object.entries(RecordType).find(([, each]) => each === type)!
    const end = at + length
    const line = [owner, word, ...data[word]!()].join(' ')
    if (at !== end) throw new Error(`the length of ${line} is wrong`)
    if (word === 'opt') code += 16 * (ttl >>> 24)
    return word === 'opt' ? [] : [line]
  }
  const section = (countAt: number) =>
    Array.from({ length: bytes.readUInt16BE(countAt) }, record).flat()
  if (bytes.readUInt16BE(4) === 1) {
    name()
    number(4)
  }
  const [answers, authority, additional] = [section(6), section(8), section(10)]
  if (at !== bytes.length) throw new Error('bytes follow the last record')
  return { code, answers, authority, additional }
}
