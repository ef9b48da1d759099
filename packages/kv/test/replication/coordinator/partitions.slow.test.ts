import { ConsistencyLevel, cellValue, VALUE_BYTES_MAX } from '@cassiopeia/protocol'
import type { ClusterOptions } from '../../../../server/src/testing/cluster-options'
import type { SimulatedCluster } from '../../../../server/src/testing/simulated-cluster'
import { applyChange } from '../../../src/cluster/topology/map-change'
import { failure, withCluster } from '../../node/support'
import { canStamp, PartitionCells, textOf } from './partition-cells'

const { ALL, ONE } = ConsistencyLevel
const PARTITION = 77
/** Without hints, a replica that has missed a write stays behind for a while. */
const NO_HINTS = { hintBytesMax: 0 }

async function withPartition(
  options: ClusterOptions,
  use: (cluster: SimulatedCluster, cells: PartitionCells) => Promise<void>,
): Promise<void> {
  await withCluster({ seed: 1, ...options }, async (cluster) => {
    const nodes = cluster.contactPoints.map((_, index) => cluster.node(index))
    await cluster.simulation.runUntil(() => nodes.every(canStamp), 5_000)
    await cluster.run(() => use(cluster, PartitionCells.of(cluster.node(0), PARTITION)))
  })
}

/** Runs `work` while one node is down, and waits until all nodes see it again. */
async function without(cluster: SimulatedCluster, node: number, work: () => Promise<void>) {
  cluster.kill(node)
  await work()
  await cluster.restart(node)
  await cluster.simulation.sleep(1_500)
}

describe('slices and mutations', () => {
  it.each([1, 4])('partitions: %i nodes: each node reads keys and ranges', async (nodes) => {
    await withPartition({ nodes }, async (cluster, cells) => {
      await cells.write(cluster.node(0), { a: '1', b: '2', c: '3', d: '4' })
      await cells.write(cluster.node(nodes - 1), { b: null, e: '5' })
      for (let i = 0; i < nodes; i += 1) {
        const ranges = [cells.range(2), cells.range(9, true, 'b', 'e'), cells.range(9, false, 'x')]
        const answer = await cells.slice(cluster.node(i), ['e', 'none', 'b'], ranges)
        expect(answer.cells.map(textOf)).toEqual(['e=5', undefined, 'b'])
        expect(answer.pages.map((page) => [page.cells.map(textOf), page.isComplete])).toEqual([
          [['a=1', 'b'], false],
          [['d=4', 'c=3', 'b'], true],
          [[], true],
        ])
      }
      await cluster.simulation.sleep(100)
      expect(cluster.node(0).coordinator.size).toBe(0)
    })
  })

  it('partitions: a restart: the log is replayed into the partition of the token', async () => {
    await withPartition({ nodes: 1 }, async (cluster, cells) => {
      await cells.write(cluster.node(0), { a: '1', b: '2' })
      await cluster.restart(0)
      expect(await cells.read(cluster.node(0))).toEqual(['a=1', 'b=2'])
      await cluster.node(0).coordinator.shared.store.flush()
      expect((await cells.slice(cluster.node(0), ['b'])).cells.map(textOf)).toEqual(['b=2'])
    })
  })

  it('slice: a replica lacks cells: its hash differs, and they are written back first', async () => {
    await withPartition({ nodes: 3, node: NO_HINTS }, async (cluster, cells) => {
      const large = 'x'.repeat(5_000)
      await cells.write(cluster.node(0), { a: large, b: 'old', c: 'old' }, ALL)
      expect(await cells.read(cluster.node(0), ALL)).toHaveLength(3)
      expect(cluster.node(0).counters).toMatchObject({ sliceMismatches: 0, readRepairs: 0 })
      await without(cluster, 2, () => cells.write(cluster.node(0), { b: null, d: 'new' }))
      await without(cluster, 1, () => cells.write(cluster.node(0), { c: 'new' }))
      cluster.kill(0)
      const expected = [`a=${large}`, 'b', 'c=new', 'd=new']
      expect(await cells.read(cluster.node(2))).toEqual(expected)
      expect(cluster.node(2).counters).toMatchObject({ sliceMismatches: 1, readRepairs: 1 })
      for (const i of [1, 2]) expect(await cells.stored(cluster.node(i))).toEqual(expected)
    })
  })

  it('slice: a replica is silent: another one is asked', async () => {
    await withPartition({ nodes: 3 }, async (cluster, cells) => {
      await cells.write(cluster.node(0), { a: '1' }, ALL)
      cluster.pause(1)
      for (let i = 0; i < 4; i += 1) expect(await cells.read(cluster.node(0))).toEqual(['a=1'])
      expect(cluster.node(0).counters.hedges).toBeGreaterThan(0)
      cluster.pause(2)
      const error = await failure(cells.read(cluster.node(0)))
      expect(error).toMatchObject({ code: 'CASSIO_TIMEOUT', received: 1, required: 2 })
      for (const i of [1, 2]) cluster.resume(i)
    })
  })

  it('slice: more than an answer may hold: it covers the first keys, and at least one', async () => {
    await withPartition({ nodes: 2 }, async (cluster, cells) => {
      const node = cluster.node(0)
      for (const name of 'abc') await cells.write(node, { [name]: Buffer.alloc(400_000) })
      await cells.write(node, { z: Buffer.alloc(VALUE_BYTES_MAX) })
      const some = await cells.slice(node, ['a', 'b', 'c'], [cells.range()])
      expect([some.cells.length, some.pages.length]).toEqual([2, 0])
      const { pages } = await cells.slice(node, [], [cells.range(), cells.range()])
      expect(pages.map((page) => [page.cells.length, page.isComplete])).toEqual([[2, false]])
      const largest = await cells.slice(node, ['z', 'a'])
      expect(largest.cells.map((cell) => cellValue(cell!, 0).length)).toEqual([VALUE_BYTES_MAX])
      const many = Array.from({ length: 3_000 }, (_, i) => `none ${i}`)
      expect((await cells.slice(node, many)).cells).toHaveLength(1_024)
    })
  })

  it('mutation: a replica is down: hints bring it the cells, in any order', async () => {
    await withPartition({ nodes: 3 }, async (cluster, cells) => {
      await without(cluster, 2, async () => {
        const older = [
          cells.cell(cluster.node(0), 'a', 'old'),
          cells.cell(cluster.node(0), 'b', ''),
        ]
        await cells.write(cluster.node(0), { a: 'new', b: null })
        await cells.mutate(cluster.node(0), older)
      })
      expect(cluster.node(0).counters.hintsReplayed).toBe(4)
      expect(await cells.stored(cluster.node(2))).toEqual(['a=new', 'b'])
    })
  })

  it('mutation: one cell is below the cutoffs: CASSIO_STAMP_OLD, and none is stored', async () => {
    await withPartition({ nodes: 3 }, async (cluster, cells) => {
      const node = cluster.node(0)
      const old = cells.cell(node, 'a', 'old')
      const cutoffMs = node.coordinator.shared.ports.clock.wallMs() + 5
      await cluster.simulation.sleep(10)
      for (const i of [1, 2]) {
        cluster.node(i).coordinator.shared.local.cutoffs.raise(PARTITION, cutoffMs)
      }
      const error = await failure(cells.mutate(node, [cells.cell(node, 'b', 'new'), old]))
      expect(error).toMatchObject({ code: 'CASSIO_STAMP_OLD' })
      await cluster.simulation.sleep(100)
      for (const i of [1, 2]) expect(await cells.stored(cluster.node(i))).toEqual([])
      await cells.mutate(node, [old], ONE)
    })
  })

  it('mutation: the disk of one replica is full: the others are enough, unless all must', async () => {
    await withPartition({ nodes: 3 }, async (cluster, cells) => {
      const { disk } = cluster.machine(2)
      disk.faults.quotaBytes = disk.usedBytes + 1_000
      const values = { a: 'x'.repeat(700), b: 'x'.repeat(700) }
      await cells.write(cluster.node(0), values)
      const error = await failure(cells.write(cluster.node(0), values, ALL))
      expect(error).toMatchObject({ applied: 'unknown', causes: [{ code: 'CASSIO_DISK_FULL' }] })
      expect(await cells.stored(cluster.node(2))).toEqual([])
      expect(await cells.read(cluster.node(2))).toHaveLength(2)
      disk.faults.quotaBytes = Number.POSITIVE_INFINITY
      await cluster.simulation.sleep(8_000)
      expect(await cells.stored(cluster.node(2))).toHaveLength(2)
    })
  })

  it('slice: only one replica can store a mutation: the others answer without it', async () => {
    await withPartition(
      { nodes: 3, node: { diskReserveBytes: 8_000_000 } },
      async (cluster, cells) => {
        await cells.write(cluster.node(0), { a: 'old' }, ALL)
        for (const i of [1, 2]) {
          const { disk } = cluster.machine(i)
          disk.faults.quotaBytes = disk.usedBytes + 7_000_000
          await cluster.restart(i)
        }
        await cluster.simulation.sleep(3_000)
        await failure(cells.write(cluster.node(0), { a: 'failed', b: 'failed' }))
        for (const i of [0, 1, 2, 0, 1, 2]) {
          expect(await cells.read(cluster.node(i))).toEqual(['a=old'])
        }
        expect(await cells.stored(cluster.node(0))).toHaveLength(2)
        expect((await failure(cells.read(cluster.node(1), ALL))).code).toBe('CASSIO_UNAVAILABLE')
      },
    )
  })

  it('partitions: the replicas change meanwhile: the present ones are asked again', async () => {
    await withPartition({ nodes: 3 }, async (cluster, cells) => {
      const node = cluster.node(0)
      cluster.pause(2)
      const waiting = Promise.all([cells.write(node, { a: '1' }, ALL), cells.read(node, ALL)])
      await cluster.simulation.sleep(50)
      const { map } = node.coordinator.shared.view!
      const holders = [0, 1].map((i) => map.seats.indexOf(cluster.node(i).nodeId))
      const rows = [[PARTITION, { holders, factor: 2 }]] as const
      node.offerMap(applyChange(map, { epoch: map.epoch, rows }))
      expect((await waiting)[1]).toEqual(['a=1'])
      cluster.resume(2)
    })
  })

  it('mutation: cells of another partition, or too many bytes: refused', async () => {
    await withPartition({ nodes: 1 }, async (cluster, cells) => {
      const node = cluster.node(0)
      const stray = PartitionCells.of(node, PARTITION + 1).cell(node, 'a', '1')
      const half = Buffer.alloc(600_000)
      for (const write of [cells.mutate(node, [stray]), cells.write(node, { a: half, b: half })]) {
        expect(await failure(write)).toMatchObject({ code: 'CASSIO_INVALID' })
      }
    })
  })

  it('partitions: the node stops: what waits fails, and what lingers leaves hints', async () => {
    await withPartition({ nodes: 3 }, async (cluster, cells) => {
      const node = cluster.node(0)
      cluster.pause(2)
      await cells.write(node, { a: '1' })
      const waiting = [failure(cells.write(node, { b: '2' }, ALL)), failure(cells.read(node, ALL))]
      expect([node.coordinator.size, node.coordinator.unanswered]).toEqual([3, 2])
      node.coordinator.close()
      expect(await Promise.all(waiting)).toMatchObject([
        { code: 'CASSIO_CLOSED', applied: 'unknown' },
        { code: 'CASSIO_CLOSED', applied: 'none' },
      ])
      expect([node.coordinator.size, node.counters.hintsKept]).toEqual([0, 1])
      expect(await failure(cells.read(node))).toMatchObject({ code: 'CASSIO_CLOSED' })
      cluster.resume(2)
    })
  })
})
