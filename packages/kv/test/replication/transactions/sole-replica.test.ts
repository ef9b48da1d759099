import { keyHash } from '@cassiopeia/protocol'
import type { CellStore } from '@cassiopeia/storage'
import { RespClient } from '../../../../redis/test/resp-client'
import { SoleReplica } from '../../../src/replication/paxos/proposer/sole-replica'
import type { LocalReplica } from '../../../src/replication/replica/local-replica'
import { connectClient, failure, withCluster } from '../../node/support'
import { partsOf } from './internals'

const MIB = 1024 * 1024

test('a transaction times out before its turn: is not applied', async () => {
  await withCluster({ nodes: 1, seed: 1 }, async (cluster) => {
    const { transactions, time } = partsOf(cluster, 0)
    let runs = 0
    const program = () => {
      runs += 1
    }
    const late = transactions.run(program, [], time.refresh())
    const error = await cluster.run(failure(late))
    expect([error.code, error.applied, runs]).toEqual(['CASSIO_TIMEOUT', 'none', 0])
  })
})

test('a partition that is still to be emptied: its local cells are not read', () => {
  const key = Buffer.from('key')
  const hash = keyHash(key, 0, key.length)
  const store = {
    isPending: () => false,
    readNow: (...[, , , , , sink]: Parameters<CellStore['readNow']>) => {
      sink.onRead(0, undefined, 0)
      return true
    },
  }
  const closed = new Set<number>()
  const sole = new SoleReplica({
    store: store as unknown as CellStore,
    local: { closed } as unknown as LocalReplica,
  })
  expect(sole.find(key, 0, hash)).toEqual({ cell: undefined })
  closed.add(0)
  expect(sole.find(key, 0, hash)).toBeUndefined()
})

test('a full disk: atomic operations are refused and not applied, but deletes work', async () => {
  const node = { diskReserveBytes: 8 * MIB }
  await withCluster({ nodes: 1, seed: 1, node }, async (cluster) => {
    const client = await connectClient(cluster)
    const keys = ['a', 'b', 'c', 'd']
    await cluster.run(Promise.all(keys.map((key) => client.set(key, 1))))
    const earlier = await RespClient.dial(cluster)
    await cluster.run(earlier.ask('RPUSH', 'list', 'one'))
    const { disk } = cluster.machine(0)
    disk.faults.quotaBytes = disk.usedBytes + 7 * MIB
    cluster.kill(0)
    await cluster.run(cluster.restart(0))
    await cluster.advance(3_000)
    const redis = await RespClient.dial(cluster)
    const error = await cluster.run(failure(client.increment('a')))
    expect([error.code, error.applied]).toEqual(['CASSIO_DISK_FULL', 'none'])
    const removal = client.transaction(async (t) => {
      for (const key of ['a', 'b']) if ((await t.get(key)) !== undefined) t.del(key)
    })
    await cluster.run(removal)
    const script = "return redis.call('DEL', KEYS[1])"
    expect(await cluster.run(redis.ask('EVAL', script, '1', 'c'))).toBe(1)
    expect(await cluster.run(redis.ask('LPOP', 'list'))).toBe('one')
    expect(await cluster.run(client.getMany(keys))).toEqual([undefined, undefined, undefined, 1])
  })
})
