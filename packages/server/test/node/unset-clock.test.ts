import { CassioClient } from '@cassiopeia/client'
import { testSeeds } from '../../../../test/seed'
import { type SimulatedCluster, startCluster } from '../../src'

/** The simulated world begins then, so a clock that is set back by as much shows 1970. */
const EPOCH_MS = Date.UTC(2025, 0, 1)

function clientOf(cluster: SimulatedCluster, name: string, nodes: readonly number[]): CassioClient {
  return new CassioClient({
    contactPoints: nodes.map((node) => cluster.contactPoints[node]!),
    ports: cluster.clientPorts(name),
  })
}

async function restartWithClock(cluster: SimulatedCluster, node: number, ms: number) {
  cluster.kill(node)
  cluster.skewClock(node, ms)
  await cluster.run(cluster.restart(node))
}

describe('unset clock', () => {
  testSeeds(
    'unset clock: a node starts in 1970: it serves nothing, and begins once its clock is set',
    1,
    async (seed) => {
      const cluster = await startCluster({ simulated: true, seed })
      const client = clientOf(cluster, 'client', [0, 1, 2])
      const alone = clientOf(cluster, 'alone', [0])
      for (const other of [1, 2]) cluster.simulation.cut('alone', `node-${other}`)
      await cluster.run(client.connect())
      await cluster.run(client.set('token', 'x', { ttlMs: 20_000 }))

      await restartWithClock(cluster, 0, -EPOCH_MS)
      await cluster.advance(3_000)
      expect(cluster.node(0).unreadiness('QUORUM')).toMatch(/year 1970.*timedatectl set-ntp true/)
      await cluster.run(alone.connect())
      await cluster.advance(20_000)
      const refused = { code: 'CASSIO_STAMP_AHEAD', applied: 'none' }
      const calls = [
        () => alone.get('token'),
        () => alone.set('token', 'y', { ttlMs: 1_000 }),
        () => alone.keys()[Symbol.asyncIterator]().next(),
        () => alone.getMany(['token']),
      ]
      for (const call of calls) await expect(cluster.run(call())).rejects.toMatchObject(refused)
      // Node ids decide which node leads a key. Among this many keys, each node leads some.
      const counters = Array.from({ length: 20 }, (_, i) => `count-${i}`)
      const increments = await cluster.run(
        Promise.allSettled(counters.map((key) => alone.increment(key))),
      )
      for (const each of increments) {
        if (each.status === 'rejected') expect(each.reason).toMatchObject(refused)
      }

      // Others serve, by themselves and for all that the node would have served.
      const keys = Array.from({ length: 30 }, (_, i) => `key-${i}`)
      await cluster.run(Promise.all(keys.map((key) => client.set(key, key, { ttlMs: 3_600_000 }))))
      await cluster.run(Promise.all(keys.map((key) => client.increment(`${key}-count`))))
      expect(await cluster.run(client.getMany(keys))).toEqual(keys)
      expect(await cluster.run(client.get('token'))).toBeUndefined()
      // It is a replica as ever.
      expect(await cluster.run(client.set('all', 'x', { consistency: 'ALL' }))).toBeDefined()

      cluster.skewClock(0, EPOCH_MS)
      await cluster.advance(2_000)
      expect(cluster.node(0).unreadiness('QUORUM')).toBeUndefined()
      await cluster.run(alone.set('token', 'y', { ttlMs: 60_000 }))
      expect(await cluster.run(client.get('token'))).toBe('y')
      await cluster.run(Promise.all([client.disconnect(), alone.disconnect()]))
      await cluster.close()

      const served = increments.filter(({ status }) => status === 'fulfilled').length
      if (served > 0) throw new Error(`${served} of ${counters.length} increments were served`)
    },
  )
})
