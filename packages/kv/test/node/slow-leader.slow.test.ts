import { deepTest } from '../../../../test/tiers'
import { SerialCoordinator } from '../../src/replication/paxos/proposer/serial-coordinator'
import { connectClient, withCluster } from './support'

const CALLS = 400
const ONE_WAY_MS = 60

afterEach(() => jest.restoreAllMocks())

test('hundreds of concurrent increments on distant nodes: each counts once', async () => {
  await withCluster({ nodes: 3, seed: 7 }, async (cluster) => {
    const link = { latencyMinMs: ONE_WAY_MS, latencyMaxMs: ONE_WAY_MS + 1 }
    for (const [one, other] of [
      ['node-0', 'node-1'],
      ['node-1', 'node-2'],
      ['node-2', 'node-0'],
    ] as const) {
      cluster.simulation.setLink(link, one, other)
      cluster.simulation.setLink(link, other, one)
    }
    await cluster.advance(15_000)
    const client = await connectClient(cluster)
    const rounds = jest.spyOn(SerialCoordinator.prototype, 'run')
    const calls = Array.from({ length: CALLS }, () => client.increment('visits'))
    const numbers = await cluster.run(Promise.all(calls))
    expect(numbers.sort((a, b) => a - b)).toEqual(Array.from({ length: CALLS }, (_, i) => i + 1))
    // Rounds of another node would break the leader's history, by which it recognises repeats.
    expect(new Set(rounds.mock.contexts).size).toBe(1)
    await cluster.run(client.disconnect())
  })
})

deepTest(
  "a key's leader is cut off from the other replicas: another node soon takes over",
  async () => {
    await withCluster({ nodes: 5, seed: 1 }, async (cluster) => {
      const client = await connectClient(cluster)
      await cluster.run(client.increment('visits'))
      const all = [0, 1, 2, 3, 4]
      const replicas = client
        .where('visits')
        .replicas.map(({ address }) => all.find((i) => address === cluster.contactPoints[i])!)
      const other = all.find((i) => !replicas.includes(i))!
      for (const i of all) if (i !== other) cluster.simulation.cut('client', `node-${i}`)
      for (const leader of replicas) {
        const others = replicas.filter((i) => i !== leader)
        for (const i of others) cluster.simulation.cut(`node-${leader}`, `node-${i}`)
        // Until the nodes have noticed it, an operation may fail.
        await cluster.run(client.increment('visits').catch(() => {}))
        const before = (await cluster.run(client.get<number>('visits', { consistency: 'SERIAL' })))!
        for (const more of [1, 2, 3]) {
          await cluster.advance(8_000)
          expect(await cluster.run(client.increment('visits'))).toBe(before + more)
        }
        for (const i of others) cluster.simulation.heal(`node-${leader}`, `node-${i}`)
        await cluster.advance(15_000)
      }
    })
  },
)
