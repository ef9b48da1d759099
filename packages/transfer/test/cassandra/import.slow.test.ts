/** Imports that meet faults. `mend.slow.test.ts` has the rules for single rows. */
import { CqlError, CqlErrorCode } from '@cassiopeia/cql'
import { sleep } from '@cassiopeia/env'
import { byTier, deepTest } from '../../../../test/tiers'
import { type CassandraCheckpoint, type CassandraRunOptions, planImport } from '../../src/cassandra'
import { TwoClusters } from './two-clusters'
import { DualWriter, fill, schemaOf } from './workload'

let world: TwoClusters
afterEach(() => world.close())

test('import from Cassandra: both sides are written, each loses a node, and it is resumed: equal', async () => {
  const rows = byTier(100, 2_000)
  world = await TwoClusters.start(3, schemaOf('ks'))
  const { ports, source, target, clusters } = world
  await world.run(fill(source, 'ks', rows))
  const plan = await world.run(planImport(source, target, { keyspace: 'ks' }))
  await world.on(target, ...plan.statements)
  const sessions = [world.session(0), world.session(1)]
  const below = (limit: number) => Math.floor(ports.random.unit() * limit)
  const writer = new DualWriter(ports, sessions, 'ks', rows, below)
  const writing = writer.run(byTier(100, 20))

  const stop = new AbortController()
  let checkpoint: CassandraCheckpoint | undefined
  const save = async (saved: CassandraCheckpoint) => {
    checkpoint = JSON.parse(JSON.stringify(saved))
  }
  const first = await world.import({
    signal: stop.signal,
    save,
    onProgress: (progress) => {
      const { share } = progress()
      for (const cluster of clusters) if (cluster.isRunning(0)) cluster.kill(0)
      if (share! > 0.25) stop.abort()
    },
  })
  expect(first.isComplete).toBe(false)
  let firstShare: number | undefined
  const onProgress: CassandraRunOptions['onProgress'] = (progress) => {
    firstShare ??= progress().share
  }
  const second = await world.import({ resumeFrom: checkpoint, onProgress })
  expect(second).toMatchObject({ isComplete: true, findings: [] })
  expect(firstShare).toBeGreaterThan(0.25)

  expect((await world.import({ goal: 'verify' })).findings).toEqual([])
  writer.stop()
  // The writer's short TTLs pass.
  await world.run(writing.then(() => sleep(ports.timers, 6_000)))
  expect(writer.count).toBeGreaterThan(10)
  const tables = ['kinds', 'events', 'sessions', 'follows', 'readings', 'hits']
  await world.expectEqual(...tables.map((table) => `SELECT * FROM ks.${table}`), 'DESCRIBE ks')
})

test('import from Cassandra: the values of one timestamp exceed a mutation: they are split', async () => {
  world = await TwoClusters.start(1, [
    'CREATE TABLE ks.t (k int PRIMARY KEY, a text, b text, l list<text>)',
  ])
  const value = 'x'.repeat(2_500_000)
  for (const [name, bound] of Object.entries({ a: value, b: value, l: [value] })) {
    const text = `UPDATE ks.t USING TIMESTAMP 5 SET ${name} = ? WHERE k = 1`
    await world.run(world.source.run(text, [bound]))
  }
  expect(await world.import({})).toMatchObject({ isComplete: true, findings: [] })
  await world.expectEqual('SELECT a, b, l, writetime(a), writetime(b) FROM ks.t')
})

deepTest('import from Cassandra: a slow cluster: no write waits until it times out', async () => {
  world = await TwoClusters.start(1, ['CREATE TABLE ks.t (k int PRIMARY KEY, a int)'])
  const { source, target, ports } = world
  const inserts = Array.from({ length: 800 }, (_, k) => `INSERT INTO ks.t (k, a) VALUES (${k}, 1)`)
  await world.run(Promise.all(inserts.map((text) => source.query(text))))
  const execute = target.execute.bind(target)
  let [freeMs, waitMsMax, writes] = [0, 0, 0]
  // The cluster takes 10 writes a second.
  target.execute = async (...all) => {
    if (!all[0].startsWith('INSERT')) return execute(...all)
    const nowMs = ports.clock.monotonicMs()
    freeMs = Math.max(freeMs, nowMs) + 100
    waitMsMax = Math.max(waitMsMax, freeMs - nowMs)
    writes++
    await sleep(ports.timers, freeMs - nowMs)
    return execute(...all)
  }
  await world.import({ concurrency: 4 })
  expect(writes).toBe(800)
  expect(waitMsMax).toBeLessThan(2_000)
})

deepTest(
  'import from Cassandra: an older source that times out, and writes in doubt: equal',
  async () => {
    const insert = (c: number) => `INSERT INTO ks.t (k, c, l, s) VALUES (1, ${c}, [1, 2], {3})`
    world = await TwoClusters.start(1, [
      'CREATE TABLE ks.t (k int, c int, l list<int>, s set<int>, PRIMARY KEY (k, c))',
      `BEGIN BATCH ${Array.from({ length: 40 }, (_, c) => insert(c)).join(';')} APPLY BATCH`,
    ])
    const { source, target } = world
    const [execute, batch] = [source.execute.bind(source), target.batch.bind(target)]
    const cluster = await world.run(source.discover())
    source.discover = async () => ({
      ...cluster,
      version: '3.11.4',
      partitioner: 'RandomPartitioner',
    })
    source.prepare = () => Promise.reject(new CqlError(CqlErrorCode.invalid, 'not on collections'))
    source.execute = async (text, values, options) => {
      expect(text).not.toMatch(/writetime|token/)
      if ((options?.pageSize ?? 0) > 10) throw new CqlError(CqlErrorCode.readTimeout, 'timed out')
      return execute(text, values, options)
    }
    let batches = 0
    target.batch = async (...all) => {
      const result = await batch(...all)
      if (batches++ % 2 === 0) throw new CqlError(CqlErrorCode.writeTimeout, 'timed out')
      return result
    }
    const { gaps } = await world.run(planImport(source, target, { keyspace: 'ks', replication: 2 }))
    expect(gaps.map(({ kind }) => kind)).toEqual(['partitioner', 'element-times', 'replication'])
    expect((await world.import()).totals).toMatchObject({ rows: 40, mended: 0, findings: 0 })
    await world.expectEqual('SELECT * FROM ks.t')
    await world.on(target, 'UPDATE ks.t SET s = s - {3} WHERE k = 1 AND c = 1', insert(99))
    const { findings } = await world.import({ goal: 'verify' })
    expect(findings.map(({ kind }) => kind).sort()).toEqual(['differs', 'extra'])
  },
)
