/** Logged and conditional batches take effect as a whole, however late they are finished. */
import { CqlLevel, datedCell, parseRowKey } from '@cassiopeia/cql'
import { CassioError, CELL_STAMP_AT, cellKey } from '@cassiopeia/protocol'
import { deepOnly } from '../../../../test/tiers'
import { leadingMember } from '../../../kv/src/cluster/topology/leadership'
import { ConditionRules } from '../../src/conditions/condition-rules'
import { HeaderStore } from '../../src/conditions/header-store'
import { BatchLog } from '../../src/rows/batch-log'
import { CellWriter } from '../../src/rows/cell-writer'
import { PartitionPasses } from '../../src/sweep/partition-passes'
import { type TableWorld, withTables } from './cluster'
import { writeExpiringHeaders } from './expiring-batches'

const schema = [
  'CREATE TABLE t (k int, c int, v int, PRIMARY KEY (k, c)) WITH gc_grace_seconds = 0',
]
const FAST_REPAIR = { repairIntervalMs: 20_000, repairLagMs: 6_000 }
const TIMEOUT = new CassioError('CASSIO_TIMEOUT', 'lost', { applied: 'unknown' })

afterEach(() => jest.restoreAllMocks())

const insert = (k: number, c: number, v = 1) => `INSERT INTO t (k, c, v) VALUES (${k}, ${c}, ${v})`
const batchOf = (...statements: string[]) => `BEGIN BATCH ${statements.join('; ')}; APPLY BATCH`
const replicas = (count: number) => `{'class': 'SimpleStrategy', 'replication_factor': ${count}}`

async function valuesIn(world: TableWorld, k: number, level: CqlLevel = CqlLevel.QUORUM) {
  return (await world.run('SELECT v FROM t WHERE k = ?', [k], { level })).map(({ v }) => v)
}

test('batches: finished after the grace period: whole, and deletes stay in force', async () => {
  const options = { schema, nodes: 2, replication: replicas(1), node: FAST_REPAIR }
  await withTables(options, async (world, cluster) => {
    const removed = () =>
      cluster.node(0).counters.rowCellsRemoved + cluster.node(1).counters.rowCellsRemoved
    const keys = [1, 2, 3, 4, 5, 6]
    const stalled = jest.spyOn(BatchLog.prototype, 'tick').mockReturnValue()
    jest.spyOn(CellWriter.prototype, 'writeAll').mockRejectedValueOnce(TIMEOUT)
    await world.failure(batchOf(...keys.flatMap((k) => [insert(k, 1, 1), insert(k, 2, 2)])))
    await world.run(`DELETE FROM t WHERE k IN (${keys}) AND c = 1`)
    await cluster.advance(150_000)
    stalled.mockRestore()
    await cluster.advance(7_000)
    for (const k of keys) expect(await valuesIn(world, k)).toEqual([2])

    // The hidden rows go, and then their deletes.
    for (let i = 0; i < 20 && removed() < 2 * keys.length; i += 1) await cluster.advance(10_000)
    expect(removed()).toBe(2 * keys.length)
  })
})

test('batches: a live replica cannot store an old record: the others finish it', async () => {
  await withTables({ schema }, async (world, cluster) => {
    const { store } = cluster.node(2).coordinator.shared
    const full = new CassioError('CASSIO_DISK_FULL', 'the disk is full')
    jest.spyOn(store, 'group').mockReturnValue(full)
    jest.spyOn(store, 'write').mockImplementation((_cell, _at, _partition, _hash, sink, token) => {
      void Promise.resolve().then(() => sink.onWriteFailed(token, full))
    })
    const stalled = jest.spyOn(BatchLog.prototype, 'tick').mockReturnValue()
    jest.spyOn(CellWriter.prototype, 'writeAll').mockRejectedValueOnce(TIMEOUT)
    await world.failure(batchOf(insert(1, 1), insert(2, 1)))
    await cluster.advance(35_000)
    stalled.mockRestore()
    await cluster.advance(12_000)
    for (const k of [1, 2]) expect(await valuesIn(world, k)).toEqual([1])
  })
})

test('conditions: a dated cell was written again: it counts only as a copy', async () => {
  await withTables({ schema, nodes: 1 }, async (world) => {
    const write = jest.spyOn(HeaderStore.prototype, 'write')
    await world.run(`${insert(1, 1)} IF NOT EXISTS`)
    const stampedWith = (byte: number) =>
      datedCell(write.mock.calls[0]![1][0]!).fill(byte, CELL_STAMP_AT, CELL_STAMP_AT + 1)
    const header = { timestamp: 1n, cells: [stampedWith(0)], isLasting: true }
    const find = async () => [stampedWith(1)]
    const findProven = async () => [undefined]
    const rules = new ConditionRules()
    expect(await rules.lacking(header, true, find, findProven)).toEqual(header.cells)
    expect(await rules.lacking(header, true, find)).toEqual([])
  })
})

test('batches: a timeout: has the type BATCH only if there is a record', async () => {
  await withTables({ schema, nodes: 1 }, async (world) => {
    jest.spyOn(CellWriter.prototype, 'writeAll').mockRejectedValue(TIMEOUT)
    const detailsOf = async (k: number) =>
      (await world.failure(batchOf(insert(1, 1), insert(k, 2)))).details
    expect(await detailsOf(1)).toMatchObject({ writeType: 'SIMPLE' })
    expect(await detailsOf(2)).toMatchObject({ writeType: 'BATCH' })
    jest.spyOn(CellWriter.prototype, 'stampAnew').mockRejectedValue(TIMEOUT)
    expect(await detailsOf(2)).toMatchObject({ writeType: 'SIMPLE' })
  })
})

test.each([2, 3])('batches: two replicas, one of %i nodes is down: work at ONE', async (nodes) => {
  await withTables({ schema, nodes, replication: replicas(2) }, async (world, cluster) => {
    cluster.kill(1)
    await cluster.advance(10_000)
    const session = world.newSession([0], { level: CqlLevel.ONE })
    const write = (k: number) => cluster.run(session.run(batchOf(insert(k, 1), insert(-k, 1))))
    for (let k = 1; k < 8; k += 1) await write(k)
    jest.spyOn(CellWriter.prototype, 'writeAll').mockRejectedValueOnce(TIMEOUT)
    await expect(write(8)).rejects.toMatchObject({ details: { writeType: 'BATCH' } })
    await cluster.advance(17_000)
    expect(await cluster.run(session.run('SELECT k FROM t'))).toHaveLength(16)
  })
})

test.each(['expiring', 'lasting'])(
  'conditions: a proof covers a part of a batch whose header is %s: completed',
  async (header) => {
    if (header === 'expiring') writeExpiringHeaders()
    await withTables({ schema, nodes: 1, node: FAST_REPAIR }, async (world, cluster) => {
      const { write } = HeaderStore.prototype
      const writeOnly = async (k: number, count: number) => {
        jest.spyOn(HeaderStore.prototype, 'write').mockImplementationOnce(async function (
          this: HeaderStore,
          place,
          cells,
          deadlineMs,
        ) {
          await write.call(this, place, cells.slice(0, count), deadlineMs)
          throw TIMEOUT
        })
        await world.failure(
          batchOf(`${insert(k, 1, 1)} IF NOT EXISTS`, insert(k, 2, 2), insert(k, 3, 3)),
        )
        await world.run(`DELETE FROM t WHERE k = ${k} AND c = 3`)
      }
      await writeOnly(1, 1)
      await writeOnly(2, 1)
      await writeOnly(3, 0)
      await cluster.advance(50_000)
      expect(await valuesIn(world, 1, CqlLevel.SERIAL)).toEqual([1, 2])
      // With an expiring header, another leader may have reported that the change was not applied.
      expect(await valuesIn(world, 3, CqlLevel.SERIAL)).toEqual(header === 'lasting' ? [1, 2] : [])
      // Without any round, the sweep completes the change before it removes the header.
      expect(await valuesIn(world, 2)).toEqual([1])
      await cluster.advance(150_000)
      for (const k of [1, 2]) expect(await valuesIn(world, k)).toEqual([1, 2])
    })
  },
)

test.each(['forgets', ...deepOnly('remembers')])(
  'conditions: the sweeping replica misses a late completion, the leader %s it: the delete stays',
  async (memory) => {
    await withTables({ schema, node: FAST_REPAIR }, async (world, cluster) => {
      if (memory === 'forgets')
        jest.spyOn(HeaderStore.prototype, 'guess').mockReturnValue(undefined)
      const write = jest.spyOn(HeaderStore.prototype, 'write').mockRejectedValueOnce(TIMEOUT)
      const replace = jest.spyOn(HeaderStore.prototype, 'replace')
      const stalled = jest.spyOn(PartitionPasses.prototype, 'pass').mockResolvedValue()
      await world.failure(`${insert(1, 1)} IF NOT EXISTS`)
      await world.run('DELETE FROM t WHERE k = 1 AND c = 1')
      await cluster.advance(100_000)
      // This write causes a proof beyond the delete's grace period.
      await world.run(insert(1, 2, 2))
      await cluster.advance(40_000)

      const { partition } = write.mock.calls[0]![0]
      const { store } = [0, 1, 2]
        .map((index) => cluster.node(index).coordinator.shared)
        .find(({ view }) => leadingMember(view!, partition) === view!.ownIndex)!
      const keep = store.write.bind(store)
      const missing = jest.spyOn(store, 'write').mockImplementation((...call) => {
        const [cell, at, , , sink, token] = call
        if (!parseRowKey(cellKey(cell, at))?.isDated) keep(...call)
        else void Promise.resolve().then(() => sink.onWriteFailed(token, TIMEOUT))
      })
      // This round completes the change, but does not replace the header.
      await world.run(`${insert(1, 2)} IF NOT EXISTS`)
      for (const c of [3, 4, 5]) await world.run(`${insert(1, c, c)} IF NOT EXISTS`)
      stalled.mockRestore()
      await cluster.advance(12_000)
      missing.mockRestore()
      expect(await valuesIn(world, 1, CqlLevel.ALL)).toEqual([2, 3, 4, 5])

      // The hold ends although the partition stays busy.
      for (let i = 0; i < 6; i += 1) {
        await cluster.advance(20_000)
        await world.run('UPDATE t SET v = 2 WHERE k = 1 AND c = 2 IF EXISTS')
      }
      const [previous, last] = replace.mock.calls.slice(-2).map((call) => call[2])
      expect(last).toMatchObject({ replacedLowest: previous!.timestamp, holdUntilMs: undefined })
      expect(await valuesIn(world, 1, CqlLevel.ALL)).toEqual([2, 3, 4, 5])
    })
  },
)

test('conditions: a plain write is ahead: it lifts only the changes of its own columns', async () => {
  const wide = ['CREATE TABLE t (k int, c int, v int, w int, PRIMARY KEY (k, c))']
  await withTables({ schema: wide, nodes: 1 }, async (world, cluster) => {
    const timestamp = BigInt(Math.floor(cluster.clientPorts().clock.wallMs() + 3_000)) * 1000n
    await world.run('UPDATE t SET v = 1 WHERE k = 1 AND c IN (1, 3)', [], { timestamp })
    for (const text of [
      'UPDATE t SET v = 3 WHERE k = 1 AND c = 1 IF v = 1',
      'UPDATE t SET v = 2 WHERE k = 1 AND c = 1 IF v = 3',
      'UPDATE t SET w = 1 WHERE k = 1 AND c = 1 IF v = 2',
      'UPDATE t SET w = 2 WHERE k = 1 AND c = 1',
      'INSERT INTO t (k, c, v) VALUES (1, 2, 1) IF NOT EXISTS',
      'DELETE FROM t WHERE k = 1 AND c = 2',
      'DELETE FROM t WHERE k = 1 AND c = 3 IF EXISTS',
      'INSERT INTO t (k, c, w) VALUES (1, 3, 3) IF NOT EXISTS',
    ]) {
      await cluster.advance(5)
      await world.run(text)
    }
    expect(await world.run('SELECT c, v, w FROM t')).toEqual([
      { c: 1, v: 2, w: 2 },
      { c: 3, v: null, w: 3 },
    ])
  })
})

test('conditions: a plain write is ahead: it lifts only the deletes of its own range', async () => {
  const wide = ['CREATE TABLE t (k int, c int, v int, w int, PRIMARY KEY (k, c))']
  await withTables({ schema: wide, nodes: 1 }, async (world, cluster) => {
    const timestamp = BigInt(Math.floor(cluster.clientPorts().clock.wallMs() + 3_000)) * 1000n
    const replace = (range: string, c: number) => `BEGIN BATCH
      DELETE FROM t WHERE k = 1 AND ${range};
      INSERT INTO t (k, c, v) VALUES (1, ${c}, 1) IF NOT EXISTS; APPLY BATCH`
    await world.run('UPDATE t SET v = 1 WHERE k = 1 AND c = 1', [], { timestamp })
    for (const text of [
      'UPDATE t SET v = 2 WHERE k = 1 AND c = 1 IF v = 1',
      'INSERT INTO t (k, c, v) VALUES (1, 5, 1) IF NOT EXISTS',
      replace('c > 4', 6),
      'INSERT INTO t (k, c, v) VALUES (1, 7, 1)',
      replace('c < 4', 2),
    ]) {
      await cluster.advance(5)
      await world.run(text)
    }
    expect(await world.run('SELECT c FROM t')).toEqual([{ c: 2 }, { c: 6 }, { c: 7 }])
  })
})

test.each([
  ['k = 1', 30],
  ['k = 1', 9_000],
  ['k = 1 AND c < 9', 1_000],
])('conditions: a delete of %s is raised by %i ms: later writes stay', async (where, aheadMs) => {
  await withTables({ schema, nodes: 1, node: { respTimeoutMs: 5_000 } }, async (world, cluster) => {
    const timestamp = BigInt(Math.floor(cluster.clientPorts().clock.wallMs() + aheadMs)) * 1000n
    const replace = batchOf(`DELETE FROM t WHERE ${where}`, `${insert(1, 2, 3)} IF NOT EXISTS`)
    await world.run(insert(1, 1), [], { timestamp })
    await world.run('UPDATE t SET v = 2 WHERE k = 1 AND c = 1 IF v = 1')
    if (aheadMs > 5_000) {
      const failure = world.session.run(replace).catch((error) => error)
      await cluster.advance(100)
      await world.run(`${insert(1, 4, 9)} IF NOT EXISTS`)
      expect(await cluster.run(failure)).toBeInstanceOf(Error)
      expect(await valuesIn(world, 1, CqlLevel.SERIAL)).toEqual([2, 9])
    }
    await world.run(replace)
    await cluster.advance(2)
    await world.run(insert(1, 3, 4))
    expect(await valuesIn(world, 1)).toEqual([3, 4])
  })
})

test.each([
  ['UPDATE t SET v = 2, w = 2 WHERE k = 1 AND c = 1 IF v = 1', 'k, c', true],
  ['DELETE FROM t WHERE k = 1 AND c = 1 IF v = 1', 'k, c', true],
  ['DELETE FROM t WHERE k = 1 AND c = 1 IF v = 1', '(k, c)', true],
  ['UPDATE t SET v = 2 WHERE k = 1 AND c = 1 IF v = 1', 'k, c', false],
])('conditions: %s is raised, by key %s: no other column is hidden', async (text, key, waits) => {
  const wide = [`CREATE TABLE t (k int, c int, v int, w int, PRIMARY KEY (${key}))`]
  await withTables({ schema: wide, nodes: 1 }, async (world, cluster) => {
    const { clock } = cluster.clientPorts()
    const aheadMs = Math.floor(clock.wallMs() + 1_000)
    await world.run(insert(1, 1), [], { timestamp: BigInt(aheadMs) * 1000n })
    await world.run(text)
    await cluster.advance(2)
    await world.run('UPDATE t SET w = 3 WHERE k = 1 AND c = 1')
    const v = text.startsWith('DELETE') ? null : 2
    expect(await world.run('SELECT v, w FROM t')).toEqual([{ v, w: 3 }])
    expect(clock.wallMs() > aheadMs).toBe(waits)
  })
})

test.each(['k = 1', 'k = 1 AND c < 2', 'k = 1 AND c = 1'])(
  'conditions: a delete of %s is ahead: an insert there does not wait',
  async (where) => {
    await withTables({ schema, nodes: 1 }, async (world, cluster) => {
      const { clock } = cluster.clientPorts()
      const aheadMs = Math.floor(clock.wallMs() + 1_000)
      await world.run(`DELETE FROM t WHERE ${where}`, [], {
        timestamp: BigInt(aheadMs) * 1000n,
      })
      await world.run(`${insert(1, 1, 5)} IF NOT EXISTS`)
      expect(await valuesIn(world, 1)).toEqual([5])
      expect(clock.wallMs()).toBeLessThan(aheadMs)
    })
  },
)

test('conditions: a delete of a range is ahead: it lifts only the rows in the range', async () => {
  const wide = ['CREATE TABLE t (k int, c int, v int, PRIMARY KEY (k, c))']
  await withTables({ schema: wide, nodes: 1 }, async (world, cluster) => {
    const { clock } = cluster.clientPorts()
    const aheadMs = Math.floor(clock.wallMs() + 3_000)
    const timestamp = BigInt(aheadMs) * 1000n
    await world.run('DELETE FROM t WHERE k = 1 AND c < 2', [], { timestamp })
    for (const c of [1, 2]) {
      await world.run('INSERT INTO t (k, c, v) VALUES (1, ?, 1) IF NOT EXISTS', [c])
    }
    expect(clock.wallMs()).toBeLessThan(aheadMs - 2_000)
    await cluster.advance(5)
    await world.run('UPDATE t SET v = 2 WHERE k = 1 AND c = 2')
    expect(await world.run('SELECT v FROM t')).toEqual([{ v: 1 }, { v: 2 }])
  })
})

test('conditions: one round deletes a range twice: the next round rises above both', async () => {
  await withTables({ schema }, async (world, cluster) => {
    const { clock } = cluster.clientPorts()
    const ahead = (ms: number) => ({ timestamp: BigInt(Math.floor(clock.wallMs() + ms)) * 1000n })
    const raise = (c: number) => `UPDATE t SET v = 2 WHERE k = 1 AND c = ${c} IF v = 1`
    const range = 'DELETE FROM t WHERE k = 1 AND c < 10'
    const session = world.newSession([0])
    await cluster.run(session.run('SELECT * FROM t'))
    await world.run(insert(1, 100), [], ahead(3_000))
    await world.run(raise(100))
    await world.run(insert(1, 50), [], ahead(45))
    // The batches wait for the first statement, and then share a round. At ALL, the caller writes
    // its cells again afterwards.
    const running = [
      session.run(`${insert(1, 70)} IF NOT EXISTS`),
      session.run(batchOf(range, raise(50)), [], { level: CqlLevel.ALL }),
      session.run(batchOf(range, `${insert(1, 60)} IF NOT EXISTS`)),
    ]
    await cluster.advance(20)
    await cluster.run(Promise.all([...running, session.run(batchOf(insert(1, 5), raise(60)))]))
    const rows = await world.run('SELECT c FROM t WHERE k = 1', [], { level: CqlLevel.ALL })
    expect(rows.map(({ c }) => c)).toEqual([5, 50, 60, 70, 100])
  })
})

test("conditions: a client's clock is wrong: its changes keep their order", async () => {
  await withTables({ schema, nodes: 1 }, async (world, cluster) => {
    const { clock } = cluster.clientPorts()
    const run = async (text: string, offMs = 0) => {
      await cluster.advance(5)
      await world.run(text, [], { timestamp: BigInt(Math.floor(clock.wallMs() + offMs)) * 1000n })
    }
    await run(insert(1, 2), 3_000)
    await run(batchOf(`${insert(1, 1, 5)} IF NOT EXISTS`, insert(1, 2, 5)), -3_000)
    expect(await valuesIn(world, 1)).toEqual([5, 5])

    await run(`${insert(2, 1)} IF NOT EXISTS`, 3_000)
    await run('DELETE FROM t WHERE k = 2')
    expect(await valuesIn(world, 2)).toEqual([])

    await run(insert(3, 2))
    await run(
      batchOf(`${insert(3, 1, 5)} IF NOT EXISTS`, 'DELETE FROM t WHERE k = 3 AND c > 1'),
      -30,
    )
    expect(await valuesIn(world, 3)).toEqual([5])
  })
})
