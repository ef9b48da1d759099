import { partitionOfKeyAt } from '@cassiopeia/placement'
import { ConsistencyLevel, cellBytes, keyHash, ValueKind, writeCell } from '@cassiopeia/protocol'
import { startWorld } from '../../services/keyspaces/support'

test('single replica: the key gets more replicas during a write: its level still holds', async () => {
  const world = await startWorld(2)
  const { cluster, client, run } = world
  const key = (await world.create('growing', { replicationFactor: 1 }))('k')
  await cluster.advance(1_000)
  const coordinators = [0, 1].map((index) => cluster.node(index).coordinator)
  const hash = keyHash(key, 0, key.length)
  const partition = partitionOfKeyAt(key, 0, key.length, hash, 10)
  const owner = coordinators.find(({ shared }) => shared.view!.isSole(partition))!
  const writes = owner.writes.singleReplica

  // The SDK would repeat a write that takes this long, so the test calls the coordinator. The
  // store's answer is held back, and later reports a newer version.
  const onWritten = jest.spyOn(writes, 'onWritten').mockImplementationOnce(() => {})
  const requester = { onWritten: jest.fn(), onFailed: jest.fn(), onFound() {}, onNotFound() {} }
  const cell = Buffer.alloc(cellBytes(key.length, 1))
  writeCell(cell, 0, key, Buffer.of(1), 0, ValueKind.bytes)
  const deadlineMs = owner.shared.ports.time.refresh() + 600_000
  owner.writes.put(requester, 0, ConsistencyLevel.ALL, deadlineMs, cell, 0, partition, hash)

  await run(client.keyspaces.change('growing', { replicationFactor: 2 }))
  while ((await run(client.members())).move !== null) await cluster.advance(1_000)
  writes.onWritten(onWritten.mock.calls[0]![0], cell, 0)
  await cluster.advance(1_000)

  expect(requester.onFailed).not.toHaveBeenCalled()
  const [, acknowledged, required] = requester.onWritten.mock.calls[0]
  expect({ acknowledged, required }).toEqual({ acknowledged: 2, required: 2 })
  jest.restoreAllMocks()
  await world.close()
})
