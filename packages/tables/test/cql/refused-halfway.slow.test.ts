/** Batches and counters that fail halfway, and meet another feature: `test/feature-pairs.md`. */
import {
  batchRecordCell,
  batchRecordKey,
  CqlLevel,
  type CqlSession,
  stampAsRecent,
} from '@cassiopeia/cql'
import { CassioError, ConsistencyLevel, cellKey, keyspaceNumber } from '@cassiopeia/protocol'
import type { SimulatedCluster } from '@cassiopeia/server'
import { deepTest } from '../../../../test/tiers'
import { AccessWorld } from '../../../kv/test/cluster/access/support'
import { editKeyspace } from '../../../server/test/protocols/keyspace-support'
import { BatchLog } from '../../src/rows/batch-log'
import { CellWriter } from '../../src/rows/cell-writer'
import { codeNameOf, KEYSPACE, type TableWorld, withTables } from './cluster'
import { writeExpiringRecords } from './expiring-batches'

const MIB = 1024 * 1024
const ONE_REPLICA = "{'class': 'SimpleStrategy', 'replication_factor': 1}"
const TWO_DATACENTERS = {
  datacenters: { east: 1, west: 1 },
  node: { home: 'east' },
  replication: "{'class': 'NetworkTopologyStrategy', 'east': 1, 'west': 1}",
}
const LOCAL = { level: CqlLevel.LOCAL_QUORUM }
const COUNTERS = 'CREATE TABLE n (k int PRIMARY KEY, x counter)'
/** A record is abandoned after 10 s, and the search for it comes every 5 s. */
const REPLAY_MS = 17_000
/** Keyspaces without tables are searched this often. */
const WHOLE_SEARCH_MS = 300_000
const schema = ['CREATE TABLE t (k int PRIMARY KEY)', COUNTERS]

afterEach(() => jest.restoreAllMocks())

const upTo = (count: number) => Array.from({ length: count }, (_, i) => i)
const insert = (table: string, k: number) => `INSERT INTO ${table} (k) VALUES (${k})`

function batchOf(statements: readonly string[], type = ''): string {
  return `BEGIN ${type} BATCH ${statements.join('; ')}; APPLY BATCH`
}

/** Runs a logged batch whose last mutation is refused. */
async function failBatch(world: TableWorld, ...statements: string[]): Promise<void> {
  const { writeAll } = CellWriter.prototype
  jest.spyOn(CellWriter.prototype, 'writeAll').mockImplementationOnce(async function (
    this: CellWriter,
    mutations,
    ...rest
  ) {
    await writeAll.call(this, new Map([...mutations].slice(0, -1)), ...rest)
    throw new CassioError('CASSIO_OVERLOADED', 'the replicas are busy')
  })
  expect(codeNameOf(await world.failure(batchOf(statements)))).toBe('writeTimeout')
}

/** Stores records in the first partition of `KEYSPACE`, so that a search finds them first. */
async function storeEmptyRecords(cluster: SimulatedCluster, count: number): Promise<Buffer[]> {
  const { context } = cluster.node(0)
  const { id } = context.keyspace.all().find(({ name }) => name === KEYSPACE)!
  const records = upTo(count).map((i) => {
    const record = batchRecordCell(batchRecordKey(id, Buffer.from(`${i}`.padStart(16, '\0'))), [])
    stampAsRecent(record, Math.floor(context.transport.time.wallMs) * 1000)
    return record
  })
  const partition = keyspaceNumber(id) << context.view.table.partitionBits
  const { partitions } = context.coordinator
  const deadlineMs = context.nowMs() + 1_000
  await cluster.run(partitions.mutate(partition, records, ConsistencyLevel.ONE, deadlineMs, true))
  return records
}

async function keysIn(world: TableWorld, table: string, session = world.session) {
  const rows = await world.cluster.run(session.run(`SELECT k FROM ${table}`, [], LOCAL))
  return rows.map(({ k }) => k as number).sort((a, b) => a - b)
}

async function createTableIn(world: TableWorld, keyspace: string): Promise<void> {
  await world.run(`CREATE KEYSPACE ${keyspace} WITH replication = ${ONE_REPLICA}`)
  await world.run(`CREATE TABLE ${keyspace}.t (k int PRIMARY KEY)`)
}

test('batches, keyspaces: one of two is dropped: each gets its whole part', async () => {
  await withTables({ schema, nodes: 1 }, async (world, cluster) => {
    await createTableIn(world, 'other')
    await failBatch(world, insert('t', 1), insert('other.t', 1), insert('t', 2))
    await failBatch(world, insert('other.t', 2), insert('t', 3), insert('t', 4))
    await failBatch(world, insert('t', 5), insert('other.t', 3), insert('other.t', 4))
    await world.run('DROP KEYSPACE other')
    await cluster.advance(REPLAY_MS + 5_000)
    expect(await keysIn(world, 't')).toEqual([1, 2, 3, 4, 5])

    const { counters } = cluster.node(0)
    const { slices } = counters
    await cluster.advance(12_000)
    expect(counters.slices).toBe(slices)
    await editKeyspace(cluster, { action: 'undrop', name: 'other' })
    await cluster.advance(7_000)
    expect(await keysIn(world, 'other.t')).toEqual([1, 2, 3, 4])
  })
})

test('batches, keyspaces: the first of two is purged: the other gets its whole part', async () => {
  await withTables({ schema, nodes: 1 }, async (world, cluster) => {
    await createTableIn(world, 'other')
    // The first search under a schema covers all partitions, so the record must come after it.
    await cluster.advance(6_000)
    await failBatch(world, insert('other.t', 1), insert('t', 1), insert('t', 2))
    await cluster.advance(REPLAY_MS)
    expect(await keysIn(world, 't')).toEqual([1, 2])

    await failBatch(world, insert('other.t', 2), insert('t', 3), insert('t', 4))
    await world.run('DROP KEYSPACE other')
    await editKeyspace(cluster, { action: 'purge', name: 'other' })
    await cluster.advance(REPLAY_MS)
    expect(await keysIn(world, 't')).toEqual([1, 2, 3, 4])
  })
})

test.each([
  [2_100, 'immediately', 0],
  [5, 'by timeouts', 5_000],
])('batches: %i records fail %s: a later one is finished', async (count, _, failMs) => {
  await withTables({ schema, nodes: 1 }, async (world, cluster) => {
    const records = await storeEmptyRecords(cluster, count)
    const failing = new Set(records.map((record) => cellKey(record, 0).toString('hex')))
    const log = BatchLog.prototype as unknown as { replay(key: Buffer): Promise<void> }
    const { replay } = log
    const refusal = new CassioError('CASSIO_UNAVAILABLE', 'the replicas are down')
    jest.spyOn(log, 'replay').mockImplementation(async function (this: BatchLog, key) {
      if (!failing.has(key.toString('hex'))) return replay.call(this, key)
      if (failMs > 0) await cluster.simulation.sleep(failMs)
      throw refusal
    })
    await failBatch(world, insert('t', 1), insert('t', 2))
    await cluster.advance(REPLAY_MS + 2_000)
    expect(await keysIn(world, 't')).toEqual([1, 2])
  })
})

test("batches, schema: the record's keyspace had a table only briefly: it is found", async () => {
  await withTables({ schema, nodes: 1 }, async (world, cluster) => {
    await cluster.advance(2_000)
    await createTableIn(world, 'brief')
    await failBatch(world, insert('brief.t', 1), insert('t', 1), insert('t', 2))
    await failBatch(world, insert('brief.t', 2), insert('brief.t', 3))
    await world.run('DROP TABLE brief.t')
    const removal = jest.spyOn(BatchLog.prototype as unknown as { remove(): unknown }, 'remove')
    await cluster.advance(REPLAY_MS)
    expect(await keysIn(world, 't')).toEqual([1, 2])
    expect(removal).toHaveBeenCalledTimes(2)
  })
})

test('batches, schema: a record arrives after the last table has gone: it is deleted', async () => {
  await withTables({ schema: [schema[0]!], nodes: 1 }, async (world, cluster) => {
    await world.run('DROP TABLE t')
    await cluster.advance(6_000)
    await storeEmptyRecords(cluster, 1)
    const removal = jest.spyOn(BatchLog.prototype as unknown as { remove(): unknown }, 'remove')
    await cluster.advance(WHOLE_SEARCH_MS + REPLAY_MS)
    expect(removal).toHaveBeenCalledTimes(1)
  })
})

test('batches, schema: the grace period is raised: a swept delete stays in force', async () => {
  // A lasting record would keep the deletes from being swept.
  writeExpiringRecords()
  const options = {
    schema: ['CREATE TABLE t (k int PRIMARY KEY) WITH gc_grace_seconds = 0'],
    nodes: 1,
    node: { repairIntervalMs: 20_000, repairLagMs: 6_000 },
  }
  await withTables(options, async (world, cluster) => {
    const stalled = jest.spyOn(BatchLog.prototype, 'tick').mockImplementation(() => {})
    await failBatch(world, insert('t', 1), insert('t', 2))
    await cluster.advance(1_000)
    await world.run('DELETE FROM t WHERE k IN (1, 2)')
    // One row and two deletes are swept.
    while (cluster.node(0).counters.rowCellsRemoved < 3) await cluster.advance(10_000)
    await failBatch(world, insert('t', 3), insert('t', 4))
    await world.run('ALTER TABLE t WITH gc_grace_seconds = 86400')
    stalled.mockRestore()
    await cluster.advance(REPLAY_MS)
    expect(await keysIn(world, 't')).toEqual([3, 4])
  })
})

deepTest('batches, moves: records move before they are finished: no batch stays torn', async () => {
  await withTables({ schema, nodes: 2, replication: ONE_REPLICA }, async (world, cluster) => {
    const { tick } = BatchLog.prototype
    // Only the node that stays searches, and it has found nothing before the records arrive.
    jest.spyOn(BatchLog.prototype, 'tick').mockImplementation(function (this: BatchLog, nowMs) {
      // biome-ignore lint/complexity/useLiteralKeys: the field is private
      if (this['parts'].node === cluster.node(0).context) tick.call(this, nowMs)
    })
    for (const k of upTo(8)) await failBatch(world, insert('t', 2 * k), insert('t', 2 * k + 1))
    const session = world.newSession([0])
    await cluster.advance(REPLAY_MS + 5_000)
    expect(await keysIn(world, 't', session)).not.toEqual(upTo(16))
    await cluster.run(cluster.members.change({ replicationFactor: 1 }))
    await cluster.run(cluster.drain(1))
    await cluster.advance(REPLAY_MS)
    expect(await keysIn(world, 't', session)).toEqual(upTo(16))
  })
})

deepTest('batches, datacenters: only the record crosses a cut: a later delete stays', async () => {
  const schema = ['CREATE TABLE t (k int PRIMARY KEY) WITH gc_grace_seconds = 0']
  const node = { repairIntervalMs: 20_000, repairLagMs: 6_000 }
  await withTables(
    { ...TWO_DATACENTERS, schema, node: { ...node, home: 'east' } },
    async (world, cluster) => {
      const [east, west] = ['east', 'west'].map((name) => world.newSession(cluster.nodesIn(name)))
      const { writeAll } = CellWriter.prototype
      jest.spyOn(CellWriter.prototype, 'writeAll').mockImplementationOnce(async function (
        this: CellWriter,
        ...all
      ) {
        await cluster.simulation.sleep(300)
        cluster.cutDatacenter('west')
        return writeAll.apply(this, all)
      })
      await cluster.run(east!.run(batchOf([insert('t', 1), insert('t', 2)]), [], LOCAL))
      await cluster.run(east!.run('DELETE FROM t WHERE k = 1', [], LOCAL))
      // The cut outlasts the grace period.
      await cluster.advance(90_000)
      expect(await keysIn(world, 't', west)).toEqual([1, 2])
      cluster.heal()
      for (const ms of [20_000, 130_000]) {
        await cluster.advance(ms)
        for (const session of [east, west]) expect(await keysIn(world, 't', session)).toEqual([2])
      }
    },
  )
})

test('batches, disks: one of two is full: each error tells the truth', async () => {
  const options = { schema, nodes: 2, replication: ONE_REPLICA }
  await withTables({ ...options, node: { diskReserveBytes: 8 * MIB } }, async (world, cluster) => {
    const { disk } = cluster.machine(1)
    disk.faults.quotaBytes = disk.usedBytes + 7 * MIB
    await cluster.advance(12_000)
    const add = (k: number) => `UPDATE n SET x = x + 1 WHERE k = ${k}`
    const batches = []
    // Whether a batch fails halfway depends on where its keys lie, so each type gets 30 chances.
    for (const at of upTo(90)) {
      const type = ['', 'UNLOGGED', 'COUNTER'][at % 3]!
      const keys = upTo(3).map((i) => 3 * at + i)
      const statements = keys.map((k) => (type === 'COUNTER' ? add(k) : insert('t', k)))
      const outcome = await world.run(batchOf(statements, type)).then(() => 'done', codeNameOf)
      batches.push({ type, keys, outcome })
    }
    disk.faults.quotaBytes = Number.POSITIVE_INFINITY
    await cluster.advance(REPLAY_MS + 10_000)

    const found = [...(await keysIn(world, 't')), ...(await keysIn(world, 'n'))]
    for (const { type, keys, outcome } of batches) {
      const count = keys.filter((k) => found.includes(k)).length
      const inDoubt = type === '' ? [0, 3] : [0, 1, 2, 3]
      const allowed = { done: [3], overloaded: [0], writeTimeout: inDoubt }[outcome]
      expect([type, outcome, allowed]).toEqual([type, outcome, expect.arrayContaining([count])])
    }
    const halfway = batches.filter(({ outcome }) => outcome === 'writeTimeout')
    expect(new Set(halfway.map(({ type }) => type)).size).toBe(3)
    expect(await world.run('SELECT max(x) AS x FROM n')).toEqual([{ x: 1n }])
  })
})

/** Adds to a counter from all sessions while `work` runs. @returns how often each outcome came. */
async function countDuring(
  world: TableWorld,
  sessions: CqlSession[],
  pauseMs: number,
  work: () => Promise<void>,
) {
  const outcomes: Record<string, number> = { done: 0, writeTimeout: 0 }
  let isWorking = true
  const count = async (session: CqlSession) => {
    while (isWorking) {
      const adding = session.run(`UPDATE ${KEYSPACE}.n SET x = x + 1 WHERE k = 1`, [], LOCAL)
      const outcome = await adding.then(() => 'done', codeNameOf)
      outcomes[outcome] = (outcomes[outcome] ?? 0) + 1
      await world.cluster.simulation.sleep(pauseMs)
    }
  }
  const working = () => work().finally(() => (isWorking = false))
  await world.cluster.run(() => Promise.all([working(), ...sessions.map(count)]))
  return outcomes
}

async function expectTotal(world: TableWorld, { done, writeTimeout }: Record<string, number>) {
  const [row] = await world.run('SELECT x FROM n WHERE k = 1', [], { level: CqlLevel.SERIAL })
  expect(Number(row!.x)).toBeGreaterThanOrEqual(done!)
  expect(Number(row!.x)).toBeLessThanOrEqual(done! + writeTimeout!)
}

deepTest('counters, keyspaces: drops under load are undone: each counts once at most', async () => {
  await withTables({ schema }, async (world, cluster) => {
    const admin = new AccessWorld(cluster)
    const edit = (action: string) => admin.start('keyspaces', { action, name: KEYSPACE })
    const sessions = upTo(3).map((index) => world.newSession([index]))
    const outcomes = await countDuring(world, sessions, 1, async () => {
      for (const round of upTo(8)) {
        await cluster.simulation.sleep(30 + round)
        await edit('drop')
        await edit('undrop')
      }
    })
    expect(outcomes.invalid).toBeGreaterThan(0)
    await expectTotal(world, outcomes)
  })
})

deepTest('counters, datacenters: the home moves while both sides count: none is lost', async () => {
  await withTables({ ...TWO_DATACENTERS, schema }, async (world, cluster) => {
    const sessions = ['east', 'west'].map((name) => world.newSession(cluster.nodesIn(name)))
    const outcomes = await countDuring(world, sessions, 100, async () => {
      const edit = { action: 'change', name: KEYSPACE, home: ['west'] }
      await new AccessWorld(cluster).start('keyspaces', edit)
      do await cluster.simulation.sleep(2_000)
      while (cluster.node(0).context.view.map.rows.size > 0)
    })
    expect(outcomes).toEqual({ done: expect.any(Number), writeTimeout: 0 })
    await expectTotal(world, outcomes)
    cluster.cutDatacenter('west')
    await cluster.run(sessions[1]!.run('UPDATE n SET x = x + 1 WHERE k = 1', [], LOCAL))
  })
})
