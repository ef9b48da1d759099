/** Real processes of the previous release, beside those of this build. */
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import type { CassioClient } from '@cassiopeia/client'
import { FEATURE_LEVEL_MAX, FEATURE_LEVEL_MIN } from '@cassiopeia/protocol'
import { placeForCluster } from '../integration/local-clusters'
import {
  CASSIO,
  Cluster,
  cassio,
  explainFully,
  type NodeProcess,
  startCassio,
} from '../integration/processes'
import { type Caller, Workload } from '../integration/workload'
import { Cleanup, freePorts, LOCAL_HOST, until } from '../integration/world'
import { byTier, deepTest, IS_DEEP } from '../tiers'
import { exchangeProgram, releasedCaller, releasedClient, startMixedCluster } from './mixed-cluster'
import { unpackReleased } from './released'

const cleanup = new Cleanup()
afterEach(() => cleanup.run())

type Three = [NodeProcess, NodeProcess, NodeProcess]

/** Enough keys that nodes of both versions lead some. */
const KEYS = Array.from({ length: byTier(6, 40) }, (_, i) => `k${i}`)
/** What a node has missed comes only by hints, or by a repair that the test asks for. */
const FLAGS = ['--anti-entropy', 'false', '--repair-lag-ms', '100']

async function untilLevel(client: CassioClient, { addresses }: Cluster, level: number) {
  for (const address of addresses) {
    await until(`${address} has feature level ${level}`, async () => {
      return (await client.status(address)).featureLevel === level
    })
  }
}

/** Without pauses, the load would take most of the gate's processor time. */
function slowed(caller: Caller): Caller {
  return {
    get: (key) => pause(byTier(100, 0)).then(() => caller.get(key)),
    set: (key, value) => caller.set(key, value),
    del: (key) => caller.del(key),
  }
}

/** Runs a version's command, which must succeed, and returns its output. */
async function run(program: string, { addresses, secret }: Cluster, ...args: string[]) {
  const environment = { CASSIO_CONTACT: addresses.join(), ...(secret && { CASSIO_SECRET: secret }) }
  const done = await cassio(args, cleanup, { program, environment })
  expect(done).toMatchObject({ code: 0 })
  return done.stdout
}

/** Lets two clients work on the same new keys, with each kind of call. */
async function exercise(clients: readonly [CassioClient, CassioClient], prefix: string) {
  const keys = KEYS.map((key) => `${prefix}/${key}`)
  const watches = clients.map((client) => client.watch({ prefix: `${prefix}/last` }))
  await Promise.all(watches.map((watch) => watch.started))
  const use = async (key: string, i: number) => {
    const [one, other] = i % 2 === 0 ? clients : clients.toReversed()
    await one!.set(key, 'weak', { consistency: 'ONE' })
    expect(await other!.get(key, { consistency: 'ALL' })).toBe('weak')
    await other!.del(key)
    const claims = await Promise.all(clients.map((each) => each.set(key, 0, { ifAbsent: true })))
    expect(claims.filter(({ applied }) => applied)).toHaveLength(1)
    await Promise.all(clients.map((each) => each.increment(key)))
  }
  await Promise.all(keys.map(use))

  const addToAll = (client: CassioClient) =>
    client.transaction(async (transaction) => {
      for (const key of keys) transaction.set(key, (await transaction.get<number>(key))! + 1)
    })
  const addUnderLock = async (client: CassioClient) => {
    const held = await client.coordination.lock(`lock of ${prefix}`)
    await addToAll(client)
    await held.release()
  }
  await Promise.all(clients.map(addUnderLock))
  for (const client of clients) {
    const values: unknown[] = []
    for await (const { value } of client.scan({ prefix: `${prefix}/k` })) values.push(value)
    expect(values).toEqual(keys.map(() => 4))
  }

  await clients[0].set(`${prefix}/last`, 'seen')
  for (const watch of watches) {
    expect((await watch.next()).value).toMatchObject({ type: 'set', value: 'seen' })
    await watch.return()
  }
}

async function expectOnAllReplicas(client: CassioClient, value: string): Promise<void> {
  for (const key of KEYS) {
    const { votes } = await explainFully(client, key)
    expect(votes.map(({ verdict }) => verdict)).toEqual(['newest', 'newest', 'newest'])
    expect(await client.get(key)).toBe(value)
  }
}

test('rolling upgrade: under load, with a way back and then for good: no call fails', async () => {
  const directory = await cleanup.directory()
  const secret = { text: 'known to old and new nodes', file: join(directory, 'secret') }
  await writeFile(secret.file, secret.text, { mode: 0o600 })
  const mixed = await startMixedCluster(cleanup, 3, { flags: FLAGS }, secret)
  const { cluster, released } = mixed
  const [first, second, third] = cluster.nodes as Three
  const clients = [await cluster.client(), await releasedClient(mixed, cleanup)] as const
  const [client] = clients
  await untilLevel(client, cluster, FEATURE_LEVEL_MIN)
  const workloads = [new Workload('present'), new Workload('released')] as const
  workloads[0].run(slowed(client), 1)
  workloads[1].run(slowed(await releasedCaller(mixed, cleanup)), 1)

  let steps = 0
  const exchange = async (node: NodeProcess, program: string) => {
    const step = `step ${++steps}`
    await exchangeProgram(cluster, node, program, async () => {
      const sinceMs = performance.now()
      await client.setMany(KEYS.map((key) => [key, step]))
      await until('calls go on', () => workloads.every((it) => it.succeededSince(sinceMs) >= 6))
    })
    for (const each of clients) await cluster.untilConnected(each)
    for (const address of cluster.addresses) {
      await until(`${address} has delivered its hints`, async () => {
        return (await client.status(address)).hints.peers.length === 0
      })
    }
    await expectOnAllReplicas(client, step)
    const partitions = KEYS.map((key) => client.where(key).partition)
    expect(await client.repair({ partitions })).toMatchObject({ failures: [] })
    if (IS_DEEP || steps <= 2) await exercise(clients, step)
  }
  const useCommand = async (program: string) => {
    await run(program, cluster, 'set', 'typed', program)
    expect(await client.get('typed')).toBe(program)
    expect(await run(program, cluster, 'status')).toContain(third.address)
    if (!IS_DEEP) return
    await client.repair()
    const backup = ['backup', join(directory, 'backups'), '--unencrypted', '--json']
    // Both commands continue one chain.
    const { kind } = JSON.parse(await run(program, cluster, ...backup))
    expect(kind).toBe(steps === 0 ? 'full' : 'increment')
  }

  await exercise(clients, 'before')
  await useCommand(CASSIO)
  // One limited member holds the level.
  first.flagsOfBuild = ['--feature-level-max', `${FEATURE_LEVEL_MIN}`]
  for (const node of cluster.nodes) await exchange(node, CASSIO)
  expect(await client.status(second.address)).toMatchObject({
    featureLevel: FEATURE_LEVEL_MIN,
    featureLevelBlockers: [{ address: first.address }],
  })
  await exchange(first, released.program)

  first.flagsOfBuild = []
  await exchange(first, CASSIO)
  await untilLevel(client, cluster, FEATURE_LEVEL_MAX)
  await exercise(clients, 'after')
  await useCommand(released.program)
  for (const workload of workloads) {
    await workload.stop()
    await workload.verify(client, 'ALL')
    expect([...workload.failed, ...workload.lies]).toEqual([])
  }
  for (const { allLogs } of cluster.nodes) expect(allLogs).not.toContain('"level":"error"')

  await third.stop()
  third.program = released.program
  third.start()
  expect((await third.exited).stderr).toContain(`feature level ${FEATURE_LEVEL_MAX}`)
})

deepTest('rolling upgrade: nodes of both versions repair and admit each other', async () => {
  const mixed = await startMixedCluster(cleanup, 2, { flags: [...FLAGS, '--hint-bytes-max', '0'] })
  const { cluster, released } = mixed
  const [, old, present] = cluster.nodes as Three
  const client = await cluster.client()
  await untilLevel(client, cluster, FEATURE_LEVEL_MIN)
  for (const node of [old, present]) {
    await exchangeProgram(cluster, node, node.program, async () => {
      await client.setMany(KEYS.map((key) => [key, node.address]))
    })
    await cluster.untilConnected(client)
    await until('the repair has copied the keys', async () => {
      expect(await client.repair()).toMatchObject({ failures: [] })
      await expectOnAllReplicas(client, node.address)
      return true
    })
  }

  const joinThrough = async ({ address }: NodeProcess, program: string) => {
    const listen = `${LOCAL_HOST}:${await freePorts(1)}`
    const flags = ['--listen', listen, '--join', address, '--data', await cleanup.directory()]
    const node = startCassio(['node', ...flags], cleanup, { program })
    await until(`${listen} has joined`, () => node.stdout.includes('"formed"'))
    return listen
  }
  const joined = [await joinThrough(old, CASSIO), await joinThrough(present, released.program)]
  await run(released.program, cluster, 'members', '--add', ...joined, '--yes', '--wait')
  const clients = [await cluster.client(), await releasedClient(mixed, cleanup)] as const
  expect(clients[0].clusterMap().members).toHaveLength(5)
  await expectOnAllReplicas(clients[0], present.address)
  await exercise(clients, 'joined')
})

test('rolling upgrade: from a lower feature level: the new node says why it is refused', async () => {
  const released = await unpackReleased(await cleanup.directory())
  const cluster = await Cluster.plan(cleanup)
  const startReleased = (node: NodeProcess) => {
    node.program = released.program
    node.start(undefined, ['--feature-level-max', `${FEATURE_LEVEL_MIN - 1}`])
  }
  cluster.nodes.forEach(startReleased)
  for (const node of cluster.nodes) await node.untilSaid('formed')
  const client = await releasedClient({ cluster, released }, cleanup)
  await untilLevel(client, cluster, FEATURE_LEVEL_MIN - 1)

  const [node, ...others] = cluster.nodes as Three
  await node.stop()
  node.program = CASSIO
  node.start()
  const advice =
    /a rolling upgrade starts only from .*: stop all nodes, and start them with the new/
  await until('the node has refused both peers', () => {
    const errors = node.log.filter(({ level }) => level === 'error')
    for (const { reason } of errors) expect(reason).toMatch(advice)
    return others.every(({ address }) => errors.some(({ peer }) => peer === address))
  })
  expect((await fetch(`http://${node.address}/ready`)).status).toBe(503)
  for (const key of KEYS) expect(await client.increment(key)).toBe(1)

  // Its files are still those of the release.
  await node.stop()
  startReleased(node)
  const values = await until('all nodes answer', () => client.getMany(KEYS, { consistency: 'ALL' }))
  expect(values).toEqual(KEYS.map(() => 1))
})

deepTest("rolling upgrade: a local cluster: both commands control each other's", async () => {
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
  expect(await released('get', 'ryan', ...contact)).toMatchObject({ stdout: '"jiang"\n' })
  expect(await released('repair', ...contact)).toMatchObject(done)
  expect(await released('cluster', 'stop', '--data', data)).toMatchObject(done)
})
