import type { SimulatedCluster } from '@cassiopeia/server'
import { RespClient } from '../../../../redis/test/resp-client'
import { SerialService } from '../../../src/replication/paxos/serial-service'
import { withCluster } from '../../node/support'

afterEach(() => jest.restoreAllMocks())

/** Enough changes for replicas to promise the next ballot ahead of time. */
async function push(cluster: SimulatedCluster, client: RespClient): Promise<void> {
  for (let i = 0; i < 6; i += 1) await cluster.run(client.ask('RPUSH', 'q', i))
}

type Between = (cluster: SimulatedCluster, client: RespClient) => Promise<unknown>

// Changes of a contended key go through another node, which the pops of waiting clients then meet.
test.each<[string, boolean, Between]>([
  ['the same node deletes it', false, (cluster, client) => cluster.run(client.ask('DEL', 'q'))],
  ['it rests until replicas end the promise', false, (cluster) => cluster.advance(45_000)],
  [
    'another node changes it',
    true,
    async (cluster) => cluster.run((await RespClient.dial(cluster, 1)).ask('RPUSH', 'q', 'x')),
  ],
])('contention: one node changes a key, and %s: %s', async (_, isContended, between) => {
  const noted = jest.spyOn(SerialService.prototype, 'noteContended')
  await withCluster({ nodes: 3, seed: 1 }, async (cluster) => {
    const client = await RespClient.dial(cluster)
    await cluster.run(client.ask('SET', 'first', 1))
    await push(cluster, client)
    await between(cluster, client)
    await push(cluster, client)
    expect(noted.mock.calls.length > 0).toBe(isContended)
  })
})
