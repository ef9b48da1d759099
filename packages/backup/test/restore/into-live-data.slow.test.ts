import { CassioError } from '@cassiopeia/protocol'
import { failure } from '../../../kv/test/node/support'
import type { SavedPoint } from '../../src'
import { inSmallPages, Site } from './world'

const HOUR_MS = 3_600_000
const YEAR_MS = 365 * 24 * HOUR_MS
const KEYS = Array.from({ length: 20 }, (_, i) => `key/${i}`)

/** A point that fails after half of its keys. */
function halfOf(point: SavedPoint): SavedPoint {
  async function* cells(options?: Parameters<SavedPoint['cells']>[0]) {
    let count = 0
    for await (const page of inSmallPages(point).cells(options)) {
      if (++count > KEYS.length / 2) throw new CassioError('CASSIO_CORRUPT', 'a pack is damaged')
      yield page
    }
  }
  return { ...point, cells }
}

describe('restore: what the cluster has', () => {
  test('--missing just after a DELETE of several rows: they return, newer ones stay', async () => {
    await using site = await Site.start('deleted rows', {})
    const { sql } = site.client
    await site.run(async () => {
      await sql.applySchema('CREATE TABLE t (id INTEGER PRIMARY KEY, mail TEXT UNIQUE)')
      await sql.write("INSERT INTO t VALUES (1, 'a'), (2, 'b'), (3, 'c'), (4, 'd')")
    })
    await site.backUp()
    await site.run(async () => {
      await sql.write('DELETE FROM t')
      await sql.write("INSERT INTO t VALUES (3, 'changed'), (5, 'd')")
    })
    await site.restore({ prefix: Buffer.from('sql/'), onlyMissing: true })
    await site.cluster.advance(2_000)
    await site.run(async () => {
      const rows = await sql.query('SELECT id, mail FROM t ORDER BY id')
      expect(rows.map(({ id, mail }) => `${id} ${mail}`).join()).toBe('1 a,2 b,3 changed,5 d')
      await expect(sql.write("INSERT INTO t VALUES (6, 'a')")).rejects.toThrow(/UNIQUE/)
    })
  })

  test('continued after hours: overwrites nothing of clients without a question', async () => {
    await using old = await Site.start('old', {})
    await old.run(old.client.setMany(KEYS.map((key) => [key, 'saved'])))
    await old.backUp()
    await using site = await Site.start('in use', {}, old)
    const { client } = site
    await failure(site.restore({ alter: halfOf }))
    site.cluster.skewClock(0, 3 * HOUR_MS)
    await site.cluster.advance(1_000)
    await site.run(client.setMany(KEYS.map((key) => [key, 'theirs'])))
    expect(await site.restore({ confirm: async () => false })).toMatchObject({
      outcome: 'declined',
      changes: { keys: { changed: KEYS.length } },
    })
    expect(await site.run(client.getMany(KEYS))).toEqual(KEYS.map(() => 'theirs'))

    // Without their writes, it continues without a question.
    await site.run(client.delMany(KEYS.slice(1)))
    await site.run(client.set(KEYS[0]!, 'saved'))
    await site.restore({ confirm: () => Promise.reject(new Error('no terminal')) })
    expect(await site.contents()).toEqual(await old.contents())
  })

  test('the clock of the command is ahead: keys that have not expired stay', async () => {
    await using site = await Site.start('own clock', {})
    await site.run(site.client.set('session', 1, { ttlMs: HOUR_MS }))
    await site.backUp()
    const { clock, timers, random } = site.cluster.clientPorts()
    const ahead = { monotonicMs: () => clock.monotonicMs(), wallMs: () => clock.wallMs() + YEAR_MS }
    await site.restore({ ports: { timers, random, clock: ahead } })
    expect(await site.run(site.client.get('session'))).toBe(1)
  })

  test('a point that is a year ahead: refused at once, or restored without fences', async () => {
    await using old = await Site.start('ahead', {})
    await old.run(old.client.set('guarded', 1, { fence: 7n }))
    await old.backUp()
    await using site = await Site.start('right', {}, old)
    const { client } = site
    const alter = (point: SavedPoint) => ({ ...point, takenAtMs: point.takenAtMs + YEAR_MS })
    expect((await failure(site.restore({ alter }))).advice).toMatch(/--skip-fences/)
    expect(await site.contents()).toEqual({})
    expect(await site.run(client.status())).not.toHaveProperty('restore')
    await site.restore({ alter, skipsFences: true })
    expect(await site.contents()).toEqual(await old.contents())
    const { stamp } = await site.run(client.set('guarded', 2, { fence: 1n }))
    const nowMs = site.cluster.clientPorts().clock.wallMs()
    expect(Number.parseInt(stamp, 10) - nowMs).toBeLessThan(10_000)
  })
})

test('restore: an open view and a mirror: follow it back over a table that was replaced', async () => {
  await using site = await Site.start('open view', {})
  const { client } = site
  const { sql } = client
  const users = 'CREATE TABLE users (id INTEGER PRIMARY KEY, mail TEXT UNIQUE);'
  const codes = (type: string) => `CREATE TABLE codes (id INTEGER PRIMARY KEY, code ${type})`
  const mirror = client.mirror('key/')
  const read = async () => [
    await sql.query('SELECT * FROM users ORDER BY id'),
    await sql.query('SELECT * FROM codes ORDER BY id'),
  ]
  const saved = await site.run(async () => {
    await client.set('key/1', 'saved')
    await sql.applySchema(users + codes('TEXT'))
    await sql.write("INSERT INTO users VALUES (1, 'a'), (2, 'b')")
    await sql.write("INSERT INTO codes VALUES (1, '007'), (2, '1.0'), (3, '08')")
    return read()
  })
  await site.backUp()
  await site.run(async () => {
    await client.setMany(KEYS.map((key) => [key, 'later']))
    await sql.applySchema(users, { drop: true })
    await sql.applySchema(users + codes('INTEGER'))
    await sql.write("REPLACE INTO users VALUES (1, 'b'), (3, 'a')")
  })
  await site.restore()
  await site.cluster.advance(2_000)
  expect(await site.run(read)).toEqual(saved)
  expect([mirror.size, mirror.get('key/1')]).toEqual([1, 'saved'])
})
