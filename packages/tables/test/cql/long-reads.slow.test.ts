import { BoundLists, CqlLevel } from '@cassiopeia/cql'
import { ReadBudget } from '../../src/rows/read-budget'
import { withTables } from './cluster'

const upTo = (length: number) => Array.from({ length }, (_, at) => at)

afterEach(() => jest.restoreAllMocks())

test('select: columns are added and written while it reads: it succeeds', async () => {
  const schema = ['CREATE TABLE t (k int PRIMARY KEY, v int)']
  await withTables({ schema }, async ({ session }, cluster) => {
    const keys = [upTo(300)]
    await cluster.run(session.run('UPDATE t SET v = 1 WHERE k IN ?', keys))
    let added = 0
    const migrate = async () => {
      for (; added < 12; added += 1) {
        await session.run(`ALTER TABLE t ADD v${added} int`)
        await session.run(`UPDATE t SET v${added} = 1 WHERE k = 299`)
      }
    }
    const read = async () => {
      while (added < 12) {
        expect(await session.run('SELECT v FROM t WHERE k IN ?', keys)).toHaveLength(300)
      }
    }
    await cluster.run(Promise.all([read(), migrate()]))
  })
})

test('select: many nulls, or large rows: a page is full up to its size, and warns beyond', async () => {
  const columns = upTo(200).map((at) => `v${at} int`)
  const schema = [`CREATE TABLE t (k int, c int, data blob, ${columns}, PRIMARY KEY (k, c))`]
  const node = { totalMemoryBytes: 384 * 2 ** 20 }
  await withTables({ nodes: 1, schema, node }, async (world, cluster) => {
    const firstPage = (text: string) =>
      cluster.run(world.session.query(text, [], { pageSize: 5000 }))
    await world.run('UPDATE t SET v0 = 1 WHERE k = 0 AND c IN ?', [upTo(1500)])
    const full = await firstPage('SELECT * FROM t WHERE k = 0')
    expect([full.rows.length, full.warnings]).toEqual([1500, []])
    const data = Buffer.alloc(2 ** 16)
    await world.run('UPDATE t SET data = ? WHERE k = 1 AND c IN ?', [data, upTo(30)])
    const cut = await firstPage(`SELECT ${upTo(16).map(() => 'data')} FROM t WHERE k = 1`)
    expect([cut.rows.length, cut.warnings]).toEqual([24, [expect.stringContaining('its size')]])
  })
})

test('select: a long IN in pages: it is bound once, unless it depends on the time', async () => {
  const schema = ['CREATE TABLE t (k int, c int, v int, PRIMARY KEY (k, c))']
  await withTables({ nodes: 1, schema }, async (world, cluster) => {
    const all = upTo(300)
    await world.run('UPDATE t SET v = 1 WHERE k = -1 AND c IN ?', [all])
    await world.run('UPDATE t SET v = 1 WHERE k IN ? AND c = 0', [all])
    const bound = jest.spyOn(BoundLists.prototype, 'of')
    const count = async (where: string, values: unknown[]) =>
      (await world.session.run(`SELECT v FROM t WHERE ${where}`, values, { pageSize: 80 })).length
    for (const [where, values, times] of [
      ['k IN ?', [all], 1],
      [`k IN (${all})`, [], 1],
      ['k = -1 AND c IN ?', [all], 1],
      ['k = -1 AND v IN ? ALLOW FILTERING', [all], 1],
      ['k IN ? AND token(k) > -9223372036854775807 + to_unix_timestamp(now())', [all], 4],
    ] as const) {
      bound.mockClear()
      expect(await cluster.run(count(where, [...values]))).toBe(300)
      const lists = bound.mock.results.map(({ value }) => value).filter(({ length }) => length > 1)
      expect([where, new Set(lists).size]).toEqual([where, times])
    }
    const both = [all, all.map((k) => k + 100)].map((keys) => count('k IN ?', [keys]))
    expect(await cluster.run(Promise.all(both))).toEqual([300, 200])
  })
})

test('select: sudden bursts of large reads: their cells are charged, and all succeed', async () => {
  const schema = ['CREATE TABLE t (k int PRIMARY KEY, data blob)']
  const node = { totalMemoryBytes: 384 * 2 ** 20 }
  await withTables({ nodes: 2, schema, node }, async (world, cluster) => {
    const data = Buffer.alloc(2 ** 18)
    for (const k of upTo(8)) await world.run('UPDATE t SET data = ? WHERE k = ?', [data, k])
    const session = world.newSession([0])
    const extend = jest.spyOn(ReadBudget.prototype, 'extend')
    for (const [where, level, reads, small, large, rows] of [
      ['k = ?', CqlLevel.ALL, 100, -1, 1, 1],
      ['k IN ?', CqlLevel.ALL, 2, [], upTo(8), 8],
      ['token(k) > ?', CqlLevel.ALL, 2, 2n ** 63n - 1n, -(2n ** 63n), 8],
      ['k IN (?)', CqlLevel.SERIAL, 30, -1, 1, 1],
    ] as const) {
      const read = (value: unknown) =>
        session.run(`SELECT k FROM t WHERE ${where}`, [value], { level })
      await cluster.run(read(small))
      extend.mockClear()
      const results = await cluster.run(Promise.all(upTo(reads).map(() => read(large))))
      expect(results.map(({ length }) => length)).toEqual(upTo(reads).map(() => rows))
      const charged = Math.max(...extend.mock.calls.map(([, bytes]) => bytes))
      expect([where, charged > data.length]).toEqual([where, true])
    }
  })
})

test('select: many scans at once: each replica reads two pages at a time', async () => {
  const schema = ['CREATE TABLE t (k int PRIMARY KEY)']
  await withTables({ nodes: 2, schema }, async (world, cluster) => {
    const peaks = [0, 0]
    for (const index of peaks.keys()) {
      const { store } = cluster.node(index).context.coordinator.shared
      const scanRange = store.scanRange.bind(store)
      let running = 0
      jest.spyOn(store, 'scanRange').mockImplementation(async (range, visit) => {
        if (range.isSnapshot !== true) return scanRange(range, visit)
        peaks[index] = Math.max(peaks[index]!, ++running)
        await cluster.simulation.sleep(20)
        running -= 1
        return scanRange(range, visit)
      })
    }
    const session = world.newSession([0])
    await cluster.run(Promise.all(upTo(8).map(() => session.run('SELECT k FROM t'))))
    expect(peaks).toEqual([2, 2])
  })
})
