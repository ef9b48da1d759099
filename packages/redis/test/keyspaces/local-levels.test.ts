import { withCluster } from '../../../kv/test/node/support'
import { ask } from '../../../server/test/protocols/http/http-client'
import { createKeyspaces } from '../../../server/test/protocols/keyspace-support'
import { Caller } from '../permissions/support'
import { RespClient } from '../resp-client'

const LATENCY_MS = 40

test('resp and http: nodes with a local default level: clients stay in their datacenter', async () => {
  const node = { partitionBits: 10, defaultLevel: 'LOCAL_QUORUM' } as const
  const options = {
    datacenters: { east: 1, west: 3 },
    latencyMs: LATENCY_MS,
    seed: 'doors',
    node: { ...node, home: 'east' },
  }
  await withCluster(options, async (cluster) => {
    await createKeyspaces(cluster, 'shop')
    const index = cluster.nodesIn('west')[0]!
    const west = new Caller(await RespClient.dial(cluster, index), cluster)
    const east = new Caller(await RespClient.dial(cluster, 0), cluster)
    await east.expect(['SUBSCRIBE news', ['subscribe', 'news', 1]])
    // The home runs these commands, in the client's keyspace.
    await west.expect(
      ['SELECT shop', 'OK'],
      ['RPUSH list a b', 2],
      ["EVAL return(redis.call('rpush','list','c')) 0", 3],
      ['LMPOP 1 list LEFT', ['list', ['a']]],
      ['PUBLISH news hello', 0],
    )
    expect(await east.next()).toEqual(['message', 'news', 'hello'])

    cluster.cutDatacenter('east')
    const startMs = cluster.simulation.nowMs
    await west.expect(
      ['SET a 1', 'OK'],
      ['MSET b 2 c 3', 'OK'],
      ['MGET a b', ['1', '2']],
      ['DEL c', 1],
      ['EXISTS a c', 1],
      ['LRANGE list 0 -1', ['b', 'c']],
      ['DBSIZE', 3],
      ['PUBLISH news lost', 0],
      ['BLPOP queue 0.2', null],
    )
    const path = '/v1/keys/a?keyspace=shop'
    expect((await ask(cluster, 'PUT', path, { node: index, body: 'x' })).status).toBe(204)
    expect((await ask(cluster, 'GET', path, { node: index })).body).toBe('x')
    await west.expect(['FLUSHDB', 'OK'], ['DBSIZE', 0])
    // Less than any wait for the other datacenter would take, in simulated time.
    expect(cluster.simulation.nowMs - startMs).toBeLessThan(900)
    await west.expect(
      ['CASSIO.CONSISTENCY each_quorum', 'OK'],
      ['GET a', /CASSIO_(TIMEOUT|UNAVAILABLE)/],
    )
    cluster.heal()
  })
})
