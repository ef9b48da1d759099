import type { CassioClient, LeaseRetaken } from '@cassiopeia/client'
import { CassioError } from '@cassiopeia/protocol'
import { failure, withCluster } from '../../../../kv/test/node/support'
import type { ClusterOptions, SimulatedCluster } from '../../../src'
import { LeaseStore } from '../../../src/services/leases/lease-store'
import { connect, keysIn, kill } from './support'

const TTL_MS = 3_000

/** Runs `body` with a program 'web' that holds the keys a, b and c. */
function withHolder(
  body: (scene: Awaited<ReturnType<typeof stage>>) => Promise<void>,
  node: ClusterOptions['node'] = {},
): Promise<unknown> {
  return withCluster({ nodes: 1, node, seed: 'retake' }, async (cluster) => {
    await body(await stage(cluster))
  })
}

async function stage(cluster: SimulatedCluster) {
  const other = await connect(cluster, 'other')
  const client = await connect(cluster, 'web')
  const events: (string | readonly string[])[] = []
  const lease = await cluster.run(
    client.lease('web', {
      ttlMs: TTL_MS,
      retake: true,
      onLost: () => events.push('lost'),
      onProblem: ({ code }) => events.push(code),
      onRetaken: ({ leftKeys }: LeaseRetaken) => events.push([...leftKeys].sort()),
    }),
  )
  await cluster.run(lease.setMany(['a', 'b', 'c'].map((key) => [key, 'web'])))
  const cutOff = (ms: number) => {
    cluster.partition([['web'], [0, 'other']])
    return cluster.advance(ms)
  }
  const heal = () => {
    cluster.heal()
    return cluster.advance(15_000)
  }
  const values = () => valuesOf(cluster, other)
  return { cluster, other, client, lease, events, cutOff, heal, values }
}

async function valuesOf(cluster: SimulatedCluster, client: CassioClient): Promise<object> {
  const keys = await keysIn(cluster, client)
  const values = await cluster.run(client.getMany(keys))
  return Object.fromEntries(keys.map((key, index) => [key, values[index]]))
}

describe('a lease with retake', () => {
  test('retake: cut off for minutes: the latest values return, a deleted key does not', () =>
    withHolder(async ({ cluster, lease, events, cutOff, heal, values }) => {
      const { fence, signal } = lease
      await cutOff(120_000)
      expect([await values(), signal.aborted]).toEqual([{}, true])
      for (const write of [
        () => lease.set('a', 2),
        () => lease.del('b'),
        () => lease.set('d', 2),
      ]) {
        expect((await failure(cluster.run(write))).applied).toBe('unknown')
      }
      await heal()
      expect(await values()).toEqual({ a: 2, c: 'web', d: 2 })
      expect([events[0], events.at(-1), lease.signal.aborted]).toEqual(['lost', [], false])
      expect(lease.fence).toBeGreaterThan(fence)
      await cluster.run(lease.release())
      expect(await values()).toEqual({})
    }))

  test('retake: the cluster is down for a minute: no key vanishes', () =>
    withHolder(async ({ cluster, events, values }) => {
      cluster.kill(0)
      await cluster.advance(60_000)
      await cluster.run(cluster.restart(0))
      for (let looks = 0; looks < 40; looks += 1) {
        expect(await values()).toEqual({ a: 'web', b: 'web', c: 'web' })
        await cluster.advance(400)
      }
      expect(events.at(-1)).toEqual([])
    }))

  test('retake: released while the name is being taken again: the keys are gone', () =>
    withHolder(async ({ cluster, other, lease, values }) => {
      const { fence } = lease
      cluster.kill(0)
      await cluster.advance(2 * TTL_MS)
      cluster.simulation.setDistance('web', 'node-0', 50)
      await cluster.run(async () => {
        await cluster.restart(0)
        while ((await other.leases())[0]!.fence === fence) await cluster.simulation.sleep(5)
        expect(lease.fence).toBe(fence)
        await lease.release()
      })
      expect(await values()).toEqual({})
    }))

  test('retake: released after the answer to a take was lost: the keys are gone', () =>
    withHolder(async ({ cluster, other, lease, values }) => {
      const { fence } = lease
      cluster.kill(0)
      await cluster.advance(2 * TTL_MS)
      const loss = new CassioError('CASSIO_TIMEOUT', 'the answer was lost', { applied: 'unknown' })
      const notify = jest.spyOn(LeaseStore.prototype, 'notify').mockRejectedValue(loss)
      try {
        await cluster.run(async () => {
          await cluster.restart(0)
          while ((await other.leases())[0]!.fence === fence) await cluster.simulation.sleep(5)
          await lease.release()
        })
      } finally {
        notify.mockRestore()
      }
      expect([lease.fence, await values()]).toEqual([fence, {}])
    }))

  test('retake: others have changed keys atomically: the changes outlast an outage', () =>
    withHolder(async ({ cluster, other, lease, events, values }) => {
      await cluster.run(async () => {
        await lease.set('a', 0)
        await other.increment('a')
        await other.transaction(async (t) => t.set('b', `${await t.get('b')}!`))
        await other.update('c', () => 'updated')
      })
      cluster.kill(0)
      await cluster.advance(10_000)
      await failure(cluster.run(lease.set('c', 'later')))
      await cluster.run(cluster.restart(0))
      await cluster.advance(20_000)
      expect([await values(), events.at(-1)]).toEqual([{ a: 1, b: 'web!', c: 'later' }, []])
      await cluster.run(lease.release())
      expect(await values()).toEqual({})
    }))

  test('retake: others have written keys: they keep them', () =>
    withHolder(async ({ cluster, other, lease, events, cutOff, heal, values }) => {
      await cutOff(10_000)
      const theirs = await cluster.run(other.lease('other'))
      await cluster.run(theirs.set('a', 'lease'))
      await cluster.run(other.set('b', 'created', { ifAbsent: true }))
      await heal()
      expect(events.at(-1)).toEqual(['a', 'b'])
      expect((await failure(cluster.run(lease.set('a', 2)))).code).toBe('CASSIO_FENCED')
      expect(await values()).toEqual({ a: 'lease', b: 'created', c: 'web' })
      await cluster.run(theirs.release())
      await cutOff(10_000)
      await heal()
      expect(await values()).toEqual({ b: 'created', c: 'web' })
    }))

  test('retake: another program has the name: waits for its end', () =>
    withHolder(async ({ cluster, events, values }) => {
      const second = await connect(cluster, 'second')
      const theirs = await cluster.run(second.lease('web', { ttlMs: TTL_MS, retake: true }))
      const { signal } = theirs
      await cluster.run(theirs.set('a', 'second'))
      await cluster.advance(20_000)
      expect([await values(), signal.aborted]).toEqual([{ a: 'second' }, false])
      kill(cluster, 'second')
      await cluster.advance(15_000)
      expect(await values()).toEqual({ a: 'web', b: 'web', c: 'web' })
      expect(events).toEqual(['lost', 'CASSIO_LOCKED', []])
    }))

  test('retake: a value was refused: the one before it is written again', () =>
    withHolder(
      async ({ cluster, lease, cutOff, heal, values }) => {
        const refusal = await failure(cluster.run(lease.set('a', 'x'.repeat(5_000))))
        expect(refusal.code).toBe('CASSIO_VALUE_TOO_LARGE')
        await cutOff(10_000)
        await heal()
        expect(await values()).toEqual({ a: 'web', b: 'web', c: 'web' })
      },
      { valueBytesMax: 4_096 },
    ))

  test.each(['release', 'disconnect'])('retake: %s during the outage: stays away', (how) =>
    withHolder(async ({ cluster, client, lease, cutOff, heal, values }) => {
      await cutOff(10_000)
      await cluster.run(how === 'release' ? lease.release().catch(() => {}) : client.disconnect())
      await heal()
      expect(await values()).toEqual({})
      expect((await failure(cluster.run(lease.set('a', 1)))).code).toBe('CASSIO_FENCED')
    }),
  )

  test('retake: a callback without the option: refused', () =>
    withHolder(async ({ client }) => {
      await expect(client.lease('x', { onRetaken: () => {} })).rejects.toThrow('needs the option')
    }))
})

test('leases: a takeover fails after it has changed the record: the outcome is unknown', () =>
  withHolder(async ({ cluster, other }) => {
    const error = new CassioError('CASSIO_UNAVAILABLE', 'too few replicas are live')
    const notify = jest.spyOn(LeaseStore.prototype, 'notify').mockRejectedValue(error)
    const failed = await cluster.run(other.lease('web').catch((thrown) => thrown))
    notify.mockRestore()
    expect(failed).toMatchObject({ code: 'CASSIO_UNAVAILABLE', applied: 'unknown' })
  }))
