import { CassioClient } from '@cassiopeia/client'
import type { Timers } from '@cassiopeia/env'
import type { CassioError } from '@cassiopeia/protocol'
import type { SimulatedCluster } from '@cassiopeia/server'
import { deepOnly } from '../../../../test/tiers'
import { until } from '../../../server/src/testing/until'
import { connectClient, failure, withCluster } from './support'

/** A node that is down for 8 s is suspected by the others. */
const DOWN_MS = [500, ...deepOnly(8_000)]
const PAUSE_MS = 50

function pause(timers: Timers, ms: number): Promise<void> {
  return new Promise((resolve) => timers.after(ms, resolve))
}

/** Restarts each node once, as the manual says: the next one when the one before is ready. */
async function restartAll(cluster: SimulatedCluster, downMs: number): Promise<void> {
  const { timers } = cluster.clientPorts('operator')
  for (let index = 0; index < cluster.contactPoints.length; index += 1) {
    await cluster.node(index).close()
    await pause(timers, downMs)
    await cluster.restart(index)
    await until(timers, () => cluster.node(index).unreadiness('QUORUM') === undefined)
  }
}

/** Calls of every kind, one after the other, until `isOver`. @returns the errors. */
async function callUntil(
  client: CassioClient,
  name: string,
  timers: Timers,
  isOver: () => boolean,
): Promise<{ readonly calls: number; readonly errors: readonly string[] }> {
  const errors: string[] = []
  let calls = 0
  const verbs: Readonly<Record<string, (key: string) => Promise<unknown>>> = {
    set: (key) => client.set(key, calls),
    get: (key) => client.get(key),
    del: (key) => client.del(key),
    increment: (key) => client.increment(`${key}:count`),
    transaction: (key) =>
      client.transaction(async (tx) => {
        const sum = ((await tx.get(`${key}:a`)) as number | undefined) ?? 0
        tx.set(`${key}:a`, sum + 1)
        tx.set(`${key}:b`, sum + 1)
      }),
    keys: async () => {
      for await (const _ of client.keys({ prefix: `${name}:` })) break
    },
  }
  while (!isOver()) {
    for (const [verb, call] of Object.entries(verbs)) {
      calls += 1
      await pause(timers, PAUSE_MS)
      try {
        await call(`${name}:${calls % 50}`)
      } catch (error) {
        const { code, applied, message } = error as CassioError
        errors.push(`${verb}: ${code} ${applied} ${message}`)
      }
    }
  }
  return { calls, errors }
}

describe('rolling restart', () => {
  it.each(DOWN_MS)(
    'rolling restart: each node is down for %i ms, and the next follows when it is ready: no call fails',
    async (downMs) => {
      await withCluster({ nodes: 3, seed: `restart ${downMs}` }, async (cluster) => {
        await cluster.run(async () => {
          const ports = cluster.clientPorts('client')
          const client = new CassioClient({ contactPoints: cluster.contactPoints, ports })
          await client.connect()
          let isOver = false
          const workers = Array.from({ length: 4 }, (_, worker) =>
            callUntil(client, `worker-${worker}`, ports.timers, () => isOver),
          )
          for (let round = 0; round < 1; round += 1) await restartAll(cluster, downMs)
          isOver = true
          const results = await Promise.all(workers)
          expect(results.flatMap(({ errors }) => errors)).toEqual([])
          for (const { calls } of results) expect(calls).toBeGreaterThan(20)
          await client.disconnect()
        })
      })
    },
  )

  it('restart: two of three nodes are down for a second: calls wait for them', async () => {
    await withCluster({ nodes: 3, seed: 'two are down' }, async (cluster) => {
      const client = await connectClient(cluster)
      cluster.kill(0)
      cluster.kill(1)
      await cluster.run(async () => {
        const calls = Promise.all([client.set('a', 1), client.get('b'), client.increment('c')])
        await pause(cluster.clientPorts().timers, 1_000)
        await Promise.all([cluster.restart(0), cluster.restart(1)])
        expect((await calls)[2]).toBe(1)
      })
    })
  })

  it('restart: two of three nodes stay down: calls fail when their time is up, and name them', async () => {
    await withCluster({ nodes: 3, seed: 'two stay down' }, async (cluster) => {
      const client = await connectClient(cluster)
      cluster.kill(0)
      cluster.kill(1)
      await cluster.advance(100)
      const startMs = cluster.simulation.nowMs
      const error = await cluster.run(failure(client.set('a', 1, { timeoutMs: 2_000 })))
      expect(error).toMatchObject({ code: 'CASSIO_UNAVAILABLE', applied: 'none' })
      // Each once, though the client and the node that is left may say it in different words.
      const causes = error.causes.map(({ node }) => node).sort()
      expect(causes).toEqual(cluster.contactPoints.slice(0, 2).sort())
      expect(cluster.simulation.nowMs - startMs).toBeGreaterThan(1_900)
    })
  })
})
