import { CassioError } from '@cassiopeia/protocol'
import type { SimulatedCluster } from '@cassiopeia/server'
import { Forwarder } from '../../kv/src/replication/paxos/forwarder'
import { withCluster } from '../../kv/test/node/support'
import { withScene } from '../../kv/test/replication/paxos/home/home-scene'
import { createKeyspaces, editKeyspace } from '../../server/test/protocols/keyspace-support'
import { encodeRequest, RespClient } from './resp-client'

const NODE = { partitionBits: 10 }

afterEach(() => jest.restoreAllMocks())

/** Sends `BLPOP q 0`, and disconnects while another node pops. @returns the spy on forwards. */
async function goDuringForwardedPop(cluster: SimulatedCluster, worker: RespClient) {
  const forwarded = jest.spyOn(Forwarder.prototype, 'runOnce')
  worker.write(encodeRequest(['BLPOP', 'q', 0]))
  await cluster.simulation.runUntil(() => forwarded.mock.results.some(({ value }) => value))
  await cluster.advance(10)
  worker.destroy()
  return forwarded
}

/** Disconnects a client of node 0 after the node's next change. @returns the spy on changes. */
function goAfterNextChange(cluster: SimulatedCluster, worker: RespClient) {
  const { keyService } = cluster.node(0).context
  const update = keyService.update.bind(keyService)
  return jest.spyOn(keyService, 'update').mockImplementationOnce(async (...given) => {
    const popped = await update(...given)
    worker.destroy()
    await cluster.simulation.sleep(100)
    return popped
  })
}

test.each([
  ['none', ['a', 'b']],
  ['unknown', ['b']],
] as const)('put-back: it fails twice, applied %s: the list is %j', (applied, left) =>
  withCluster({ nodes: 1, seed: 1, node: NODE }, async (cluster) => {
    const [worker, other] = [await RespClient.dial(cluster), await RespClient.dial(cluster)]
    await cluster.run(other.ask('RPUSH', 'q', 'a', 'b'))
    const error = new CassioError('CASSIO_TIMEOUT', 'no quorum', { applied })
    goAfterNextChange(cluster, worker).mockRejectedValueOnce(error).mockRejectedValueOnce(error)
    worker.write(encodeRequest(['BLPOP', 'q', 0]))
    await cluster.advance(2_000)
    expect(await cluster.run(other.ask('LRANGE', 'q', 0, -1))).toEqual(left)
  }),
)

test('put-back: the pop took more than one change can add: all elements return in order', () =>
  withCluster({ nodes: 1, seed: 1, node: NODE }, async (cluster) => {
    const [worker, other] = [await RespClient.dial(cluster), await RespClient.dial(cluster)]
    const marks = Array.from({ length: 32 }, (_, i) => `${10 + i}`)
    for (const mark of marks) await cluster.run(other.ask('RPUSH', 'q', mark.repeat(256 * 1024)))
    goAfterNextChange(cluster, worker)
    worker.write(encodeRequest(['BLMPOP', 0, 1, 'q', 'LEFT', 'COUNT', 31]))
    await cluster.advance(5_000)
    for (const mark of marks) {
      expect(String(await cluster.run(other.ask('LPOP', 'q'))).slice(0, 2)).toBe(mark)
    }
  }))

test('put-back: the node stops in order meanwhile: it waits', () =>
  withCluster({ nodes: 3, seed: 1, node: NODE }, async (cluster) => {
    const [worker, other] = [await RespClient.dial(cluster), await RespClient.dial(cluster, 1)]
    await cluster.run(other.ask('RPUSH', 'q', 'a', 'b'))
    await cluster.advance(300)
    worker.write(encodeRequest(['BLPOP', 'q', 0]))
    worker.end()
    await cluster.simulation.runUntil(() => worker.received > 0)
    worker.destroy()
    await cluster.run(cluster.node(0).close())
    expect(await cluster.run(other.ask('LRANGE', 'q', 0, -1))).toEqual(['a', 'b'])
  }))

test.each(['PERSIST q', 'PEXPIRE q 3600000'])(
  "put-back: forwarded after %s: the list does not get the keyspace's time to live",
  (line) =>
    withScene(async (scene, cluster) => {
      await createKeyspaces(cluster, 'shop')
      await editKeyspace(cluster, { action: 'change', name: 'shop', ttlMs: 10_000 })
      const [east, worker] = [await scene.redis('east'), await scene.dial('west')]
      await cluster.run(worker.ask('SELECT', 'shop'))
      for (const each of ['SELECT shop', 'RPUSH q job', line]) await east(...each.split(' '))
      const expiryMs = await east('PEXPIRETIME', 'q')
      await cluster.advance(300)
      await goDuringForwardedPop(cluster, worker)
      await cluster.advance(1_000)
      expect([await east('LLEN', 'q'), await east('PEXPIRETIME', 'q')]).toEqual([1, expiryMs])
    }),
)

test('put-back: forwarded after the key would have expired: a later push is kept', () =>
  withScene(async (scene, cluster) => {
    const [east, worker] = [await scene.redis('east'), await scene.dial('west')]
    await east('RPUSH', 'q', 'old')
    await cluster.advance(300)
    await east('PEXPIRE', 'q', 100)
    await goDuringForwardedPop(cluster, worker)
    await cluster.advance(280)
    await east('RPUSH', 'q', 'new')
    await cluster.advance(2_000)
    expect(await east('LRANGE', 'q', 0, -1)).toEqual(['new'])
  }))

test('put-back: the other node does not know the command: this node runs the rounds', () =>
  withScene(async (scene, cluster) => {
    const [east, worker] = [await scene.redis('east'), await scene.dial('west')]
    await east('RPUSH', 'q', 'a', 'b')
    await cluster.advance(300)
    const { runOnce } = Forwarder.prototype
    const forwarded = await goDuringForwardedPop(cluster, worker)
    forwarded.mockClear().mockImplementation(function (this: Forwarder, call) {
      const commands = [[Buffer.from('unknown'), Buffer.from('q')]]
      return runOnce.call(this, { ...call, params: { ...(call.params as object), commands } })
    })
    await cluster.advance(3_000)
    expect(forwarded).toHaveBeenCalledTimes(1)
    expect(await east('LRANGE', 'q', 0, -1)).toEqual(['a', 'b'])
  }))

test('put-back: clients and scripts cannot invoke it', () =>
  withCluster({ nodes: 1, seed: 1, node: NODE }, async (cluster) => {
    const redis = await RespClient.dial(cluster)
    const ask = (...words: string[]) => cluster.run(redis.ask(...words).catch((error) => error))
    await ask('put-back', 'q', '0', 'left', 'x')
    await ask('EVAL', "return redis.call('put-back','q','0','left','x')", '0')
    await ask('MULTI')
    await ask('put-back', 'q', '0', 'left', 'x')
    await ask('EXEC')
    expect(await ask('EXISTS', 'q')).toBe(0)
  }))

test('put-back: the node stops while it repeats: nothing runs after the stop', () =>
  withCluster({ nodes: 3, seed: 1, node: NODE }, async (cluster) => {
    const [worker, other] = [await RespClient.dial(cluster), await RespClient.dial(cluster)]
    await cluster.run(other.ask('RPUSH', 'q', 'a', 'b'))
    const { keyService, transport } = cluster.node(0).context
    const update = keyService.update.bind(keyService)
    const spy = jest.spyOn(keyService, 'update').mockImplementationOnce(async (...given) => {
      const popped = await update(...given)
      worker.destroy()
      cluster.partition([[0], [1, 2]])
      await cluster.simulation.sleep(8_000)
      return popped
    })
    const warn = jest.spyOn(transport.repeatedLines, 'warn')
    const losses = () => warn.mock.calls.filter(([event]) => event.includes('element')).length
    worker.write(encodeRequest(['BLPOP', 'q', 0]))
    await cluster.advance(10_200)
    await cluster.run(cluster.node(0).close())
    const [calls, logged] = [spy.mock.calls.length, losses()]
    await cluster.advance(70_000)
    expect({ logged, later: losses() - logged, callsLater: spy.mock.calls.length - calls }).toEqual(
      {
        logged: 1,
        later: 0,
        callsLater: 0,
      },
    )
  }))
