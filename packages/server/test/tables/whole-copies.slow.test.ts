/** Hints, read repair, repair and moves keep batches whole: `replica/whole-rule.ts`. */

import { CqlLevel } from '@cassiopeia/cql'
import { cellKey, ReplicaOutcome } from '@cassiopeia/protocol'
import { byTier, deepTest } from '../../../../test/tiers'
import { StoreEngine } from '../../../storage/src/engine/store-engine'
import type { SimulatedCluster } from '../../src'
import { SliceCore } from '../../src/replication/coordinator/slice-core'
import { LocalRepairPeer } from '../../src/replication/repair/local-repair-peer'
import { TailReader } from '../../src/replication/repair/tail-reader'
import { LocalReplica } from '../../src/replication/replica/local-replica'
import { isStatementCell, SMALL_TAIL_BYTES } from '../../src/replication/replica/whole-rule'
import { KEYSPACE, type TableOptions, type TableWorld, withTables } from './cluster'

const schema = ['CREATE TABLE t (p int, c int, n int, pad blob, PRIMARY KEY (p, c))']
const ONLY_READS = { hintBytesMax: 0, antiEntropy: false }
const TWO_NODES: TableOptions = { schema, nodes: 2 }
const TWO_DATACENTERS: TableOptions = {
  schema,
  datacenters: { east: 1, west: 2 },
  replication: "{'class': 'NetworkTopologyStrategy', 'east': 1, 'west': 2}",
}
const LAYOUTS = [
  ['one datacenter', TWO_NODES, 2_000],
  ['two datacenters', TWO_DATACENTERS, 300],
] as const
/** More than the keys of one copy of repair, and than the hints in flight. */
const ROWS = 300

afterEach(() => jest.restoreAllMocks())

const replicas = (count: number) => `{'class': 'SimpleStrategy', 'replication_factor': ${count}}`
const sharedOf = (cluster: SimulatedCluster, index: number) =>
  cluster.node(index).coordinator.shared
const set = (c: number, n: number, using = '') =>
  `UPDATE t ${using} SET n = ${n} WHERE p = 1 AND c = ${c}`

function padded(rows: number, bytes: number, first = 0): string[] {
  const pad = '00'.repeat(bytes)
  return Array.from(
    { length: rows },
    (_, i) => `INSERT INTO t (p, c, n, pad) VALUES (1, ${first + i}, 0, 0x${pad})`,
  )
}

function runAt(world: TableWorld, index: number, text: string, level: CqlLevel = CqlLevel.ONE) {
  return world.cluster.run(world.newSession([index]).run(text, [], { level }))
}

const batchOf = (statements: readonly string[]) =>
  `BEGIN UNLOGGED BATCH ${statements.join('; ')} APPLY BATCH`

/** Runs batches that only node 0 stores. */
async function writeAlone(world: TableWorld, ...batches: string[][]): Promise<void> {
  const { local } = sharedOf(world.cluster, 0)
  const { writeTogether } = LocalReplica.prototype
  const spy = jest.spyOn(LocalReplica.prototype, 'writeTogether')
  spy.mockImplementation(function (this: LocalReplica, ...args) {
    return this === local ? writeTogether.apply(this, args) : ReplicaOutcome.diskFull
  })
  for (const statements of batches) await runAt(world, 0, batchOf(statements))
  await world.cluster.advance(300)
  spy.mockRestore()
}

async function numbersAt(world: TableWorld, index: number): Promise<unknown[]> {
  return (await runAt(world, index, 'SELECT n FROM t WHERE p = 1')).map(({ n }) => n)
}

/** Returns a set that collects each number of rows that a reader or a crash may find in a store. */
function watchRowCounts(): Set<number> {
  const counts = new Set<number>()
  const keys = new Map<StoreEngine, Set<string>>()
  const { write, group } = StoreEngine.prototype
  let isInGroup = false
  jest.spyOn(StoreEngine.prototype, 'write').mockImplementation(function (
    this: StoreEngine,
    cell,
    at,
    ...rest
  ) {
    if (isStatementCell(cell, at)) {
      keys.set(this, (keys.get(this) ?? new Set<string>()).add(cellKey(cell, at).toString('hex')))
      if (!isInGroup) counts.add(keys.get(this)!.size)
    }
    write.call(this, cell, at, ...rest)
  })
  jest.spyOn(StoreEngine.prototype, 'group').mockImplementation(function (
    this: StoreEngine,
    ...args
  ) {
    isInGroup = true
    const refusal = group.apply(this, args)
    isInGroup = false
    if (keys.has(this)) counts.add(keys.get(this)!.size)
    return refusal
  })
  return counts
}

async function untilRowsAt(world: TableWorld, index: number, rows: number): Promise<void> {
  for (let i = 0; i < 60 && (await numbersAt(world, index)).length < rows; i += 1) {
    await world.cluster.advance(1_000)
  }
  expect(await numbersAt(world, index)).toHaveLength(rows)
}

test.each(byTier(LAYOUTS.slice(0, 1), [...LAYOUTS]))(
  'hints: %s: a batch arrives in one step',
  async (_, layout, bytes) => {
    await withTables({ ...layout, node: { antiEntropy: false } }, async (world) => {
      const counts = watchRowCounts()
      await writeAlone(world, padded(ROWS, bytes))
      await untilRowsAt(world, 1, ROWS)
      expect([...counts]).toEqual([ROWS])
    })
  },
)

test('hints: their space ends within a batch: none of it is kept', async () => {
  const node = { ...ONLY_READS, hintBytesMax: 16_384 }
  await withTables({ ...TWO_NODES, node }, async (world, cluster) => {
    await writeAlone(world, padded(40, 1_000))
    await cluster.advance(3_000)
    expect(await numbersAt(world, 1)).toEqual([])
  })
})

test.each(byTier(LAYOUTS.slice(0, 1), [...LAYOUTS]))(
  'anti-entropy: %s: a batch arrives in one step',
  async (_, layout, bytes) => {
    await withTables({ ...layout, node: { hintBytesMax: 0 } }, async (world) => {
      const counts = watchRowCounts()
      await writeAlone(world, padded(ROWS, bytes))
      await untilRowsAt(world, 1, ROWS)
      expect([...counts]).toEqual([ROWS])
    })
  },
)

test('moves: a batch is larger than a page: it arrives in one step', async () => {
  const options = { ...TWO_NODES, node: ONLY_READS, replication: replicas(1) }
  await withTables(options, async (world) => {
    const counts = watchRowCounts()
    await runAt(world, 0, batchOf(padded(30, 50_000)))
    await world.run(`ALTER KEYSPACE ${KEYSPACE} WITH replication = ${replicas(2)}`)
    const { cluster } = world
    while ([0, 1].every((i) => cluster.node(i).counters.bytesMoved < 1_500_000))
      await cluster.advance(100)
    expect([...counts]).toEqual([30])
  })
})

describe('read repair', () => {
  const options = { ...TWO_NODES, node: ONLY_READS }
  const readRow = (world: TableWorld, index: number, c: number, level: CqlLevel = CqlLevel.ALL) =>
    runAt(world, index, `SELECT n FROM t WHERE p = 1 AND c = ${c}`, level)

  test.each([0, 1])('node %d reads one row: the batch arrives in one step', async (index) => {
    await withTables(options, async (world, cluster) => {
      const counts = watchRowCounts()
      await writeAlone(world, padded(ROWS, 500))
      await cluster.run(sharedOf(cluster, 0).store.flush())
      await readRow(world, index, 7)
      expect(await numbersAt(world, 1)).toHaveLength(ROWS)
      expect([...counts]).toEqual([ROWS])
    })
  })

  test("a batch exceeds a busy store's limit of pending writes: it is copied", async () => {
    const node = { ...ONLY_READS, memoryBytesMax: 16 * 1024 * 1024 }
    await withTables({ ...options, node }, async (world, cluster) => {
      const { local, store } = sharedOf(cluster, 1)
      const written = jest.spyOn(local, 'writeTogether')
      await runAt(world, 1, 'UPDATE t SET n = 1 WHERE p = 2 AND c = 1', CqlLevel.ALL)
      const { cell, partition, hash } = written.mock.calls[0]![1][0]!
      written.mockRestore()
      await writeAlone(world, padded(24, 50_000))
      const group = store.group.bind(store)
      jest.spyOn(store, 'group').mockImplementation((...args) => {
        store.write(cell, 0, partition, hash, { onWritten() {}, onWriteFailed() {} }, 0)
        return group(...args)
      })
      await readRow(world, 1, 7)
      expect(await numbersAt(world, 1)).toHaveLength(24)
    })
  })

  test('a later batch has replaced a part: both are copied, and no earlier one', async () => {
    await withTables(options, async (world) => {
      await writeAlone(world, [set(0, 9)])
      await writeAlone(world, [set(1, 1), set(2, 1)], [set(2, 2), set(3, 2)])
      await readRow(world, 1, 1)
      expect(await numbersAt(world, 1)).toEqual([1, 2, 2])
    })
  })

  test.each([
    ['a microsecond', 1],
    ['a second', 1e6],
    ['an hour', 3600e6],
  ])('the timestamps of a batch are %s apart: all of it is copied', async (_, micros) => {
    await withTables(options, async (world, cluster) => {
      const late = Math.floor(cluster.node(0).context.wallMs() + 500) * 1000
      await writeAlone(world, [
        set(1, 1, `USING TIMESTAMP ${late - micros}`),
        set(2, 2, `USING TIMESTAMP ${late}`),
      ])
      await readRow(world, 1, 2)
      expect(await numbersAt(world, 1)).toEqual([1, 2])
    })
  })

  test('a batch has many dated cells: all of it is copied', async () => {
    await withTables(options, async (world) => {
      await writeAlone(
        world,
        Array.from({ length: 600 }, (_, c) => set(c, 0, 'USING TIMESTAMP 5')),
      )
      await readRow(world, 1, 599)
      expect(await numbersAt(world, 1)).toHaveLength(600)
    })
  })

  deepTest('the tail is too large: rows are repaired singly, after one search', async () => {
    await withTables(options, async (world, cluster) => {
      await writeAlone(world, padded(30, 100_000), padded(30, 100_000, 30))
      await readRow(world, 1, 0)
      const scans = jest.spyOn(sharedOf(cluster, 0).store, 'scanRange')
      await readRow(world, 1, 1)
      expect(scans.mock.calls.filter(([range]) => range.aboveMs !== undefined)).toEqual([])
      expect(await numbersAt(world, 1)).toHaveLength(2)
    })
  })

  test('the only holder hangs after its vote: the read does without it', async () => {
    await withTables({ ...options, nodes: 3 }, async (world, cluster) => {
      await writeAlone(world, [set(1, 1), set(2, 1)])
      cluster.pause(2)
      const fetch = jest.spyOn(LocalRepairPeer.prototype, 'fetch').mockImplementation(() => {
        if (cluster.machine(2).paused) cluster.resume(2)
        return new Promise(() => {})
      })
      expect(await readRow(world, 1, 1, CqlLevel.QUORUM)).toEqual([])
      expect(fetch).toHaveBeenCalled()
      expect(await numbersAt(world, 1)).toEqual([])
    })
  })

  test.each([
    ['the vote', SliceCore.prototype, 'merge', []],
    ['a short search', TailReader.prototype, 'complete', [SMALL_TAIL_BYTES]],
  ])(
    'a write in flight arrives after %s: no long search follows',
    async (_, on, step, searches) => {
      await withTables(options, async (world, cluster) => {
        await runAt(world, 0, batchOf(padded(1_100, 1, 1)), CqlLevel.ALL)
        await cluster.advance(10)
        const { local } = sharedOf(cluster, 1)
        const delayed = jest.spyOn(local, 'writeTogether').mockReturnValueOnce(undefined)
        await runAt(world, 0, set(0, 7))
        await cluster.advance(100)
        const methods = on as unknown as Record<string, (...args: unknown[]) => unknown>
        const original = methods[step]!
        jest.spyOn(methods, step).mockImplementationOnce(function (this: unknown, ...args) {
          local.writeTogether(...delayed.mock.calls[0]!)
          return original.apply(this, args)
        })
        const fetch = jest.spyOn(LocalRepairPeer.prototype, 'fetch')
        expect(await readRow(world, 1, 0)).toEqual([{ n: 7 }])
        expect(cluster.node(1).counters.readRepairs).toBe(1)
        expect(fetch.mock.calls.map(([call]) => call.wholeBytesMax)).toEqual(searches)
      })
    },
  )
})
