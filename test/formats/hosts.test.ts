import { type CassioClient, StoredValue } from '@cassiopeia/client'
import { encodeValue, type LockLine } from '@cassiopeia/protocol'
import { setMaintenance } from '../../packages/agent/src/services/maintenance'
import { Host, TEMPLATE, World } from '../../packages/agent/test/render/world'
import { SimHost } from '../../packages/agent/test/world'
import { collect, connectClient } from '../../packages/kv/test/node/support'
import { type SimulatedCluster, startCluster } from '../../packages/server/src'
import type { Internal } from '../inside'
import { filesOf, frozen, putFiles } from './frozen'

const AGENT = { directory: '/agent', mirror: ['config/'] }
const MIRROR = { file: '/mirror' }
const PROBE = { probe: 'http://program.invalid/health' }
const HOUR_MS = 3_600_000

function startOne(seed: string): Promise<SimulatedCluster> {
  return startCluster({ simulated: true, nodes: 1, seed, node: { partitionBits: 10 } })
}

function machineOf(cluster: SimulatedCluster, name: string) {
  return cluster.simulation.processes.find((each) => each.name === name)!
}

async function keysOf(client: CassioClient) {
  const entries = await collect(client.scan<StoredValue>({ valueEncoding: 'stored' }))
  return entries.map(({ key, value, stamp }) => ({
    key,
    stamp,
    kind: value.kind,
    hex: value.bytes.toString('hex'),
  }))
}

async function putKeys(
  client: CassioClient,
  keys: Awaited<ReturnType<typeof keysOf>>,
): Promise<void> {
  for (const { key, stamp, kind, hex } of keys) {
    await client.set(key, new StoredValue(kind, Buffer.from(hex, 'hex')), { timestamp: stamp })
  }
}

/** Runs an agent, a mirror in a keyspace, and the SDK's locks, gates and events on the host h1. */
async function makeHost() {
  await using cluster = await startOne('formats')
  const client = await connectClient(cluster, { name: 'h1' })
  const { coordination } = client
  await cluster.run(async () => {
    await client.set('config/mode', 'a')
    await client.keyspaces.create('shop')
    await client.keyspace('shop').set('prices/tea', { cents: 250 })
    await coordination.lock('lock', { ttlMs: HOUR_MS })
    await coordination.workers('workers').join('ann', { ttlMs: HOUR_MS })
    await coordination.gate('gate').open()
    await coordination.event('event').signal('details')
  })
  client.keyspace('shop').mirror('prices/', MIRROR)
  const host = new SimHost(cluster, 'h1')
  await host.agent(AGENT)
  const web = { Name: 'web', Port: 80, Tags: ['v1'], Check: { CheckID: 'alive', TTL: '1h' } }
  await host.ask('PUT /v1/agent/service/register', web)
  await host.ask('PUT /v1/agent/service/register', { Name: 'db', Port: 5432 })
  await host.ask('PUT /v1/agent/check/register', { Name: 'disk', TTL: '1h' })
  await host.ask('PUT /v1/agent/check/pass/alive?note=fine')
  await host.ask('PUT /v1/agent/check/pass/disk')
  await host.ask('PUT /v1/agent/service/maintenance/db?enable=true&reason=upgrade')
  await cluster.advance(15_000)
  return { files: filesOf(machineOf(cluster, 'h1')), keys: await cluster.run(keysOf(client)) }
}

/** Renders a good file, and then one that breaks the program, which leads to a verdict. */
async function makeRenderer() {
  const world = await World.start('formats')
  const host = await world.host(PROBE)
  await world.advance(4_000)
  await world.set('config/mode', 'poison')
  await world.advance(7_000)
  return { files: filesOf(host.machine), keys: await world.cluster.run(keysOf(world.client)) }
}

/** Passes a barrier twice, and puts a service in maintenance from another host. */
async function makeLastingKeys() {
  await using cluster = await startOne('formats')
  const client = await connectClient(cluster)
  for (let i = 0; i < 2; i += 1) await cluster.run(passBarrier(client))
  await cluster.run(setMaintenance(client, { name: 'db', host: 'h1' }, 'new disk'))
  return await cluster.run(keysOf(client))
}

function passBarrier({ coordination }: CassioClient) {
  return Promise.all([1, 2].map(() => coordination.barrier('barrier', 2)))
}

const fixture = () =>
  frozen('hosts-1', async () => ({ host: await makeHost(), renderer: await makeRenderer() }))

describe('formats: what 0.4.0 keeps for hosts and programs', () => {
  test('formats: files of an agent and a mirror: are used while no node answers', async () => {
    const { files } = (await fixture()).host
    await using cluster = await startOne('later')
    cluster.kill(0)
    await cluster.advance(20_000)
    const host = new SimHost(cluster, 'h1')
    putFiles(machineOf(cluster, 'h1'), files)
    await host.agent(AGENT)
    const mirror = host.client().keyspace('shop').mirror('prices/', MIRROR)
    await cluster.advance(10_000)
    expect(mirror.get('prices/tea')).toEqual({ cents: 250 })
    expect((await host.ask('GET /v1/kv/config/mode?raw')).text).toBe('a')
    expect((await host.ask('GET /v1/agent/services')).json).toMatchObject({
      web: { Port: 80, Tags: ['v1'] },
      db: { Port: 5432 },
    })
    expect((await host.ask('GET /v1/agent/checks')).json).toMatchObject({
      alive: { Status: 'passing', Output: 'fine' },
      disk: { Status: 'passing' },
    })
    await cluster.run(cluster.restart(0))
    await cluster.advance(15_000)
    const client = await connectClient(cluster)
    expect(await cluster.run(client.get('services/db/h1/db'))).toMatchObject({ reason: 'upgrade' })
  })

  test('formats: records of services, locks, workers, gates and events: are obeyed', async () => {
    await using cluster = await startOne('later')
    const client = await connectClient(cluster)
    const { keys } = (await fixture()).host
    await cluster.advance(1_000)
    await cluster.run(putKeys(client, keys))
    const other = new SimHost(cluster, 'h2')
    await other.agent()
    await cluster.advance(1_000)
    expect((await other.ask('GET /v1/health/service/web?passing')).json).toMatchObject([
      { Node: { Node: 'h1', Address: '10.0.0.1' }, Service: { Port: 80, Tags: ['v1'] } },
    ])
    expect((await other.ask('GET /v1/health/service/db?passing')).json).toEqual([])
    const { coordination } = client
    await cluster.run(async () => {
      expect(await coordination.workers('workers').names()).toEqual(['ann'])
      expect(await coordination.gate('gate').isOpen()).toBe(true)
      expect(await coordination.event('event').latest()).toEqual({ count: 1, details: 'details' })
      await expect(coordination.lock('lock', { waitMs: 2_000 })).rejects.toMatchObject({
        code: 'CASSIO_TIMEOUT',
      })
    })
  })

  test('formats: the state of a rendered file, and a verdict: keep a bad value out', async () => {
    const { files, keys } = (await fixture()).renderer
    const world = await World.start('later')
    await world.advance(11_000)
    await world.cluster.run(putKeys(world.client, keys))
    const machine = world.cluster.simulation.process('h2')
    putFiles(machine, files)
    const host = new Host(world.cluster, machine, PROBE, TEMPLATE)
    await host.start()
    await world.advance(10_000)
    await world.fail('s1')
    await world.advance(10_000)
    // The value before the verdict's is known only from the saved state.
    expect(host.loaded).toEqual(['a: s2 s3 s4'])
  })

  test('formats: the rounds of a barrier, and a maintenance: continue', async () => {
    const keys = await frozen('lasting-keys-1', makeLastingKeys)
    await using cluster = await startOne('later')
    const client = await connectClient(cluster)
    await cluster.advance(10_000)
    await cluster.run(putKeys(client, keys))
    await cluster.run(passBarrier(client))
    expect(await cluster.run(client.get('barrier'))).toMatchObject({ round: 3 })
    const host = new SimHost(cluster, 'h1')
    await host.agent()
    await host.ask('PUT /v1/agent/service/register', { Name: 'db', Port: 5432 })
    await cluster.advance(5_000)
    expect(await cluster.run(client.get('services/db/h1/db'))).toMatchObject({ reason: 'new disk' })
  })
})

/** Returns the keys while a gate is closed, and after a short opening and an election. */
async function makeCoordination() {
  await using cluster = await startOne('formats')
  const client = await connectClient(cluster)
  const gate = client.coordination.gate('gate')
  return await cluster.run(async () => {
    await gate.close()
    const before = await keysOf(client)
    await gate.open()
    await gate.close()
    const { fence } = await client.coordination.lead('lock', 'ann', { ttlMs: 10_000 })
    return { before, after: await keysOf(client), fence: fence.toString(16).padStart(16, '0') }
  })
}

/** Registers a service with two checks, and deregisters the first. */
async function makeRegistration() {
  await using cluster = await startOne('formats')
  const host = new SimHost(cluster, 'h1')
  await host.agent(AGENT)
  const Checks = ['gone', 'left'].map((Name) => ({ Name, TTL: '1h' }))
  await host.ask('PUT /v1/agent/service/register', { Name: 'web', Port: 80, Checks })
  await host.ask('PUT /v1/agent/check/deregister/service:web:1')
  const path = '/agent/registered.json'
  return { [path]: filesOf(machineOf(cluster, 'h1'))[path]! }
}

describe('formats: what 0.7.0 adds for hosts and programs', () => {
  const coordinationKeys = () => frozen('coordination-1', makeCoordination)

  test("formats: a gate's last opening: a waiter that has missed it passes", async () => {
    const { before, after } = await coordinationKeys()
    await using cluster = await startOne('later')
    const client = await connectClient(cluster)
    await cluster.advance(1_000)
    await cluster.run(putKeys(client, before))
    const passing = client.coordination.gate('gate').pass({ waitMs: 5_000 })
    await cluster.advance(1_000)
    // `close` writes the opening before the gate.
    after.sort((a, b) => b.key.length - a.key.length)
    await cluster.run(putKeys(client, after))
    await expect(cluster.run(passing)).resolves.toBeUndefined()
  })

  test("formats: a lock's entry: keeps its fence, and ends after its last heartbeat", async () => {
    const { after, fence } = await coordinationKeys()
    await using cluster = await startOne('later')
    const client = await connectClient(cluster)
    const { coordination } = client
    await cluster.advance(1_000)
    await cluster.run(putKeys(client, after))
    const line = (await cluster.run(client.get<LockLine>('lock')))!
    // The copy has a new stamp, so only its entry has the fence.
    await cluster.run(client.set('copy', line))
    // The SDK repeats a join in this way when it has got no answer.
    const join = { do: 'line', edit: encodeValue({ join: line.entries[0] }).bytes }
    const { atomic } = (coordination as Internal).ports()
    const answer = await cluster.run<Internal>(atomic.run(Buffer.from('copy'), join, {}))
    expect(answer.stamp).toMatch(new RegExp(`^${fence}`))
    expect(await cluster.run(coordination.leader('lock'))).toBe('ann')
    await cluster.advance(30_000)
    expect(await cluster.run(coordination.leader('lock'))).toBeUndefined()
  })

  // 0.6.0 made the first file, which lists the check in `removedChecks`.
  test.each(['registrations-1', 'registrations-2'])(
    'formats: %s: a deregistered check stays away, and the other keeps its id',
    async (name) => {
      const files = await frozen(name, makeRegistration)
      await using cluster = await startOne('later')
      const host = new SimHost(cluster, 'h1')
      putFiles(machineOf(cluster, 'h1'), files)
      await host.agent(AGENT)
      const { json } = await host.ask('GET /v1/agent/checks')
      expect(Object.keys(json)).toEqual(['service:web:2'])
    },
  )
})
