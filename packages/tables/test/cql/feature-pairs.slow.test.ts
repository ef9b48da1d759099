/** Schedules in which CQL tables meet another feature: see `test/feature-pairs.md`. */

import { CqlLevel, type CqlSession, tablesSpan } from '@cassiopeia/cql'
import { CassioError, isTombstone, keyspaceNumber } from '@cassiopeia/protocol'
import type { SimulatedCluster } from '@cassiopeia/server'
import { Visit } from '@cassiopeia/storage'
import { insideOf } from '../../../../test/inside'
import { deepTest } from '../../../../test/tiers'
import { PeerCalls } from '../../../kv/src/base/transport/peer-calls'
import { leadingMember } from '../../../kv/src/cluster/topology/leadership'
import { Coordination } from '../../../kv/src/replication/coordinator/coordination'
import { RemoteWrites } from '../../../kv/src/replication/coordinator/remote-writes'
import { editKeyspace } from '../../../server/test/protocols/keyspace-support'
import { ConditionRules } from '../../src/conditions/condition-rules'
import { HeaderStore } from '../../src/conditions/header-store'
import { PreparedStatements } from '../../src/cql/prepared-statements'
import { CellWriter } from '../../src/rows/cell-writer'
import { ReplicaSource } from '../../src/rows/replica-source'
import { PartitionPasses } from '../../src/sweep/partition-passes'
import { RowSweeper } from '../../src/sweep/row-sweeper'
import type { TableServiceParts } from '../../src/table-service'
import {
  codeNameOf,
  followerOf,
  KEYSPACE,
  type TableOptions,
  type TableWorld,
  withTables,
} from './cluster'

const TABLE = `CREATE TABLE t (k int, c int, v int, b blob, s int static, PRIMARY KEY (k, c))
  WITH gc_grace_seconds = 0`
const schema = [TABLE, 'CREATE TABLE n (k int PRIMARY KEY, x counter)']
const QUORUM = { level: CqlLevel.QUORUM }
const LOCAL = { level: CqlLevel.LOCAL_QUORUM }
const SERIAL = { level: CqlLevel.SERIAL }
const ALL = { level: CqlLevel.ALL }
const APPLIED = [{ '[applied]': true }]
const INSERT = 'INSERT INTO t (k, c, v) VALUES (?, ?, ?)'
const MIB = 1024 * 1024
const QUICK_REPAIR = { repairIntervalMs: 20_000, repairLagMs: 6_000 }
const TWO_DATACENTERS: TableOptions = {
  schema,
  datacenters: { east: 2, west: 2 },
  node: { home: 'east' },
  replication: "{'class': 'NetworkTopologyStrategy', 'east': 2, 'west': 2}",
}

afterEach(() => jest.restoreAllMocks())

const upTo = (count: number) => Array.from({ length: count }, (_, i) => i)
const storeOf = (cluster: SimulatedCluster, i: number) => cluster.node(i).coordinator.shared.store

function withFactor(factor: number): string {
  const replication = `{'class': 'SimpleStrategy', 'replication_factor': ${factor}}`
  return `ALTER KEYSPACE ${KEYSPACE} WITH replication = ${replication}`
}

function pause(cluster: SimulatedCluster, ms: number): Promise<void> {
  return new Promise((resolve) => cluster.clientPorts().timers.after(ms, resolve))
}

/** Counts a node's cells of tables, without tombstones. */
async function countCells(cluster: SimulatedCluster, index: number): Promise<number> {
  const { map } = cluster.node(index).coordinator.shared.view!
  const { id } = map.keyspaces!.find(({ name }) => name === KEYSPACE)!
  const size = 2 ** map.partitionBits
  const partitions = upTo(size).map((at) => keyspaceNumber(id) * size + at)
  let count = 0
  await storeOf(cluster, index).scanRange({ partitions, ...tablesSpan(id) }, (cell, at) => {
    count += Number(!isTombstone(cell, at))
    return Visit.next
  })
  return count
}

function partsOf(cluster: SimulatedCluster, index: number): TableServiceParts {
  return insideOf(cluster.node(index)).tables.load().parts
}

/** Keeps new maps from a node, as after a pause or a cut. @returns a function that delivers them. */
function holdMaps(cluster: SimulatedCluster, index: number): () => void {
  const { membership } = partsOf(cluster, index)
  const held = jest.spyOn(membership, 'onMap').mockReturnValue()
  return () => {
    const [map] = held.mock.lastCall!
    held.mockRestore()
    membership.onMap(map)
  }
}

/** Leaves the row (1, 0) deleted, behind a head that a reader needs a second request for. */
async function deleteBehindLargeHead(world: TableWorld): Promise<void> {
  await world.run(INSERT, [1, 0, 1])
  for (const c of upTo(20)) {
    await world.run('DELETE FROM t WHERE k = 1 AND c >= ? AND c < ?', [2 * c, 2 * c + 1])
  }
}

/** Runs `stall` before the second request of the next read. */
function stallSecondRequest(stall: () => Promise<unknown>): void {
  const { read } = ReplicaSource.prototype
  jest
    .spyOn(ReplicaSource.prototype, 'read')
    .mockImplementationOnce(read)
    .mockImplementationOnce(async function (this: ReplicaSource, ranges) {
      await stall()
      return read.call(this, ranges)
    })
}

async function untilNoCells(cluster: SimulatedCluster, limitMs: number): Promise<void> {
  for (let ms = 0; ms < limitMs && (await countCells(cluster, 0)) > 0; ms += 1_000) {
    await pause(cluster, 1_000)
  }
}

test('tables, schema: a node has missed that a table was replaced: it uses the new one', async () => {
  await withTables({ schema }, async (world, cluster) => {
    const admin = world.newSession([0])
    const late = await world.connect(followerOf(cluster))
    await world.run(INSERT, [1, 1, 1], ALL)
    await world.run('UPDATE n SET x = x + 5 WHERE k = 1', [], ALL)
    // The follower goes on serving, and gets no map until the statements have reached the replicas.
    const release = holdMaps(cluster, followerOf(cluster))
    for (const text of ['DROP TABLE t', TABLE, 'DROP TABLE n', schema[1]!]) {
      await cluster.run(admin.run(text))
    }
    const answers = Promise.all(
      [
        'SELECT v FROM t WHERE k = 1',
        'SELECT v FROM t WHERE v = 1 ALLOW FILTERING',
        'INSERT INTO t (k, c, v) VALUES (2, 2, 2)',
        'INSERT INTO t (k, c, v) VALUES (3, 3, 3) IF NOT EXISTS',
        'UPDATE n SET x = x + 1 WHERE k = 1',
      ].map((text) => late.query(text, [], QUORUM)),
    )
    await cluster.advance(200)
    release()
    const [row, scan] = await cluster.run(answers)
    expect([row, scan]).toMatchObject([{ rows: [] }, { rows: [] }])
    const rows = await world.run('SELECT v FROM t WHERE k IN (1, 2, 3)', [], QUORUM)
    expect(rows).toEqual([{ v: 2 }, { v: 3 }])
    expect(await world.run('SELECT x FROM n', [], QUORUM)).toEqual([{ x: 1n }])
  })
})

test('tables, schema: a node misses DROP and ADD of a column: no write is lost', async () => {
  await withTables({ schema }, async (world, cluster) => {
    const [admin, late] = [world.newSession([0]), await world.connect(followerOf(cluster))]
    const add = () =>
      cluster.run(admin.run('ALTER TABLE t ADD v int')).then(() => 'done', codeNameOf)
    const write = (v: number) =>
      cluster.run(late.query(`UPDATE t SET v = ${v} WHERE k = 1 AND c = 1`, [], QUORUM))
    const read = () => cluster.run(admin.run('SELECT v FROM t', [], QUORUM))
    const release = holdMaps(cluster, followerOf(cluster))
    await cluster.run(admin.run('ALTER TABLE t DROP v'))
    const outcome = await add()
    await write(1)
    // The write has gone to the former column, so the new one must not have existed yet.
    expect(outcome).toBe('unavailable')
    await cluster.run(admin.run('ALTER TABLE t ADD w int'))
    release()
    expect(await add()).toBe('done')
    await write(2)
    expect(await read()).toEqual([{ v: 2 }])
    // The session takes each node in turn, so the leader's answer also crosses the network.
    for (const _ of upTo(3)) {
      await world.run('ALTER TABLE t DROP w')
      await world.run('ALTER TABLE t ADD w int')
    }
  })
})

test('tables, drivers: the record of a batch is in doubt: no append is repeated', async () => {
  const lists = 'CREATE TABLE l (k int PRIMARY KEY, v int, l list<int>)'
  await withTables({ schema: [lists], nodes: 1 }, async (world, cluster) => {
    const { mutate } = CellWriter.prototype
    const failureOfBatch = (set: string) => {
      jest.spyOn(CellWriter.prototype, 'mutate').mockImplementationOnce(async function (
        this: CellWriter,
        ...all
      ) {
        await mutate.apply(this, all)
        throw new CassioError('CASSIO_TIMEOUT', 'the answer is lost', { applied: 'unknown' })
      })
      const updates = [1, 2].map((k) => `UPDATE l SET ${set} WHERE k = ${k};`)
      return world.failure(`BEGIN BATCH ${updates.join(' ')} APPLY BATCH`)
    }
    expect((await failureOfBatch('v = 1')).details).toMatchObject({ writeType: 'BATCH_LOG' })
    const { details } = await failureOfBatch('l = l + [7]')
    expect(details).toMatchObject({ writeType: 'SIMPLE', received: 0 })
    await cluster.advance(20_000)
    expect(await world.run('SELECT v, l FROM l WHERE k = 2')).toEqual([{ v: 1, l: [7] }])
  })
})

test('tables, schema: a prepared statement is not used again: it keeps no old schema', async () => {
  await withTables({ schema, nodes: 1 }, async (world, cluster) => {
    const keep = jest.spyOn(PreparedStatements.prototype, 'keep')
    const select = () => world.run('SELECT v FROM t WHERE k = ?', [1])
    await select()
    const [statement] = keep.mock.lastCall!
    await cluster.run(world.newSession().run('DROP TABLE n'))
    expect(statement).toMatchObject({ schema: undefined, plan: undefined })
    expect(await select()).toEqual([])
    expect(keep).toHaveBeenCalledTimes(1)
  })
})

test('tables, sweep: a read stalls while its table is truncated: no deleted row returns', async () => {
  await withTables({ schema, nodes: 1 }, async (world, cluster) => {
    await deleteBehindLargeHead(world)
    stallSecondRequest(async () => {
      await world.session.run('TRUNCATE t')
      await untilNoCells(cluster, 4_000)
    })
    expect(await world.run('SELECT c FROM t WHERE k = 1')).toEqual([])
  })
})

test('tables, sweep: a read stalls across two passes: no deleted row returns', async () => {
  const node = { ...QUICK_REPAIR, respTimeoutMs: 150_000 }
  await withTables({ schema, nodes: 1, node }, async (world, cluster) => {
    await deleteBehindLargeHead(world)
    stallSecondRequest(() => untilNoCells(cluster, 140_000))
    expect(await world.run('SELECT c FROM t WHERE k = 1', [], { timeoutMs: 200_000 })).toEqual([])
  })
})

test('tables, clocks: a node was an hour ahead: its later writes hide nothing', async () => {
  await withTables({ schema }, async (world, cluster) => {
    const [wrong, right] = [await world.connect(0), await world.connect(1)]
    const update = (v: number) => `UPDATE t SET v = ${v} WHERE k = 1 AND c = 1`
    cluster.skewClock(0, 3_600_000)
    await expect(cluster.run(wrong.query(update(1), [], QUORUM))).rejects.toThrow(/clock/)
    cluster.skewClock(0, -3_600_000)
    await cluster.advance(5_000)
    await cluster.run(wrong.query(update(2), [], QUORUM))
    await cluster.advance(100)
    await cluster.run(right.query(update(3), [], QUORUM))
    expect(await world.run('SELECT v FROM t WHERE k = 1', [], QUORUM)).toEqual([{ v: 3 }])
  })
})

deepTest('conditions: another node has proposed a header: a SERIAL read rules it out', async () => {
  const node = { shortcutsOff: ['paxos.leaders'] }
  await withTables({ schema, node }, async (world, cluster) => {
    const [former, lost] = [world.newSession([0]), world.newSession([1])]
    const read = () => cluster.run(former.run('SELECT v FROM t WHERE k = 1', [], SERIAL))
    await cluster.run(former.run(`${INSERT} IF NOT EXISTS`, [1, 1, 1], ALL))
    await cluster.advance(100)
    // This rule runs between the two phases of Paxos.
    jest.spyOn(ConditionRules.prototype, 'isUnchanged').mockImplementationOnce(() => {
      cluster.partition([[1], [0, 2]])
      cluster.clientPorts().timers.after(50, () => cluster.kill(1))
      return true
    })
    const update = 'UPDATE t SET v = 2 WHERE k = 1 AND c = 1 IF v = 1'
    await expect(cluster.run(lost.run(update, [], { timeoutMs: 200 }))).rejects.toThrow()
    const first = await read()
    cluster.heal()
    await cluster.run(cluster.restart(1))
    cluster.kill(2)
    await cluster.advance(500)
    expect([first, await read()]).toEqual([[{ v: 1 }], [{ v: 1 }]])
  })
})

deepTest('conditions, sweep: the remembered header was swept: counters go on', async () => {
  await withTables({ schema, node: QUICK_REPAIR }, async (world, cluster) => {
    const add = () => world.run('UPDATE n SET x = x + 1 WHERE k = 1', [], QUORUM)
    const remember = jest.spyOn(HeaderStore.prototype, 'remember')
    await add()
    const [, settled] = remember.mock.calls[0]!
    await cluster.advance(130_000)
    expect(await cluster.run(countCells(cluster, 0))).toBe(1)
    jest.spyOn(HeaderStore.prototype, 'guess').mockReturnValueOnce(settled)
    await add()
    expect(await world.run('SELECT x FROM n', [], ALL)).toEqual([{ x: 2n }])
  })
})

deepTest('conditions, schema: a column is added and dropped during the forwarding', async () => {
  await withTables({ schema }, async (world, cluster) => {
    await world.run(INSERT, [1, 1, 1], ALL)
    const { call } = PeerCalls.prototype
    /** The statement that runs before the next request is forwarded. */
    let alter: string | undefined
    jest.spyOn(PeerCalls.prototype, 'call').mockImplementation(async function (
      this: PeerCalls,
      ...args
    ) {
      const text = args[1] === 'table-condition' ? alter : undefined
      if (text !== undefined) {
        alter = undefined
        await world.session.run(text)
      }
      return call.apply(this, args)
    })
    let forwarded = 0
    for (const index of upTo(3)) {
      const session = world.newSession([index])
      alter = `ALTER TABLE t ADD a${index} int`
      const rows = await cluster.run(session.run('SELECT b, v, s FROM t WHERE k = 1', [], SERIAL))
      expect(rows).toEqual([{ b: null, v: 1, s: null }])
      if (alter !== undefined) continue
      forwarded += 1
      alter = `ALTER TABLE t DROP a${index}`
      const update = `UPDATE t SET v = 9 WHERE k = 1 AND c = 1 IF a${index} = null`
      expect(await cluster.run(session.run(update)).catch(codeNameOf)).toBe('invalid')
    }
    expect(forwarded).toBe(2)
    expect(await world.run('SELECT v FROM t', [], ALL)).toEqual([{ v: 1 }])
  })
})

deepTest('tables, keyspaces: a quota, and a drop that is undone under another name', async () => {
  await withTables({ schema, nodes: 1 }, async (world, cluster) => {
    for (const k of upTo(3)) await world.run(INSERT, [k, 1, 1])
    await world.run('UPDATE n SET x = x + 1 WHERE k = 1')
    await editKeyspace(cluster, { action: 'change', name: KEYSPACE, quotaBytes: 1, ttlMs: 1_000 })
    await cluster.advance(5_000)
    for (const text of [
      'INSERT INTO t (k, c) VALUES (5, 5)',
      'UPDATE t SET v = 2 WHERE k = 1 AND c = 1 IF v = 1',
      'UPDATE n SET x = x + 1 WHERE k = 1',
      'BEGIN BATCH DELETE FROM t WHERE k = 1; INSERT INTO t (k, c) VALUES (5, 5); APPLY BATCH',
    ]) {
      expect((await world.failure(text)).message).toContain('CASSIO_QUOTA')
    }
    await world.run('DELETE FROM t WHERE k = 0')
    expect(await world.run('DELETE FROM t WHERE k = 2 AND c = 1 IF EXISTS')).toEqual(APPLIED)
    await world.run(`DROP KEYSPACE ${KEYSPACE}`)
    await cluster.advance(30_000)
    await editKeyspace(cluster, { action: 'undrop', name: KEYSPACE, as: 'back' })
    expect(await world.run('SELECT k, v FROM back.t')).toEqual([{ k: 1, v: 1 }])
    expect(await world.run('SELECT x FROM back.n WHERE k = 1', [], SERIAL)).toEqual([{ x: 1n }])
  })
})

deepTest('conditions, disks: full disks refuse a change: it never applies', async () => {
  await withTables({ schema, node: { diskReserveBytes: 8 * MIB } }, async (world, cluster) => {
    const add = 'UPDATE n SET x = x + 1 WHERE k = 1'
    await world.run(add, [], ALL)
    const disks = upTo(3).map((index) => cluster.machine(index).disk)
    for (const disk of disks) disk.faults.quotaBytes = disk.usedBytes + 7 * MIB
    await cluster.advance(20_000)
    expect(storeOf(cluster, 0).stats().diskFull).toBe(true)
    for (const text of [add, 'INSERT INTO t (k, c) VALUES (1, 1)']) {
      expect((await world.failure(text)).message).toContain('CASSIO_DISK_FULL')
    }
    expect(await world.run('SELECT x FROM n', [], QUORUM)).toEqual([{ x: 1n }])
    for (const disk of disks) disk.faults.quotaBytes = Number.POSITIVE_INFINITY
    await cluster.advance(20_000)
    await world.run(add)
    expect(await world.run('SELECT x FROM n WHERE k = 1', [], SERIAL)).toEqual([{ x: 2n }])
    expect(await world.run('SELECT k FROM t', [], ALL)).toEqual([])
  })
})

deepTest(
  'tables, repair: replicas disagree: scans merge them, and ties have one winner',
  async () => {
    await withTables({ schema, node: { antiEntropy: false } }, async (world, cluster) => {
      jest.spyOn(Coordination.prototype, 'keepHints').mockReturnValue()
      const now = () => BigInt(Math.floor(cluster.clientPorts().clock.wallMs()) * 1000)
      const without = async (index: number, work: (session: CqlSession) => Promise<unknown>) => {
        cluster.kill(index)
        await cluster.run(work(world.newSession([(index + 1) % 3])))
        await cluster.run(cluster.restart(index))
        await cluster.advance(1_000)
      }
      const each = (run: (k: number) => Promise<unknown>) => Promise.all(upTo(60).map(run))
      const timestamp = now() + 2_000_000n
      const tied = { ...QUORUM, timestamp }
      await without(0, (session) => each((k) => session.run(INSERT, [k, 0, k % 2 ? 5 : 1], tied)))
      await without(1, (session) => each((k) => session.run(INSERT, [k, 0, 3], tied)))
      await without(2, (session) =>
        each(async (k) => {
          if (k % 3 === 0) await session.run('DELETE FROM t WHERE k = ?', [k], tied)
          if (k % 5 !== 0) return
          await session.run('UPDATE t SET v = null WHERE k = ? AND c = 0', [k], tied)
          await session.run('UPDATE t USING TTL 500 SET v = 9 WHERE k = ? AND c = 0', [k], tied)
        }),
      )
      const kept = upTo(60).filter((k) => k % 3 !== 0)
      const expected = kept.map((k) => ({ k, v: k % 5 === 0 ? null : k % 2 ? 5 : 3 }))
      for (const index of upTo(3)) {
        for (const pageSize of [1_000, 7]) {
          const scan = world
            .newSession([index])
            .run('SELECT k, v FROM t', [], { ...QUORUM, pageSize })
          const rows = await cluster.run(scan)
          expect(rows.sort((a, b) => Number(a.k) - Number(b.k))).toEqual(expected)
        }
      }
    })
  },
)

deepTest.each(['values', 'deletes'] as const)(
  "sweep, damage: the sweep's node loses the block of the %s: no deleted row returns",
  async (lost) => {
    const node = { repairLagMs: 1_000, clockAheadMaxMs: 2_000 }
    await withTables({ schema, node }, async (world, cluster) => {
      const held = jest.spyOn(RowSweeper.prototype, 'tick').mockReturnValue()
      const mutate = jest.spyOn(CellWriter.prototype, 'mutate')
      await world.run(INSERT, [1, 9, 9], ALL)
      const [partition] = mutate.mock.lastCall!
      const { view } = cluster.node(0).context
      const leader = cluster.contactPoints.indexOf(view.addressOf(leadingMember(view, partition)))
      const store = storeOf(cluster, leader)
      const { disk } = cluster.machine(leader)
      // Without merges, each flush keeps its own files.
      ;(store as unknown as { compactor: { halt(): void } }).compactor.halt()
      const inNewFiles = async (text: string) => {
        await cluster.run(store.flush())
        const before = disk.paths()
        for (const c of upTo(3)) await world.run(text, [c], ALL)
        await cluster.run(store.flush())
        return disk.paths().filter((path) => path.endsWith('.table') && !before.includes(path))
      }
      const files = {
        values: await inNewFiles('INSERT INTO t (k, c, v) VALUES (1, ?, 1)'),
        deletes: await inNewFiles('DELETE FROM t WHERE k = 1 AND c = ?'),
      }
      // A proof follows the grace period, so a pass that missed the values would drop the deletes.
      await cluster.advance(65_000)
      const { repair } = partsOf(cluster, leader)
      const wantedMs = cluster.node(leader).context.wallMs() - 1_500
      repair.markDirty(partition)
      while (repair.state.cutoffs.provenOf(partition) < wantedMs) await cluster.advance(2_000)
      for (const path of files[lost]) disk.flipBit(path, 8 * 50)
      const pass = jest.spyOn(PartitionPasses.prototype, 'pass')
      held.mockRestore()
      await cluster.advance(2_000)
      expect(pass.mock.calls.map(([due]) => due.partition)).toContain(partition)

      const session = world.newSession([(leader + 1) % 3])
      for (const _ of upTo(8)) {
        await cluster.advance(5_000)
        const rows = await cluster.run(session.run('SELECT c FROM t WHERE k = 1', [], QUORUM))
        expect(rows).toEqual([{ c: 9 }])
      }
      const { versions } = cluster.node(0).context.view.map
      expect(versions[partition]).not.toBe(view.map.versions[partition])
      expect(await world.run('SELECT c FROM t WHERE k = 1', [], ALL)).toEqual([{ c: 9 }])
    })
  },
)

deepTest('tables, moves: nodes join and leave: no statement fails, and none is lost', async () => {
  await withTables({ schema }, async (world, cluster) => {
    let isMoving = true
    let count = 0
    const sessions = [1, 2].map((index) => world.newSession([index]))
    const scanner = await world.connect(1)
    const write = async () => {
      for (; isMoving; count += 1) {
        const session = sessions[count % 2]!
        await session.run(INSERT, [count % 20, 0, count], QUORUM)
        await session.run('UPDATE n SET x = x + 1 WHERE k = ?', [count % 20], QUORUM)
        const scan = await scanner.query('SELECT v FROM t', [], QUORUM)
        expect(scan).toHaveProperty('rows.length', Math.min(20, count + 1))
        await pause(cluster, 200)
      }
    }
    const move = async () => {
      await cluster.add()
      await cluster.drain(0)
    }
    const moves = move().finally(() => (isMoving = false))
    await cluster.run(Promise.all([write(), moves]))
    const total = world.newSession([3]).run('SELECT sum(x) AS x FROM n', [], ALL)
    expect(await cluster.run(total)).toEqual([{ x: BigInt(count) }])
  })
})

deepTest('tables, moves: a node has missed a move: its scan waits for the map', async () => {
  await withTables({ schema }, async (world, cluster) => {
    await world.run(INSERT, [1, 1, 1], ALL)
    const late = await world.connect(2)
    const release = holdMaps(cluster, 2)
    await cluster.run(world.newSession([0]).run(withFactor(2)))
    await cluster.advance(3_000)
    const scan = late.query('SELECT v FROM t WHERE v = 1 ALLOW FILTERING', [], QUORUM)
    cluster.clientPorts().timers.after(200, release)
    expect(await cluster.run(scan)).toHaveProperty('rows.length', 1)
  })
})

deepTest(
  'tables, datacenters: writes of almost 4 MiB cross the link, and are scanned',
  async () => {
    await withTables(TWO_DATACENTERS, async (world, cluster) => {
      const west = world.newSession(cluster.nodesIn('west'))
      const blob = Buffer.alloc(4 * MIB - 1024, 7)
      const half = blob.subarray(2 * MIB)
      const insert = 'INSERT INTO t (k, c, b) VALUES (?, ?, ?)'
      const batch = `BEGIN BATCH ${insert}; ${insert}; APPLY BATCH`
      await cluster.run(west.run(`${insert} IF NOT EXISTS`, [1, 0, blob], ALL))
      await cluster.run(west.run(batch, [2, 0, half, 2, 1, half], ALL))
      await cluster.run(west.run(batch, [3, 0, half, 4, 0, half], ALL))
      const rows = await cluster.run(west.run('SELECT b FROM t', [], { ...ALL, pageSize: 100 }))
      const sizes = rows.map(({ b }) => (b as Buffer).length).sort()
      expect(sizes).toEqual([...upTo(4).map(() => half.length), blob.length])
    })
  },
)

deepTest('tables, datacenters: a cut, and then the home is lost: the survivors go on', async () => {
  await withTables(TWO_DATACENTERS, async (world, cluster) => {
    const [east, west] = ['east', 'west'].map((name) => world.newSession(cluster.nodesIn(name)))
    const add = 'UPDATE n SET x = x + 1 WHERE k = 1'
    const rowsIn = (session: CqlSession) =>
      cluster.run(session.run('SELECT k, v FROM t', [], LOCAL))
    await cluster.run(east!.run(add, [], ALL))
    cluster.cutDatacenter('west')
    await cluster.advance(10_000)
    await cluster.run(east!.run(INSERT, [1, 1, 1], LOCAL))
    await cluster.run(west!.run('DELETE FROM t WHERE k = 1', [], LOCAL))
    await cluster.run(west!.run(INSERT, [2, 2, 2], LOCAL))
    expect(await cluster.run(west!.run(add, [], LOCAL)).catch(codeNameOf)).toBe('unavailable')
    expect(await cluster.run(east!.run('TRUNCATE t')).catch(codeNameOf)).toBe('unavailable')
    cluster.heal()
    await cluster.advance(15_000)
    for (const session of [east!, west!]) expect(await rowsIn(session)).toEqual([{ k: 2, v: 2 }])

    for (const index of cluster.nodesIn('east')) cluster.kill(index)
    await cluster.advance(15_000)
    await cluster.run(cluster.members.change({ lost: ['east'], home: ['west'], acceptLoss: true }))
    await cluster.run(west!.run('CREATE TABLE u (k int PRIMARY KEY)'))
    await cluster.run(west!.run(add, [], LOCAL))
    await cluster.advance(20_000)
    expect(await rowsIn(west!)).toEqual([{ k: 2, v: 2 }])
    expect(await cluster.run(west!.run('SELECT x FROM n WHERE k = 1', [], SERIAL))).toEqual([
      { x: 2n },
    ])
  })
})

deepTest('conditions, datacenters: only a header has left the lost home: it is whole', async () => {
  const options = {
    schema,
    datacenters: { east: 1, west: 1 },
    node: { home: 'east' },
    replication: "{'class': 'NetworkTopologyStrategy', 'east': 1, 'west': 1}",
  }
  await withTables(options, async (world, cluster) => {
    const [east, west] = ['east', 'west'].map((name) => world.newSession(cluster.nodesIn(name)))
    const step = `BEGIN BATCH UPDATE t SET v = ? WHERE k = 1 AND c = 1 IF v = ?;
      UPDATE t SET v = ? WHERE k = 1 AND c = 2; APPLY BATCH`
    await cluster.run(east!.run(step, [1, null, 1], ALL))
    jest.spyOn(RemoteWrites.prototype, 'send').mockReturnValue()
    jest.spyOn(Coordination.prototype, 'keepHints').mockReturnValue()
    await cluster.run(east!.run(step, [2, 1, 2], LOCAL))
    await cluster.advance(1_000)
    cluster.kill(cluster.nodesIn('east')[0]!)
    jest.restoreAllMocks()
    await cluster.advance(5_000)
    await cluster.run(cluster.members.change({ lost: ['east'], home: ['west'], acceptLoss: true }))
    // The node uses the last map of the move only once that is on its disk.
    await cluster.advance(1_000)
    const read = () => cluster.run(west!.run('SELECT v FROM t WHERE k = 1', [], SERIAL))
    const rows = await read()
    const v = rows[0]!.v as number
    expect(rows).toEqual([{ v }, { v }])
    await cluster.advance(50_000)
    expect(await read()).toEqual(rows)
    expect(await cluster.run(west!.run(step, [3, v, 3], LOCAL))).toEqual(APPLIED)
  })
})

deepTest('tables, recovery: one node of three is left: it keeps the tables', async () => {
  await withTables({ schema }, async (world, cluster) => {
    await world.run(`${INSERT} IF NOT EXISTS`, [1, 1, 1], ALL)
    for (const index of [1, 2]) cluster.kill(index)
    await cluster.run(cluster.restart(0, { recover: true }))
    await cluster.advance(15_000)
    await cluster.run(cluster.members.change({ replicationFactor: 1, acceptLoss: true }))
    const session = world.newSession([0])
    await cluster.run(session.run(withFactor(1)))
    await cluster.advance(15_000)
    await cluster.run(session.run('ALTER TABLE t ADD w int'))
    const update = 'UPDATE t SET w = 2 WHERE k = 1 AND c = 1 IF v = 1'
    expect(await cluster.run(session.run(update))).toEqual(APPLIED)
    expect(await cluster.run(session.run('SELECT v, w FROM t'))).toEqual([{ v: 1, w: 2 }])
  })
})

deepTest('tables: keys and bounds at their limits: every door answers or refuses', async () => {
  const schema = ['CREATE TABLE l (k blob, c blob, v int, PRIMARY KEY (k, c))']
  await withTables({ schema }, async (world, cluster) => {
    const small = Buffer.of(1)
    const outcomes: string[] = []
    for (const size of [31_990, 32_700, 65_500, 65_535, 70_000]) {
      const zeros = Buffer.alloc(size)
      for (const values of [
        [zeros, small],
        [small, zeros],
      ]) {
        for (const [text, options] of [
          ['INSERT INTO l (k, c) VALUES (?, ?)', ALL],
          ['UPDATE l SET v = 1 WHERE k = ? AND c = ? IF EXISTS', ALL],
          ['SELECT v FROM l WHERE k = ? AND c = ?', ALL],
          ['SELECT v FROM l WHERE k = ? AND c > ?', SERIAL],
          ['SELECT v FROM l WHERE k = ? AND c < ?', ALL],
          ['DELETE FROM l WHERE k = ? AND c < ?', ALL],
        ] as const) {
          const outcome = await world.run(text, values, options).then(() => 'done', codeNameOf)
          const isRight = outcome === 'done' || (outcome === 'invalid' && size > 32_000)
          if (!isRight) outcomes.push(`${outcome}: ${size} in ${values.indexOf(zeros)}: ${text}`)
        }
      }
    }
    expect(outcomes).toEqual([])
    // A delete with a longer bound has covered the row with the long clustering.
    expect(await world.run('SELECT v FROM l', [], ALL)).toEqual([{ v: 1 }])
    expect(cluster.fatalErrors).toEqual([])
  })
})
