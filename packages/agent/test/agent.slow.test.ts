import { grant, passwordOf, SECRET, withAccess } from '../../kv/test/cluster/access/support'
import { connectClient, withCluster } from '../../kv/test/node/support'
import { ANY_SIZE } from './any-size'
import { dnsQuery, dnsResult, type Reply, SimHost, THREE } from './world'

const WEB = 'GET /v1/health/service/web'
const REGISTER = 'PUT /v1/agent/service/register'
const CHECK = { check: 'http://localhost:8080/', every: '1s', failures: 1 }

test('agent: blocking queries: only a change of their service ends them', async () => {
  await withCluster(THREE, async (cluster) => {
    const [h1, h2] = [new SimHost(cluster, 'h1'), new SimHost(cluster, 'h2')]
    await h1.agent({ services: [h1.define({ ...CHECK, tags: 'v2' })], labels: { disk: 'ssd' } })
    await h2.agent()
    await cluster.advance(2_000)
    const first = await h2.ask(`${WEB}?passing=1&tag=v2&node-meta=disk:ssd`)
    expect(first.json).toMatchObject([
      { Node: { Node: 'h1' }, Service: { Address: '10.0.0.1', Port: 8080 } },
    ])
    expect((await h2.ask(`${WEB}?tag=v3`)).json).toEqual([])
    let woken: Reply | undefined
    void h2.send(`${WEB}?passing&index=${first.index}&wait=60s`).then((reply) => {
      woken = reply
    })
    await h2.ask(REGISTER, { Name: 'db', Port: 5432 })
    await cluster.advance(3_000)
    expect(woken).toBeUndefined()
    expect((await h1.ask('GET /v1/catalog/services')).json).toEqual({ db: [], web: ['v2'] })
    h1.code = 503
    await cluster.advance(1_100)
    expect(woken?.json).toEqual([])
    expect(woken?.index).toBeGreaterThan(first.index)
    const timedOut = await h2.ask(`${WEB}?index=${woken?.index}&wait=2000ms`)
    expect([timedOut.index, timedOut.json[0].Checks[0].Status]).toEqual([woken?.index, 'critical'])
    expect((await h2.ask(`${WEB}?filter=x`)).status).toBe(501)
  })
})

test('agent: cut off: errors before its first full copy; afterwards stale data with its age', async () => {
  await withCluster(ANY_SIZE, async (cluster) => {
    const host = new SimHost(cluster, 'h1')
    const cut = () => cluster.partition([[...cluster.contactPoints.keys()], ['h1']])
    const lookUp = () => dnsResult(host.askDns(dnsQuery('web.service.consul', 1)))
    cut()
    const agent = await host.agent({ directory: '/agent' })
    await host.ask(REGISTER, { name: 'web', port: 80, check: { tcp: 'localhost:8500' } })
    for (const line of [WEB, 'GET /v1/catalog/services', 'GET /v1/keys?prefix=services/']) {
      expect([line, (await host.ask(line)).status]).toEqual([line, 500])
    }
    expect(lookUp()).toEqual([2, 0])
    cluster.heal()
    await cluster.advance(20_000)
    const before = await host.ask(`${WEB}?passing`)
    expect(before.json).toHaveLength(1)

    cut()
    await cluster.run(agent.close())
    await cluster.advance(60_000)
    await host.agent({ directory: '/agent' })
    await cluster.advance(100)
    const after = await host.ask(`${WEB}?passing`)
    expect([after.json, lookUp()]).toEqual([before.json, [0, 1]])
    expect(after.index).toBeGreaterThan(before.index)
    expect(Number(after.headers['x-cassio-stale-ms'])).toBeGreaterThan(60_000)
    expect((await host.ask('GET /metrics')).text).toMatch(/seconds\{prefix="services\/"\} \d\d/)
    expect(Object.keys((await host.ask('GET /v1/agent/services')).json)).toEqual(['web'])
    cluster.heal()
    await cluster.advance(30_000)
    expect((await host.ask('GET /v1/agent/status')).json.services).toMatchObject([
      { id: 'web', status: 'passing', isRegistered: true },
    ])
  })
})

test('agent: requests of web pages, commands and bad names: all are refused', async () => {
  await withCluster(ANY_SIZE, async (cluster) => {
    const host = new SimHost(cluster, 'h1')
    await host.agent({ services: [host.define({ id: 'own' })] })
    const status = async (...args: Parameters<SimHost['ask']>) => (await host.ask(...args)).status
    const web = { Name: 'web', Port: 80 }
    expect(await status(REGISTER, web, ['Origin: http://shop.example'])).toBe(403)
    expect(await status(WEB, undefined, ['Sec-Fetch-Site: cross-site'])).toBe(403)
    expect(await status(WEB, undefined, ['Host: shop.example:8500'])).toBe(421)
    for (const body of [
      { ...web, Check: { Args: ['true'], Interval: '1s' } },
      { ...web, checks: [{ script: 'true', TTL: '5s' }] },
      { ...web, Check: { HTTP: 'run:true' } },
      { ...web, Address: '10.0.0.1; return 200' },
      { ...web, Name: 'a/b' },
      '[',
    ]) {
      expect([body, await status(REGISTER, body)]).toEqual([body, 400])
    }
    expect(await status(REGISTER, { ...web, ID: 'own' })).toBe(403)
    expect(await status(REGISTER, 'x'.repeat(600_000))).toBe(413)
    expect(await status('PUT /v1/agent/service/deregister/own')).toBe(403)
    expect(host.commands).toEqual([])
    expect(Object.keys((await host.ask('GET /v1/agent/services')).json)).toEqual(['own'])
    await expect(host.agent({ listen: { host: 'h1', port: 1 } })).rejects.toThrow('loopback')
    const relay = { listen: { host: 'h1', port: 2 } }
    await expect(host.agent({ relay })).rejects.toThrow('relay-token-file')
  })
})

test('agent: registered by HTTP: reports, maintenance, and removal when overdue', async () => {
  await withCluster(ANY_SIZE, async (cluster) => {
    const host = new SimHost(cluster, 'h1')
    await host.agent()
    const listed = async (line: string, body?: object) => {
      expect((await host.ask(line, body)).status).toBe(200)
      await cluster.advance(500)
      return (await host.ask(WEB)).json.map((each: Reply['json']) => each.Checks[0].Status)
    }
    const Check = { TTL: '10s', DeregisterCriticalServiceAfter: '5s', Args: null }
    expect(await listed(REGISTER, { Name: 'web', Check })).toEqual(['critical'])
    const update = 'PUT /v1/agent/check/update/service:web'
    expect(await listed(update, { Status: 'passing' })).toEqual(['passing'])
    expect(await listed(REGISTER, { Name: 'web', Tags: ['b'], Check })).toEqual(['passing'])
    expect(await listed('PUT /v1/agent/service/maintenance/web?enable=true')).toEqual(['critical'])
    expect(await listed('PUT /v1/agent/service/maintenance/web?enable=false')).toEqual(['passing'])
    await cluster.advance(15_000)
    expect(await listed('GET /v1/agent/self')).toEqual([])
    expect((await host.ask(update, { Status: 'passing' })).status).toBe(404)
    await listed(REGISTER, { Name: 'web' })
    expect(await listed('PUT /v1/agent/service/deregister/web')).toEqual([])
  })
})

test('agent: keys: it reads only mirrored prefixes, and writes only writable ones', async () => {
  await withCluster(ANY_SIZE, async (cluster) => {
    const client = await connectClient(cluster)
    const entries = { 'config/a/b': 'one', 'config/c': { n: 2 }, secret: 'x', 'services/x': 1 }
    await cluster.run(client.setMany(Object.entries(entries)))
    const host = new SimHost(cluster, 'h1')
    await host.agent({ mirror: ['config/'], writable: ['config/w/'] })
    await cluster.advance(1_000)
    const text = async (line: string, body?: string) => (await host.ask(line, body)).text.trim()
    expect(await text('GET /v1/kv/config/c?raw')).toBe('{"n":2}')
    expect(await text('GET /v1/keys/config/a/b')).toBe('one')
    expect(await text('GET /v1/kv/config/?keys&separator=/')).toBe('["config/a/","config/c"]')
    expect((await host.ask('GET /v1/kv/config?recurse')).json).toHaveLength(2)
    expect((await text('GET /v1/keys?prefix=config/a')).split('\n')).toHaveLength(1)
    for (const line of ['GET /v1/kv/secret', 'GET /v1/keys', 'PUT /v1/kv/config/c']) {
      expect([line, (await host.ask(line)).status]).toEqual([line, 403])
    }
    const missing = await host.ask('GET /v1/kv/config/w/k')
    const waiting = host.send(`GET /v1/kv/config/w/k?index=${missing.index}`)
    expect([missing.status, await text('PUT /v1/kv/config/w/k?cas=0', 'a')]).toEqual([404, 'true'])
    const [{ ModifyIndex, Value }] = (await cluster.run(waiting)).json
    expect([Value, await text('PUT /v1/kv/config/w/k?cas=0', 'b')]).toEqual(['YQ==', 'false'])
    expect(await text(`PUT /v1/kv/config/w/k?cas=${ModifyIndex}`, 'c')).toBe('true')
    expect(await text(`DELETE /v1/kv/config/w/k?cas=${ModifyIndex}`)).toBe('false')
    expect(await cluster.run(client.get('config/w/k'))).toBe('c')
    expect((await host.ask('GET /v1/agent/status')).json.invalid.count).toBe(1)
  })
})

test('agent: a name without a grant: 403, and its other services stay', async () => {
  await withAccess(async (world, cluster) => {
    const reads = [grant('read', 'services/'), grant('read', 'hosts/')]
    await world.add('host', ...reads, grant('write', 'hosts/h1'), grant('write', 'services/web/'))
    const host = new SimHost(cluster, 'h1')
    const ca = await cluster.run(cluster.ca())
    const login = { user: 'host', password: passwordOf('host'), tls: { ca } }
    await host.agent({ services: [host.define({})] }, login)
    await cluster.advance(3_000)
    expect((await host.ask(REGISTER, { Name: 'db' })).status).toBe(403)
    await cluster.advance(40_000)
    expect((await host.ask('GET /v1/catalog/services')).json).toEqual({ web: [] })
    const other = await new SimHost(cluster, 'h2').agent({ mirror: ['config/'] }, login)
    expect((await cluster.run(other.failed)).code).toBe('CASSIO_FORBIDDEN')
  }, ANY_SIZE)
})

test('agent: two relays, and one ends: followers continue; a wrong token is refused', async () => {
  await withAccess(async (_, cluster) => {
    const root = { secret: SECRET }
    const token = 'a-token-of-this-test'
    const { tls } = cluster.clientPorts().network
    const relays = []
    for (const name of ['r1', 'r2']) {
      const certified = await cluster.run(tls!.issue(SECRET, [name], 0, 2 ** 45))
      const relay = { listen: { host: name, port: 8502 }, token, tls: certified }
      relays.push(await new SimHost(cluster, name).agent({ relay }, root))
    }
    const ca = await cluster.run(tls!.authorities([SECRET]))
    const from = { addresses: ['r1:8502', 'r2:8502'], token, tls: { ca } }
    const host = new SimHost(cluster, 'h1')
    const agent = await host.agent({ from, services: [host.define(CHECK)] }, root)
    await cluster.advance(5_000)
    expect((await host.ask(`${WEB}?passing`)).json).toHaveLength(1)
    expect((await cluster.run(host.send(WEB, '', [], 'r1:8502'))).status).toBe(426)
    const stranger = new SimHost(cluster, 'h2')
    const wrong = await stranger.agent({ from: { ...from, token: `${token}!` } }, root)
    expect((await cluster.run(wrong.failed)).code).toBe('CASSIO_UNAUTHORIZED')
    await cluster.run(relays[0]!.close())
    host.code = 500
    await cluster.advance(5_000)
    expect((await host.ask(`${WEB}?passing`)).json).toEqual([])
    await cluster.run(relays[1]!.close())
    await cluster.advance(30_000)
    expect(agent.status().copies[0]!.staleMs).toBeGreaterThan(30_000)
  }, ANY_SIZE)
})

test("agent: a relay's token and certificate are renewed: followers come back", async () => {
  await withAccess(
    async (_, cluster) => {
      const root = { secret: SECRET }
      const { network, clock } = cluster.clientPorts()
      const issue = (ms: number) => network.tls!.issue(SECRET, ['r1'], 0, clock.wallMs() + ms)
      let files = { token: 'the-first-token-of-it', tls: await issue(20_000) }
      const relay = { listen: { host: 'r1', port: 8502 }, ...files, readAgain: () => files }
      await new SimHost(cluster, 'r1').agent({ relay }, root)
      const tls = { ca: await network.tls!.authorities([SECRET]) }
      const from = { addresses: ['r1:8502'], token: () => files.token, tls }
      const agent = await new SimHost(cluster, 'h1').agent({ from }, root)
      const staleMsAfterReset = async () => {
        cluster.simulation.resetConnections('h1', 'r1')
        await cluster.advance(15_000)
        return agent.status().copies[0]!.staleMs!
      }
      files = { ...files, tls: { ...files.tls, key: 'half of a key' } }
      await cluster.advance(6_000)
      expect(await staleMsAfterReset()).toBeLessThan(10_000)
      files = { token: 'the-second-token-of-it', tls: await issue(3_600_000) }
      expect(await staleMsAfterReset()).toBeLessThan(10_000)
    },
    { nodes: 1 },
  )
})

test('agent: a service of its settings has no grant: the others are still kept current', async () => {
  await withAccess(async (world, cluster) => {
    const reads = [grant('read', 'services/'), grant('read', 'hosts/')]
    await world.add('host', ...reads, grant('write', 'hosts/h1'), grant('write', 'services/web/'))
    const host = new SimHost(cluster, 'h1')
    const ca = await cluster.run(cluster.ca())
    const login = { user: 'host', password: passwordOf('host'), tls: { ca } }
    await host.agent({ services: [host.define(CHECK), host.define({ name: 'db' })] }, login)
    await cluster.advance(5_000)
    expect((await host.ask(`${WEB}?passing`)).json).toHaveLength(1)
    host.code = 503
    await cluster.advance(2_000)
    expect((await host.ask(`${WEB}?passing`)).json).toEqual([])
  }, ANY_SIZE)
})

test('agent: a request with a body to a relay: refused, and the body is not kept', async () => {
  await withCluster(ANY_SIZE, async (cluster) => {
    const host = new SimHost(cluster, 'h1')
    await host.agent({ relay: { listen: { host: 'localhost', port: 8502 } } })
    await cluster.advance(1_000)
    const ask = (body: string) =>
      cluster.run(host.send('GET /v1/keys?prefix=hosts/', body, [], 'localhost:8502'))
    expect([(await ask('')).status, (await ask('x')).status]).toEqual([200, 413])
  })
})

test('agent: all keys are deleted: it says so, restores its own, and then reads none', async () => {
  await withCluster(ANY_SIZE, async (cluster) => {
    const client = await connectClient(cluster)
    const host = new SimHost(cluster, 'h1')
    const own = host.client()
    const reads = jest.spyOn(own, 'getEntry')
    jest.spyOn(host, 'client').mockReturnValue(own)
    const services = Array.from({ length: 20 }, (_, i) => host.define({ port: 1 + i }))
    const agent = await host.agent({ services })
    const registered = () => {
      const status = agent.status()
      return [status, ...status.services].filter(({ isRegistered }) => isRegistered).length
    }
    await cluster.advance(7_000)
    await cluster.run(client.deleteAll())
    await cluster.advance(100)
    expect(registered()).toBe(0)
    await cluster.advance(1_000)
    expect([registered(), (await host.ask(WEB)).json.length]).toEqual([21, 20])
    expect(await cluster.run(client.has('hosts/h1'))).toBe(true)
    await cluster.advance(6_000)
    reads.mockClear()
    await new SimHost(cluster, 'h2').agent({ services: [host.define({})] })
    await cluster.advance(20_000)
    expect(reads).not.toHaveBeenCalled()
  })
})

test('agent: a restart or a crash: reports to ttl checks count for the rest of their time', async () => {
  await withCluster(ANY_SIZE, async (cluster) => {
    const host = new SimHost(cluster, 'h1')
    const options = { directory: '/agent', services: [host.define({ check: 'ttl:20s' })] }
    const agent = await host.agent(options)
    await host.ask(REGISTER, { Name: 'failed', Check: { TTL: '1h', Status: 'passing' } })
    await host.ask(REGISTER, { Name: 'silent', Check: { TTL: '8s', Status: 'passing' } })
    const Check = { TTL: '1h', DeregisterCriticalServiceAfter: '2s' }
    await host.ask(REGISTER, { Name: 'job', Check })
    const report = (word: string, id: string) =>
      host.ask(`PUT /v1/agent/check/${word}/service:${id}`)
    for (const id of ['job', 'web-8080']) await report('pass', id)
    await report('fail', 'failed')
    const saved = await cluster.run(host.ports.disk.readFile('/agent/reports.json'))
    expect(String(saved)).toContain('"service:failed","critical"')
    await cluster.advance(5_000)
    await report('pass', 'web-8080')
    await cluster.run(agent.close())
    await cluster.advance(5_000)
    const next = await host.agent(options)
    const statuses = () => Object.fromEntries(next.status().services.map((s) => [s.name, s.status]))
    const expected = { web: 'passing', failed: 'critical', silent: 'critical', job: 'passing' }
    expect(statuses()).toEqual(expected)
    await cluster.advance(14_000)
    expect(statuses()).toEqual(expected)
    await cluster.advance(1_100)
    expect(statuses()).toEqual({ ...expected, web: 'critical' })
  })
})
