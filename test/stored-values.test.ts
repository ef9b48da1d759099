import { CassioClient, StoredValue } from '@cassiopeia/client'
import { ValueKind } from '@cassiopeia/protocol'
import { type SimulatedCluster, startCluster } from '@cassiopeia/server'
import { hset } from '../packages/collections/src/hash'

const FIELD = Buffer.from('field')
const VALUE = Buffer.from('value')

describe('stored values: through a cluster', () => {
  let cluster: SimulatedCluster
  let client: CassioClient

  beforeAll(async () => {
    cluster = await startCluster({ nodes: 3, simulated: true, seed: 7 })
    client = new CassioClient({
      contactPoints: cluster.contactPoints,
      ports: cluster.clientPorts(),
    })
    await cluster.run(client.connect())
  })
  afterAll(async () => {
    await cluster.run(client.disconnect())
    await cluster.close()
  })

  const run = <T>(work: Promise<T>) => cluster.run(work)
  const collect = async <T>(source: AsyncIterable<T>) => {
    const items: T[] = []
    for await (const item of source) items.push(item)
    return items
  }

  test('every kind comes back byte for byte, and reads as what it is', async () => {
    // An array of one, with a length in 5 bytes where one would do: nobody's packer writes it so.
    const clumsy = Buffer.from([0xdd, 0, 0, 0, 1, 7])
    const values: [StoredValue, unknown][] = [
      [new StoredValue('text', Buffer.from('jiang')), 'jiang'],
      [new StoredValue('bytes', Buffer.from([255, 0])), Buffer.from([255, 0])],
      [new StoredValue('messagePack', clumsy), [7]],
      [new StoredValue('untyped', Buffer.from('42')), '42'],
      [new StoredValue('untyped', Buffer.from([255])), Buffer.from([255])],
      [new StoredValue('dataType', hset(undefined, [FIELD, VALUE]).next!), { field: 'value' }],
    ]
    expect(new Set(values.map(([{ kind }]) => kind))).toEqual(new Set(Object.keys(ValueKind)))
    for (const [i, [stored, decoded]] of values.entries()) {
      await run(client.set(`kind:${i}`, stored))
      expect(await run(client.get(`kind:${i}`, { valueEncoding: 'stored' }))).toEqual(stored)
      expect(await run(client.get(`kind:${i}`))).toEqual(decoded)
    }
    const scanned = await run(collect(client.scan({ prefix: 'kind:', valueEncoding: 'stored' })))
    const sorted = scanned.sort((a, b) => (a.key < b.key ? -1 : 1)).map(({ value }) => value)
    expect(sorted).toEqual(values.map(([stored]) => stored))
  })

  test('expiresAtMs: is kept to the millisecond, and returned by scans', async () => {
    const expiresAtMs = cluster.clientPorts().clock.wallMs() + 3_600_000
    const at = Math.floor(expiresAtMs)
    await run(client.set('session', 'open', { expiresAtMs: at }))
    expect((await run(client.getEntry('session')))?.expiresAtMs).toBe(at)
    const [entry] = await run(collect(client.scan({ prefix: 'session' })))
    expect(entry).toMatchObject({ key: 'session', value: 'open', expiresAtMs: at })
    await run(client.set('session', 'over', { expiresAtMs: 1 }))
    expect(await run(client.has('session'))).toBe(false)
    const both = client.set('session', 1, { ttlMs: 5, expiresAtMs: at })
    await expect(both).rejects.toThrow('not both')
  })

  test('after: a scan resumes after any of its keys', async () => {
    const names = Array.from({ length: 40 }, (_, i) => `walk:${i}`)
    await run(client.setMany(names.map((name) => [name, 1])))
    const all = await run(collect(client.keys({ prefix: 'walk:', pageSize: 7 })))
    expect([...all].sort()).toEqual([...names].sort())
    for (const i of [0, 6, 7, 38, 39]) {
      const rest = await run(collect(client.keys({ prefix: 'walk:', pageSize: 7, after: all[i]! })))
      expect(rest).toEqual(all.slice(i + 1))
    }
  })
})
