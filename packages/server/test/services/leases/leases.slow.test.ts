import type { CassioClient, WatchEvent } from '@cassiopeia/client'
import { cellKey, LEASE_KEY_PREFIX, ReplicaOutcome } from '@cassiopeia/protocol'
import { byTier, deepOnly, deepTest } from '../../../../../test/tiers'
import { LocalReplica } from '../../../../kv/src/replication/replica/local-replica'
import { failure, withCluster } from '../../../../kv/test/node/support'
import type { ClusterOptions, SimulatedCluster } from '../../../src'
import { KeySweeper } from '../../../src/services/leases/key-sweeper'
import { heartbeatKeyOf } from '../../../src/services/leases/lease-record'
import { LeaseStore } from '../../../src/services/leases/lease-store'
import { connect, keysIn, kill, leaderOf, metricOf } from './support'

function withLeases(
  body: (cluster: SimulatedCluster, client: CassioClient) => Promise<void>,
  nodes = 3,
  node: ClusterOptions['node'] = {},
): Promise<unknown> {
  const options = { nodes, node: { partitionBits: byTier(10, 12), ...node }, seed: 'leases' }
  return withCluster(options, async (cluster) => {
    await body(cluster, await connect(cluster, 'reader'))
  })
}

/** A program of its own that holds a lease with these keys. */
async function hold(cluster: SimulatedCluster, program: string, name: string, keys: string[]) {
  const client = await connect(cluster, program)
  const onLost = jest.fn()
  const lease = await cluster.run(client.lease(name, { ttlMs: 3_000, onLost }))
  await cluster.run(lease.setMany(keys.map((key) => [key, program])))
  return { client, lease, onLost }
}

describe('leases', () => {
  test('leases: more than the limit: new names are refused, until others have ended', () =>
    withLeases(
      async (cluster, client) => {
        const take = (name: string) => cluster.run(client.lease(name, { ttlMs: 60_000 }))
        const held = []
        for (let i = 0; i < 5; i += 1) held.push(await take(`early/${i}`))
        await cluster.advance(5_000)
        for (let i = 5; i < 99; i += 1) held.push(await take(`late/${i}`))
        await expect(take('one more')).rejects.toMatchObject({
          code: 'CASSIO_REFUSED',
          advice: expect.stringContaining('--leases-max'),
        })
        await expect(take('another')).rejects.toThrow('has 5 leases')
        // A holder that restarts gets its name back.
        held[0] = await take('early/0')
        for (const lease of held) await cluster.run(lease.release())
        await cluster.advance(30_000)
        await take('one more')
      },
      1,
      { leasesMax: 5 },
    ))

  test.each([...deepOnly(1), 3])(
    'leases: %d nodes: keys stay while the holder lives, then go',
    (nodes) =>
      withLeases(async (cluster, client) => {
        const { lease, onLost } = await hold(cluster, 'web', 'h1/web', ['a', 'b', 'c'])
        await cluster.run(lease.del('c'))
        await cluster.advance(10_000)
        expect(await keysIn(cluster, client)).toEqual(['a', 'b'])
        expect(await cluster.run(client.leases())).toEqual([
          {
            name: 'h1/web',
            state: 'held',
            fence: lease.fence,
            ttlMs: 3_000,
            user: 'default',
            keys: 3,
          },
        ])
        expect(metricOf(cluster, 'cassiopeia_leases_held')).toBe(1)
        kill(cluster, 'web')
        await cluster.advance(1_900)
        expect(await keysIn(cluster, client)).toEqual(['a', 'b'])
        await cluster.advance(2_500)
        expect(await keysIn(cluster, client)).toEqual([])
        expect(metricOf(cluster, 'cassiopeia_leases_ended_total{cause="silent"}')).toBe(1)
        expect(metricOf(cluster, 'cassiopeia_lease_keys_deleted_total')).toBe(2)
        await cluster.advance(8_000)
        // Only the keys of the keepers are left.
        const hidden = await keysIn(cluster, client, LEASE_KEY_PREFIX)
        expect(hidden.filter((key) => !/\0(k0|k1|n[012]|u)$/.test(key))).toEqual([])
        expect(onLost).not.toHaveBeenCalled()
      }, nodes),
  )

  test('leases: release and disconnect: the keys are gone when they resolve', () =>
    withLeases(async (cluster, client) => {
      const first = await hold(cluster, 'one', 'one', ['a'])
      const second = await hold(cluster, 'two', 'two', ['b'])
      await cluster.run(Promise.all([first.lease.release(), first.lease.release()]))
      expect(await keysIn(cluster, client)).toEqual(['b'])
      expect((await failure(cluster.run(first.lease.set('a', 1)))).code).toBe('CASSIO_FENCED')
      await cluster.run(second.client.disconnect())
      expect(await keysIn(cluster, client)).toEqual([])
      expect([first.onLost.mock.calls.length, second.onLost.mock.calls.length]).toEqual([0, 1])
    }))

  test('leases: the name is taken again: shared keys never vanish, the others go', () =>
    withLeases(async (cluster, client) => {
      const old = await hold(cluster, 'old', 'web', ['both', 'old'])
      const events: WatchEvent[] = []
      const watch = client.watch()
      await cluster.run(watch.started)
      void (async () => {
        for await (const event of watch) events.push(event)
      })().catch(() => {})
      const next = await hold(cluster, 'new', 'web', ['both', 'new'])
      expect(next.lease.fence).toBeGreaterThan(old.lease.fence + 1n)
      expect((await failure(cluster.run(old.lease.set('late', 1)))).code).toBe('CASSIO_FENCED')
      expect(old.lease.signal.aborted).toBe(true)
      await cluster.run(old.lease.release())
      await cluster.advance(15_000)
      expect(await keysIn(cluster, client)).toEqual(['both', 'new'])
      // Records and heartbeats do not show either.
      const seen = events.map((event) => `${event.type} ${'key' in event ? event.key : ''}`)
      expect(seen.sort()).toEqual(['delete old', 'set both', 'set new'])
    }))

  test('leases: keys that others have taken over: the end of the lease leaves them', () =>
    withLeases(async (cluster, client) => {
      const old = await hold(cluster, 'old', 'old', ['lease', 'lock', 'plain', 'updated'])
      await cluster.run(client.set('plain', 1))
      await cluster.advance(10)
      await hold(cluster, 'new', 'new', ['lease'])
      const lock = await cluster.run(client.coordination.lock('~lock'))
      await cluster.run(client.set('lock', 1, { fence: lock.fence }))
      await cluster.run(client.update('updated', () => 1))
      const refusal = await failure(cluster.run(old.lease.set('lease', 2)))
      expect([refusal.code, old.lease.signal.aborted]).toEqual(['CASSIO_FENCED', false])
      await cluster.run(old.lease.release())
      await cluster.advance(10_000)
      expect(await keysIn(cluster, client)).toEqual(['lease', 'lock', 'plain', '~lock'])
    }))

  test('leases: keys that were deleted, and created again by others: the end of the lease leaves them', () =>
    withLeases(
      async (cluster, client) => {
        const { lease } = await hold(cluster, 'web', 'web', [
          'absent',
          'changed',
          'expired',
          'own',
          'stolen',
        ])
        await cluster.run(async () => {
          for (const key of ['absent', 'changed', 'own']) await lease.del(key)
          await client.transaction(async (transaction) => transaction.del('stolen'))
          await client.set('expired', 0, {
            ifStamp: (await client.getEntry('expired'))!.stamp,
            ttlMs: 100,
          })
          await cluster.simulation.sleep(200)
          for (const key of ['absent', 'expired', 'own'])
            await client.set(key, 1, { ifAbsent: true })
          await client.transaction(async (transaction) => {
            for (const key of ['changed', 'stolen']) transaction.set(key, 1)
          })
          // By then the key's record has dropped its operations.
          await cluster.simulation.sleep(61_000)
          await client.increment('changed')
          await lease.set('own', 2)
          // The inherited fence still refuses older tokens.
          const stale = await failure(client.set('absent', 2, { fence: lease.fence - 1n }))
          expect(stale.code).toBe('CASSIO_FENCED')
          await lease.release()
        })
        await cluster.advance(10_000)
        expect(await keysIn(cluster, client)).toEqual(['absent', 'changed', 'expired', 'stolen'])
      },
      byTier(1, 3),
    ))

  test('leases: a write with the fence of an ended lease: refused, also if the key had no value', () =>
    withLeases(async (cluster, client) => {
      const { lease } = await hold(cluster, 'web', 'web', ['set'])
      await cluster.run(lease.del('never set'))
      await cluster.run(lease.release())
      for (const key of ['set', 'never set']) {
        const late = client.set(key, 1, { fence: lease.fence })
        expect((await failure(cluster.run(late))).code).toBe('CASSIO_FENCED')
      }
    }))

  test('leases: all nodes restart and the holder is dead: a keeper starts by itself', () =>
    withLeases(async (cluster, client) => {
      await hold(cluster, 'web', 'web', ['a'])
      kill(cluster, 'web')
      for (const index of [0, 1, 2]) cluster.powerCut(index)
      await cluster.run(Promise.all([0, 1, 2].map((index) => cluster.restart(index))))
      await cluster.advance(12_000)
      expect(await keysIn(cluster, client)).toEqual([])
    }))

  deepTest.each(['dies', 'restarts'])(
    "leases: the leading keeper's node %s: the standby does not restart the countdown",
    (what) =>
      withLeases(async (cluster, client) => {
        const holder = await connect(cluster, 'web')
        const lease = await cluster.run(holder.lease('web', { ttlMs: 30_000 }))
        await cluster.run(lease.set('a', 1))
        await cluster.advance(5_000)
        kill(cluster, 'web')
        await cluster.advance(20_000)
        const leader = leaderOf(cluster)
        cluster.kill(leader)
        if (what === 'restarts') await cluster.run(cluster.restart(leader))
        await cluster.advance(12_000)
        expect(await keysIn(cluster, client)).toEqual([])
      }),
  )

  test("leases: only the heartbeat's replicas refuse writes: the keys stay until that is over", () =>
    withLeases(async (cluster, client) => {
      const { lease } = await hold(cluster, 'web', 'web', ['a'])
      await cluster.advance(3_000)
      const beatKey = heartbeatKeyOf('web', lease.fence.toString(16).padStart(16, '0'))
      const { write } = LocalReplica.prototype
      const spy = jest.spyOn(LocalReplica.prototype, 'write').mockImplementation(function (
        this: LocalReplica,
        ...call
      ) {
        const isStuck = beatKey.equals(cellKey(call[1], call[2]))
        return isStuck ? ReplicaOutcome.overloaded : write.apply(this, call)
      })
      await cluster.advance(10_000).finally(() => spy.mockRestore())
      expect([lease.signal.aborted, await keysIn(cluster, client)]).toEqual([true, ['a']])
      await cluster.advance(8_000)
      expect(await keysIn(cluster, client)).toEqual([])
    }))

  test.each(['answer', 'fail', 'stay silent'])(
    'leases: many keys, and other nodes %s: all are deleted',
    (what) =>
      withLeases(async (cluster, client) => {
        const keys = Array.from({ length: 100 }, (_, index) => `k${index}`)
        await hold(cluster, 'web', 'web', keys)
        await cluster.advance(3_000)
        const spy = jest.spyOn(KeySweeper.prototype, 'sweepShare')
        if (what === 'fail') spy.mockImplementation(async (ends) => ends.map(() => false))
        if (what === 'stay silent') spy.mockImplementation(() => new Promise(() => {}))
        try {
          kill(cluster, 'web')
          await cluster.advance(8_000)
          expect(new Set(spy.mock.contexts).size).toBe(2)
        } finally {
          spy.mockRestore()
        }
        expect(await keysIn(cluster, client)).toEqual([])
        expect(metricOf(cluster, 'cassiopeia_lease_keys_deleted_total')).toBe(keys.length)
      }),
  )

  test('leases: idle: keepers scan no records, and heartbeats are stored in groups', () =>
    withLeases(async (cluster, client) => {
      for (let index = 0; index < 20; index += 1) {
        await cluster.run(client.lease(`h${index}`))
        await cluster.advance(50)
      }
      await cluster.advance(3_000)
      const times: number[] = []
      const { writeHeartbeat } = LeaseStore.prototype
      const scan = jest.spyOn(LeaseStore.prototype, 'scan')
      const beat = jest.spyOn(LeaseStore.prototype, 'writeHeartbeat')
      beat.mockImplementation(function (this: LeaseStore, ...call) {
        times.push(Math.floor(cluster.simulation.nowMs))
        return writeHeartbeat.apply(this, call)
      })
      try {
        await cluster.advance(5_000)
        expect([scan.mock.calls.length, times.length]).toEqual([0, 20])
        expect(new Set(times).size).toBeLessThanOrEqual(3)
      } finally {
        for (const spy of [scan, beat]) spy.mockRestore()
      }
    }, 1))

  test('leases: keys come and go: the lease forgets the deleted ones', () =>
    withLeases(async (cluster, client) => {
      const { lease } = await hold(cluster, 'web', 'web', ['a', 'b', 'c'])
      // Writes of one key that are not awaited take effect in their order.
      await cluster.run(Promise.all([lease.del('a'), lease.del('b'), lease.set('b', 2)]))
      await cluster.advance(10_100)
      await cluster.run(lease.set('c', 2))
      expect(await cluster.run(client.leases())).toMatchObject([{ keys: 2 }])
      expect(await cluster.run(client.getMany(['a', 'b']))).toEqual([undefined, 2])
    }))

  test('leases: withPrefix: names and keys get the prefix; deleteAll leaves the lease alive', () =>
    withLeases(async (cluster, client) => {
      const app = client.withPrefix('app/')
      await hold(cluster, 'other', 'other', [])
      const lease = await cluster.run(app.lease('web'))
      await cluster.run(lease.set('a', 1))
      expect(await cluster.run(client.deleteAll())).toMatchObject({ deleted: 1 })
      await cluster.run(lease.set('b', 1))
      expect(await keysIn(cluster, client)).toEqual(['app/b'])
      expect(await cluster.run(app.leases())).toMatchObject([{ name: 'web', state: 'held' }])
      expect(await cluster.run(client.leases())).toMatchObject([{ name: 'app/web' }, {}])
    }))

  test('leases: wrong arguments: refused, naming the argument', () =>
    withLeases(async (cluster, client) => {
      await expect(client.lease('')).rejects.toThrow('1 to 512 bytes')
      await expect(client.lease('a\n')).rejects.toThrow('control characters')
      await expect(client.lease('a', { ttlMs: 999 })).rejects.toThrow('from 1000 to 3600000')
      await expect(client.lease('a', { ttl: 5 } as never)).rejects.toThrow('no such option')
      const lease = await cluster.run(client.lease('a'))
      await expect(lease.set('k', undefined)).rejects.toThrow(TypeError)
      const own = lease.set(Buffer.concat([LEASE_KEY_PREFIX, Buffer.from('k0')]), 1)
      expect((await failure(cluster.run(own))).code).toBe('CASSIO_INVALID')
      const large = lease.set('k', Buffer.alloc(2 * 1024 * 1024))
      expect((await failure(cluster.run(large))).code).toBe('CASSIO_VALUE_TOO_LARGE')
    }, 1))

  test('leases: none was ever taken: nodes write nothing and run no keeper', () =>
    withLeases(async (cluster, client) => {
      expect(await cluster.run(client.leases())).toEqual([])
      await cluster.advance(5_000)
      expect([0, 1, 2].map((index) => cluster.node(index).counters.cellsTaken)).toEqual([0, 0, 0])
      expect(leaderOf(cluster)).toBe(-1)
    }))
})
