import { CassioError } from '@cassiopeia/protocol'
import { MovedPromises } from '../../../src/replication/repair/moved-promises'
import { withCluster } from '../../node/support'
import { ManualRebalancer } from './manual-rebalancer'

test('row comparer: all other replicas have failed a comparison: the move soon asks them again', () =>
  withCluster({ nodes: 4, seed: 1, node: { partitionBits: 10 } }, async (cluster) => {
    await cluster.advance(2_000)
    const gather = jest.spyOn(MovedPromises.prototype, 'gather')
    gather.mockRejectedValue(new CassioError('CASSIO_FAILED', 'a passing fault'))
    const rebalancer = new ManualRebalancer(cluster)
    // Neighbouring partitions often have the same replicas.
    const scattered = new Set(Array.from({ length: 32 }, (_, i) => 31 * i))
    expect(rebalancer.begin(0, 3, scattered)).toBeGreaterThan(0)
    await cluster.simulation.runUntil(() => gather.mock.calls.length > 0, 30_000)
    await cluster.advance(50)
    gather.mockRestore()
    await cluster.run(rebalancer.finish(3_000))
  }))
