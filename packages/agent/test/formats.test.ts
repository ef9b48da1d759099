import { isIP } from 'node:net'
import { seededRandom } from '../../../test/integration/world'
import { Catalog, readDefinition, serviceKey } from '../src'
import { ipBytes } from '../src/catalog/records'
import { Indexes } from '../src/copies/indexes'
import { answerDns } from '../src/dns/resolve'
import { dnsQuery, dnsResult } from './world'

const WEB = { id: 'a', name: 'web', host: 'h1', address: '10.0.0.1', port: 80, status: 'passing' }
const [A, AAAA, SRV] = [1, 28, 33]

function zoneOf(...changes: object[]) {
  const records = changes.map((change, i) => ({ ...WEB, id: `i${i}`, ...change }))
  const catalog = Catalog.of(records.map((record) => [serviceKey(record), record]))
  catalog.apply('hosts/H1.lan', { name: 'H1.lan', address: '10.0.0.9' })
  return { domain: 'consul', datacenter: 'dc1', catalog, random: { unit: () => 0.5 } }
}

test.each([
  { address: '10.0.0.1; return 200' },
  { address: '10.0.0.256' },
  { address: 'web\n' },
  { port: '80' },
  { port: 65_536 },
  { tags: ['a\nb'] },
  { tags: 'a' },
  { meta: { 'a b': 'c' } },
  { meta: new Map() },
  { status: 'fine' },
  { name: 'db' },
])('catalog: a record with %j: it is ignored, and removes the one before', (change) => {
  const catalog = Catalog.of([['services/web/h1/a', WEB]])
  expect(catalog.healthy('web')).toHaveLength(1)
  catalog.apply('services/web/h1/a', { ...WEB, ...change })
  expect([catalog.names(), catalog.invalid.size]).toEqual([[], 1])
})

test('records: random addresses: they are IP addresses exactly if Node says so', () => {
  const random = seededRandom('addresses')
  const parts = ['::', ':', ':', '1:2:', 'aB:0:', 'f', '1.2.3.4', '0', '.', '255', '12345', 'g']
  for (let i = 0; i < 20_000; i += 1) {
    const length = 1 + (random.u32() % 7)
    const text = Array.from({ length }, () => parts[random.u32() % parts.length]).join('')
    expect([text, ipBytes(text)?.length]).toEqual([text, { 4: 4, 6: 16 }[isIP(text)]])
  }
})

test('definition: several mistakes: all are reported', () => {
  const fields = { name: 'a b', port: 'x', check: 'localhost:80', every: '5', prot: 1 }
  const mistakes = readDefinition(fields, { host: 'h1', address: '::1' }) as string[]
  expect(mistakes.map((each) => each.split(/[ :]/)[0]).join()).toBe('unknown,name,port,every,check')
})

test('indexes: the clock goes back, and a topic vanishes: its index still rises', () => {
  const indexes = new Indexes(5_000)
  const seen = [indexes.of('a')]
  for (const [wallMs, exists] of [
    [5_000, true],
    [10, true],
    [10, false],
    [6_000, true],
  ] as const) {
    indexes.raise('a', wallMs, exists)
    seen.push(indexes.of('a'))
  }
  expect(seen).toEqual([5_000_000, 5_000_001, 5_000_002, 5_000_003, 6_000_000])
})

test.each([
  ['WEB.service.consul', A, 0, 1],
  ['web.service.dc1.consul', AAAA, 0, 1],
  ['_web._tcp.service.consul', SRV, 0, 4],
  ['_web._v2.service.consul', SRV, 0, 1],
  ['v2.web.service.consul', A, 0, 1],
  ['down.service.consul', A, 0, 0],
  ['service.consul', A, 0, 0],
  ['h1.lan.node.consul', A, 0, 1],
  ['0a000001.addr.consul', A, 0, 1],
  ['other.service.consul', A, 3, 0],
  ['web.service.example', A, 5, 0],
])('dns: %s of type %d: code %d with %d answers', (name, type, code, answers) => {
  const zone = zoneOf(
    { tags: ['V2'] },
    { port: 81 },
    { address: 'fd00::1' },
    { address: 'db.example' },
    { address: '10.0.0.2', status: 'draining' },
    { name: 'down', status: 'critical' },
  )
  expect(dnsResult(answerDns(dnsQuery(name, type), zone, 'udp'))).toEqual([code, answers])
})

test('dns: 200 instances: a datagram has those that fit, without the truncation bit', () => {
  const zone = zoneOf(...Array.from({ length: 200 }, (_, i) => ({ address: `10.0.1.${i}` })))
  const ask = (by: 'udp' | 'tcp', size?: number) =>
    answerDns(dnsQuery('web.service.consul', A, size), zone, by)!
  const replies = [ask('udp'), ask('udp', 1_232), ask('tcp')]
  expect(replies.map((each) => dnsResult(each)[1])).toEqual([29, 74, 200])
  expect(replies.map((each) => each[2]! & 2)).toEqual([0, 0, 0])
})

test('dns: damaged queries: no exception, and no answer beyond the limit', () => {
  const random = seededRandom('dns')
  const zone = zoneOf({}, { port: 81 })
  for (let i = 0; i < 10_000; i += 1) {
    const query = dnsQuery('_web._tcp.service.consul', SRV, 512)
    for (let n = random.u32() % 4; n > 0; n -= 1) query[random.u32() % query.length] = random.u32()
    const cut = random.unit() < 0.3 ? query.subarray(0, random.u32() % query.length) : query
    const reply = answerDns(cut, zone, 'udp')
    if (reply === undefined) continue
    expect(reply.length).toBeLessThanOrEqual(512)
    // An answer gets no answer, so two servers cannot keep each other busy.
    expect(answerDns(reply, zone, 'udp')).toBeUndefined()
  }
})
