import { grant, passwordOf, withAccess } from '../../../kv/test/cluster/access/support'
import { withCluster } from '../../../kv/test/node/support'
import { ANY_SIZE } from '../any-size'
import { type Reply, SimHost } from '../world'

const REGISTER = 'PUT /v1/agent/service/register'
const ADD_CHECK = 'PUT /v1/agent/check/register'
const PROBE = { HTTP: 'http://localhost:8080/', Interval: '1s' }

/** The status of each instance of `web`, after some time has passed. */
async function statusesAfter(host: SimHost, ms: number): Promise<string[]> {
  await host.cluster.advance(ms)
  const { json } = await host.ask('GET /v1/health/checks/web')
  return json.map((each: Reply['json']) => each.Status)
}

test('consul: a check is registered again: it keeps its status, and its sessions', async () => {
  await withCluster(ANY_SIZE, async (cluster) => {
    const host = new SimHost(cluster, 'h1')
    await host.agent({ writable: ['app/'] })
    const Check = { ...PROBE, SuccessBeforePassing: 3, FailuresBeforeCritical: 3 }
    await host.ask(REGISTER, { Name: 'web', Check })
    await cluster.advance(3_000)
    await host.ask('PUT /v1/session/create', { Checks: ['service:web'] })
    const seen: string[] = []
    for (const code of [200, 500]) {
      host.code = code
      await host.ask(REGISTER, { Name: 'web', Tags: [String(code)], Check })
      seen.push(...(await statusesAfter(host, 800)))
    }
    const sessions = (await host.ask('GET /v1/session/list')).json
    await host.ask(`${REGISTER}?replace-existing-checks`, { Name: 'web' })
    for (const code of [500, 0]) {
      host.code = code
      await host.ask(ADD_CHECK, { Name: 'disk', ...PROBE })
      seen.push(...(await statusesAfter(host, 500)))
    }
    expect([sessions.length, seen]).toEqual([1, ['passing', 'passing', 'critical', 'critical']])
  })
})

test('consul: a critical check removes its service only if that check asks for it', async () => {
  await withCluster(ANY_SIZE, async (cluster) => {
    const host = new SimHost(cluster, 'h1')
    await host.agent()
    const alive = { TTL: '5s', Status: 'passing', DeregisterCriticalServiceAfter: '2s' }
    host.code = 503
    await host.ask(REGISTER, { Name: 'web', Checks: [alive, PROBE] })
    expect(await statusesAfter(host, 6_000)).toEqual(['critical'])
    expect(await statusesAfter(host, 2_000)).toEqual([])
  })
})

test('consul: two services have one check id: a report reaches both', async () => {
  await withCluster(ANY_SIZE, async (cluster) => {
    const host = new SimHost(cluster, 'h1')
    const agent = await host.agent({ directory: '/agent' })
    const Check = { CheckID: 'beat', TTL: '1h' }
    for (const ID of ['old', 'new']) await host.ask(REGISTER, { ID, Name: 'web', Check })
    await host.ask('PUT /v1/agent/check/pass/beat')
    expect(await statusesAfter(host, 1_000)).toEqual(['passing', 'passing'])
    await cluster.run(agent.close())
    await host.agent({ directory: '/agent' })
    expect(await statusesAfter(host, 2_000)).toEqual(['passing', 'passing'])
  })
})

test('consul: a change of a service is refused: the earlier registration stays', async () => {
  await withAccess(async (world, cluster) => {
    const grants = [grant('read', ''), grant('write', 'services/web/'), grant('write', 'hosts/')]
    await world.add('web', ...grants)
    const host = new SimHost(cluster, 'h1')
    const tls = { ca: await cluster.run(cluster.ca()) }
    await host.agent({}, { user: 'web', password: passwordOf('web'), tls })
    await cluster.advance(2_000)
    await host.ask(REGISTER, { ID: 'a', Name: 'web' })
    await host.ask(ADD_CHECK, { Name: 'beat', ServiceID: 'a', TTL: '1h' })
    await host.ask('PUT /v1/agent/check/warn/beat')
    const refused = await host.ask(REGISTER, { ID: 'a', Name: 'db' })
    expect([refused.status, await statusesAfter(host, 1_000)]).toEqual([403, ['warning']])
  }, ANY_SIZE)
})

test.each(['', '&stale'])(
  'consul: a blocking query on a folder%s: only a change in that folder ends it',
  async (mode) => {
    await withCluster(ANY_SIZE, async (cluster) => {
      const host = new SimHost(cluster, 'h1')
      await host.agent({ writable: ['app/'] })
      await cluster.advance(1_000)
      // While the agent has a session, a listing without `stale` is read from the cluster.
      await host.ask('PUT /v1/session/create')
      await host.ask('PUT /v1/kv/app/a/1', 'v')
      const list = `GET /v1/kv/app/a/?recurse${mode}`
      const { index } = await host.ask(list)
      const waiting = host.send(`${list}&index=${index}`)
      await cluster.advance(100)
      await host.ask('PUT /v1/kv/app/b/1', 'v')
      await host.ask('DELETE /v1/kv/app/b/1')
      await cluster.advance(100)
      await host.ask('DELETE /v1/kv/app/a/1')
      const last = await cluster.run(waiting, 1_000)
      expect([last.status, last.index > index]).toEqual([404, true])
    })
  },
)

test.each([
  [REGISTER, (Check: object, i: number) => ({ Name: 'web', Tags: [`t${i}`], Check })],
  [ADD_CHECK, (check: object) => ({ Name: 'disk', ...check })],
])('consul: %s is repeated while the check fails: the failures add up', async (line, bodyOf) => {
  await withCluster(ANY_SIZE, async (cluster) => {
    const host = new SimHost(cluster, 'h1')
    await host.agent()
    await host.ask(REGISTER, { Name: 'web' })
    for (let i = 0; i < 8; i += 1) {
      await host.ask(line, bodyOf({ ...PROBE, FailuresBeforeCritical: 3 }, i))
      await cluster.advance(700)
      host.code = 500
    }
    expect(await statusesAfter(host, 0)).toEqual(['critical'])
  })
})

test('consul: one check stays critical while another flaps: its service is removed', async () => {
  await withCluster(ANY_SIZE, async (cluster) => {
    const host = new SimHost(cluster, 'h1')
    await host.agent()
    const dead = { TTL: '1h', DeregisterCriticalServiceAfter: '6s' }
    const flapping = { ...PROBE, DeregisterCriticalServiceAfter: '4s' }
    await host.ask(REGISTER, { Name: 'web', Checks: [dead, flapping] })
    for (const code of [500, 200, 500, 200]) {
      host.code = code
      await cluster.advance(2_000)
    }
    expect(await statusesAfter(host, 0)).toEqual([])
  })
})

test('consul: a check is deregistered: a later service with its id has the check', async () => {
  await withCluster(ANY_SIZE, async (cluster) => {
    const host = new SimHost(cluster, 'h1')
    const agent = await host.agent({ directory: '/agent' })
    const Checks = [{ CheckID: 'beat', TTL: '1h' }, PROBE]
    const checkIds = async () => Object.keys((await host.ask('GET /v1/agent/checks')).json).sort()
    for (const ID of ['a', 'b']) await host.ask(REGISTER, { ID, Name: 'web', Checks })
    await host.ask('PUT /v1/agent/check/deregister/beat')
    await host.ask(REGISTER, { ID: 'c', Name: 'web', Checks })
    expect(await statusesAfter(host, 1_000)).toEqual(['passing', 'passing', 'critical'])
    const before = await checkIds()
    await cluster.run(agent.close())
    await host.agent({ directory: '/agent' })
    expect(await statusesAfter(host, 2_000)).toEqual(['passing', 'passing', 'critical'])
    expect(await checkIds()).toEqual(before)
  })
})

test('consul: a saved file lists deregistered checks: they stay deregistered', async () => {
  await withCluster(ANY_SIZE, async (cluster) => {
    const host = new SimHost(cluster, 'h1')
    const agent = await host.agent({ directory: '/agent' })
    await cluster.run(agent.close())
    const bodies = [{ Name: 'web', Checks: [{ TTL: '1h' }, PROBE] }]
    const saved = JSON.stringify({ bodies, maintenance: [], removedChecks: ['service:web:1'] })
    const file = await cluster.run(host.ports.disk.open('/agent/registered.json', 'create'))
    await cluster.run(file.append([Buffer.from(saved)]).then(() => file.close()))
    await host.agent({ directory: '/agent' })
    expect(Object.keys((await host.ask('GET /v1/agent/checks')).json)).toEqual(['service:web:2'])
  })
})

test('consul: tags change in a body without checks: the checks and sessions stay', async () => {
  await withCluster(ANY_SIZE, async (cluster) => {
    const host = new SimHost(cluster, 'h1')
    const agent = await host.agent({ directory: '/agent', writable: ['app/'] })
    await host.ask(REGISTER, { Name: 'web', Check: PROBE })
    await host.ask('PUT /v1/session/create', { Checks: ['service:web'] })
    await host.ask(REGISTER, { Name: 'web', Tags: ['leader'] })
    await cluster.advance(1_000)
    expect((await host.ask('GET /v1/session/list')).json).toHaveLength(1)
    host.code = 500
    await cluster.run(agent.close())
    await host.agent({ directory: '/agent' })
    expect(await statusesAfter(host, 2_000)).toEqual(['critical'])
  })
})

test('consul: another check is registered often: a silent service is still removed', async () => {
  await withCluster(ANY_SIZE, async (cluster) => {
    const host = new SimHost(cluster, 'h1')
    await host.agent()
    const Check = { TTL: '2s', Status: 'passing', DeregisterCriticalServiceAfter: '2s' }
    await host.ask(REGISTER, { Name: 'web', Check })
    const seen: string[][] = []
    for (const Notes of ['1', '2', '3']) {
      await host.ask(ADD_CHECK, { Name: 'port', ServiceID: 'web', Notes, ...PROBE })
      seen.push(await statusesAfter(host, 1_500))
    }
    expect(seen).toEqual([['passing'], ['critical'], []])
  })
})

test('consul: a new probe has no result yet: a failure of another check is listed', async () => {
  await withCluster(ANY_SIZE, async (cluster) => {
    const host = new SimHost(cluster, 'h1')
    await host.agent()
    await host.ask(REGISTER, { Name: 'web', Check: { TTL: '1h', Status: 'passing' } })
    host.code = 0
    await host.ask(ADD_CHECK, { Name: 'port', ServiceID: 'web', ...PROBE })
    await host.ask('PUT /v1/agent/check/fail/service:web')
    expect(await statusesAfter(host, 1_000)).toEqual(['critical'])
  })
})

test.each(['check/fail/service:web', 'check/deregister/service:web', 'service/deregister/web'])(
  'consul: %s is undone immediately: the sessions of the check still end',
  async (path) => {
    await withCluster(ANY_SIZE, async (cluster) => {
      const host = new SimHost(cluster, 'h1')
      await host.agent({ writable: ['app/'] })
      const web = { Name: 'web', Check: { TTL: '1h', Status: 'passing' } }
      await host.ask(REGISTER, web)
      const { ID } = (await host.ask('PUT /v1/session/create', { Checks: ['service:web'] })).json
      await host.ask(`PUT /v1/agent/${path}`)
      await host.ask(REGISTER, web)
      await host.ask('PUT /v1/agent/check/pass/service:web')
      await cluster.advance(1_000)
      expect((await host.ask(`PUT /v1/session/renew/${ID}`)).status).toBe(404)
    })
  },
)

test('consul: a tag is asked for in another letter case: the instance is found', async () => {
  await withCluster(ANY_SIZE, async (cluster) => {
    const host = new SimHost(cluster, 'h1')
    await host.agent()
    await host.ask(REGISTER, { Name: 'web', Tags: ['Prod'] })
    await cluster.advance(1_000)
    expect((await host.ask('GET /v1/health/service/web?tag=pROD')).json).toHaveLength(1)
  })
})
