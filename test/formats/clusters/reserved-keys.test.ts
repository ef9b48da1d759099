/** What protects keys with a reserved prefix, from the first moment after a migration. */
import { partitionOf } from '@cassiopeia/placement'
import { CELL_STAMP_AT, colocatedKey, keyHash, tokenOfPartition } from '@cassiopeia/protocol'
import { unstampedCell } from '../../../packages/kv/test/replication/coordinator/partition-cells'
import { renamedKey } from '../../../packages/server/src/services/stored/rename-leftover'
import { ThawedCluster } from './thawed-cluster'

const BITS = 10
const hashOf = (key: Buffer) => keyHash(key, 0, key.length)

/** Returns a key in the form of an element that names the partition of its own hash. */
function keyLikeElement(partition: number): Buffer {
  for (let n = 0; ; n += 1) {
    const key = colocatedKey(tokenOfPartition(partition, BITS), Buffer.from(`${n}`.padEnd(20)))
    if (partitionOf(hashOf(key), BITS) === partition) return key
  }
}

test('migration: reserved keys: the first request for a keyspace is refused', async () => {
  await using thawed = new ThawedCluster('0.3.0-reserved-keys')
  await thawed.start()
  const client = await thawed.client()
  const creating = thawed.cluster.run(client.keyspaces.create('first'))
  await expect(creating).rejects.toThrow('members hold keys with a reserved prefix')
})

test('migration: a reserved key looks like an element: it is renamed without a flag', async () => {
  await using thawed = new ThawedCluster('0.2.0')
  const { cluster } = thawed
  // A node that is alone does not migrate, so its store still takes the key as 0.2.0 did.
  thawed.launch([0]).catch(() => {})
  await cluster.advance(3_000)
  const key = keyLikeElement(7)
  const cell = unstampedCell(key, 'value')
  cell.writeUIntBE(thawed.frozen.frozenAtMs, CELL_STAMP_AT, 6)
  const { store } = cluster.node(0).coordinator.shared
  store.write(cell, 0, 7, hashOf(key), { onWritten: () => {}, onWriteFailed: () => {} }, 0)
  await cluster.run(store.sync())
  cluster.kill(0)

  await thawed.start()
  await cluster.advance(15_000)
  const client = await thawed.client({ consistency: 'ALL' })
  expect(await cluster.run(client.get(renamedKey(key)))).toEqual(Buffer.from('value'))
  const { problems = [] } = await cluster.run(client.status())
  expect(problems.map(({ kind }) => kind)).not.toContain('reserved-keys')
})
