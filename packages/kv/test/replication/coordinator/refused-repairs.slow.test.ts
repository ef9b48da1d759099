import { KeyedRandom } from '@cassiopeia/env'
import { partitionOfKey } from '@cassiopeia/placement'
import {
  CELL_STAMP_AT,
  ConsistencyLevel,
  NO_STAMP,
  ReplicaOutcome,
  stampText,
} from '@cassiopeia/protocol'
import type { SimulatedCluster } from '@cassiopeia/server'
import { deepTestSeeds } from '../../../../../test/tiers'
import { RespClient } from '../../../../redis/test/resp-client'
import { applyChange } from '../../../src/cluster/topology/map-change'
import { readVersion } from '../../../src/replication/watch/feed-reads'
import { failure, withCluster } from '../../node/support'
import { partsOf } from '../transactions/internals'
import { canStamp, PartitionCells } from './partition-cells'
import { Door } from './two-sites'

const { ALL, QUORUM } = ConsistencyLevel
const KEY = Buffer.from('key')
const PARTITION_BITS = 10
const PARTITION = partitionOfKey(KEY, PARTITION_BITS)

/** @param use Gets a set of nodes, whose replicas refuse all cells as if their disks were full. */
async function withFullDisks(
  { nodes = 3, seed = 1, replicationFactor = 3 },
  use: (cluster: SimulatedCluster, full: Set<number>, cells: PartitionCells) => Promise<void>,
): Promise<void> {
  const node = { partitionBits: PARTITION_BITS, hintBytesMax: 0, replicationFactor }
  await withCluster({ nodes, seed, node }, async (cluster) => {
    const all = [...cluster.contactPoints.keys()]
    await cluster.simulation.runUntil(() => all.every((i) => canStamp(cluster.node(i))), 5_000)
    const full = new Set<number>()
    for (const i of all) {
      const { local } = partsOf(cluster, i)
      for (const name of ['write', 'writeTogether']) {
        const write = local[name].bind(local)
        local[name] = (...given: unknown[]) =>
          full.has(i) ? ReplicaOutcome.diskFull : write(...given)
      }
    }
    await use(cluster, full, PartitionCells.of(cluster.node(0), PARTITION))
  })
}

describe('reads whose repair is refused', () => {
  test('refused repair: the coordinator is giving the partition away: it votes', async () => {
    await withFullDisks({}, async (cluster, full, cells) => {
      const [node, door] = [cluster.node(0), new Door(cluster, 0)]
      await cluster.run(door.set('key', 'old', 'ALL'))
      await cluster.run(cells.write(node, { a: 'old' }, ALL))
      full.add(0).add(2)
      await cluster.run(door.set('key', 'failed', 'QUORUM'))
      await cluster.run(failure(cells.write(node, { a: 'failed' })))
      await cluster.advance(50)
      const { map, ownIndex } = node.context.view
      const { holders } = node.context.view.rowOf(PARTITION)
      const move = { stage: 'joining', joiner: -1, leaver: ownIndex, factor: 2 } as const
      const rows = [[PARTITION, { holders, factor: 3, move }]] as const
      node.offerMap(applyChange(map, { epoch: map.epoch, rows }))
      expect(await cluster.run(door.get('key', 'QUORUM'))).toMatchObject({ value: 'old' })
      expect(await cluster.run(cells.read(node))).toEqual(['a=old'])
    })
  })

  test('refused repair: the other replicas vote for a tombstone: a watch gets its stamp', async () => {
    await withFullDisks({}, async (cluster, full) => {
      const { reads, shared } = cluster.node(0).coordinator
      const parts = { reads, time: shared.ports.time, view: () => shared.view! }
      const readStamp = async () =>
        stampText(await cluster.run(readVersion(parts, KEY, QUORUM)), CELL_STAMP_AT)
      const client = await RespClient.dial(cluster, 0)
      await cluster.run(client.ask('SET', 'key', 'old'))
      await cluster.run(client.ask('DEL', 'key'))
      await cluster.advance(50)
      const deleted = await readStamp()
      expect(deleted).not.toBe(NO_STAMP)
      full.add(1).add(2)
      await cluster.run(client.ask('SET', 'key', 'failed'))
      await cluster.advance(50)
      expect(await readStamp()).toBe(deleted)
    })
  })

  test.each(['newer', 'older'])(
    'refused repair: all lack a cell; the failed is %s',
    async (age) => {
      await withFullDisks({}, async (cluster, full, cells) => {
        const node = cluster.node(0)
        const older = cells.cell(node, 'b', 'failed')
        full.add(0)
        await cluster.run(cells.write(node, { a: 'acked' }))
        const failed = age === 'older' ? older : cells.cell(node, 'b', 'failed')
        full.add(1).add(2).delete(0)
        await cluster.run(failure(cells.mutate(node, [failed])))
        await cluster.advance(50)
        full.add(0)
        expect(await cluster.run(cells.read(node))).toEqual(['a=acked'])
      })
    },
  )

  deepTestSeeds('refused repair: disks fill and empty: no read goes back', 2, async (seed) => {
    const random = new KeyedRandom(seed, 'disks')
    const replicationFactor = seed % 2 === 0 ? 5 : 3
    const nodes = replicationFactor + 1
    await withFullDisks({ nodes, seed, replicationFactor }, async (cluster, full, cells) => {
      const anyDoor = () => new Door(cluster, random.below(nodes - 1))
      const anyNode = () => cluster.node(random.below(nodes - 1))
      const pause = (ms: number) => cluster.simulation.sleep(random.below(ms))
      const kinds = [
        {
          write: async (value: string) => !(await anyDoor().set('key', value, 'QUORUM')).error,
          read: async () => (await anyDoor().get('key', 'QUORUM')).value,
        },
        {
          write: (a: string) => cells.write(anyNode(), { a }).then(() => true),
          read: async () => (await cells.read(anyNode()))[0]?.slice(2),
        },
      ]
      await cluster.run(Promise.all(kinds.map(({ write }) => write('0'))))
      const older: unknown[] = []
      let answered = 0
      let isDone = false
      const workers = kinds.flatMap(({ write, read }) => {
        // The newest value that was acknowledged or returned.
        let floor = 0
        const writer = async () => {
          for (let value = 1; !isDone; value += 1) {
            if (await write(`${value}`).catch(() => false)) floor = Math.max(floor, value)
            await pause(60)
          }
        }
        const reader = async () => {
          for (; !isDone; await pause(20)) {
            const owed = floor
            const found = await read().catch(() => undefined)
            if (found === undefined) continue
            answered += 1
            if (Number(found) < owed) older.push({ found, owed })
            floor = Math.max(floor, Number(found))
          }
        }
        return [writer, reader, reader]
      })
      await cluster.run(async () => {
        const running = workers.map((work) => work())
        const draining = cluster.members.drain(nodes - 1)
        for (let turn = 0; turn < 100; turn += 1) {
          full.clear()
          for (let i = 0; i < nodes; i += 1) if (random.below(10) < 6) full.add(i)
          await pause(200)
        }
        full.clear()
        await draining
        isDone = true
        await Promise.all(running)
      }, 600_000)
      expect(older).toEqual([])
      expect(cluster.fatalErrors.filter((error) => !/was removed/.test(`${error}`))).toEqual([])
      expect(answered).toBeGreaterThan(500)
    })
  })
})
