import { isIP } from 'node:net'
import { ipBytes } from '@cassiopeia/protocol'
import { seededRandom } from '../../../test/integration/world'
import { Catalog, readDefinition } from '../src'
import { Indexes } from '../src/copies/indexes'

const WEB = { id: 'a', name: 'web', host: 'h1', address: '10.0.0.1', port: 80, status: 'passing' }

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
