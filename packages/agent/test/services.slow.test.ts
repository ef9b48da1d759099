import type { CassioClient } from '@cassiopeia/client'
import { grant, passwordOf, SECRET, withAccess } from '../../kv/test/cluster/access/support'
import { connectClient, withCluster } from '../../kv/test/node/support'
import type { SimulatedCluster } from '../../server/src'
import { Registration, type Service, setMaintenance } from '../src'
import { ANY_SIZE } from './any-size'
import { SimHost, THREE } from './world'

const CHECK = { check: 'http://localhost:8080/health', every: '1s', timeout: '500ms' }

/** The status of each write to a service, as another host sees them. */
async function statuses(cluster: SimulatedCluster, client: CassioClient): Promise<string[]> {
  const seen: string[] = []
  const mirror = client.mirror<Service>('services/')
  await cluster.run(mirror.ready)
  void (async () => {
    for await (const event of mirror.changes()) {
      if (event.type !== 'ready') seen.push(event.type === 'set' ? event.value.status : 'gone')
    }
  })()
  return seen
}

function register(host: SimHost, fields: object, client = host.client(), more = {}) {
  const options = {
    definition: host.define(fields),
    identity: host.identity,
    ttlMs: 3_000,
    ...more,
  }
  const registration = new Registration(client, host.ports, options)
  registration.start()
  return registration
}

test('service: its check fails and recovers: one write for each change of status', async () => {
  await withCluster(THREE, async (cluster) => {
    const client = await connectClient(cluster)
    const seen = await statuses(cluster, client)
    const host = new SimHost(cluster, 'h1')
    const service = register(host, { ...CHECK, 'remove-after': '5s' })
    await cluster.advance(5_100)
    expect(seen.splice(0)).toEqual(['passing'])
    host.code = 500
    await cluster.advance(1_000)
    expect(seen).toEqual([])
    await cluster.advance(1_000)
    expect(seen.splice(0)).toEqual(['critical'])
    await cluster.advance(5_000)
    host.code = 429
    await cluster.advance(1_000)
    host.code = 0
    await cluster.advance(3_100)
    host.code = 200
    await cluster.advance(2_000)
    expect(seen.splice(0)).toEqual(['gone', 'warning', 'critical', 'passing'])

    await cluster.run(setMaintenance(client, { name: 'web', host: 'h2' }, 'another host'))
    await cluster.run(setMaintenance(client, { name: 'web', host: 'h1' }, 'new disk'))
    await cluster.advance(500)
    expect(await cluster.run(client.get(service.key))).toMatchObject({ reason: 'new disk' })
    await cluster.run(service.drain(2_000))
    await cluster.run(service.close())
    const next = register(host, CHECK)
    await cluster.advance(1_000)
    expect(seen).toEqual(['maintenance', 'draining', 'gone', 'maintenance'])
    await cluster.run(next.close())
  })
})

test('service: cut off for longer than its lease: it registers again', async () => {
  await withCluster(THREE, async (cluster) => {
    const seen = await statuses(cluster, await connectClient(cluster))
    register(new SimHost(cluster, 'h1'), CHECK)
    await cluster.advance(5_000)
    cluster.partition([[0, 1, 2, 'client'], ['h1']])
    await cluster.advance(12_000)
    expect(seen).toEqual(['passing', 'gone'])
    cluster.heal()
    await cluster.advance(20_000)
    expect(seen).toEqual(['passing', 'gone', 'passing'])
  })
})

test('service: a successor starts while it drains: the successor stays listed', async () => {
  await withCluster(ANY_SIZE, async (cluster) => {
    const seen = await statuses(cluster, await connectClient(cluster))
    const host = new SimHost(cluster, 'h1')
    const first = register(host, CHECK)
    await cluster.advance(1_000)
    const drained = first.drain(4_000)
    await cluster.advance(500)
    register(host, CHECK)
    await cluster.run(drained)
    await cluster.run(first.close())
    await cluster.advance(15_000)
    expect(seen).toEqual(['passing', 'draining', 'passing'])
  })
})

test('service: a ttl check: critical until a report, and again without one', async () => {
  await withCluster(ANY_SIZE, async (cluster) => {
    const seen = await statuses(cluster, await connectClient(cluster))
    const host = new SimHost(cluster, 'h1')
    await host.agent({ services: [host.define({ check: 'ttl:3s' })] })
    await cluster.advance(1_000)
    expect((await host.ask('PUT /v1/agent/check/pass/service:web-8080')).status).toBe(200)
    await cluster.advance(2_900)
    expect(seen).toEqual(['critical', 'passing'])
    await cluster.advance(500)
    expect(seen).toEqual(['critical', 'passing', 'critical'])
  })
})

test('service: a user that may only write services/web/: it registers web, and no other', async () => {
  await withAccess(async (world, cluster) => {
    await world.add('web', grant('write', 'services/web/'))
    const seen = await statuses(cluster, await connectClient(cluster, { secret: SECRET }))
    const host = new SimHost(cluster, 'h1')
    const ca = await cluster.run(cluster.ca())
    const login = { user: 'web', password: passwordOf('web'), tls: { ca } }
    const refused: string[] = []
    const onRefused = ({ code }: { code: string }) => refused.push(code)
    const web = register(host, CHECK, host.client(login))
    const db = register(host, { name: 'db' }, host.client(login), { onRefused })
    await cluster.advance(8_000)
    expect([seen, refused]).toEqual([['passing'], ['CASSIO_FORBIDDEN']])
    expect([web.wasRegistered, db.wasRegistered]).toEqual([true, false])
  }, ANY_SIZE)
})

test('service: two processes with one id: the older waits until the newer has ended', async () => {
  await withCluster(ANY_SIZE, async (cluster) => {
    const seen = await statuses(cluster, await connectClient(cluster))
    const host = new SimHost(cluster, 'h1')
    register(host, CHECK)
    await cluster.advance(1_000)
    const second = register(host, { check: 'ttl:1h' })
    await cluster.advance(20_000)
    expect(seen.splice(0)).toEqual(['passing', 'critical'])
    await cluster.run(second.close())
    await cluster.advance(6_000)
    expect(seen).toEqual(['gone', 'passing'])
  })
})

test('service: its record is deleted or overwritten: it returns, with one write', async () => {
  await withCluster(ANY_SIZE, async (cluster) => {
    const client = await connectClient(cluster)
    const seen = await statuses(cluster, client)
    const { key } = register(new SimHost(cluster, 'h1'), CHECK)
    await cluster.advance(7_000)
    const record = await cluster.run(client.get<Service>(key))
    const damages = {
      gone: () => client.deleteAll(),
      critical: () => client.set(key, { ...record, status: 'critical', id: 1n }),
      // This takes the key out of the lease.
      passing: () => client.set(key, record),
    }
    for (const [status, damage] of Object.entries(damages)) {
      seen.length = 0
      await cluster.run<unknown>(damage())
      await cluster.advance(12_000)
      expect(seen).toEqual([status, 'passing'])
    }
    cluster.partition([[...cluster.contactPoints.keys(), 'client'], ['h1']])
    await cluster.advance(12_000)
    expect(seen.at(-1)).toBe('gone')
    await cluster.run(client.set(key, { status: 'written meanwhile' }))
    cluster.heal()
    await cluster.advance(10_000)
    expect(await cluster.run(client.get(key))).toEqual(record)
  })
})

test('service: its user may write but not read: a deleted record returns in a minute', async () => {
  await withAccess(async (world, cluster) => {
    await world.add('web', grant('write-only', 'services/web/'))
    const root = await connectClient(cluster, { secret: SECRET })
    const seen = await statuses(cluster, root)
    const host = new SimHost(cluster, 'h1')
    const tls = { ca: await cluster.run(cluster.ca()) }
    const { key } = register(
      host,
      {},
      host.client({ user: 'web', password: passwordOf('web'), tls }),
    )
    await cluster.advance(3_000)
    await cluster.run(root.del(key))
    await cluster.advance(70_000)
    expect(seen).toEqual(['passing', 'gone', 'passing'])
  }, ANY_SIZE)
})

test('service: an agent has the same instance: no flapping, and the other one follows', async () => {
  await withCluster(ANY_SIZE, async (cluster) => {
    const seen = await statuses(cluster, await connectClient(cluster))
    const host = new SimHost(cluster, 'h1')
    const agent = await host.agent({ services: [host.define({})] })
    await cluster.advance(1_000)
    const service = register(host, { check: 'ttl:1h' })
    await cluster.advance(20_000)
    expect(seen.splice(0)).toEqual(['passing', 'critical'])
    expect(agent.status().services).toMatchObject([
      { isRegistered: false, problem: expect.stringContaining('a later lease') },
    ])
    await cluster.run(service.close())
    await cluster.advance(20_000)
    expect([seen.splice(0), agent.status().isRegistered]).toEqual([['gone', 'passing'], true])
    await cluster.run(agent.close())
    await cluster.advance(10_000)
    expect(seen).toEqual(['gone'])
  })
})

test('service: maintenance under another spelling of its name: it begins and ends', async () => {
  await withCluster(ANY_SIZE, async (cluster) => {
    const client = await connectClient(cluster)
    const seen = await statuses(cluster, client)
    await cluster.run(setMaintenance(client, { name: 'WEB', host: 'h1' }, 'new disk'))
    register(new SimHost(cluster, 'h1'), {})
    await cluster.advance(1_000)
    await cluster.run(setMaintenance(client, { name: 'Web', host: 'h1' }, undefined))
    await cluster.advance(1_000)
    expect(seen).toEqual(['maintenance', 'passing'])
  })
})
