import { CqlLevel, tablesSpan } from '@cassiopeia/cql'
import { cellSize, isTombstone, keyspaceNumber } from '@cassiopeia/protocol'
import type { SimulatedCluster } from '@cassiopeia/server'
import { Visit } from '@cassiopeia/storage'
import { heed } from '../../../../test/advice/heed'
import { deepTest } from '../../../../test/tiers'
import type { Counters } from '../../../kv/src/base/common/counters'
import { connectClient } from '../../../kv/test/node/support'
import { RowSweeper } from '../../src/sweep/row-sweeper'
import { KEYSPACE, type TableOptions, type TableWorld, withTables } from './cluster'

const MIB = 1024 * 1024
const MINUTE_MS = 60_000
/** Repair is quick, and has little to do, so that a test passes few seconds. */
const NODE = { repairIntervalMs: 20_000, repairLagMs: 6_000 }
const SMALL_STORE = { memtableBytes: 256 * 1024, segmentBytes: 256 * 1024 }
const TABLE = `CREATE TABLE t (p int, c int, s int static, a text, b text, m set<int>,
  PRIMARY KEY (p, c)) WITH gc_grace_seconds = 0`
const ALL = { level: CqlLevel.ALL }

function withSweep(options: TableOptions, body: Parameters<typeof withTables>[1]): Promise<void> {
  return withTables(
    { seed: 1, schema: [TABLE], ...options, node: { ...NODE, ...options.node } },
    body,
  )
}

function running(cluster: SimulatedCluster): number[] {
  return cluster.contactPoints.map((_, i) => i).filter((i) => cluster.isRunning(i))
}

const storeOf = (cluster: SimulatedCluster, i: number) => cluster.node(i).coordinator.shared.store

function counted(cluster: SimulatedCluster, name: keyof Counters): number {
  return running(cluster).reduce((sum, i) => sum + Number(cluster.node(i).counters[name]), 0)
}

/** The cells of tables on all running nodes, without tombstones. */
async function storedCells(cluster: SimulatedCluster): Promise<Buffer[]> {
  const cells: Buffer[] = []
  for (const i of running(cluster)) {
    const { map } = cluster.node(i).coordinator.shared.view!
    const { id } = map.keyspaces!.find(({ name }) => name === KEYSPACE)!
    const count = 2 ** map.partitionBits
    const partitions = Array.from({ length: count }, (_, at) => keyspaceNumber(id) * count + at)
    const scan = storeOf(cluster, i).scanRange({ partitions, ...tablesSpan(id) }, (cell, at) => {
      if (!isTombstone(cell, at))
        cells.push(Buffer.from(cell.subarray(at, at + cellSize(cell, at))))
      return Visit.next
    })
    await cluster.run(scan)
  }
  return cells
}

async function until(cluster: SimulatedCluster, limitMs: number, isDone: () => Promise<boolean>) {
  for (let ms = 0; !(await isDone()); ms += 10_000) {
    if (ms >= limitMs) throw new Error(`the sweep has not finished within ${limitMs} ms`)
    await cluster.advance(10_000)
  }
}

function untilEmpty(cluster: SimulatedCluster, limitMs = 5 * MINUTE_MS): Promise<void> {
  return until(cluster, limitMs, async () => (await storedCells(cluster)).length === 0)
}

/** Runs a statement for each number below `count`, many at a time. */
async function runEach(
  world: TableWorld,
  count: number,
  text: string,
  valuesOf: (i: number) => unknown[],
) {
  for (let from = 0; from < count; from += 100) {
    const numbers = Array.from({ length: Math.min(100, count - from) }, (_, i) => from + i)
    await world.cluster.run(Promise.all(numbers.map((i) => world.session.run(text, valuesOf(i)))))
  }
}

/** Writes rows, and removes all of them again, in every way that CQL has. */
async function writeAndRemove(world: TableWorld): Promise<void> {
  const insert = "INSERT INTO t (p, c, a, m) VALUES (?, ?, 'a', {1, 2})"
  await runEach(world, 12, insert, (i) => [i % 4, i])
  for (const statement of [
    'UPDATE t SET s = 1 WHERE p = 0',
    'DELETE FROM t WHERE p = 0',
    'DELETE FROM t WHERE p = 1 AND c < 100',
    'DELETE FROM t WHERE p = 2 AND c IN (2, 6, 10)',
    'DELETE FROM t WHERE p = 3 AND c > 0',
    "INSERT INTO t (p, c, a, m) VALUES (4, 0, 'a', {1}) USING TTL 30",
    "INSERT INTO t (p, c, a) VALUES (5, 0, 'old') USING TIMESTAMP 5 AND TTL 1",
    "UPDATE t SET m = m + {1, 2}, b = 'b' WHERE p = 6 AND c = 0",
    'UPDATE t SET m = m - {2} WHERE p = 6 AND c = 0',
    'DELETE m, b FROM t WHERE p = 6 AND c = 0',
    "INSERT INTO t (p, c, a) VALUES (7, 0, 'a') IF NOT EXISTS",
    'DELETE FROM t WHERE p = 7 AND c = 0 IF EXISTS',
  ]) {
    await world.run(statement)
  }
}

test('sweep: one node: no cell stays, and then the node is idle', async () => {
  await withSweep({ nodes: 1 }, async (world, cluster) => {
    await writeAndRemove(world)
    await untilEmpty(cluster)
    await world.run("INSERT INTO t (p, c, a, b) VALUES (1, 1, 'a', null)")
    await world.run("INSERT INTO t (p, c, a) VALUES (2, 1, 'a') USING TTL 86400")
    await cluster.advance(MINUTE_MS)
    const work = () => [
      counted(cluster, 'sweepPasses'),
      counted(cluster, 'sweepProofsAsked'),
      counted(cluster, 'cellsTaken'),
    ]
    const before = work()
    await cluster.advance(3 * MINUTE_MS)
    expect(work()).toEqual(before)
    expect(await world.run('SELECT p FROM t')).toHaveLength(2)
  })
})

deepTest('sweep: a replica was down: the sweep waits, and nothing comes back', async () => {
  await withSweep({ nodes: 3 }, async (world, cluster) => {
    await runEach(world, 6, "INSERT INTO t (p, c, a) VALUES (?, 0, 'old')", (i) => [10 + i])
    await cluster.advance(2_000)
    cluster.kill(2)
    Object.assign(world, { session: world.newSession([0, 1]) })
    await cluster.advance(10_000)
    await runEach(world, 6, 'DELETE FROM t WHERE p = ?', (i) => [10 + i])
    await writeAndRemove(world)
    await cluster.advance(90_000)
    expect(counted(cluster, 'rowCellsRemoved')).toBe(0)
    await cluster.run(cluster.restart(2, { readOnly: true }))
    await untilEmpty(cluster)
    expect(await world.run('SELECT * FROM t', [], ALL)).toEqual([])
  })
})

test('sweep: deleted, dropped and expired values: they leave the disk', async () => {
  const schema = ['CREATE TABLE t (p int PRIMARY KEY, a text, b text, c text)']
  await withSweep({ nodes: 1, schema }, async (world, cluster) => {
    await world.run("INSERT INTO t (p, a, b) VALUES (1, 'secret 1', 'public')")
    await world.run("INSERT INTO t (p, a, c) VALUES (2, 'public', 'secret 2')")
    await world.run("INSERT INTO t (p, a) VALUES (3, 'secret 3') USING TTL 40")
    await cluster.advance(35_000)
    await world.run('DELETE a FROM t WHERE p = 1')
    await world.run('ALTER TABLE t DROP c')
    const rows = await world.run('SELECT p, a, b, writetime(b) FROM t WHERE p IN (1, 2)')
    const { disk } = cluster.machine(0).ports
    const withSecrets = async (path: string): Promise<string[]> => {
      const bytes = await disk.readFile(path).catch(() => undefined)
      if (bytes !== undefined) return bytes.includes('secret ') ? [path] : []
      const names = await disk.list(path)
      return (await Promise.all(names.map((name) => withSecrets(`${path}/${name}`)))).flat()
    }
    expect(await cluster.run(withSecrets('/data'))).not.toEqual([])
    await until(cluster, 2 * MINUTE_MS, async () => {
      return !(await storedCells(cluster)).some((cell) => cell.includes('secret '))
    })
    await cluster.run(storeOf(cluster, 0).compact())
    // The log keeps its last segment until the next write.
    await world.run('INSERT INTO t (p) VALUES (4)')
    await cluster.run(storeOf(cluster, 0).flush())
    expect(await cluster.run(withSecrets('/data'))).toEqual([])
    expect(await world.run('SELECT p, a, b, writetime(b) FROM t WHERE p IN (1, 2)')).toEqual(rows)
  })
})

deepTest('sweep: TRUNCATE on a full disk: the space returns without repair', async () => {
  const node = { ...SMALL_STORE, antiEntropy: false, diskReserveBytes: 8 * MIB }
  await withSweep({ nodes: 1, node }, async (world, cluster) => {
    const { disk } = cluster.machine(0)
    const { random } = cluster.clientPorts()
    const insert = 'INSERT INTO t (p, c, a) VALUES (?, 0, ?)'
    await runEach(world, 200, insert, (i) => [i, random.bytes(15_000).toString('base64')])
    await cluster.advance(5_000)
    disk.faults.quotaBytes = disk.usedBytes + 7 * MIB
    await until(cluster, MINUTE_MS, async () => storeOf(cluster, 0).stats().diskFull)
    await world.failure('DELETE FROM t WHERE p = 1')
    await world.run('TRUNCATE t')
    await untilEmpty(cluster, 10_000)
    await until(cluster, MINUTE_MS, async () => !storeOf(cluster, 0).stats().diskFull)
    await world.run(insert, [1, 'new'])
  })
})

deepTest('sweep: a node stops right after DROP TABLE: it removes the cells later', async () => {
  await withSweep({ nodes: 1 }, async (world, cluster) => {
    await runEach(world, 20, "INSERT INTO t (p, c, a) VALUES (?, 0, 'a')", (i) => [i])
    await world.run('DROP TABLE t')
    expect(counted(cluster, 'deadTableCells')).toBe(0)
    cluster.kill(0)
    await cluster.run(cluster.restart(0))
    await untilEmpty(cluster, 20_000)
  })
})

deepTest('sweep: two datacenters, and a node joins: no cell stays', async () => {
  const replication = "{'class': 'NetworkTopologyStrategy', 'east': 2, 'west': 1}"
  await withSweep(
    { datacenters: { east: 2, west: 1 }, node: { home: 'east' }, replication },
    async (world, cluster) => {
      await writeAndRemove(world)
      await cluster.advance(25_000)
      await cluster.run(cluster.add({ datacenter: 'east' }))
      await untilEmpty(cluster)
      expect(await world.run('SELECT * FROM t', [], ALL)).toEqual([])
    },
  )
})

deepTest('sweep: repair is off: the status says that the sweep is behind', async () => {
  await withSweep({ nodes: 1, node: { antiEntropy: false } }, async (world, cluster) => {
    await writeAndRemove(world)
    await cluster.advance(62 * MINUTE_MS)
    const { problems } = cluster.node(0).reports.status()
    expect(problems).toMatchObject([
      { kind: 'sweep-behind', advice: expect.stringContaining('needs repair') },
    ])
  })
})

test.each(['repair is off', 'a node is down'])('sweep: %s: the advice ends the wait', (cause) => {
  const antiEntropy = cause !== 'repair is off'
  return withSweep(
    { nodes: antiEntropy ? 3 : 2, node: { antiEntropy } },
    async (world, cluster) => {
      await writeAndRemove(world)
      if (antiEntropy) cluster.kill(2)
      await cluster.advance(MINUTE_MS)
      const { findings } = RowSweeper.prototype
      const later = jest.spyOn(RowSweeper.prototype, 'findings')
      later.mockImplementation(function (this: RowSweeper, nowMs) {
        return findings.call(this, nowMs + 62 * MINUTE_MS)
      })
      await cluster.advance(2_000)
      later.mockRestore()
      const problems = cluster.node(0).reports.status().problems!
      const shown = problems.map(({ advice }) => advice).join('\n')
      if (antiEntropy) {
        heed('Start the nodes that are down, and run cassio repair.', shown)
        await cluster.run(cluster.restart(2))
      } else heed('Switch it on, or run cassio repair regularly.', shown)
      await cluster.advance(10_000)
      const client = await connectClient(cluster)
      await cluster.run(client.repair())
      // One repair is not enough for all of these rows.
      if (!antiEntropy)
        await cluster.advance(2 * MINUTE_MS).then(() => cluster.run(client.repair()))
      await cluster.run(client.disconnect())
      await untilEmpty(cluster)
    },
  )
})

deepTest.each([
  ['ranges', 0, 'off', 'DELETE FROM t WHERE p = 0 AND c <= ?'],
  ['rows', 0, 'off', 'DELETE FROM t WHERE p = 0 AND c = ?'],
  ['ranges', 40_000, 'off', 'DELETE FROM t WHERE p = 0 AND c <= ?'],
  ['ranges', 0, 'on', 'DELETE FROM t WHERE p = 0 AND c <= ?'],
  ['rows', 0, 'on', 'DELETE FROM t WHERE p = 0 AND c = ?'],
])(
  'sweep: a queue that deletes %s, among %d rows, filters %s: reads soon pass nothing, before repair is due',
  async (_, others, filters, text) => {
    const shortcutsOff = filters === 'off' ? ['tables.filters'] : undefined
    await withSweep(
      { nodes: 2, node: { repairIntervalMs: 36_000_000, shortcutsOff } },
      async (world, cluster) => {
        await runEach(world, others, 'INSERT INTO t (p, c) VALUES (?, 0)', (i) => [i + 1])
        await runEach(world, 3_000, "INSERT INTO t (p, c, a) VALUES (0, ?, 'job')", (i) => [i])
        await runEach(world, 2_999, text, (i) => [i])
        const select = 'SELECT c FROM t WHERE p = 0 LIMIT 1'
        await until(cluster, 8 * MINUTE_MS, async () => {
          for (let i = 0; i < (others > 0 ? 10 : 2); i += 1) {
            expect(await world.run(select)).toEqual([{ c: 2_999 }])
          }
          // Tombstones that replicas skip make no pile, so they wait for the usual purge.
          if (filters === 'on') return (await world.cellsReadBy(select)) < 500
          return [0, 1].every((i) => storeOf(cluster, i).stats().cells < others + 10)
        })
      },
    )
  },
)

deepTest('sweep: an hour of expiring rows, with the usual repair: disk use is flat', async () => {
  const node = { ...SMALL_STORE, repairIntervalMs: 600_000, repairLagMs: 10_000 }
  await withSweep({ nodes: 1, node }, async (world, cluster) => {
    const { random } = cluster.clientPorts()
    const insert = 'INSERT INTO t (p, c, a) VALUES (?, 0, ?) USING TTL 60'
    const used: number[] = []
    for (let minute = 0; minute < 90; minute += 1) {
      const text = () => random.bytes(1_500).toString('base64')
      await runEach(world, 100, insert, (i) => [minute * 100 + i, text()])
      await cluster.advance(MINUTE_MS)
      used.push(cluster.machine(0).disk.usedBytes)
    }
    expect(Math.max(...used.slice(60))).toBeLessThan(Math.max(...used.slice(0, 30)) * 1.2)
  })
})
