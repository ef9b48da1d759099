import { readdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { type CassioClient, CassioError } from '@cassiopeia/client'
import { Redis } from 'ioredis'
import {
  exchangeProgram,
  releasedCaller,
  releasedClient,
  startMixedCluster,
} from '../formats/mixed-cluster'
import { unpackReleased } from '../formats/released'
import { deepTest } from '../tiers'
import { placeForCluster } from './local-clusters'
import {
  CASSIO,
  type Cluster,
  cassio,
  explainFully,
  type NodeProcess,
  startCassio,
} from './processes'
import { type Caller, Workload } from './workload'
import { Cleanup, FAILING_DEADLINE_MS, freePorts, LOCAL_HOST, until } from './world'

const cleanup = new Cleanup()
afterEach(() => cleanup.run())

/** Keys that are written while nodes are away: by turns set again, deleted, left alone. */
const KEYS = Array.from({ length: 30 }, (_, i) => `kept-${i}`)

/**
 * What a node answers that cannot serve at the moment; the last one before it has reached any other. The first word does not
 * matter here: what these clients ask for can be done twice.
 */
const REPEATED = /^\w+ CASSIO_(UNAVAILABLE|OVERLOADED|CLOSED|STAMP_AHEAD)/

/** Warnings that a late start or a stall causes. */
const TIMING_EVENTS = [
  'peer not reached',
  'peer does not answer: it gets no requests',
  'slow request',
]

/** A Redis client of one node, which repeats what was not done, or not answered. */
function redisClient({ address }: NodeProcess): Caller {
  const client = new Redis(`redis://${address}`, {
    retryStrategy: () => 20,
    maxRetriesPerRequest: null,
    reconnectOnError: ({ message }) => (REPEATED.test(message) ? 2 : false),
  })
  client.on('error', () => {})
  cleanup.add(() => client.disconnect())
  const told = (error: Error) => {
    const code = client.status === 'end' ? 'CASSIO_CLOSED' : 'CASSIO_FAILED'
    throw new CassioError(code, error.message, { applied: 'unknown' })
  }
  return {
    get: async (key) => (await client.get(key).catch(told)) ?? undefined,
    set: (key, value) => client.set(key, value).catch(told),
    del: (key) => client.del(key).catch(told),
  }
}

async function untilHintsAreDelivered(client: CassioClient, { nodes }: Cluster): Promise<void> {
  for (const { address } of nodes) {
    await until(`${address} has delivered its hints`, async () => {
      const { hints } = await client.status(address)
      return hints.peers.length === 0
    })
  }
}

/** Every replica has the newest version of each key, and a read says the same. */
async function expectEverywhere(
  client: CassioClient,
  expected: ReadonlyMap<string, unknown>,
): Promise<void> {
  const left = [...expected]
  const work = async () => {
    for (let next = left.pop(); next !== undefined; next = left.pop()) {
      const [key, value] = next
      const verdicts = (await explainFully(client, key)).votes.map(({ verdict }) => verdict)
      expect([key, verdicts]).toEqual([key, ['newest', 'newest', 'newest']])
      expect([key, await client.get(key, { consistency: 'ALL' })]).toEqual([key, value])
    }
  }
  await Promise.all(Array.from({ length: 8 }, work))
}

/** The calls of the released SDK, by a client of either version. */
async function expectEachCallWorks(client: CassioClient, { addresses }: Cluster): Promise<void> {
  await client.set('call:1', 'one')
  await client.setMany(
    [
      ['call:2', 'two'],
      ['call:3', 'three'],
    ],
    { ttlMs: 3_600_000 },
  )
  await client.del('call:1')
  await client.delMany(['call:2'])
  expect(await client.getMany(['call:1', 'call:2', 'call:3'])).toEqual([
    undefined,
    undefined,
    'three',
  ])
  expect(await client.getEntry('call:3')).toMatchObject({
    value: 'three',
    expiresAtMs: expect.any(Number),
  })
  expect([await client.has('call:2'), await client.has('call:3')]).toEqual([false, true])
  const found: unknown[] = []
  for await (const key of client.keys({ prefix: 'call:' })) found.push(key)
  for await (const { key, value } of client.scan({ prefix: 'call:' })) found.push(key, value)
  expect(found).toEqual(['call:3', 'call:3', 'three'])

  const { replicas, partition } = client.where('call:3')
  expect(replicas.map(({ address }) => address).sort()).toEqual(addresses)
  expect(await explainFully(client, 'call:3')).toMatchObject({ partition, outcome: 'value' })
  expect(client.clusterMap()).toMatchObject({ members: Array(3).fill({ state: 'normal' }) })
  for (const address of addresses) expect(await client.status(address)).toMatchObject({ address })
  expect(await client.repair({ partitions: [partition] })).toMatchObject({
    verified: 1,
    failures: [],
  })
}

/** What only present nodes can do: the others are told to be upgraded. */
async function expectUpgradeIsAdvised(client: CassioClient): Promise<void> {
  const calls = [
    () => client.set('later', 1, { expiresAtMs: Date.now() + 60_000 }),
    () => client.touch('later', { ttlMs: 60_000 }),
    () => client.keys({ order: 'key' }).next(),
  ]
  for (const call of calls) {
    await expect(call()).rejects.toMatchObject({
      code: 'CASSIO_INVALID',
      message: expect.stringMatching(/has an older version, which has no .*: upgrade it/),
    })
  }
}

/** One of each kind that the released SDK can store. */
const VALUES: readonly (readonly [string, unknown])[] = [
  ['text', 'jiāng'],
  ['empty', ''],
  ['bytes', Buffer.from([0, 255, 1])],
  ['large', Buffer.alloc(300_000, 'large')],
  ['nothing', null],
  ['number', 1.5],
  ['bigint', 2n ** 60n],
  ['date', new Date(1_700_000_000_123)],
  ['nested', { list: [1, 'two', [true, null]], map: new Map([['a', new Set([1])]]) }],
]

describe('processes: upgrade of a released cluster', () => {
  deepTest(
    'node by node under load, and one back: no call fails, nothing is lost or returns',
    async () => {
      // What a node missed comes by hints, or not at all.
      const mixed = await startMixedCluster(cleanup, 3, { flags: ['--anti-entropy', 'false'] })
      const { cluster, released } = mixed
      const client = await cluster.client()
      const workload = new Workload('load')
      workload.run(client, 3)
      workload.run(await releasedCaller(mixed, cleanup), 3)
      const redis = new Workload('redis')
      for (const node of cluster.nodes) redis.run(redisClient(node), 1)
      const callsGoOn = async () => {
        const sinceMs = performance.now()
        await until('calls go on', () => {
          return workload.succeededSince(sinceMs) >= 150 && redis.succeededSince(sinceMs) >= 30
        })
      }
      await callsGoOn()

      const [first, second, third] = cluster.nodes as [NodeProcess, NodeProcess, NodeProcess]
      const steps = [
        [first, CASSIO],
        [second, CASSIO],
        // A node can go back only until all are upgraded. From then on a write that is sent again is
        // completed as an atomic operation, whose cell the release cannot read.
        [first, released.program],
        [third, CASSIO],
        [first, CASSIO],
      ] as const
      const expected = new Map<string, string | undefined>()
      for (const [step, [node, program]] of steps.entries()) {
        await exchangeProgram(cluster, node, program, async () => {
          for (const [i, key] of KEYS.entries()) {
            const turn = (i + step) % 3
            if (turn === 0) expected.set(key, `${key}-${step}`)
            if (turn === 1) expected.set(key, undefined)
            if (turn === 0) await client.set(key, `${key}-${step}`)
            if (turn === 1) await client.del(key)
          }
          await callsGoOn()
        })
        await untilHintsAreDelivered(client, cluster)
        await expectEverywhere(client, expected)
        await callsGoOn()
      }
      await Promise.all([workload.stop(), redis.stop()])
      expect([...workload.failed, ...redis.failed]).toEqual([])
      for (const each of [workload, redis]) await each.verify(client, 'ALL')
      expect([...workload.lies, ...redis.lies]).toEqual([])
    },
  )

  deepTest(
    'data of released nodes, one of them killed: is complete, and all calls of an old SDK work',
    async () => {
      // Small files, so that there are tables, and what a node missed comes by hints alone.
      const flags = ['--anti-entropy', 'false', '--memtable-bytes', '16KiB']
      const mixed = await startMixedCluster(cleanup, 3, { flags })
      const { cluster } = mixed
      await expectUpgradeIsAdvised(await cluster.client())
      const before = await releasedClient(mixed, cleanup)
      const expected = new Map<string, unknown>(VALUES)
      for (let i = 0; i < 200; i += 1) expected.set(`many-${i}`, `${i} `.repeat(100))
      await before.setMany(expected, { consistency: 'ALL' })
      await before.set('expires', 'later', { consistency: 'ALL', ttlMs: 3_600_000 })
      await before.set('expired', 'at once', { consistency: 'ALL', ttlMs: 1 })

      const [first, ...others] = cluster.nodes as [NodeProcess, NodeProcess, NodeProcess]
      for (const { directory } of cluster.nodes) {
        await until(`${directory} has tables`, async () => {
          const files = await readdir(directory, { recursive: true })
          return files.some((name) => name.endsWith('.table'))
        })
      }
      await first.kill()
      const deleted = Array.from({ length: 60 }, (_, i) => `many-${i}`)
      const changed = Array.from(
        { length: 60 },
        (_, i) => [`many-${i + 60}`, `changed ${i}`] as const,
      )
      await Promise.all([before.delMany(deleted), before.setMany(changed)])
      for (const key of deleted) expected.delete(key)
      for (const [key, value] of changed) expected.set(key, value)
      // Hints may be lost with a process that is killed within milliseconds.
      for (const { code } of await Promise.all(others.map((node) => node.stop())))
        expect(code).toBe(0)
      for (const node of cluster.nodes) node.program = CASSIO
      await cluster.startAll()
      const present = await cluster.client()
      await untilHintsAreDelivered(present, cluster)
      await expectEverywhere(present, expected)
      const complaints = cluster.nodes.flatMap(({ log }) => {
        return log.filter(({ level, event }) => level !== 'info' && !TIMING_EVENTS.includes(event))
      })
      expect(complaints).toEqual([])
      const after = await releasedClient(mixed, cleanup)
      expect(await after.getMany(expected.keys())).toEqual([...expected.values()])
      expect(await after.getMany([...deleted, 'expired'])).toEqual(Array(61).fill(undefined))
      expect(await after.ttl('expires')).toBeGreaterThan(3_000_000)
      await expectEachCallWorks(after, cluster)
    },
  )

  deepTest('repair between both versions: each gives the other what it missed', async () => {
    const flags = ['--anti-entropy', 'false', '--hint-bytes-max', '0', '--repair-lag-ms', '10']
    const plan = { flags: [...flags, '--partition-bits', '10'] }
    const mixed = await startMixedCluster(cleanup, 2, plan)
    const { cluster } = mixed
    const [, released, present] = cluster.nodes as [NodeProcess, NodeProcess, NodeProcess]
    await expectEachCallWorks(await releasedClient(mixed, cleanup), cluster)
    const first = await cluster.client()
    await expectEachCallWorks(first, cluster)
    // A stalled replica may have missed those writes, which would add to the cells counted below.
    await first.repair({
      partitions: ['call:1', 'call:2'].map((key) => first.where(key).partition),
    })
    const deleted = 'deleted'
    for (const victim of [released, present]) {
      const client = await cluster.client()
      await client.set(deleted, 'before', { consistency: 'ALL' })
      const values = new Map(KEYS.map((key) => [key, `${key} without ${victim.address}`]))
      await exchangeProgram(cluster, victim, victim.program, async () => {
        await client.setMany(values)
        await client.del(deleted)
      })
      // One that was connected before needs some time to reach the victim again.
      const again = await cluster.client()
      expect(await again.repair()).toMatchObject({
        verified: 1_024,
        cells: KEYS.length + 1,
        failures: [],
      })
      await expectEverywhere(client, values)
      expect(await client.get(deleted, { consistency: 'ALL' })).toBeUndefined()
    }
  })

  deepTest(
    'more nodes than replicas, and a secret: both versions put each key in the same places',
    async () => {
      const file = join(await cleanup.directory(), 'secret')
      const secret = { text: 'known to old and new', file }
      await writeFile(file, secret.text, { mode: 0o600 })
      const plan = { nodes: 5, flags: ['--anti-entropy', 'false', '--partition-bits', '10'] }
      const mixed = await startMixedCluster(cleanup, 3, plan, secret)
      const { cluster } = mixed
      const clients = [await releasedClient(mixed, cleanup), await cluster.client()]
      const keys = Array.from({ length: 200 }, (_, i) => `key-${i}`)
      for (const [i, client] of clients.entries()) {
        await client.setMany(keys.map((key) => [key, i]))
        for (const each of clients) expect(new Set(await each.getMany(keys))).toEqual(new Set([i]))
      }
      const [old, present] = clients.map((client) => {
        return keys.map((key) => client.where(key).replicas.map(({ address }) => address))
      })
      expect(present).toEqual(old)
      // Replicas of either version compare what they hold with each other.
      expect(await clients[1]!.repair()).toMatchObject({ verified: 1_024, failures: [] })
    },
  )

  deepTest(
    'atomic operations: refused until all are upgraded; an old SDK reads their values',
    async () => {
      const mixed = await startMixedCluster(cleanup, 1)
      const { cluster } = mixed
      const client = await cluster.client()
      // Else a rolling upgrade by the manual would stop here.
      await until('upgraded nodes are ready beside a released one', async () => {
        const ask = (address: string) => fetch(`http://${address}/ready`)
        const answers = await Promise.all(cluster.addresses.slice(1).map(ask))
        return answers.every(({ ok }) => ok)
      })
      // The keys have different leaders, so some calls reach a node that would forward them.
      for (const key of ['lock', ...'abcdefghijklmnopqrst']) {
        await expect(client.set(key, 'a', { ifAbsent: true })).rejects.toMatchObject({
          message: expect.stringMatching(/has no atomic operations: upgrade it/),
          applied: 'none',
        })
      }
      // Changes are known by those that are upgraded, as long as they are enough.
      const watch = client.watch({ prefix: 'watched' })
      await watch.started
      await (await releasedClient(mixed, cleanup)).set('watched', 'by an old SDK')
      expect((await watch.next()).value).toMatchObject({ type: 'set', value: 'by an old SDK' })
      await watch.return()
      await client.del('watched')
      // It may come back as it was.
      await exchangeProgram(cluster, cluster.nodes[0]!, CASSIO, async () => {
        const meanwhile = client.set('lock', 'a', {
          ifAbsent: true,
          timeoutMs: FAILING_DEADLINE_MS,
        })
        await expect(meanwhile).rejects.toThrow(/has no atomic operations: upgrade it/)
      })
      const present = await cluster.client()
      expect(await present.set('lock', 'a', { ifAbsent: true })).toMatchObject({ applied: true })
      expect(await present.increment('n', 7)).toBe(7)

      const old = await releasedClient(mixed, cleanup)
      expect(await old.getMany(['lock', 'n'])).toEqual(['a', 7])
      const scanned: unknown[] = []
      for await (const { key, value } of old.scan()) scanned.push([key, value])
      expect(scanned).toHaveLength(2)
      const redis = new Redis(`redis://${cluster.addresses[1]}`)
      cleanup.add(() => redis.disconnect())
      expect(await redis.hset('hash', 'field', 'value')).toBe(1)
      expect(await old.get('hash')).toBeInstanceOf(Buffer)
      for await (const { key } of old.scan({ prefix: 'hash' })) expect(key).toBe('hash')
      await old.set('n', 10)
      expect(await present.increment('n')).toBe(11)
      await old.del('lock')
      expect(await present.set('lock', 'b', { ifAbsent: true })).toMatchObject({ applied: true })
    },
  )

  deepTest(
    'members join and leave once all are upgraded: old and new clients notice nothing',
    async () => {
      const mixed = await startMixedCluster(cleanup, 1, { flags: ['--partition-bits', '10'] })
      const { cluster } = mixed
      const [old, present] = cluster.nodes as [NodeProcess, NodeProcess]
      const newcomer = `${LOCAL_HOST}:${await freePorts(1)}`
      const directory = await cleanup.directory()
      const join = () => {
        const from = ['--join', present.address, '--data', directory]
        return startCassio(['node', '--listen', newcomer, ...from], cleanup)
      }
      const refused = await join().exited
      expect(refused.stdout).toMatch(new RegExp(`earlier version: upgrade ${old.address} first`))

      await exchangeProgram(cluster, old, CASSIO)
      const workload = new Workload('load')
      workload.run(await cluster.client(), 2)
      workload.run(await releasedCaller(mixed, cleanup), 2)
      const joined = join()
      await until('the newcomer serves', () => joined.stdout.includes('"formed"'))
      const change = (...wish: string[]) => {
        return cassio(['members', ...wish, '--yes', '--wait', '--contact', newcomer], cleanup)
      }
      expect(await change('--add', newcomer)).toMatchObject({ code: 0 })
      expect(await change('--drain', old.address)).toMatchObject({ code: 0 })
      expect(await old.exited).toMatchObject({ code: 0 })
      const sinceMs = performance.now()
      await until('calls go on', () => workload.succeededSince(sinceMs) >= 100)
      await workload.stop()
      expect(workload.failed).toEqual([])
      const client = cluster.newClient({ contactPoints: [newcomer] })
      await client.connect()
      await workload.verify(client, 'ALL')
      expect(workload.lies).toEqual([])
    },
  )

  deepTest(
    "a local cluster: the old and new commands start, query and stop each other's cluster",
    async () => {
      const { program } = await unpackReleased(await cleanup.directory())
      const { data, base, flags } = await placeForCluster(cleanup)
      const contact = ['--contact', `${LOCAL_HOST}:${base}`]
      const present = (...args: string[]) => cassio(args, cleanup)
      const released = (...args: string[]) => cassio(args, cleanup, { program })
      const done = { code: 0 }

      expect(await released('cluster', 'start', ...flags, '--detach')).toMatchObject(done)
      expect(await present('set', 'ryan', 'jiang', ...contact)).toMatchObject(done)
      expect(await present('cluster', 'status', '--data', data)).toMatchObject(done)
      expect(await present('cluster', 'stop', '--data', data)).toMatchObject(done)

      expect(await present('cluster', 'start', '--data', data, '--detach')).toMatchObject(done)
      expect(await released('get', 'ryan', ...contact)).toMatchObject({
        ...done,
        stdout: '"jiang"\n',
      })
      expect(await released('status', ...contact)).toMatchObject(done)
      expect(await released('repair', ...contact)).toMatchObject(done)
      expect(await released('cluster', 'stop', '--data', data)).toMatchObject(done)
    },
  )
})
