import type { CassioClient } from '@cassiopeia/client'
import type { SimulatedCluster } from '@cassiopeia/server'
import { testSeeds } from '../../../../test/seed'
import { byTier, deepTest } from '../../../../test/tiers'
import { connectClient, withCluster } from './support'

const WIDE = {
  datacenters: { east: 2, west: 1 },
  latencyMs: 10,
  node: { home: 'east,west', partitionBits: 10 },
}
const TITLE = 'stop: the nodes of a wide home restart in turn: no transaction fails'

/** @param stop Stops a node, while four clients run transactions. */
async function restartInTurn(
  seed: number,
  stop: (cluster: SimulatedCluster, node: number) => Promise<void>,
): Promise<void> {
  await withCluster({ ...WIDE, seed }, async (cluster) => {
    const failures: string[] = []
    let [isOver, done] = [false, 0]
    const work = async ([name, client]: [string, CassioClient]) => {
      while (!isOver) {
        try {
          await client.transaction(async (keys) => {
            for (const key of [`${name}:a`, `${name}:b`]) {
              keys.set(key, ((await keys.get<number>(key)) ?? 0) + 1)
            }
          })
          done += 1
        } catch (error) {
          failures.push(String(error))
        }
      }
    }
    const clients = new Map<string, CassioClient>()
    for (const name of 'abcd') clients.set(name, await connectClient(cluster, { name }))
    const working = Promise.all([...clients].map(work))
    for (const node of [0, 1, 2, 0, 1, 2]) {
      await cluster.advance(500)
      await stop(cluster, node)
      await cluster.run(cluster.restart(node))
    }
    isOver = true
    await cluster.run(working)
    expect(failures).toEqual([])
    expect(done).toBeGreaterThan(20)
  })
}

testSeeds(TITLE, byTier(2, 10), (seed) =>
  restartInTurn(seed, (cluster, node) => cluster.run(cluster.node(node).close())),
)

deepTest('stop: forwarded transactions are delayed on their way: they are answered', () =>
  restartInTurn(1, async (cluster, node) => {
    const delayFromWest = (latencyMinMs: number, latencyMaxMs: number) =>
      cluster.simulation.setLink({ latencyMinMs, latencyMaxMs }, 'node-2', `node-${node}`)
    delayFromWest(150, 150)
    await cluster.advance(40)
    await cluster.run(cluster.node(node).close())
    delayFromWest(0.1, 2)
  }),
)

test('stop: the only node that an idle client knows is drained: the client finds the new one', () =>
  withCluster({ nodes: 1, seed: 1, node: { partitionBits: 10 } }, async (cluster) => {
    const client = await connectClient(cluster, { contactPoints: [cluster.contactPoints[0]!] })
    await cluster.run(client.set('key', 'value'))
    await cluster.advance(25_000)
    await cluster.run(cluster.add())
    await cluster.run(cluster.drain(0))
    expect(await cluster.run(client.get('key'))).toBe('value')
  }))
