import { startCluster } from '../../../server/src'
import { dnsQuery, dnsResult, SimHost } from '../world'

const A = 1
const [OK, NO_SUCH_NAME] = [0, 3]

test("agent: a keyspace in each datacenter: Consul's clients see both, also during a cut", async () => {
  const sites = { datacenters: { east: 1, west: 1 }, latencyMs: 130 }
  const node = { partitionBits: 10, home: 'east' }
  const cluster = await startCluster({ ...sites, node, simulated: true, seed: 'agent' })
  const pass = (ms: number) => cluster.run(cluster.simulation.sleep(ms))
  const start = async (name: string, keyspace: string) => {
    cluster.clientPorts(name, keyspace)
    const host = new SimHost(cluster, name)
    const keys = host.client({ datacenter: keyspace }).keyspaces
    await cluster.run(keys.create(keyspace, { home: [keyspace], ttlMs: 2_000 }))
    const services = [host.define({ name: `web-${keyspace}` })]
    const options = { keyspace, services, writable: ['app/'], ttlMs: 3_000, directory: 'agent' }
    await host.agent(options, { keyspace, datacenter: keyspace })
    return host
  }
  try {
    const [east, west] = [await start('h1', 'east'), await start('h2', 'west')]
    const resolve = async (name: string) =>
      dnsResult(await cluster.run(Promise.resolve(west.askDns(dnsQuery(name, A)))))
    const relayed = { keyspace: 'west', from: { addresses: ['h1:8502'] } }
    await expect(west.agent(relayed)).rejects.toThrow('give keyspace or from, not both')
    await pass(4_000)
    expect((await west.ask('GET /v1/catalog/datacenters')).json).toEqual([
      'west',
      'default',
      'east',
    ])
    expect((await west.ask('GET /v1/catalog/services')).json).toEqual({ 'web-west': [] })
    // The first question waits for the copies.
    expect(await resolve('web-east.service.east.consul')).toEqual([OK, 1])
    expect((await east.ask('GET /v1/catalog/services?dc=west')).json).toEqual({ 'web-west': [] })
    expect(await resolve('web-west.service.west.consul')).toEqual([OK, 1])
    expect(await resolve('web-east.service.consul')).toEqual([NO_SUCH_NAME, 0])
    expect(await resolve('web-east.service.north.consul')).toEqual([NO_SUCH_NAME, 0])
    const unknown = await west.ask('GET /v1/catalog/services?dc=north')
    expect(unknown).toMatchObject({ status: 500, text: expect.stringContaining('west, default') })

    await east.ask('PUT /v1/kv/app/menu', 'tea')
    expect((await west.ask('GET /v1/kv/app/menu?dc=east&raw&consistent')).text).toBe('tea')
    expect((await west.ask('PUT /v1/kv/app/menu?dc=east', 'soup')).status).toBe(501)
    expect((await west.ask('GET /v1/kv/app/menu')).status).toBe(404)

    cluster.cutDatacenter('west')
    const session = async () => (await west.ask('PUT /v1/session/create', {})).json.ID
    const [first, second] = [await session(), await session()]
    expect((await west.ask(`PUT /v1/kv/app/lock?acquire=${first}`, 'a')).json).toBe(true)
    await west.ask('PUT /v1/agent/service/register', { Name: 'db', Port: 5432 })
    // This is longer than the keyspace's time to live.
    await pass(12_000)
    expect((await west.ask(`PUT /v1/kv/app/lock?acquire=${second}`, 'b')).json).toBe(false)
    const own = await west.ask('GET /v1/catalog/services?consistent')
    expect(own.json).toEqual({ db: [], 'web-west': [] })
    const far = await west.ask('GET /v1/health/service/web-east?dc=east&stale')
    expect(far.json).toMatchObject([{ Node: { Node: 'h1', Datacenter: 'east' } }])
    expect(Number(far.headers['x-consul-lastcontact'])).toBeGreaterThan(10_000)
  } finally {
    await cluster.close()
  }
})
