import { nextPlacement } from '@cassiopeia/placement'
import { CassioError, CELL_STAMP_AT, MessageType, schemeOf, stampMs } from '@cassiopeia/protocol'
import type { ClientOptions } from '../../src'
import { World } from '../world'

const SITES = { east: ['n1', 'n2'], north: ['n3'], west: ['n4', 'n5'] } as const
type Site = keyof typeof SITES
const NAMES = Object.keys(SITES) as Site[]
const LOCAL = { consistency: 'LOCAL_QUORUM' } as const

/** Three datacenters, of which east is the home, and a client that knows only n4 in west. */
async function threeSites(options: ClientOptions) {
  const world = await World.make({ nodes: Object.values(SITES).flat() })
  const siteOf = (rack: string) => NAMES.find((name) => SITES[name].includes(rack as never))!
  const members = world.cluster.map!.members.map((each) => ({
    ...each,
    datacenter: siteOf(each.rack),
  }))
  const tables = NAMES.map((datacenter) => {
    const own = members.filter((each) => each.datacenter === datacenter)
    const terms = { replicationFactor: own.length, partitionBits: 10 }
    return { datacenter, placement: Buffer.from(nextPlacement(undefined, own, terms).toBytes()) }
  })
  const scheme = schemeOf({ east: 2, north: 1, west: 2 }, ['east'])
  world.cluster.map = { ...world.cluster.map!, members, tables, scheme }
  const client = await world.connected({ contactPoints: ['n4:9000'], ...options })
  const events: string[] = []
  client.on('datacenterChanged', ({ from, to }) => void events.push(`${from} > ${to}`))
  const nodesOf = (site: Site) => SITES[site].map((name) => world.node(name))
  return {
    world,
    client,
    events,
    nodesOf,
    /** The datacenters that have had reads or writes since the last call. */
    takeAsked: () =>
      NAMES.filter((site) =>
        nodesOf(site)
          .flatMap((node) => node.requests.splice(0))
          .some(({ type }) => type !== MessageType.CALL),
      ),
    dialled: () => NAMES.filter((site) => nodesOf(site).some((node) => node.sessions.length > 0)),
    each: (site: Site, action: 'pause' | 'resume' | 'kill') => {
      for (const name of SITES[site]) world.process(name)[action]()
    },
  }
}

test('datacenters: all is well: the client uses and dials only its own', async () => {
  const { world, client, takeAsked, dialled } = await threeSites({ datacenter: 'west' })
  const keys = Array.from({ length: 30 }, (_, i) => `key${i}`)
  await world.run(Promise.all([client.getMany(keys), client.delMany(keys, LOCAL)]))
  await world.simulation.advance(3_000)
  expect([takeAsked(), dialled()]).toEqual([['west'], ['west']])
  expect(client.where('key')).toMatchObject({ home: ['east'], replicas: { length: 5 } })
  // A call that names a node reaches it anywhere, and its connection ends a minute later.
  expect((await world.run(client.status('n3:9000'))).address).toBe('n3:9000')
  expect(dialled()).toEqual(['north', 'west'])
  await world.simulation.advance(62_000)
  const { chunks } = world.node('n3')
  await world.simulation.advance(3_000)
  expect(world.node('n3').chunks).toBe(chunks)
})

test.each(['pause', 'kill'] as const)(
  'datacenters: its own is gone (%s), no failover: QUORUM goes elsewhere, LOCAL never',
  async (action) => {
    const { world, client, takeAsked, each } = await threeSites({ datacenter: 'west' })
    each('west', action)
    await world.run(Promise.all([client.set('key', 1), client.get('key')]))
    expect(takeAsked()).not.toEqual([])
    const calls = [client.get('key', LOCAL), client.set('key', 2, LOCAL)]
    const settled = await world.run(Promise.allSettled(calls))
    expect(settled.map(({ status }) => status)).toEqual(['rejected', 'rejected'])
    expect(takeAsked()).toEqual([])
  },
)

const causes = [{ node: 'n1:9000', code: 'CASSIO_CONNECTION', message: 'down' }] as const

test.each([
  new CassioError('CASSIO_UNAVAILABLE', 'too few replicas', { causes }),
  new CassioError('CASSIO_STAMP_AHEAD', 'its clocks are not confirmed'),
])('datacenters: its own refuses, $message: QUORUM goes elsewhere, LOCAL never', async (error) => {
  const { world, client, takeAsked, nodesOf } = await threeSites({ datacenter: 'west' })
  for (const node of nodesOf('west')) {
    node.script = (request) => {
      if (request.type === MessageType.CALL) return false
      request.fault(error)
      return true
    }
  }
  await world.run(client.set('key', 1))
  takeAsked()
  expect((await world.failure(client.set('key', 1, LOCAL))).code).toBe(error.code)
  expect(takeAsked()).toEqual(['west'])
})

test('datacenters: failover: after 5 s, in order, with higher stamps, and back after 30 s', async () => {
  const sites = await threeSites({ datacenter: 'west', failover: ['north', 'east'], ...LOCAL })
  const { world, client, events, takeAsked, each } = sites
  for (const name of SITES.west) world.process(name).skewClock(4_000)
  await world.simulation.advance(2_000)
  const { stamp } = await world.run(client.set('key', 1))
  each('west', 'pause')
  const { ms } = await world.timed(() => client.set('key', 2, { timeoutMs: 10_000 }))
  expect([Math.floor(ms / 1_000), events]).toEqual([5, ['west > north']])
  await world.run(client.set('key', 3))
  const { cell } = world.node('n3').ofType(MessageType.PUT).at(-1)!
  expect(stampMs(cell, CELL_STAMP_AT)).toBeGreaterThan(Number.parseInt(stamp, 10) + 5_000)
  expect(takeAsked()).toEqual(['north', 'west'])

  each('west', 'resume')
  await world.simulation.advance(29_000)
  expect(events).toHaveLength(1)
  await world.simulation.advance(3_000)
  expect(events).toEqual(['west > north', 'north > west'])
  takeAsked()
  await world.run(client.get('key'))
  expect(takeAsked()).toEqual(['west'])
})

test('datacenters: the client itself was paused for a minute: it stays', async () => {
  const { world, events } = await threeSites({ datacenter: 'west', failover: ['east'] })
  world.clientProcess.pause()
  await world.simulation.advance(60_000)
  world.clientProcess.resume()
  await world.simulation.advance(8_000)
  expect(events).toEqual([])
})

test('datacenters: its own was removed: the client starts, and fails over', async () => {
  const { world, client, events } = await threeSites({ datacenter: 'gone', failover: ['east'] })
  await world.run(client.set('key', 1, { ...LOCAL, timeoutMs: 10_000 }))
  expect(events).toEqual(['gone > east'])
})

test('datacenters: a missing or mistyped name: the error lists the right ones', async () => {
  const { world, client, takeAsked } = await threeSites({})
  await world.run(client.set('key', 1))
  expect(takeAsked()).toEqual(['west'])
  expect(await world.failure(client.get('key', LOCAL))).toMatchObject({
    code: 'CASSIO_CONFIG',
    message: "LOCAL_QUORUM needs the client's datacenter: east, north, west",
  })
  for (const options of [{ datacenter: 'wset' }, { datacenter: 'west', failover: ['wset'] }]) {
    expect(await world.failure(world.client(options).connect())).toMatchObject({
      code: 'CASSIO_CONFIG',
      message: 'there is no datacenter "wset"; datacenters: east, north, west',
    })
  }
  expect(() => world.client({ failover: ['east'] })).toThrow('failover needs datacenter')
})

test("datacenters: an atomic operation: has the client's level, or that of its call", async () => {
  const { world, client, nodesOf } = await threeSites({ datacenter: 'west', ...LOCAL })
  const levels: unknown[] = []
  for (const node of nodesOf('west')) {
    node.script = (request) => {
      levels.push((request.call.params as { level: string }).level)
      request.result({ applied: true })
      return true
    }
  }
  await world.run(client.increment('key'))
  await world.run(client.transaction((transaction) => transaction.set('key', 1)))
  await world.run(client.set('key', 1, { ifAbsent: true, consistency: 'QUORUM' }))
  expect(levels).toEqual(['LOCAL_QUORUM', 'LOCAL_QUORUM', 'QUORUM'])
})
