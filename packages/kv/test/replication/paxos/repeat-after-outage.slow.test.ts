import type { CassioClient } from '@cassiopeia/client'
import type { SimulatedCluster } from '@cassiopeia/server'
import { byTier, deepOnly } from '../../../../../test/tiers'
import { connectClient, failure, withCluster } from '../../node/support'
import { partsOf } from '../transactions/internals'

const TIMEOUT_MS = 120_000
const OUTAGE_MS = 15_000
/** Repairs and moves cost by the partition. */
const partitionBits = byTier(10, 12)
const KEYS = Array.from({ length: 10 }, (_, i) => `new${i}`)

interface Outage {
  readonly cluster: SimulatedCluster
  readonly client: CassioClient
  readonly other: CassioClient
  readonly nodes: readonly number[]
}

function withClients(count: number, body: (outage: Outage) => Promise<void>) {
  return withCluster({ nodes: count, seed: 1, node: { partitionBits } }, async (cluster) => {
    const client = await connectClient(cluster, { timeoutMs: TIMEOUT_MS })
    const other = await connectClient(cluster, { name: 'other' })
    await cluster.advance(OUTAGE_MS)
    await body({ cluster, client, other, nodes: Array.from({ length: count }, (_, i) => i) })
    await cluster.run(Promise.all([client.disconnect(), other.disconnect()]))
  })
}

/** Lets the repair cutoffs pass everything so far, and purges all tombstones. */
async function purge({ cluster, other, nodes }: Outage): Promise<void> {
  await cluster.advance(OUTAGE_MS)
  await cluster.run(other.repair(), 600_000)
  await cluster.advance(5_000)
  for (const node of nodes) {
    const { store } = partsOf(cluster, node).serial.parts
    await cluster.run(store.compact())
    expect(store.stats().tombstonesPurged).toBeGreaterThan(0)
  }
}

async function restartAll({ cluster, nodes }: Outage): Promise<void> {
  for (const node of nodes) cluster.kill(node)
  await cluster.run(Promise.all(nodes.map((node) => cluster.restart(node))))
}

describe.each<readonly [number, boolean]>([...deepOnly([3, false]), [3, true], [1, true]])(
  'repeated write: %d nodes, restarted: %s',
  (count, restarts) => {
    test('its first attempt is lost, and other keys are purged: it succeeds', async () => {
      await withClients(count, async (outage) => {
        const { cluster, client, other, nodes } = outage
        cluster.partition([[...nodes, 'other'], ['client']])
        const writes = Promise.all([
          ...KEYS.map((key) => client.set(key, 1)),
          client.increment('n'),
        ])
        await cluster.run(other.del('another'))
        await purge(outage)
        if (restarts) await restartAll(outage)
        cluster.heal()
        await cluster.run(writes, TIMEOUT_MS)
        for (const key of [...KEYS, 'n']) expect(await cluster.run(other.get(key))).toBe(1)
      })
    })

    test('its value was accepted, and the tombstone purged: it fails immediately', async () => {
      await withClients(count, async (outage) => {
        const { cluster, client, other, nodes } = outage
        for (const node of nodes)
          cluster.simulation.cut(cluster.machine(node).name, 'client', 'one-way')
        const write = failure(client.set('job', 1))
        await cluster.advance(50)
        cluster.partition([[...nodes, 'other'], ['client']])
        const { stamp } = (await cluster.run(other.getEntry('job')))!
        expect((await cluster.run(other.del('job', { ifStamp: stamp }))).applied).toBe(true)
        await purge(outage)
        if (restarts) await restartAll(outage)
        cluster.heal()
        const healedMs = cluster.simulation.nowMs
        expect(await cluster.run(write, TIMEOUT_MS)).toMatchObject({
          code: 'CASSIO_TIMEOUT',
          applied: 'unknown',
          isFinal: true,
        })
        expect(cluster.simulation.nowMs - healedMs).toBeLessThan(15_000)
        expect(await cluster.run(other.get('job'))).toBeUndefined()
      })
    })
  },
)

test('repeated write: its coordinator dies just after a move: it succeeds', async () => {
  const node = { partitionBits, repairLagMs: 100 }
  await withCluster({ nodes: 3, seed: 1, node }, async (cluster) => {
    const client = await connectClient(cluster, { timeoutMs: TIMEOUT_MS })
    await cluster.advance(OUTAGE_MS)
    await cluster.run(cluster.add(), 600_000)
    await cluster.advance(1_500)
    await cluster.run(client.repair(), 600_000)
    cluster.pause(1)
    const keys = Array.from({ length: 100 }, (_, i) => `new${i}`)
    const writes = Promise.all(keys.map((key) => client.set(key, 1)))
    await cluster.advance(1)
    cluster.kill(1)
    await cluster.run(writes, TIMEOUT_MS)
    await cluster.run(client.disconnect())
  })
})
