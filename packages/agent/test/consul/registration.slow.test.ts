import { connectClient, withCluster } from '../../../kv/test/node/support'
import { type Reply, SimHost, THREE } from '../world'

const REGISTER = 'PUT /v1/agent/service/register'
const ADD_CHECK = 'PUT /v1/agent/check/register'

test('consul: checks registered by themselves: they count, and survive a restart', async () => {
  await withCluster(THREE, async (cluster) => {
    const host = new SimHost(cluster, 'h1')
    const agent = await host.agent({ directory: '/agent' })
    const after = async (line: string, body?: object) => {
      expect([line, (await host.ask(line, body)).status]).toEqual([line, 200])
      await cluster.advance(500)
      return (await host.ask('GET /v1/health/checks/web')).json[0].Status
    }
    const ids = async () => Object.keys((await host.ask('GET /v1/agent/checks')).json)
    await cluster.advance(1_000)
    const web = { Name: 'web', Check: { TTL: '1h', Timeout: '0s' } }
    expect(await after(REGISTER, web)).toBe('critical')
    expect(await after('PUT /v1/agent/check/deregister/service:web')).toBe('passing')
    expect(await after(ADD_CHECK, { Name: 'beat', ServiceID: 'web', TTL: '1h' })).toBe('critical')
    expect(await after('PUT /v1/agent/check/warn/beat')).toBe('warning')
    expect((await host.ask('GET /v1/agent/health/service/name/WEB')).status).toBe(429)
    expect(await after(ADD_CHECK, { ID: 'disk', Name: 'Disk', TTL: '1h' })).toBe('critical')
    expect(await after('PUT /v1/agent/check/pass/disk')).toBe('warning')
    expect(await after('PUT /v1/agent/maintenance?enable=true')).toBe('critical')

    await cluster.run(agent.close())
    await host.agent({ directory: '/agent' })
    await cluster.advance(2_000)
    expect(await ids()).toEqual(['disk', '_node_maintenance', 'beat'])
    expect((await host.ask('GET /v1/health/checks/web')).text).toContain('Maintenance')
    await after(REGISTER, web)
    expect(await ids()).toEqual(['disk', '_node_maintenance', 'service:web', 'beat'])
    await after(`${REGISTER}?replace-existing-checks=true`, { Name: 'web' })
    await after('PUT /v1/agent/maintenance?enable=false')
    expect(await after('PUT /v1/agent/check/deregister/disk')).toBe('passing')
    expect((await host.ask(ADD_CHECK, { Name: 'x', ServiceID: 'no', TTL: '1s' })).status).toBe(400)
  })
})

test('consul: weights, dots and letter case: kept, and found in any spelling', async () => {
  await withCluster(THREE, async (cluster) => {
    const [h1, h2] = [new SimHost(cluster, 'h1'), new SimHost(cluster, 'h2')]
    await Promise.all([await h1.agent(), await h2.agent()])
    await cluster.advance(1_000)
    const fields = {
      Weights: { Passing: 10, Warning: 2 },
      TaggedAddresses: { wan: { Address: '192.0.2.1', Port: 80 } },
    }
    await h1.ask(REGISTER, { Name: 'Shop.v1', ...fields })
    await cluster.advance(500)
    const first = await h2.ask('GET /v1/health/service/SHOP.V1')
    expect(first.json).toMatchObject([{ Service: { Service: 'Shop.v1', ...fields } }])
    const waiting = h2.send(`GET /v1/catalog/service/SHOP.V1?index=${first.index}&near=_agent`)
    await h2.ask(REGISTER, { Name: 'shop.v1' })
    const { json } = await cluster.run(waiting)
    expect(json.map((each: Reply['json']) => each.ServiceWeights.Passing)).toEqual([1, 10])
    expect((await h2.ask('GET /v1/catalog/services')).json).toEqual({ 'Shop.v1': [] })
    expect((await h2.ask('GET /v1/catalog/node/h1')).json.Services['Shop.v1']).toMatchObject(fields)
    expect((await h2.ask('GET /v1/catalog/node/h9')).json).toBeNull()
    expect((await h2.ask('GET /v1/health/node/h1')).json).toHaveLength(2)
    const client = await connectClient(cluster)
    expect(await cluster.run(client.has('services/Shop.v1/h1/Shop.v1'))).toBe(true)
  })
})

test('consul: what the agent does not offer: 501 with a sentence, and never silence', async () => {
  await withCluster(THREE, async (cluster) => {
    const host = new SimHost(cluster, 'h1')
    const bodies = [{ Name: 'old', Weights: { Passing: -1 }, Locality: { Zone: 'a' }, Own: 1 }]
    await cluster.run(host.ports.disk.makeDirectory('/agent'))
    const file = await cluster.run(host.ports.disk.open('/agent/registered.json', 'create'))
    await cluster.run(file.append([Buffer.from(JSON.stringify({ bodies, maintenance: [] }))]))
    await host.agent({ directory: '/agent' })
    for (const [line, body] of [
      ['PUT /v1/txn', []],
      ['GET /v1/query'],
      ['GET /v1/agent/services?filter=x'],
      ['GET /v1/catalog/services?ns=team'],
      [REGISTER, { Name: 'a', Connect: { Native: true } }],
      [REGISTER, { Name: 'a', Check: { UDP: 'localhost:53' } }],
    ] as const) {
      const { status, json } = await host.ask(line, body)
      expect([line, status, json.detail]).toEqual([line, 501, expect.stringMatching('not offer')])
    }
    expect(Object.keys((await host.ask('GET /v1/agent/services')).json)).toEqual(['old'])
    const long = await host.ask('GET /v1/agent/self', '', [`X: ${'x'.repeat(20_000)}`])
    expect([long.status, long.phrase]).toEqual([431, 'Request Header Fields Too Large'])
  })
})

test('consul: harmless fields and parameters: taken as in 0.2.0, with a warning', async () => {
  await withCluster(THREE, async (cluster) => {
    const host = new SimHost(cluster, 'h1')
    const warn = jest.spyOn(host.ports.logger, 'warn')
    await host.agent()
    await cluster.advance(1_000)
    const check = { TTL: '1h', Status: 'unknown', Notes: 'n'.repeat(2_000), OutputMaxSize: 9 }
    const body = {
      Name: 'a',
      Own: 1,
      Token: 'secret',
      Locality: { Zone: 'a' },
      TaggedAddresses: { wan: {} },
      Check: { ...check, ID: 'c', ServiceID: 'a' },
    }
    for (const [line, sent] of [
      [REGISTER, body],
      // Go's client sends its datacenter with every request.
      [`${REGISTER}?dc=other`, body],
      ['PUT /v1/agent/check/pass/service:a?dc=other'],
      ['GET /v1/status/leader?dc=other'],
      ['GET /v1/catalog/datacenters?dc=other'],
      ['GET /v1/agent/self?ns=team&filter=x'],
      ['GET /v1/agent/service/a?hash=1'],
      ['GET /v1/health/service/a?connect=false&segment=x&wan=1'],
    ] as const) {
      expect([line, (await host.ask(line, sent)).status]).toEqual([line, 200])
    }
    expect((await host.ask('GET /v1/catalog/nodes?dc=other')).status).toBe(500)
    const warned = JSON.stringify(warn.mock.calls)
    expect([warn.mock.calls.length, warned.includes('secret')]).toEqual([1, false])
    expect(warned).toMatch(/own.*Status/)
  })
})

test('consul: listening beyond loopback: a token is needed, and checks stay near', async () => {
  await withCluster(THREE, async (cluster) => {
    const [host, box] = [new SimHost(cluster, 'h1'), new SimHost(cluster, 'box')]
    const httpToken = 'a-token-of-this-test'
    const listen = { host: 'h1', port: 8500 }
    await host.agent({ listen, httpToken, checkHosts: ['10.7.0.0/17', 'db'] })
    await cluster.advance(1_000)
    const token = `X-Consul-Token: ${httpToken}`
    const status = async (line: string, body: unknown, ...headers: string[]) =>
      (await cluster.run(box.send(line, body, ['Host: h1:8500', ...headers], 'h1:8500'))).status
    const SELF = 'GET /v1/agent/self'
    expect([
      await status(SELF, ''),
      await status('GET /metrics', '', `${token}!`),
      await status(REGISTER, 'x'.repeat(600_000)),
      await status(SELF, '', token, 'Origin: http://shop.example'),
      await status(SELF, '', token),
      await status(SELF, '', `Authorization: Bearer ${httpToken}`),
      await status(`${SELF}?token=${httpToken}`, ''),
      await status(`GET /v1/keys?prefix=hosts/&token=${httpToken}`, ''),
    ]).toEqual([403, 403, 403, 403, 200, 200, 200, 200])
    for (const [Check, expected] of [
      [{ HTTP: 'http://box:80/' }, 200],
      [{ HTTP: 'http://DB/' }, 200],
      [{ HTTP: 'http://10.7.127.1/' }, 200],
      [{ HTTP: 'http://10.7.128.1/' }, 403],
      [{ HTTP: 'http://box@localhost/' }, 403],
      [{ TCP: ':22' }, 403],
      [{ GRPC: 'h1:9000/box' }, 403],
      [{ Args: ['true'] }, 400],
    ] as const) {
      const ofService = await status(REGISTER, { Name: 'web', Check }, token)
      const ofHost = await status(ADD_CHECK, { Name: 'c', ...Check }, token)
      expect([Check, ofService, ofHost]).toEqual([Check, expected, expected])
    }
  })
})
