import type { PeerLink } from '../../../src/base/transport/peer-link'
import { DEFAULT_TUNING } from '../../../src/replication/paxos/paxos-tuning'
import { PeerBatches, serveTogether } from '../../../src/replication/paxos/peer-batches'
import { connectClient, withCluster } from '../../node/support'
import { RespClient } from '../../protocols/redis/resp-client'

test('batch: a cell does not fit into the answer: later answers without cells are still sent', async () => {
  const cell = Buffer.alloc(2_000)
  const calls = [['serial-look'], ['serial-accept']]
  const serve = async (method: string) => (method === 'serial-look' ? { cell } : {})
  expect(await serveTogether({ calls }, serve, 1_000)).toEqual([{ isLeft: true }, { result: {} }])
})

test('batch: an earlier version leaves out the answer to an accept: it is not sent again', async () => {
  const call = jest.fn(async (_: unknown, method: string) =>
    method === 'serial-many' ? [{ isLeft: true }, { isLeft: true }] : {},
  )
  const batches = new PeerBatches({ call }, DEFAULT_TUNING)
  const peer = { name: 'peer' } as PeerLink
  const ended = await Promise.allSettled([
    batches.call(peer, 'serial-look', {}, 1_000),
    batches.call(peer, 'serial-accept', {}, 1_000),
  ])
  expect(ended.map(({ status }) => status)).toEqual(['fulfilled', 'rejected'])
  expect(call.mock.calls.map(([, method]) => method)).toEqual(['serial-many', 'serial-look'])
})

test('batch: the link is nearly full: only calls that leave space for writes are sent', async () => {
  const call = jest.fn(async () => ({}))
  const batches = new PeerBatches({ call }, DEFAULT_TUNING)
  const hasBudgetFor = (bytes: number) => bytes <= 1_500_000
  const peer = { name: 'peer', open: true, hasBudgetFor } as PeerLink
  const accept = (bytes: number) =>
    batches.call(peer, 'serial-accept', { cell: Buffer.alloc(bytes) }, 1_000)
  await accept(700_000)
  await expect(accept(1_000_000)).rejects.toMatchObject({ code: 'CASSIO_OVERLOADED' })
  expect(call).toHaveBeenCalledTimes(1)
})

test('batch: no cell fits into the answer to a prepare: the rounds still succeed', async () => {
  const tuning = { 'paxos.batch-bytes': 1_024 }
  await withCluster({ nodes: 3, seed: 1, tuning }, async (cluster) => {
    const [client, redis] = [await connectClient(cluster), await RespClient.dial(cluster)]
    const keys = ['a', 'b', 'c', 'd']
    for (const key of keys) await cluster.run(client.set(key, 'x'.repeat(2_000)))
    const beganMs = cluster.simulation.nowMs
    const lengths = await cluster.run(Promise.all(keys.map((key) => redis.ask('APPEND', key, 'y'))))
    expect(lengths).toEqual(keys.map(() => 2_001))
    expect(cluster.simulation.nowMs - beganMs).toBeLessThan(100)
    await cluster.run(client.disconnect())
  })
})
