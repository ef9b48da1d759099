import { startCluster } from '@cassiopeia/server'
import { insideOf } from '../../inside'
import { deepTest } from '../../tiers'

/**
 * Of four members three decide on changes. Two of those that leave one after the other must not take the majority
 * along: then members could never change again.
 */
deepTest(
  'scenario: nodes that vote on members are drained one after the other: others vote first',
  async () => {
    const node = { partitionBits: 10 }
    const cluster = await startCluster({ simulated: true, nodes: 4, seed: 'drained-voters', node })
    const voters = () => [0, 1, 2, 3].filter((each) => cluster.isRunning(each) && votes(each))
    const votes = (index: number) => {
      const { membership } = insideOf(cluster.node(index)) as unknown as {
        membership: { changes: { authority: { voters: readonly string[] } } }
      }
      return membership.changes.authority.voters.includes(cluster.node(index).nodeId)
    }
    await cluster.advance(3_000)
    const [first, second, third] = voters()
    expect([third, voters().length]).toEqual([expect.any(Number), 3])
    await cluster.run(cluster.add())
    await cluster.run(cluster.drain(first!))
    await cluster.run(cluster.drain(second!))
    // It would wait for ever.
    const another = await cluster.run(cluster.add(), 60_000)
    expect(cluster.isRunning(another)).toBe(true)
    await cluster.close()
  },
)
