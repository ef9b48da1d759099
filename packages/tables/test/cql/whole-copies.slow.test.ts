/** Hints, read repair, repair and moves keep batches whole: `statement-copies/whole-rule.ts`. */

import { CqlLevel } from '@cassiopeia/cql'
import { cellKey, ReplicaOutcome } from '@cassiopeia/protocol'
import type { SimulatedCluster } from '@cassiopeia/server'
import { insideOf } from '../../../../test/inside'
import { byTier, deepOnly, deepTest } from '../../../../test/tiers'
import { SliceCore } from '../../../kv/src/replication/coordinator/slice-core'
import { LocalRepairPeer } from '../../../kv/src/replication/repair/local-repair-peer'
import { StagedTail } from '../../../kv/src/replication/repair/staged-tail'
import { LocalReplica } from '../../../kv/src/replication/replica/local-replica'
import { TailReader } from '../../../kv/src/replication/statement-copies/tails/tail-reader'
import { TailSource } from '../../../kv/src/replication/statement-copies/tails/tail-source'
import {
  isStatementCell,
  SMALL_TAIL_BYTES,
} from '../../../kv/src/replication/statement-copies/whole-rule'
import { Refill } from '../../../kv/src/replication/streaming/refill'
import { Ingestion } from '../../../storage/src/engine/ingestion'
import { StoreEngine } from '../../../storage/src/engine/store-engine'
import { KEYSPACE, type TableOptions, type TableWorld, withTables } from './cluster'

const schema = ['CREATE TABLE t (p int, c int, n int, pad blob, PRIMARY KEY (p, c))']
const ONLY_READS = { hintBytesMax: 0, antiEntropy: false }
const TWO_NODES: TableOptions = { schema, nodes: 2 }
const TWO_DATACENTERS: TableOptions = {
  schema,
  datacenters: { east: 1, west: 2 },
  node: { home: 'east' },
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
  const { ingest } = StoreEngine.prototype
  jest.spyOn(StoreEngine.prototype, 'ingest').mockImplementation(function (
    this: StoreEngine,
    partition,
  ) {
    const ingestion = ingest.call(this, partition)
    const staged: string[] = []
    return {
      add: (cells) => {
        staged.push(...cells.map((cell) => cellKey(cell, 0).toString('hex')))
        return ingestion.add(cells)
      },
      commit: async (check) => {
        await ingestion.commit(check)
        keys.set(this, new Set([...(keys.get(this) ?? []), ...staged]))
        counts.add(keys.get(this)!.size)
      },
      close: () => ingestion.close(),
    }
  })
  return counts
}

async function until(cluster: SimulatedCluster, isMet: () => boolean): Promise<void> {
  for (let i = 0; i < 300 && !isMet(); i += 1) await cluster.advance(100)
  expect(isMet()).toBe(true)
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
    await withTables({ ...layout, node: { ...layout.node, antiEntropy: false } }, async (world) => {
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
    await withTables({ ...layout, node: { ...layout.node, hintBytesMax: 0 } }, async (world) => {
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

  deepTest('the tail exceeds 5 MiB: all of it is copied', async () => {
    await withTables(options, async (world) => {
      await writeAlone(world, padded(30, 100_000), padded(30, 100_000, 30))
      await readRow(world, 1, 0)
      expect(await numbersAt(world, 1)).toHaveLength(60)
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

describe('streams', () => {
  const tuning = {
    'repair.whole-bytes': 2_000,
    'repair.stream-bytes': 8_000,
    'repair.message-bytes': 2_000,
    'moves.page-cells': 4,
  }
  const options = { ...TWO_NODES, node: ONLY_READS, tuning }
  const COUNT = 40
  const batch = padded(COUNT, 500)
  const readRow = (world: TableWorld, index = 1) =>
    runAt(world, index, 'SELECT n FROM t WHERE p = 1 AND c = 7', CqlLevel.ALL)
  const tableFiles = ({ cluster }: TableWorld) => {
    const { ports, settings } = (sharedOf(cluster, 1).store as StoreEngine).parts
    return cluster.run(ports.disk.list(`${settings.directory}/tables`))
  }

  /** Runs `action` before the source reads this page of the first stream. */
  function beforePage(number: number, action: () => unknown): void {
    const { page } = TailSource.prototype
    const spy = jest.spyOn(TailSource.prototype, 'page')
    spy.mockImplementation(async function (this: TailSource, call) {
      if (call.page === number) {
        spy.mockRestore()
        await action()
      }
      return page.call(this, call)
    })
  }

  test.each([1, ...deepOnly(0)])(
    'node %d reads a row: the batch arrives in one step',
    async (index) => {
      await withTables(options, async (world) => {
        const counts = watchRowCounts()
        await writeAlone(world, batch)
        await readRow(world, index)
        expect(await numbersAt(world, 1)).toHaveLength(COUNT)
        expect([...counts]).toEqual([COUNT])
      })
    },
  )

  test.each(LAYOUTS)('a comparison in %s: each target gets each cell once', async (_, layout) => {
    await withTables(
      { ...layout, node: { ...layout.node, hintBytesMax: 0 }, tuning },
      async (world) => {
        const counts = watchRowCounts()
        const added = jest.spyOn(StagedTail.prototype, 'add')
        const served = jest.spyOn(TailSource.prototype, 'page')
        const targets = layout === TWO_NODES ? 1 : 2
        await writeAlone(world, padded(ROWS, 100))
        for (let i = 1; i <= targets; i += 1) await untilRowsAt(world, i, ROWS)
        expect([...counts]).toEqual([ROWS])
        expect(added.mock.calls.flat(2)).toHaveLength(targets * ROWS)
        expect(new Set(served.mock.contexts).size).toBe(targets)
      },
    )
  })

  test('a new replica: the batch arrives in one step', async () => {
    await withTables({ ...options, replication: replicas(1) }, async (world, cluster) => {
      const counts = watchRowCounts()
      await runAt(world, 0, batchOf(batch))
      await world.run(`ALTER KEYSPACE ${KEYSPACE} WITH replication = ${replicas(2)}`)
      await until(cluster, () => [0, 1].every((i) => cluster.node(i).counters.cellsTaken >= COUNT))
      await cluster.advance(100)
      expect([...counts]).toEqual([COUNT])
    })
  })

  test.each([2_000, ...deepOnly(100_000)])(
    'a disk has lost proven cells, limit %d: they return in one step',
    async (limit) => {
      const lossy = { ...TWO_NODES, tuning: { ...tuning, 'repair.whole-bytes': limit } }
      const node = { repairIntervalMs: 2_000, repairFullIntervalMs: 4_000 }
      await withTables({ ...lossy, node }, async (world, cluster) => {
        const { local, store } = sharedOf(cluster, 1)
        const written = jest.spyOn(local, 'writeTogether')
        await runAt(world, 0, batchOf(batch), CqlLevel.ALL)
        const { partition } = written.mock.calls[0]![1][0]!
        const writtenMs = cluster.node(0).context.wallMs()
        await until(cluster, () => local.cutoffs.provenOf(partition) > writtenMs)
        const counts = watchRowCounts()
        await cluster.run(store.drop([partition]))
        await untilRowsAt(world, 1, COUNT)
        expect([...counts]).toEqual([COUNT])
        expect(cluster.node(1).counters.cellsRestored).toBe(COUNT)
      })
    },
  )

  test.each([2_000, 100_000])('a refill despite a bad block, limit %d: one step', async (limit) => {
    const limited = { ...options, tuning: { ...tuning, 'repair.whole-bytes': limit } }
    await withTables(limited, async (world, cluster) => {
      const { store, local } = sharedOf(cluster, 0)
      const written = jest.spyOn(local, 'writeTogether')
      await runAt(world, 0, set(0, 0), CqlLevel.ALL)
      const { partition } = written.mock.calls[0]![1][0]!
      written.mockRestore()
      await cluster.run(store.flush())
      const counts = watchRowCounts()
      await writeAlone(world, batch)
      const { disk } = cluster.machine(0)
      disk.flipBit(disk.paths().find((path) => path.includes('/tables/'))!, 800)
      const { repair } = insideOf(cluster.node(1))
      const view = sharedOf(cluster, 1).view!
      const ports = {
        streams: () => repair.streams,
        limits: repair.limits,
        participant: repair.participant.bind(repair),
      }
      const survey = new Map([
        [view.ownIndex, { partitions: [], incomplete: [partition] }],
        [1 - view.ownIndex, { partitions: [partition] }],
      ])
      await cluster.run(new Refill(view, partition, ports, () => {}).run(survey, [view.ownIndex]))
      expect(await cluster.run(store.damagedPartitions())).toContain(partition)
      expect(await numbersAt(world, 1)).toHaveLength(COUNT)
      expect([...counts]).toEqual([COUNT])
    })
  })

  test('the source takes a batch and compacts between pages: none of it is sent', async () => {
    await withTables(options, async (world, cluster) => {
      await writeAlone(world, batch)
      jest
        .spyOn(sharedOf(cluster, 1).local, 'writeTogether')
        .mockReturnValue(ReplicaOutcome.diskFull)
      const session = world.newSession([0])
      beforePage(1, async () => {
        await session.run(batchOf([set(0, 1), set(COUNT - 1, 1)]), [], { level: CqlLevel.ONE })
        await sharedOf(cluster, 0).store.compact()
      })
      await readRow(world)
      expect(await numbersAt(world, 1)).toEqual(Array(COUNT).fill(0))
    })
  })

  test.each([0, 1, 2])('the source is lost at page %d: nothing stays', async (page) => {
    await withTables(options, async (world, cluster) => {
      await writeAlone(world, batch)
      beforePage(page, () => cluster.powerCut(0))
      await expect(readRow(world)).rejects.toThrow()
      await cluster.advance(16_000)
      expect(await numbersAt(world, 1)).toEqual([])
      expect(await tableFiles(world)).toEqual([])
    })
  })

  test.each([
    ['add', 0],
    ['finishTable', 0],
    ['commit', COUNT],
  ] as const)('the target loses power after %s: it has %d rows', async (step, rows) => {
    await withTables(options, async (world, cluster) => {
      await writeAlone(world, batch)
      const methods = Ingestion.prototype as unknown as Record<typeof step, () => Promise<void>>
      const original = methods[step]
      jest.spyOn(methods, step).mockImplementationOnce(async function (this: unknown, ...args) {
        await original.apply(this, args)
        cluster.powerCut(1)
      })
      await expect(readRow(world, 0)).rejects.toThrow()
      await cluster.run(cluster.restart(1))
      expect(await numbersAt(world, 1)).toHaveLength(rows)
      expect(await tableFiles(world)).toHaveLength(Math.sign(rows))
      await readRow(world)
      expect(await numbersAt(world, 1)).toHaveLength(COUNT)
    })
  })

  test('the proof passes the staged cells: they are discarded', async () => {
    await withTables(options, async (world, cluster) => {
      await writeAlone(world, batch)
      const { cutoffs } = sharedOf(cluster, 1).local
      const nowMs = cluster.node(0).context.wallMs()
      beforePage(1, () => jest.spyOn(cutoffs, 'provenOf').mockReturnValue(nowMs))
      const commit = jest.spyOn(Ingestion.prototype, 'commit')
      await readRow(world).catch(() => {})
      await expect(commit.mock.results[0]!.value).rejects.toThrow('has proven more')
      expect(await tableFiles(world)).toEqual([])
    })
  })

  test('the target has skipped these rows as deleted: it reads the new ones', async () => {
    await withTables(options, async (world) => {
      await runAt(world, 0, batchOf(padded(1_000, 1)), CqlLevel.ALL)
      await runAt(world, 0, 'DELETE FROM t WHERE p = 1', CqlLevel.ALL)
      const first = () => runAt(world, 1, 'SELECT c FROM t WHERE p = 1 LIMIT 1')
      expect(await first()).toEqual([])
      await writeAlone(world, [...padded(COUNT, 500, 700), set(5_000, 0)])
      await runAt(world, 1, 'SELECT n FROM t WHERE p = 1 AND c = 5000', CqlLevel.ALL)
      expect(await first()).toEqual([{ c: 700 }])
    })
  })
})
