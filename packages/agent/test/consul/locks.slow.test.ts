import { grant, passwordOf, withAccess } from '../../../kv/test/cluster/access/support'
import { connectClient, withCluster } from '../../../kv/test/node/support'
import { RespClient } from '../../../redis/test/resp-client'
import type { SimulatedCluster } from '../../../server/src'
import type { AgentOptions } from '../../src'
import { ANY_SIZE } from '../any-size'
import { SimHost, THREE } from '../world'

const KEY = '/v1/kv/app/k'
const FLAGS = '18446744073709551615'

class Host extends SimHost {
  static async start(cluster: SimulatedCluster, name: string, options: Partial<AgentOptions> = {}) {
    const host = new Host(cluster, name)
    const agent = await host.agent({ writable: ['app/'], ...options })
    await cluster.advance(1_000)
    return Object.assign(host, { stop: () => cluster.run(agent.close()) })
  }

  async session(terms: object = {}): Promise<string> {
    return (await this.ask('PUT /v1/session/create', terms)).json.ID
  }

  async put(query: string, value = 'v'): Promise<boolean> {
    // A write that missed its own change in the copy would wait for a whole second.
    return (await this.cluster.run(this.send(`PUT ${KEY}?${query}`, value), 500)).json
  }

  async pair(query = '') {
    return (await this.ask(`GET ${KEY}?${query}`)).json?.[0]
  }
}

/** The copies of h2 stand still while it is cut off from h1, though it reaches the cluster. */
async function relayAndFollower(cluster: SimulatedCluster): Promise<[Host, Host]> {
  const h1 = await Host.start(cluster, 'h1', { relay: { listen: { host: 'localhost', port: 2 } } })
  const { network } = cluster.clientPorts('h2')
  // A relay without a token serves only loopback, so the follower knows it as localhost.
  const dial: typeof network.dial = ({ host, port }, ...rest) =>
    network.dial({ host: host === 'localhost' ? 'h1' : host, port }, ...rest)
  const ports = { ...cluster.clientPorts('h2'), network: Object.create(network) }
  ports.network.dial = dial
  const h2 = new Host(cluster, 'h2')
  await h2.agent({ writable: ['app/'], from: { addresses: ['localhost:2'] } }, { ports })
  return [h1, h2]
}

test('consul: a lock through two agents: one holder, and other clients see the value', async () => {
  await withCluster(THREE, async (cluster) => {
    const [h1, h2] = [await Host.start(cluster, 'h1'), await Host.start(cluster, 'h2')]
    const reader = await Host.start(cluster, 'h3', { writable: [], mirror: ['app/'] })
    const client = await connectClient(cluster)
    const [a, b] = [await h1.session({ Name: 'a' }), await h2.session({ LockDelay: '0s' })]
    expect([await h1.put(`acquire=${a}`), await h2.put(`acquire=${b}`)]).toEqual([true, false])
    const first = await h1.pair()
    expect(await h2.put(`acquire=${a}&flags=${FLAGS}`, 'mine')).toBe(true)
    expect(await h2.put(`release=${b}`)).toBe(false)
    expect(await cluster.run(client.get('app/k'))).toBe('mine')
    for (const host of [h1, h2, reader]) {
      const { text, json } = await host.ask(`GET ${KEY}?consistent`)
      expect([json[0].Session, json[0].LockIndex, text.includes(FLAGS)]).toEqual([a, 1, true])
    }
    expect((await h1.pair()).CreateIndex).toBe(first.CreateIndex)
    expect(await h1.put(`cas=${first.ModifyIndex}`)).toBe(false)
    expect(await h1.put(`cas=${(await h1.pair()).ModifyIndex}`, 'plain')).toBe(true)
    expect(await h1.pair()).toMatchObject({ Session: a, Flags: 0 })

    const waiting = h2.send(`GET ${KEY}?index=${(await h2.pair()).ModifyIndex}`)
    expect(await h1.put(`release=${a}`)).toBe(true)
    expect((await cluster.run(waiting, 100)).json[0].Session).toBeUndefined()
    expect([await h2.put(`acquire=${b}`), (await h1.pair()).LockIndex]).toEqual([true, 2])
    expect((await reader.ask('GET /v1/session/list')).json).toHaveLength(2)
    expect((await h2.ask('GET /v1/session/node/h1')).json).toMatchObject([
      { ID: a, Name: 'a', LockDelay: 15e9, Behavior: 'release', NodeChecks: ['serfHealth'] },
    ])
    expect((await reader.ask(`PUT /v1/session/destroy/${b}`)).status).toBe(403)
    expect((await h1.ask('GET /v1/kv/_consul/?recurse')).status).toBe(403)
    await h1.ask(`PUT /v1/session/destroy/${b}`)
    expect((await h2.ask(`PUT /v1/session/renew/${b}`)).status).toBe(404)
    expect((await h2.ask(`PUT ${KEY}?acquire=${b}`)).text).toContain('invalid session')
    expect(await h1.put(`acquire=${a}`)).toBe(true)
  })
})

test('consul: a session ends: by its TTL, a check, or its agent; its keys are freed', async () => {
  await withCluster(ANY_SIZE, async (cluster) => {
    const [h1, h2] = [await Host.start(cluster, 'h1'), await Host.start(cluster, 'h2')]
    const client = await connectClient(cluster)
    const isAlive = async (id: string) =>
      (await h2.ask(`GET /v1/session/info/${id}`)).json.length > 0
    const timed = await h1.session({ TTL: '2s', LockDelay: '5s' })
    await h1.put(`acquire=${timed}`)
    await cluster.run(client.set('app/k', { by: 'sdk' }, { ttlMs: 3_600_000 }))
    const { value, expiresAtMs } = (await cluster.run(client.getEntry('app/k')))!
    for (const host of [h1, h1, h2, h2, h2]) {
      await cluster.advance(1_900)
      expect((await host.ask(`PUT /v1/session/renew/${timed}`)).json[0].TTL).toBe('2s')
    }
    await cluster.advance(4_500)
    expect([await isAlive(timed), (await h2.pair('stale')).Session]).toEqual([false, undefined])
    expect(await cluster.run(client.getEntry('app/k'))).toMatchObject({ value, expiresAtMs })

    await h1.ask('PUT /v1/agent/check/register', { Name: 'beat', TTL: '1h' })
    expect((await h1.ask('PUT /v1/session/create', { Checks: ['beat'] })).status).toBe(500)
    await h1.ask('PUT /v1/agent/check/pass/beat')
    const checked = await h1.session({ Checks: ['beat'], Behavior: 'delete', LockDelay: 0 })
    expect(await h1.put(`acquire=${checked}`)).toBe(false)
    await cluster.advance(5_000)
    expect(await h1.put(`acquire=${checked}`)).toBe(true)
    await h1.ask('PUT /v1/agent/check/fail/beat')
    await cluster.advance(500)
    expect([await isAlive(checked), await cluster.run(client.has('app/k'))]).toEqual([false, false])

    // No agent runs when this session ends, so the next one that starts must clean up.
    await h1.put(`acquire=${await h1.session({ Behavior: 'delete', LockDelay: '1s' })}`)
    await h2.stop()
    await h1.stop()
    await Host.start(cluster, 'h3')
    await cluster.advance(5_000)
    const left = await cluster.run(async () => {
      const keys: string[] = []
      for await (const { key } of client.scan()) keys.push(key)
      return keys
    })
    expect(left).toEqual(['hosts/h3'])
  })
})

test('consul: the copies of an agent stand still: locks and semaphores are still right', async () => {
  await withCluster(ANY_SIZE, async (cluster) => {
    const [h1, h2] = await relayAndFollower(cluster)
    const [a] = [await h1.session(), await h2.session()]
    await cluster.advance(6_000)
    expect((await h2.ask('GET /v1/session/list')).json).toHaveLength(2)
    cluster.partition([['h1'], ['h2']])

    await h1.put(`acquire=${a}`)
    await h1.ask(`PUT /v1/kv/app/s/${a}?acquire=${a}`)
    await h1.ask('PUT /v1/kv/app/s/.lock?cas=0&flags=1', [a])
    expect((await h2.ask('GET /v1/kv/app/s?recurse&stale')).status).toBe(404)
    const list = await h2.ask('GET /v1/kv/app/s?recurse&consistent')
    expect(list.json).toMatchObject([{ Key: 'app/s/.lock', Flags: 1 }, { Session: a }])
    const cas = `PUT /v1/kv/app/s/.lock?cas=${list.json[0].ModifyIndex}&flags=1`
    expect([(await h2.ask(cas)).json, (await h2.ask(cas)).json]).toEqual([true, false])
    const watching = h2.send(`GET ${KEY}?index=${(await h2.pair()).ModifyIndex}`)
    await cluster.advance(100)
    await h1.ask(`PUT /v1/session/destroy/${a}`)
    expect((await cluster.run(watching, 3_100)).json[0].Session).toBeUndefined()
  })
})

test('consul: the copies stand still: the holder of a semaphore learns of its loss', async () => {
  await withCluster(ANY_SIZE, async (cluster) => {
    const [h1, h2] = await relayAndFollower(cluster)
    const a = await h2.session({ Behavior: 'delete' })
    await cluster.advance(6_000)
    cluster.partition([['h1'], ['h2']])
    await h2.ask(`PUT /v1/kv/app/s/${a}?acquire=${a}`)
    await h2.ask('PUT /v1/kv/app/s/.lock?cas=0&flags=1', [a])
    const LIST = 'GET /v1/kv/app/s?recurse&consistent'
    await h2.ask(LIST)
    const watching = h2.send(`${LIST}&index=${(await h2.ask(LIST)).index}`)
    await cluster.advance(100)
    await h1.ask(`PUT /v1/session/destroy/${a}`)
    expect((await cluster.run(watching, 6_100)).json).toMatchObject([{ Key: 'app/s/.lock' }])
  })
})

test('consul: a copy has the list of a semaphore but no records: the cluster answers', async () => {
  await withCluster(ANY_SIZE, async (cluster) => {
    const [h1, h2] = await relayAndFollower(cluster)
    const a = await h1.session()
    await h1.ask('PUT /v1/kv/app/s/.lock?cas=0', [a])
    await cluster.advance(6_000)
    cluster.partition([['h1'], ['h2']])
    await h1.ask(`PUT /v1/kv/app/s/${a}?acquire=${a}`)
    // Without the holder's own key, a client would take its place.
    expect((await h2.ask('GET /v1/kv/app/s?recurse')).json).toMatchObject([{}, { Session: a }])
  })
})

test.each(['_consul/keys/app/k', '_consul/', 'app/', ''])(
  'consul: another client deletes the keys %j: the holder learns at once',
  async (prefix) => {
    await withCluster(ANY_SIZE, async (cluster) => {
      const [h1, h2] = [await Host.start(cluster, 'h1'), await Host.start(cluster, 'h2')]
      const client = await connectClient(cluster)
      const a = await h1.session()
      await h1.put(`acquire=${a}`)
      const watching = h1.send(`GET ${KEY}?consistent&index=${(await h1.pair()).ModifyIndex}`)
      await cluster.advance(100)
      for (const key of ['_consul/keys/app/k', `_consul/sessions/${a}`, 'app/k']) {
        if (key.startsWith(prefix)) await cluster.run(client.del(key))
      }
      expect((await cluster.run(watching, 500)).json?.[0].Session).toBeUndefined()
      const b = await h2.session()
      expect(await h2.put(`acquire=${b}`)).toBe(false)
      await cluster.run(client.del('_consul/delays/app/k'))
      expect(await h2.put(`acquire=${b}`)).toBe(false)
      await cluster.advance(15_000)
      expect(await h2.put(`acquire=${b}`)).toBe(true)
    })
  },
)

test.each(['FLUSHDB,FLUSHALL', 'MULTI,FLUSHDB,GET a,EXEC'])(
  'consul: %s: the lock delay applies',
  (commands) =>
    withCluster(ANY_SIZE, async (cluster) => {
      const [host, redis] = [await Host.start(cluster, 'h1'), await RespClient.dial(cluster)]
      await host.put(`acquire=${await host.session()}`)
      for (const each of commands.split(',')) await cluster.run(redis.ask(...each.split(' ')))
      expect(await cluster.run(redis.ask('KEYS', '*app/k'))).toEqual([])
      const next = await host.session()
      expect(await host.put(`acquire=${next}`)).toBe(false)
      await cluster.advance(15_000)
      expect(await host.put(`acquire=${next}`)).toBe(true)
    }),
)

test('consul: all keys are deleted, and no session waits: the lock delay passes meanwhile', () =>
  withCluster(ANY_SIZE, async (cluster) => {
    const [host, redis] = [await Host.start(cluster, 'h1'), await RespClient.dial(cluster)]
    await host.put(`acquire=${await host.session()}`)
    await cluster.run(redis.ask('FLUSHDB'))
    await cluster.advance(18_000)
    expect(await host.put(`acquire=${await host.session()}`)).toBe(true)
  }))

test.each(['app/k', 'app/?recurse'])(
  'consul: DELETE %s through an agent: only the holder acquires the key during the lock delay',
  async (path) => {
    await withCluster(ANY_SIZE, async (cluster) => {
      const [h1, h2] = [await Host.start(cluster, 'h1'), await Host.start(cluster, 'h2')]
      const [a, b] = [await h1.session(), await h2.session()]
      const remove = async () => {
        await cluster.advance(100)
        expect((await h2.ask(`DELETE /v1/kv/${path}`)).json).toBe(true)
      }
      await h1.put(`acquire=${a}`)
      await remove()
      expect([await h2.put(`acquire=${b}`), await h1.put(`acquire=${a}`)]).toEqual([false, true])
      // The holder knows of the delete by now, so the delay has ended.
      expect([await h1.put(`release=${a}`), await h2.put(`acquire=${b}`)]).toEqual([true, true])
      await remove()
      await cluster.advance(14_000)
      expect(await h1.put(`acquire=${a}`)).toBe(false)
      await cluster.advance(1_000)
      expect(await h1.put(`acquire=${a}`)).toBe(true)
    })
  },
)

test('consul: keys: CreateIndex stays, flags are kept, and a folder is deleted', async () => {
  await withCluster(THREE, async (cluster) => {
    const relay = { listen: { host: 'localhost', port: 8502 } }
    const host = await Host.start(cluster, 'h1', { relay })
    await host.put('')
    const first = await host.pair()
    await host.put('flags=42')
    const second = await host.pair()
    expect([second.CreateIndex, second.Flags]).toEqual([first.CreateIndex, 42])
    expect(second.ModifyIndex).toBeGreaterThan(first.ModifyIndex)
    const relayed = host.send('GET /v1/keys?prefix=_consul/', '', [], 'localhost:8502')
    expect((await cluster.run(relayed)).text).toContain('"flags":"42"')
    for (const query of ['flags=-1', `flags=${FLAGS}0`, 'cas=x', 'acquire=a', 'cas=0&release=a']) {
      expect([query, (await host.ask(`PUT ${KEY}?${query}`)).status]).toEqual([query, 400])
    }
    await host.ask('PUT /v1/kv/app/k/sub', 'x')
    await host.ask('PUT /v1/kv/app/other', 'x')
    expect((await host.ask(`DELETE ${KEY}?recurse`)).json).toBe(true)
    expect((await host.ask('GET /v1/kv/app/?keys')).json).toEqual(['app/other'])
    expect((await host.ask('DELETE /v1/kv/?recurse')).status).toBe(403)
    await host.put('')
    const third = await host.pair()
    expect([third.Flags, third.CreateIndex > second.ModifyIndex]).toEqual([0, true])
    cluster.partition([[0, 1, 2], ['h1']])
    expect(await host.pair()).toEqual(third)
    for (const line of [`GET ${KEY}`, 'GET /v1/catalog/nodes']) {
      expect((await host.ask(`${line}?consistent`)).status).toBe(500)
    }
  })
})

test('consul: an agent without the grant for locks: keys work, and sessions name it', async () => {
  await withAccess(async (world, cluster) => {
    const reads = ['services/', 'hosts/', 'app/'].map((prefix) => grant('read', prefix))
    const usual = [...reads, grant('write', 'hosts/'), grant('write', 'app/')]
    await world.add('h1', ...usual)
    await world.add('h2', ...usual, grant('read', '_consul/'), grant('write', '_consul/'))
    await world.add('h3', ...usual, grant('read', '_consul/'))
    const ca = await cluster.run(cluster.ca())
    const start = async (name: string) => {
      const host = new Host(cluster, name)
      const login = { user: name, password: passwordOf(name), tls: { ca } }
      return [host, await host.agent({ writable: ['app/'] }, login)] as const
    }
    const [[h1], [h2, locker], [h3]] = [await start('h1'), await start('h2'), await start('h3')]
    await cluster.advance(3_000)
    expect([await h1.put(''), (await h1.pair('consistent')).Value]).toEqual([true, 'dg=='])
    expect((await h1.ask('DELETE /v1/kv/app/?recurse')).json).toBe(true)
    expect((await h1.ask('PUT /v1/session/create')).json.detail).toMatch(/grants .* _consul\//)
    expect(await h2.put(`acquire=${await h2.session()}`)).toBe(true)

    // The key still names a session, and no agent is left that may free it.
    await cluster.run(locker.close())
    for (const host of [h1, h3]) {
      await cluster.advance(100)
      const { Session, ModifyIndex } = await host.pair('consistent')
      expect([Session, await host.put(`cas=${ModifyIndex}`)]).toEqual([undefined, true])
      expect((await host.ask('GET /v1/kv/app/?recurse&consistent')).json).toHaveLength(1)
    }
    expect((await h3.ask(`DELETE ${KEY}`)).json).toBe(true)
  }, ANY_SIZE)
})
