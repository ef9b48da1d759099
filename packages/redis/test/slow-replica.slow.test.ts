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

test('resp: two scripts want a lock during a stall that outlasts its time to live: one gets it', () =>
  withCluster({ nodes: 3, seed: 1 }, async (cluster) => {
    const clients = [await RespClient.dial(cluster), await RespClient.dial(cluster)]
    // A transaction on one key is committed in another way than one on several keys.
    for (const before of ['', "redis.call('incr', 'tries')"]) {
      const script = `${before} return redis.call('set', KEYS[1], 'me', 'NX', 'PX', 1000)`
      await cluster.advance(3_000)
      for (const node of [1, 2]) cluster.pause(node)
      const answers = []
      for (const client of clients) {
        answers.push(client.ask('EVAL', script, 1, 'lock'))
        await cluster.advance(650)
      }
      for (const node of [1, 2]) cluster.resume(node)
      expect(await cluster.run(Promise.all(answers))).toEqual(['OK', null])
    }
  }))
