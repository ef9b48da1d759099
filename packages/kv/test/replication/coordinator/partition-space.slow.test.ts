import { deepTest } from '../../../../../test/tiers'
import type { Node } from '../../../src/node/node'
import { LocalRepairPeer } from '../../../src/replication/repair/local-repair-peer'
import { withCluster } from '../../node/support'
import { PartitionCells } from './partition-cells'

const PARTITION = 77
const BATCH = 500
const SMALL_STORE = { partitionBits: 10, memtableBytes: 256 * 1024, segmentBytes: 256 * 1024 }

function writeBatch(cells: PartitionCells, node: Node, batch: number, value: string | null) {
  const names = Array.from({ length: BATCH }, (_, i) => String(batch * BATCH + i).padStart(8, '0'))
  return cells.write(node, Object.fromEntries(names.map((name) => [name, value])))
}

function statsOf(node: Node) {
  return node.coordinator.shared.store.stats()
}

deepTest.each([1, 3])(
  'partitions: a queue on %i nodes: its tombstones are purged',
  async (nodes) => {
    const node = { ...SMALL_STORE, repairIntervalMs: 8_000, repairLagMs: 1_000 }
    await withCluster({ nodes, seed: 1, node }, async (cluster) => {
      const cells = PartitionCells.of(cluster.node(0), PARTITION)
      const BATCHES = 36
      const BACKLOG = 6
      for (let batch = 0; batch < BATCHES; batch += 1) {
        await cluster.run(writeBatch(cells, cluster.node(0), batch, 'a job'))
        if (batch >= BACKLOG)
          await cluster.run(writeBatch(cells, cluster.node(0), batch - BACKLOG, null))
        await cluster.advance(1_000)
      }
      for (let i = 0; i < nodes; i += 1) {
        const { tombstones, cells: versions } = statsOf(cluster.node(i))
        // A tombstone waits for a comparison, and then for the store: at most two intervals.
        expect(tombstones).toBeLessThan(16 * BATCH)
        expect(versions - tombstones).toBeLessThan(16 * BATCH)
      }
    })
  },
)

deepTest(
  'partitions: reads pass 10,000 tombstones: they are purged long before their turn',
  async () => {
    const node = { ...SMALL_STORE, repairIntervalMs: 36_000_000 }
    await withCluster({ nodes: 2, seed: 1, node }, async (cluster) => {
      const [first, second] = [cluster.node(0), cluster.node(1)]
      const cells = PartitionCells.of(first, PARTITION)
      await cluster.advance(40_000)
      for (let batch = 0; batch < 21; batch += 1)
        await cluster.run(writeBatch(cells, first, batch, null))
      for (const each of [first, second]) await cluster.run(each.coordinator.shared.store.flush())
      await cluster.advance(60_000)
      expect(await cluster.run(cells.read(second))).toHaveLength(10_000)
      await cluster.advance(70_000)
      expect(await cluster.run(cells.read(second))).toEqual([])
      expect(second.counters.tombstonePiles).toBe(1)
    })
  },
)

it('partitions: a large partition moves: its cells are copied in pages, not key by key', async () => {
  await withCluster({ nodes: 1, seed: 1, node: SMALL_STORE }, async (cluster) => {
    const cells = PartitionCells.of(cluster.node(0), PARTITION)
    for (let batch = 0; batch < 8; batch += 1) {
      await cluster.run(writeBatch(cells, cluster.node(0), batch, 'a job'))
    }
    const fetches = jest.spyOn(LocalRepairPeer.prototype, 'fetch')
    await cluster.run(cluster.add())
    await cluster.run(cluster.drain(0))
    expect(await cluster.run(cells.stored(cluster.node(1)))).toHaveLength(8 * BATCH)
    expect(fetches).not.toHaveBeenCalled()
    fetches.mockRestore()
  })
})
