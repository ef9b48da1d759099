import { CassioClient, CassioError, StoredValue } from '@cassiopeia/client'
import { runImport } from '@cassiopeia/transfer'
import { SerialService } from '../../../packages/kv/src/replication/paxos/serial-service'
import { CallChains } from '../../../packages/kv/src/services/keys/call-chains'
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

scenario('a read is not awaited: it sees no later call of any kind', async () => {
  const later = [
    (key: string) => client.del(key),
    (key: string) => client.set(key, 2, { consistency: 'ONE' }),
    (key: string) =>
      client.set(key, 2, { timestamp: Math.ceil(cluster.clientPorts().clock.wallMs()) }),
    (key: string) => client.increment(key),
    (key: string) => client.update(key, () => 2),
    (key: string) => client.transaction((t) => t.set(key, 2)),
  ]
  const keys = range(200).map((i) => `seen:${i}`)
  await client.setMany(keys.map((key) => [key, 1]))
  const seen = range(60).map(async (i) => {
    const [value] = await Promise.all([client.get(keys[i]!), later[i % later.length]!(keys[i]!)])
    return value
  })
  expect(new Set(await Promise.all(seen))).toEqual(new Set([1]))
  await client.setMany(keys.map((key) => [key, 1]))
  const [values] = await Promise.all([client.getMany(keys), client.delMany([...keys].reverse())])
  expect(new Set(values)).toEqual(new Set([1]))
})

scenario(
  'reads between the writes of a burst: each sees the write before it, quickly',
  async () => {
    await client.keyspaces.create('between')
    const options = { timeoutMs: 500 }
    const turns = (calls: (i: number) => Promise<unknown>[]) =>
      Promise.all(range(150).map((i) => Promise.all(calls(i))))
    for (const each of [client, client.keyspace('between')]) {
      const merged = await turns((i) => [
        each.set('between', { i }, options),
        each.get('between', options),
        each.del('between', options),
        each.has('between', options),
      ])
      expect(merged.map(([, value, , has]) => [value, has])).toEqual(
        range(150).map((i) => [{ i }, false]),
      )
      const chained = await turns(() => [
        each.increment('between', 1, options),
        each.getEntry('between', options),
      ])
      expect(chained).toMatchObject(range(150).map((i) => [i + 1, { value: i + 1 }]))
      const updated = await turns((i) => [
        each.update('between', () => i, options),
        each.get('between', options),
      ])
      expect(updated).toEqual(range(150).map((i) => [i, i]))
    }
    const entries = await turns((i) => [client.set('entry', i), client.getEntry('entry', options)])
    for (const [i, [receipt, entry]] of entries.entries())
      expect(entry).toEqual({ value: i, stamp: (receipt as { stamp: string }).stamp })
    const hash = client.hashAt('fields')
    const fields = await turns((i) => [
      hash.set(`f${i % 50}`, `v${i}`),
      hash.get(`f${i % 50}`, options),
    ])
    expect(fields.map(([, value]) => value)).toEqual(range(150).map((i) => `v${i}`))
  },
)

scenario('merged writes are refused: the reads between them get the stored value', async () => {
  await client.set('refused', 'stored')
  const aborter = new AbortController()
  const { signal } = aborter
  const first = client.get('refused')
  const calls = [
    client.set('refused', 1, { signal }),
    client.get('refused'),
    client.set('refused', 2, { signal }),
  ]
  void first.then(() => aborter.abort())
  const ended = await Promise.allSettled(calls)
  expect(ended).toMatchObject([
    { reason: { applied: 'none' } },
    { value: 'stored' },
    { reason: { applied: 'none' } },
  ])
})

scenario('one of several updates is refused: the gets between them keep their turns', async () => {
  const calls = [1, Buffer.alloc(20_000_000), 3, Buffer.alloc(20_000_000)].flatMap((value) => [
    client
      .update('large', () => value)
      .then(
        () => 'ok',
        ({ code }) => code,
      ),
    client.get('large'),
  ])
  const refused = 'CASSIO_VALUE_TOO_LARGE'
  expect(await Promise.all(calls)).toEqual(['ok', 1, refused, 1, 'ok', 3, refused, 3])
})

scenario('transactions and other calls alternate: each builds on the one before', async () => {
  const double = () =>
    client.transaction(async (t) => t.set('turn', 2 * (await t.get<number>('turn'))!))
  const calls = range(5).flatMap(() => [client.increment('turn'), double(), client.get('turn')])
  const seen = (await Promise.all(calls)).filter((_, i) => i % 3 === 2)
  expect(seen).toEqual([2, 6, 14, 30, 62])
})

scenario(
  'transactions touch two keys in opposite orders, between writes: no deadlock',
  async () => {
    const options = { timeoutMs: 900 }
    const move = (from: string, to: string) =>
      client.transaction(async (t) => {
        t.set(from, ((await t.get<number>(from)) ?? 0) - 1)
        t.set(to, ((await t.get<number>(to)) ?? 0) + 1)
      }, options)
    const both = () => ['left', 'right'].map((key) => client.increment(key, 1, options))
    await Promise.all(
      range(3).flatMap(() => [move('left', 'right'), ...both(), move('right', 'left'), ...both()]),
    )
    expect(await client.getMany(['left', 'right'])).toEqual([6, 6])
  },
)

scenario(
  'many transactions only read a key: reads of it do not wait for their commits',
  async () => {
    const options = { timeoutMs: 300 }
    await client.set('price', 7)
    const calls = range(100).flatMap((i) => [
      client.transaction(async (t) => t.set(`order:${i}`, await t.get('price')), options),
      client.get('price', options),
    ])
    await Promise.all(calls)
    expect(await client.get('order:99')).toBe(7)
  },
)

scenario('functions of transactions await other calls: those wait only briefly', async () => {
  const options = { timeoutMs: 200 }
  const slow = range(100).map(() =>
    client.transaction(async (t) => {
      await t.get('awaited')
      await client.get('awaited', options)
      await client.get('awaited', { ...options, consistency: 'ONE' })
    }),
  )
  await Promise.all(slow)
  const first = client.setMany(range(40).flatMap((i) => [['lapsed', i] as const]))
  const updates = range(10).flatMap(() => [client.update('lapsed', () => 0), client.get('lapsed')])
  const last = client.transaction(async (t) => {
    t.set('lapsed', 'last')
    await sleep(40)
  })
  await Promise.all([first, ...updates, last])
  expect(await client.get('lapsed')).toBe('last')
})

scenario('a value cannot be decoded: the gets of a chain fail with that reason', async () => {
  await client.set('junk', new StoredValue('messagePack', Buffer.from([0xc1])))
  const gets = range(20).map(() => {
    void client.set('junk', 1, { ifAbsent: true }).catch(() => {})
    return client.get('junk').catch(({ code }) => code)
  })
  expect(new Set(await Promise.all(gets))).toEqual(new Set(['CASSIO_CORRUPT']))
})

scenario('a transaction is aborted in a shared commit: the next write stays', async () => {
  const outcomes = new Set<string>()
  for (const i of range(6)) {
    const [key, aborter] = [`shared:${i}`, new AbortController()]
    const write = (value: string, signal?: AbortSignal) =>
      client.transaction((t) => t.set(key, value), { signal })
    const first = write('first')
    const others = [
      write('other'),
      write('aborted', aborter.signal).catch((e) => outcomes.add(e.applied)),
    ]
    await first
    cluster.pause(i % 3)
    await sleep(2)
    aborter.abort()
    void sleep(1_500).then(() => cluster.resume(i % 3))
    await client.set(key, 'next')
    await Promise.all(others)
    await sleep(12_000)
    expect(await client.get(key)).toBe('next')
  }
  expect(outcomes).toContain('unknown')
})

scenario('a write is aborted at a stalled node: the next write stays', async () => {
  // In about one of six turns, only the first write goes to the paused node.
  for (const i of range(72)) {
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

scenario('bursts of mixed calls on one key: they share round trips, in order', async () => {
  const options = { timeoutMs: 500 }
  const many = (call: (i: number) => Promise<unknown>) => Promise.all(range(600).map(call))
  const list = client.listAt('queue')
  const popped = await many((i) => (i % 2 ? list.shift(options) : list.push(`${i}`, options)))
  expect(popped).toEqual(range(600).map((i) => (i % 2 ? `${i - 1}` : 1)))
  const taken = await many((i) =>
    client.set('once', `${i}`.repeat(300), { ...options, ifAbsent: true }),
  )
  expect(taken).toMatchObject(range(600).map((i) => ({ applied: i === 0 })))
  await many((i) =>
    client.set('once', i, { timeoutMs: 300 + i / 2 - (i % 2) / 2, ttlMs: 9_000 + i }),
  )
  await many((i) => client.touch('once', { ...options, ttlMs: 60_000 + i }))
  expect(await client.get('once')).toBe(599)
})

scenario('some calls of a chain fail or are aborted: the others keep their order', async () => {
  const controller = new AbortController()
  const calls = range(60).map((i) => {
    if (i % 10 === 5) return client.increment('broken')
    return client.listAt('broken').push(`${i}`, i % 10 === 7 ? { signal: controller.signal } : {})
  })
  controller.abort()
  await Promise.allSettled(calls)
  const kept = range(60).filter((i) => i % 10 !== 5 && i % 10 !== 7)
  expect(await client.listAt('broken').range()).toEqual(kept.map(String))
})

scenario('a node stalls during a chain: each item is popped once, in order', async () => {
  for (const i of range(9)) {
    const [list, items] = [client.listAt(`jobs:${Math.floor(i / 3)}`), range(40).map(String)]
    await list.push(items)
    const pops = items.map(() => list.shift({ timeoutMs: 20_000 }))
    await pops[0]
    await sleep(i / 3)
    cluster.pause(i % 3)
    expect(await Promise.all(pops).finally(() => cluster.resume(i % 3))).toEqual(items)
    await sleep(3_000)
  }
})

scenario('a transaction is not awaited: later writes of its keys follow it', async () => {
  const first = client.transaction((t) => t.set('claimed', 1))
  expect(await client.increment('claimed', 2)).toBe(3)
  const second = client.transaction(async (t) =>
    t.set('claimed', 10 * (await t.get<number>('claimed'))!),
  )
  expect(await client.update<number>('claimed', (n) => n! + 1)).toBe(31)
  await Promise.all([first, second])
  await client.transaction(async (t) => {
    t.set('claimed', 'outer')
    await client.set('claimed', 'inner', { timeoutMs: 200 })
  })
  expect(await client.get('claimed')).toBe('outer')
})

scenario('plain and atomic calls alternate: they share round trips', async () => {
  await client.keyspaces.create('turns')
  const options = { timeoutMs: 300 }
  for (const each of [client, client.keyspace('turns')]) {
    const calls = range(150).flatMap((i) => [
      each.del('turns', options),
      each.increment('turns', 1, options),
      each.set('turns', i, { ...options, ttlMs: 60_000 }),
      each.increment('turns', 1, options),
    ])
    const receipt = { required: 2, superseded: false }
    expect(await Promise.all(calls)).toMatchObject(
      range(150).flatMap((i) => [receipt, 1, receipt, i + 1]),
    )
    expect(Math.round((await each.ttl('turns'))! / 10_000)).toBe(6)
  }
})

scenario('atomic calls are forbidden: the plain writes of their chain succeed', async () => {
  const refusal = new CassioError('CASSIO_FORBIDDEN', 'no grant')
  const spy = jest.spyOn(CallChains.prototype, 'run').mockRejectedValue(refusal)
  const calls = range(40).map((i) =>
    i % 2 ? client.set('granted', i) : client.increment('granted').catch(() => {}),
  )
  await Promise.all(calls).finally(() => spy.mockRestore())
  expect(await client.get('granted')).toBe(39)
})

scenario('an import repeats keys, within and across batches: the last entries stay', async () => {
  async function* batches() {
    for (const batch of range(5)) {
      yield range(40).map((i) => ({ key: `${i % 20}`, value: batch * 40 + i, location: () => '' }))
    }
  }
  await runImport(client, batches(), {
    request: {},
    skip: undefined,
    hasUniqueKeys: () => false,
    withStamps: false,
    ttlMs: undefined,
    prefix: 'import:',
    state: undefined,
    signal: new AbortController().signal,
    clock: { nowMs: () => 0, pause: sleep },
    wallMs: () => 0,
    onProgress: () => {},
  })
  expect(await client.getMany(range(20).map((i) => `import:${i}`))).toEqual(
    range(20).map((i) => 180 + i),
  )
})

scenario('commits are stuck at a paused node: reads of their keys wait a second', async () => {
  const values: unknown[] = []
  // The client may send no commit to a given node, so each is paused in turn.
  for (const node of range(3)) {
    await sleep(12_000)
    cluster.pause(node)
    const [commits, reads] = [[], []] as Promise<unknown>[][]
    // Transactions that begin together would share one commit, and so one node.
    for (const key of range(9).map((i) => `stuck:${node}:${i}`)) {
      commits!.push(client.transaction((t) => t.set(key, 1)))
      reads!.push(client.get(key, { timeoutMs: 3_000 }))
      await sleep(1)
    }
    values.push(...(await Promise.all(reads!).finally(() => cluster.resume(node))))
    await Promise.all(commits!)
  }
  expect(new Set(values)).toEqual(new Set([1, undefined]))
})

scenario('a write is in doubt, and its barrier is refused: a touch fails instead', async () => {
  await client.set('doubt', 'old')
  for (const node of [0, 1, 2]) cluster.pause(node)
  await expect(client.set('doubt', 'new', { timeoutMs: 50 })).rejects.toMatchObject({
    applied: 'unknown',
  })
  for (const node of [0, 1, 2]) cluster.resume(node)
  const refusal = new CassioError('CASSIO_FORBIDDEN', 'no grant')
  const spy = jest.spyOn(SerialService.prototype, 'run').mockRejectedValue(refusal)
  const error = await client.touch('doubt', { ttlMs: 60_000 }).catch((thrown) => thrown)
  spy.mockRestore()
  expect(error).toMatchObject({ code: 'CASSIO_FORBIDDEN', applied: 'none' })
  expect(error.message).toContain('an earlier write of the key may still take effect')
  expect(await client.touch('doubt', { ttlMs: 60_000 })).toBe(true)
})

scenario('a node with a fast clock keeps a failed write: a later commit stays', async () => {
  cluster.skewClock(0, 400)
  const outcomes = new Set<string>()
  // Replicas take turns, so it may take many keys until node 0 has coordinated a write.
  for (let i = 0; i < 9 || (i < 60 && !outcomes.has('unknown')); i += 1) {
    // The client avoids a node for some seconds after its pause.
    await sleep(12_000)
    cluster.partition([[0], [1, 2]])
    await client
      .set(`skewed:${i}`, 'old', { timeoutMs: 30 })
      .catch((error) => outcomes.add(error.applied))
    cluster.pause(0)
    const commit = client.transaction((t) => t.set(`skewed:${i}`, 'new'))
    await sleep(400)
    cluster.heal()
    cluster.resume(0)
    await commit
    await sleep(1_000)
    expect(await client.get(`skewed:${i}`, { consistency: 'ALL' })).toBe('new')
  }
  expect(outcomes).toContain('unknown')
})
