import { KeyedRandom } from '@cassiopeia/env'
import { chooseSeed } from '../../../../test/seed'
import { answerDns } from '../../src/dns/resolve'
import { dnsQuery, dnsResult } from '../world'
import { RecordType, readReply, zoneOf } from './zone'

const { a: A, aaaa: AAAA, srv: SRV, cname: CNAME, ns: NS, soa: SOA } = RecordType
const OWN_SOA = 'consul soa ns.consul hostmaster.consul 4000000000 3600 600 86400 0'
const ALIASES = [
  { name: 'db', address: 'db.example', port: 5432 },
  { name: 'mixed', address: 'db.example' },
  { name: 'mixed' },
  { name: 'near', address: 'H1.lan.node.consul' },
  { name: 'far', address: 'db.service.consul' },
  { name: 'lost', address: 'none.node.consul' },
  { name: 'Shop.v1.Orders', tags: ['a.b'], weights: { passing: 7, warning: 2 } },
  { name: 'loop', address: 'loop.service.consul' },
]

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
  expect(replies.map((each) => dnsResult(each)[1])).toEqual([14, 34, 200])
  expect(replies.map((each) => each[2]! & 2)).toEqual([0, 0, 0])
})

test.each([
  ['consul', SOA, 0, [OWN_SOA], []],
  ['consul', NS, 0, ['consul ns ns.consul'], ['ns.consul a 7f000001']],
  ['ns.consul', A, 0, ['ns.consul a 7f000001'], []],
  ['consul', RecordType.axfr, 4, [], []],
  ['db.service.consul', A, 0, ['db.service.consul cname db.example', 'db.example a 0a090909'], []],
  ['db.service.consul', AAAA, 0, ['db.service.consul cname db.example'], []],
  ['far.service.consul', CNAME, 0, ['far.service.consul cname db.service.consul'], []],
  ['h2.node.consul', A, 0, ['h2.node.consul cname db.example', 'db.example a 0a090909'], []],
  ['mixed.service.consul', A, 0, ['mixed.service.consul a 0a000001'], []],
  [
    'db.service.consul',
    SRV,
    0,
    ['db.service.consul srv 1 1 5432 db.example'],
    ['db.example a 0a090909'],
  ],
  [
    'near.service.consul',
    SRV,
    0,
    ['near.service.consul srv 1 1 80 H1.lan.node.consul'],
    ['H1.lan.node.consul a 0a000009'],
  ],
  [
    'far.service.consul',
    A,
    0,
    [
      'far.service.consul cname db.service.consul',
      'db.service.consul cname db.example',
      'db.example a 0a090909',
    ],
    [],
  ],
  ['loop.service.consul', A, 2, [], []],
  ['a.b.shop.v1.orders.service.consul', A, 0, ['a.b.shop.v1.orders.service.consul a 0a000001'], []],
  [
    '_shop.v1.orders._tcp.service.consul',
    SRV,
    0,
    ['_shop.v1.orders._tcp.service.consul srv 1 7 80 0a000001.addr.consul'],
    ['0a000001.addr.consul a 0a000001'],
  ],
])('dns: %s of type %d: code %d, and its records', (name, type, code, answers, additional) => {
  const reply = readReply(answerDns(dnsQuery(name, type), zoneOf(...ALIASES), 'udp')!)
  expect(reply).toEqual({ code, answers, authority: [], additional })
})

test.each([
  ['none.service.consul', A, 3, 0],
  ['other.consul', SOA, 3, 0],
  ['lost.service.consul', A, 3, 1],
  ['near.service.consul', AAAA, 0, 1],
  ['v9.mixed.service.consul', A, 0, 0],
  ['lan.node.consul', A, 0, 0],
  ['orders.service.consul', A, 0, 0],
  ['service.consul', NS, 0, 0],
  ['consul', A, 0, 0],
])('dns: %s of type %d: a negative answer has the SOA record', (name, type, code, aliases) => {
  const reply = readReply(answerDns(dnsQuery(name, type), zoneOf(...ALIASES), 'udp')!)
  expect([reply.code, reply.answers.length, reply.authority]).toEqual([code, aliases, [OWN_SOA]])
})

test('dns: a name in mixed case: the question and its records keep the case', () => {
  const query = dnsQuery('wEb.SerVice.ConSul', A)
  const reply = answerDns(query, zoneOf({}), 'udp')!
  expect(reply.subarray(12, query.length)).toEqual(query.subarray(12))
  expect(readReply(reply).answers).toEqual(['wEb.SerVice.ConSul a 0a000001'])
})

test.each([
  ['::', '0 0 0 0'],
  ['FD00::', '4244635648 0 0 0'],
  ['0:1::2:3', '1 0 0 131075'],
  ['::ffff:0.0.1.2', '0 0 65535 258'],
])('dns: the address %s: is sent as these four numbers', (address, numbers) => {
  const reply = answerDns(dnsQuery('web.service.consul', AAAA), zoneOf({ address }), 'udp')!
  expect(readReply(reply).answers).toEqual([`web.service.consul aaaa ${numbers}`])
})

test('dns: names so long that no record fits: the datagram is truncated, and TCP answers', () => {
  const long = `${'x'.repeat(63)}.${'y'.repeat(50)}`
  const zone = zoneOf({ name: long, tags: [long] })
  const query = dnsQuery(`${long}.${long}.service.consul`, SRV)
  const replies = [answerDns(query, zone, 'udp')!, answerDns(query, zone, 'tcp')!]
  expect(replies.map((each) => [each[2]! & 2, dnsResult(each)[1]])).toEqual([
    [2, 0],
    [0, 1],
  ])
})

test.each<[string, number, number, number]>([
  ['another operation', 2, 0x28, 4],
  ['no question', 5, 0, 1],
  ['a dot inside a label', 14, 0x2e, 1],
  ['a name that is not UTF-8', 14, 0xff, 1],
  ['a pointer as its name', 12, 0xc0, 1],
  ['the class CH', 35, 3, 5],
  ['version 1 of EDNS', 42, 1, 16],
])('dns: a query with %s: gets its error, and its id', (_, offset, byte, code) => {
  const query = dnsQuery('web.service.consul', A, 1_232).fill(byte, offset, offset + 1)
  const reply = answerDns(query, zoneOf({}), 'udp')!
  expect([reply.readUInt16BE(0), readReply(reply).code]).toEqual([7, code])
})

const seed = chooseSeed()
test(`dns: damaged and long queries: each answer is whole, and fits (CASSIO_TEST_SEED=${seed})`, () => {
  const random = new KeyedRandom(seed, 'dns')
  const pick = <Item>(items: readonly Item[]) => items[random.u32() % items.length]!
  const long = `${'x'.repeat(63)}.${'y'.repeat(62)}`
  const zone = zoneOf({}, { port: 81 }, { name: 'long', address: long, tags: [long] }, ...ALIASES)
  const services = ['_web._tcp', `${long}.long`, 'none', ...ALIASES.map(({ name }) => name)]
  const heads = ['', 'ns.', 'h2.node.', ...services.map((name) => `${name}.service.`)]
  for (let i = 0; i < 10_000; i += 1) {
    const domain = pick(['consul', long.slice(16)])
    const query = dnsQuery(pick(heads) + domain, pick(Object.values(RecordType)), 512)
    for (let n = random.u32() % 4; n > 0; n -= 1) query[random.u32() % query.length] = random.u32()
    const cut = random.unit() < 0.3 ? query.subarray(0, random.u32() % query.length) : query
    const reply = answerDns(cut, { ...zone, domain }, 'udp')
    if (reply === undefined) continue
    const allowedBytes = Math.max(512, query.readUInt16BE(query.length - 8))
    const { code, answers, authority } = readReply(reply)
    const isNegative = code === 3 || (code === 0 && answers.length === 0)
    const lacksSpace = answerDns(cut, { ...zone, domain }, 'tcp')!.length > allowedBytes
    const isRight =
      reply.length <= allowedBytes &&
      (!isNegative ||
        lacksSpace ||
        authority[0]?.toLowerCase().startsWith(`${domain} soa ns.${domain} `)) &&
      // An answer gets no answer, so two servers cannot keep each other busy.
      answerDns(reply, zone, 'udp') === undefined
    if (!isRight) throw new Error(`${cut.toString('hex')} got ${reply.toString('hex')}`)
  }
})
