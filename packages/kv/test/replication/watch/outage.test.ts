import { ReplicaQuorum } from '@cassiopeia/protocol'
import { withCluster } from '../../node/support'

const PARTITION_BITS = 12
const OPTIONS = { nodes: 5, seed: 'watch outage', node: { partitionBits: PARTITION_BITS } }

afterEach(() => jest.restoreAllMocks())

describe('watch', () => {
  test('watch: many watches while a node is away: little work', async () => {
    await withCluster(OPTIONS, async (cluster) => {
      const { watches } = cluster.node(0)
      const open = Array.from({ length: 50 }, (_, i) =>
        watches.open({ prefix: Buffer.from(`${i}`) }),
      )
      await cluster.run(Promise.all(open))
      const checks = jest.spyOn(ReplicaQuorum.prototype, 'isWitnessed')
      cluster.kill(4)
      await cluster.advance(6_000)
      // Each watch asks four times a second whether its nodes cover all partitions. All of that
      // together must cost less than one pass over the partitions.
      expect(checks).toHaveBeenCalled()
      expect(checks.mock.calls.length).toBeLessThan(2 ** PARTITION_BITS)
    })
  })
})
