import { CassioClient } from '@cassiopeia/client'
import { startCluster } from '../../../packages/server/src'

let cluster: Awaited<ReturnType<typeof start>>
let client: CassioClient

const start = () => startCluster({ simulated: true, seed: 1, node: { partitionBits: 10 } })
const range = (length: number) => Array.from({ length }, (_, i) => i)
const sleep = (ms: number) => cluster.simulation.sleep(ms)

beforeAll(async () => {
  cluster = await start()
  client = new CassioClient({ contactPoints: cluster.contactPoints, ports: cluster.clientPorts() })
  await cluster.run(client.connect())
  await cluster.advance(2_000)
})
afterAll(async () => {
  await cluster.run(client.disconnect())
  await cluster.close()
})

function scenario(title: string, body: () => Promise<void>): void {
  test(`call order: ${title}`, () => cluster.run(body))
}

scenario('calls of all kinds, not awaited: each builds on the one before', async () => {
  await client.keyspaces.create('shop')
  for (const open of [() => client, () => client.withPrefix('p:'), () => client.keyspace('shop')]) {
    const answers = await Promise.all([
      open().setMany(range(5).map((i) => ['mixed', i])),
      open().del('mixed'),
      open().set('mixed', 1, { ifAbsent: true }),
      open().update<number>('mixed', (n) => n! * 10),
      open().increment('mixed', 2),
      open().increment('mixed', 3),
      open().update<number>('mixed', (n) => n! * 10),
      open().touch('mixed', { ttlMs: 60_000 }),
      open().get('mixed'),
      open().transaction((t) => t.get('mixed')),
    ])
    expect(answers.slice(3)).toEqual([10, 12, 15, 150, true, 150, 150])
  }
})

scenario('a long batch: later calls follow the writes that it has not begun', async () => {
  const keys = range(200).map((i) => `long:${i}`)
  const first = client.setMany(keys.map((key) => [key, 'old']))
  const second = client.setMany([...keys].reverse().map((key) => [key, 'new']))
  expect(new Set(await client.getMany(keys))).toEqual(new Set(['new']))
  await Promise.all([first, second])
})

scenario('a write is aborted at a stalled node: the next write stays', async () => {
  for (const i of range(24)) {
    const [key, controller] = [`stalled:${i}`, new AbortController()]
    const level = (bit: number) => ({ consistency: i & bit ? 'SERIAL' : 'QUORUM' }) as const
    cluster.pause(i % 3)
    void sleep(100).then(() => cluster.resume(i % 3))
    void sleep(50).then(() => controller.abort())
    await client.set(key, 'old', { signal: controller.signal, ...level(1) }).catch(() => {})
    await client.set(key, 'new', level(2))
    await sleep(500)
    expect(await client.get(key)).toBe('new')
  }
})

scenario('a waiting write is aborted: it has no effect', async () => {
  const controller = new AbortController()
  void client.setMany(range(3).map((i) => ['waiting', i]))
  const aborted = client.set('waiting', 'never', { signal: controller.signal })
  controller.abort()
  await expect(aborted).rejects.toMatchObject({ applied: 'none' })
  expect(await client.get('waiting')).toBe(2)
})

scenario('a hot key: writes share requests, and each gets its own answer', async () => {
  const options = { timeoutMs: 500 }
  const many = <T>(call: (i: number) => Promise<T>) => Promise.all(range(1_000).map(call))
  const counts = range(1_000).map((i) => i + 1)
  for (const consistency of ['QUORUM', 'SERIAL'] as const) {
    const receipts = await many((i) => client.set('hot', i, { ...options, consistency }))
    expect(new Set(receipts.map(({ stamp }) => stamp)).size).toBe(1_000)
    expect(receipts[0]!.applied).toBeUndefined()
    expect(await client.getEntry('hot')).toEqual({ value: 999, stamp: receipts[999]!.stamp })
  }
  expect(await many(() => client.increment('sum', 1, options))).toEqual(counts)
  expect(await many(() => client.hashAt('sums').increment('a', 1, options))).toEqual(counts)
  expect(await many((i) => client.listAt('list').push(`${i}`, options))).toEqual(counts)
  expect(await client.listAt('list').range()).toEqual(range(1_000).map(String))
  const added = await many((i) => client.setAt('set').add(`${i >> 1}`, options))
  expect(added).toEqual(counts.map((count) => count % 2))
  const bounded = await many(() => client.increment('bounded', 1, { ...options, max: 77 }))
  expect(bounded).toEqual(counts.map((count) => (count <= 77 ? count : undefined)))
})

scenario('a callback uses its key through the client: no deadlock', async () => {
  await client.set('inner', 1)
  const next = async () => (await client.get<number>('inner'))! + 1
  await client.update('inner', next)
  await client.transaction(async (t) => t.set('inner', await next()))
  expect(await client.get('inner')).toBe(3)
})
