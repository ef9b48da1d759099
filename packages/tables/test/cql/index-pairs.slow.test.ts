/** Indexes, vector search and views beside other features: see `test/feature-pairs.md`. */
import { CqlLevel } from '@cassiopeia/cql'
import type { SimulatedCluster } from '@cassiopeia/server'
import { chooseSeed } from '../../../../test/seed'
import { copyOf, damageFile, putBack } from '../../../../test/sim/damage/damages'
import { deepOnly, deepTest } from '../../../../test/tiers'
import { LaneCluster } from '../../../kv/test/lanes/lane-cluster'
import { connectClient } from '../../../kv/test/node/support'
import { partsOf } from '../../../kv/test/replication/transactions/internals'
import type { StoreEngine } from '../../../storage/src/engine/store-engine'
import { isLocalTable } from '../../../storage/src/table/table-info'
import { Catalogue } from '../../src/indexes/catalogue'
import { type TableOptions, TableWorld, withTables } from './cluster'
import { INDEXES, IndexedRows, TABLE, TUNING, VIEW } from './indexed-rows'

const MIB = 2 ** 20
const schema = [TABLE, ...INDEXES]
const simple = (factor: number) => `{'class': 'SimpleStrategy', 'replication_factor': ${factor}}`
const storeOf = (cluster: SimulatedCluster, node: number) =>
  partsOf(cluster, node).store as StoreEngine
const statusOf = (cluster: SimulatedCluster) => cluster.node(0).reports.statusOfAll()

afterEach(() => jest.restoreAllMocks())

type Body = (rows: IndexedRows, cluster: SimulatedCluster, world: TableWorld) => Promise<void>

/** The body runs in virtual time. The statements of `rows` go to node 0. */
function withRows(options: TableOptions, body: Body): Promise<void> {
  return withTables({ schema, seed: chooseSeed(), tuning: TUNING, ...options }, (world, cluster) =>
    cluster.run(async () => {
      const rows = new IndexedRows(world, world.newSession([0]))
      await rows.fill()
      await cluster.simulation.sleep(2_000)
      await body(rows, cluster, world)
    }),
  )
}

async function until(cluster: SimulatedCluster, isSo: () => unknown): Promise<void> {
  do await cluster.simulation.sleep(500)
  while (!(await isSo()))
}

/** Waits until no partition moves, no node has a problem, and all indexes are built. */
function settled(cluster: SimulatedCluster): Promise<void> {
  return until(cluster, async () => {
    const { problems, indexes } = await statusOf(cluster)
    const isBuilt = indexes!.every((each) => each.isBuilt && each.membersMissing === 0)
    return cluster.node(0).context.view.map.rows.size === 0 && problems!.length === 0 && isBuilt
  })
}

async function replicate({ cluster, session }: TableWorld, replication: string): Promise<void> {
  await session.run(`ALTER KEYSPACE ks WITH replication = ${replication}`)
  await settled(cluster)
}

/** Lets builds scan their tables, and keeps them from ending until the spy is restored. */
function holdBuilds(): jest.SpyInstance {
  return jest.spyOn(Catalogue.prototype, 'markBuilt').mockRejectedValue(new Error('held'))
}

test('indexes, moves: rows arrive behind a build: they are found', () =>
  withRows({ nodes: 1, schema: [TABLE] }, async (rows, cluster, world) => {
    const held = holdBuilds()
    for (const text of INDEXES) await world.session.run(text)
    await cluster.add()
    held.mockRestore()
    await settled(cluster)
    await rows.check()
  }))

deepTest('indexes, moves: the only replicas leave and return: no query fails', () =>
  withRows({ nodes: 1 }, async (rows, cluster, world) => {
    await rows.during(cluster.add())
    for (const factor of [2, 1]) await rows.during(replicate(world, simple(factor)))
    await rows.during(cluster.drain(1))
  }),
)

deepTest('indexes, moves: a node is replaced: the new one serves in a quorum', () =>
  withRows({}, async (rows, cluster) => {
    await rows.during(cluster.replace(1))
    cluster.kill(2)
    await rows.check()
  }),
)

deepTest('indexes, datacenters: one gets replicas and is cut off: it serves them', () => {
  const east = "'class': 'NetworkTopologyStrategy', 'east': 1"
  const options = {
    datacenters: { east: 1, west: 2 },
    node: { home: 'east' },
    latencyMs: 100,
    replication: `{${east}}`,
  }
  return withRows(options, async (rows, cluster, world) => {
    rows.session = world.newSession(cluster.nodesIn('west'))
    await rows.during(replicate(world, `{${east}, 'west': 2}`))
    rows.level = CqlLevel.LOCAL_QUORUM
    await cluster.simulation.sleep(1_000)
    cluster.cutDatacenter('west')
    await rows.during(cluster.simulation.sleep(1_000))
  })
})

deepTest.each([false, true])(
  'indexes, lanes: one becomes four, and one again (cut while they build: %s): no query fails',
  async (isCut) => {
    await using lanes = await LaneCluster.start({ cores: [1], seed: chooseSeed(), tuning: TUNING })
    const { cluster } = lanes
    const world = new TableWorld(cluster)
    const rows = new IndexedRows(world)
    const restart = async (cores: number) => {
      await lanes.restart(0, cores)
      await lanes.connected()
      rows.session = world.newSession([0])
    }
    const play = async () => {
      await world.session.run(`CREATE KEYSPACE ks WITH replication = ${simple(1)}`)
      for (const text of ['USE ks', ...(isCut ? [TABLE] : schema)]) await world.session.run(text)
      await rows.fill()
      await restart(4)
      if (isCut) {
        const held = holdBuilds()
        await cluster.members.begin({ add: lanes.contactPoints })
        for (const text of INDEXES) await rows.session.run(text)
        expect(lanes.map.before).toBeDefined()
        for (const lane of lanes.machines[0]!.nodes) cluster.powerCut(lane)
        held.mockRestore()
        await restart(4)
      }
      await rows.during(isCut ? lanes.settled() : lanes.add(0))
      await restart(1)
      await rows.during(lanes.add(0))
    }
    await cluster.run(play).finally(() => world.close())
  },
)

test.each([
  ['postings', 'older'],
  ...deepOnly(
    ['postings', 'delete'],
    ['rows', 'flip'],
    ['rows', 'delete'],
    ['commit-log', 'truncate'],
    ['MANIFEST', 'older'],
    ['directory', 'older'],
  ),
] as const)('indexes, self-repair: %s (%s), and a stale replica: no query fails', (what, damage) =>
  withRows({ node: { hintBytesMax: 0 } }, async (rows, cluster, world) => {
    const { disk } = cluster.machine(1)
    const store = storeOf(cluster, 1)
    const older = copyOf(disk)
    cluster.kill(2)
    for (const _ of rows.values) await rows.change()
    await store.compact()
    await rows.change()
    // Peers learn the node's mark, and the node stores its watermarks.
    await cluster.simulation.sleep(what === 'directory' ? 30_000 : 2_000)
    const { tables } = store.parts
    const table = tables.state.tables.find((each) => isLocalTable(each) === (what === 'postings'))!
    const path = disk.paths().findLast((each) => each.includes(what))
    cluster.kill(1)
    if (what === 'directory') putBack(disk, older)
    else damageFile(disk, path ?? tables.pathOf(table.info.number), damage, older, 0.3)
    const marks = jest.spyOn(Catalogue.prototype, 'markBuilt')
    await Promise.all([cluster.restart(2), cluster.restart(1)])
    await until(cluster, () => cluster.node(0).sees([cluster.contactPoints[2]!]))
    if (what === 'directory') {
      await until(cluster, () => !cluster.isRunning(1))
      await cluster.restart(1)
    }
    // A problem takes a moment to appear in the status.
    await rows.during(
      cluster.simulation.sleep(3_000).then(() => settled(cluster)),
      500,
    )
    expect(marks.mock.calls.length > 0).toBe(what !== 'rows')

    cluster.kill(0)
    rows.session = world.newSession([1])
    await rows.check()
  }),
)

test('indexes, self-repair: replicas are still to be rebuilt: the builds do not wait for them', () =>
  withRows({ nodes: 2 }, async (_, cluster) => {
    cluster.kill(1)
    cluster.machine(1).disk.unlink('/data/promises')
    // Without the other replica, the repair cannot begin.
    cluster.kill(0)
    await cluster.restart(1)
    await cluster.simulation.sleep(2_000)
    const { indexes } = await cluster.node(1).reports.statusOfAll()
    expect(cluster.node(1).unreadiness()).toBeDefined()
    expect(indexes!.map(({ isBuilt }) => isBuilt)).toEqual(INDEXES.map(() => true))
  }))

deepTest('indexes, self-repair: it is accepted halfway: the kept rows are found', () =>
  withRows({ nodes: 2 }, async (rows, cluster, world) => {
    const { disk } = cluster.machine(1)
    for (const node of [0, 1]) cluster.kill(node)
    disk.unlink('/data/promises')
    for (const isAccepted of [false, true]) {
      if (isAccepted) disk.put('/data/accept-damage', Buffer.alloc(0))
      await cluster.restart(1)
      await cluster.simulation.sleep(3_000)
    }
    rows.session = world.newSession([1])
    rows.level = CqlLevel.ONE
    await rows.check()
  }),
)

deepTest.each(['flip', 'delete'] as const)(
  'vector search, self-repair: a value file of postings (%s): the index is built again',
  (damage) =>
    withRows({ nodes: 1 }, async (_, cluster, world) => {
      const vectorOf = (k: number) => `[${Array.from({ length: 5_000 }, (_, at) => k + (at % 7))}]`
      const keys = Array.from({ length: 8 }, (_, k) => k)
      const store = storeOf(cluster, 0)
      const { disk } = cluster.machine(0)
      await world.session.run('CREATE TABLE u (k int PRIMARY KEY, e vector<float, 5000>)')
      for (const k of keys)
        await world.session.run(`UPDATE u SET e = ${vectorOf(k)} WHERE k = ${k}`)
      await store.compact()
      const before = disk.paths()
      await world.session.run("CREATE INDEX ON u (e) USING 'sai'")
      await settled(cluster)
      await store.compact()
      const path = disk.paths().find((each) => each.includes('.value') && !before.includes(each))!
      cluster.kill(0)
      damageFile(disk, path, damage, new Map(), 0.5)
      const marks = jest.spyOn(Catalogue.prototype, 'markBuilt')
      await cluster.restart(0)
      const search = `SELECT k FROM u ORDER BY e ANN OF ${vectorOf(0)} LIMIT 8`
      expect(await world.newSession().run(search)).toEqual(keys.map((k) => ({ k })))
      await cluster.simulation.sleep(15_000)
      expect((await statusOf(cluster)).problems).toEqual([])
      expect(marks).toHaveBeenCalled()
    }),
)

test('indexes, damage: a build cannot read the only copy of a row: no answer omits it', () =>
  withRows({ nodes: 1, schema: [TABLE] }, async (_, cluster, world) => {
    const store = storeOf(cluster, 0)
    await store.compact()
    const { tables } = store.parts
    cluster.kill(0)
    cluster.machine(0).disk.flipBit(tables.pathOf(tables.state.tables[0]!.info.number), 800)
    await cluster.restart(0)
    const session = world.newSession()
    for (const text of INDEXES) await session.run(text)
    await cluster.simulation.sleep(3_000)
    await expect(session.run('SELECT k FROM t WHERE a = 1')).rejects.toThrow('CASSIO_CORRUPT')
    await expect(session.run('SELECT k FROM m')).rejects.toThrow('still being built')
  }))

test.each(['DROP INDEX by_s', ...deepOnly('TRUNCATE u', 'a larger disk')])(
  'indexes, full disks: a build fills the disk: queries go on, and %s frees it',
  (remedy) =>
    withRows({ nodes: 1, node: { diskReserveBytes: 8 * MIB } }, async (rows, cluster, world) => {
      const { disk } = cluster.machine(0)
      const { random } = cluster.clientPorts()
      const { session } = world
      const textsOf = () => Array.from({ length: 400 }, () => random.bytes(120).toString('hex'))
      const sets = Array.from({ length: 40 }, textsOf)
      const holders = () => session.run('SELECT k FROM u WHERE s CONTAINS ?', [sets[39]![0]])
      await session.run('CREATE TABLE u (k int PRIMARY KEY, s set<text>)')
      for (const row of sets.entries()) await session.run('INSERT INTO u (k, s) VALUES (?, ?)', row)
      await storeOf(cluster, 0).compact()
      // A disk stays full until 10 MiB are free, and the node's other files grow by one.
      disk.faults.quotaBytes = disk.usedBytes + 11.5 * MIB
      await session.run('CREATE INDEX by_s ON u (s)')
      await until(cluster, async () => JSON.stringify(await statusOf(cluster)).includes('be built'))
      await rows.check()
      expect(await holders()).toEqual([{ k: 39 }])

      if (remedy === 'a larger disk') disk.faults.quotaBytes = Number.POSITIVE_INFINITY
      else await session.run(remedy)
      await settled(cluster)
      await rows.change()
      await rows.check()
      if (remedy === 'a larger disk') expect(await holders()).toEqual([{ k: 39 }])
    }),
)

deepTest('indexes, full disks: a replica can neither build nor write: others answer for it', () =>
  withRows(
    { schema: [TABLE], node: { diskReserveBytes: 8 * MIB } },
    async (rows, cluster, world) => {
      const { disk } = cluster.machine(0)
      disk.faults.quotaBytes = disk.usedBytes + 7 * MIB
      await until(cluster, () => storeOf(cluster, 0).stats().diskFull)
      for (const text of INDEXES) await world.session.run(text)
      await rows.during(cluster.simulation.sleep(1_000))
      disk.faults.quotaBytes = Number.POSITIVE_INFINITY
      await rows.during(settled(cluster))
      cluster.kill(1)
      await rows.check()
    },
  ),
)

deepTest('indexes, keyspaces: a drop is undone under another name: they are built again', () =>
  withTables({ nodes: 1, schema, tuning: TUNING }, async (world, cluster) => {
    const rows = new IndexedRows(world)
    const client = await connectClient(cluster)
    await cluster.run(rows.fill())
    await world.run('DROP KEYSPACE ks')
    await cluster.advance(3_000)
    await cluster.run(client.keyspaces.undrop('ks', { as: 'back' }))
    rows.session = world.newSession([0], { keyspace: 'back' })
    await cluster.run(rows.check().then(() => client.disconnect()))
  }),
)

test('indexes, views: they share a name or their postings: each keeps its own state', () =>
  withRows({ nodes: 1 }, async (rows, cluster, { session }) => {
    await session.run(VIEW.replace(' m ', ' twin '))
    await session.run('DROP MATERIALIZED VIEW twin')
    holdBuilds()
    await session.run('ALTER TABLE t ADD s text')
    await session.run('CREATE INDEX m ON t (s)')
    const named = (await statusOf(cluster)).indexes!.filter(({ name }) => name === 'm')
    expect(named).toMatchObject([{ isBuilt: false }, { isBuilt: true }])
    await session.run('DROP INDEX m')
    await rows.check()
  }))

test('indexes, views: an index ignores case: a view of its column does not', () =>
  withRows({ nodes: 1, schema: [TABLE] }, async (_, __, { session }) => {
    for (const text of [
      'CREATE TABLE u (k int PRIMARY KEY, a text)',
      "CREATE INDEX ON u (a) USING 'sai' WITH OPTIONS = {'case_sensitive': 'false'}",
      VIEW.replace('FROM t', 'FROM u'),
      "INSERT INTO u (k, a) VALUES (1, 'A')",
    ]) {
      await session.run(text)
    }
    expect(await session.run("SELECT k FROM u WHERE a = 'a'")).toEqual([{ k: 1 }])
    expect(await session.run("SELECT k FROM m WHERE a = 'a'")).toEqual([])
    expect(await session.run("SELECT k FROM m WHERE k = 1 AND a = 'A'")).toEqual([{ k: 1 }])
  }))
