import { withCluster } from '../../kv/test/node/support'
import { expectAnswers, RespClient } from './resp-client'

// One of the three nodes is the key's leader.
test.each([0, 1, 2])(
  'resp: the disk of node %d is slow: INCR after SET has a known outcome',
  (slow) =>
    withCluster({ nodes: 3, seed: 1, node: { partitionBits: 10 } }, async (cluster) => {
      const client = await RespClient.dial(cluster)
      await cluster.advance(3_000)
      cluster.machine(slow).disk.faults.slowFactor = 50
      for (let turn = 0; turn < 10; turn += 1) {
        await expectAnswers(cluster, client, [
          ['SET n 0', 'OK'],
          ['INCR n', 1],
          ['INCR n', 2],
          ['INCR n', 3],
        ])
        await cluster.advance(300)
      }
    }),
)
