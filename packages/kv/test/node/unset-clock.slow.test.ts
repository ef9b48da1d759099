import { CassioClient } from '@cassiopeia/client'
import { type SimulatedCluster, startCluster } from '@cassiopeia/server'
import { testSeeds } from '../../../../test/seed'
import { errorText, RespClient } from '../../../redis/test/resp-client'
import { ask } from '../../../server/test/protocols/http/http-client'
import { meetingNodeIn, partsOf } from '../replication/transactions/internals'
import { connectClient, withCluster } from './support'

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
      for (const each of increments) expect(each).toMatchObject({ reason: refused })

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
    },
  )

  test.each([
    ['in the home, with contended keys', 'east'],
    ['outside the home', 'west'],
  ])('unset clock: a node %s: it forwards nothing', async (_, datacenter) => {
    const options = {
      seed: 1,
      datacenters: { east: 3, west: 1 },
      node: { partitionBits: 10, home: 'east' },
    }
    await withCluster(options, async (cluster) => {
      const meeting = meetingNodeIn(cluster)
      const node = cluster.nodesIn(datacenter).find((each) => each !== meeting)!
      await restartWithClock(cluster, node, -EPOCH_MS)
      await cluster.advance(3_000)
      const alone = clientOf(cluster, 'alone', [node])
      for (const other of [0, 1, 2, 3]) {
        if (other !== node) cluster.simulation.cut('alone', `node-${other}`)
      }
      await cluster.run(alone.connect())
      const redis = await RespClient.dial(cluster, node)
      const send = async (...lines: string[]) => {
        const answers = await Promise.all(lines.map((line) => redis.ask(...line.split(' '))))
        return errorText(answers.at(-1)!)
      }
      const orError = (call: Promise<unknown>) =>
        call.then(
          () => 'served',
          ({ code }) => code,
        )
      const path = '/v1/counters/k'
      const calls = {
        increment: () => orError(alone.increment('k')),
        transaction: () => orError(alone.transaction((keys) => keys.set('k', 1))),
        lease: () => orError(alone.lease('lease', { ttlMs: 60_000 })),
        change: () => send('INCR k'),
        chain: () => send('INCR k', 'INCR k'),
        script: () => send("EVAL return(redis.call('INCR',KEYS[1])) 1 k"),
        exec: () => send('MULTI', 'INCR k', 'INCR other', 'EXEC'),
      }
      for (const [name, call] of Object.entries(calls)) {
        partsOf(cluster, node).serial.noteContended(Buffer.from('k'))
        const refused = expect.stringContaining('CASSIO_STAMP_AHEAD')
        expect([name, await cluster.run(call)]).toEqual([name, refused])
      }
      expect((await ask(cluster, 'POST', path, { node })).body).toContain('CASSIO_STAMP_AHEAD')
      await cluster.run(alone.disconnect())
      const client = await connectClient(cluster)
      expect(await cluster.run(client.get('k'))).toBeUndefined()
      expect(await cluster.run(client.leases())).toEqual([])
      await cluster.run(client.disconnect())
    })
  })

  test('unset clock: it goes wrong while the SQL view is open: no query is answered', async () => {
    await withCluster({ seed: 1, node: { partitionBits: 10 } }, async (cluster) => {
      const query = () => ask(cluster, 'POST', '/v1/queries', { body: 'SELECT 1' })
      expect(await query()).toMatchObject({ status: 200 })
      cluster.skewClock(0, -EPOCH_MS)
      await cluster.advance(3_000)
      expect((await query()).body).toContain('CASSIO_STAMP_AHEAD')
      cluster.skewClock(0, EPOCH_MS)
      await cluster.advance(3_000)
      expect(await query()).toMatchObject({ status: 200 })
    })
  })
})
