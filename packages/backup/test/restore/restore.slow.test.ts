import { SimS3 } from '@cassiopeia/bucket'
import { StoredValue } from '@cassiopeia/client'
import { storedList } from '@cassiopeia/collections'
import { sleep } from '@cassiopeia/env'
import { chunkKey, decodeFile, fileKey } from '@cassiopeia/files'
import { CassioError } from '@cassiopeia/protocol'
import { chooseSeed } from '../../../../test/seed'
import { byTier, deepTest } from '../../../../test/tiers'
import { connectClient, failure } from '../../../kv/test/node/support'
import { RespClient } from '../../../redis/test/resp-client'
import type { SavedPoint } from '../../src'
import { SavedCollection } from '../../src/contents/saved-collection'
import { cancelRestores } from '../../src/restore/cancel-restores'
import { dataType, inSmallPages, SECRET, Site } from './world'

const SEED = chooseSeed()
const OTHER_SECRET = 'another secret, also of more than twenty characters'
/** Each run lives this much longer than the one before. The seed shifts all those times. */
const STEP_MS = 5
const FAR_MS = 4e12
/** Every collection has a header and elements, and files have chunks of 4 KiB. */
const SMALL = { smallCollectionBytesMax: 0, valueBytesMax: 4_096 }
const NONE = { added: 0, changed: 0, deleted: 0, unchanged: 0 }

const numbered = (prefix: string, count: number) =>
  Array.from({ length: count }, (_, i) => [`${prefix}${i}`, `value ${i}`] as const)

async function redisOf({ cluster }: Site, ...login: string[]) {
  const redis = await RespClient.dial(cluster, 0, `redis ${login}`)
  if (login.length > 0) expect(await cluster.run(redis.ask('AUTH', ...login))).toBe('OK')
  return (line: string) => cluster.run(redis.ask(...line.split(' ')))
}

/** Writes a list of two pages. Until the test ends, restores take it for too large for a value. */
async function writeLongList({ client }: Site, key: string): Promise<void> {
  jest.spyOn(SavedCollection.prototype, 'whole').mockResolvedValue(undefined)
  const staged = client.stage(key)
  for (const page of [0, 1, 2]) {
    const items = Array.from({ length: 700 }, (_, i) => Buffer.from(`${page} ${i}`))
    await staged.append(dataType(storedList(items)))
  }
  await staged.commit({ expiresAtMs: FAR_MS })
}

/** A site with a backup of some keys, a collection, a fence, two files and a user. */
async function smallSite(nodes = 1): Promise<Site> {
  const site = await Site.start(`small ${SEED}`, { nodes, node: { ...SMALL, secret: SECRET } })
  const { client } = site
  await site.run(async () => {
    await client.setMany([...numbered('user/', 30), ...numbered('order/', 10)])
    await client.set('fenced', 1, { fence: 7n })
    await client.files.put('small')
    await client.files.put(Buffer.alloc(20_000, 'chunks '), { name: 'large', references: 2 })
    const grants = [{ kind: 'write', prefix: 'user/' }] as const
    await client.access.addUser('shop', { password: 'pass', grants })
  })
  await (await redisOf(site, SECRET))('RPUSH user/list a b c')
  await site.backUp()
  return site
}

describe(`restore (seed ${SEED})`, () => {
  afterEach(() => jest.restoreAllMocks())

  test('every kind of data, with an increment: the same in a cluster of another size', async () => {
    const node = { secret: SECRET, smallCollectionBytesMax: 40 }
    await using old = await Site.start(SEED, { nodes: 3, node })
    const { client } = old
    const redis = await redisOf(old, SECRET)
    const commands = [
      ...['SET untyped 7', 'HSET small a 1', `HSET hash a ${'x'.repeat(50)} b 2`],
      ...[`SADD set ${'x'.repeat(50)} b`, `ZADD sorted 2 ${'x'.repeat(50)} 1 b`],
      ...[`XADD stream 1-1 a ${'x'.repeat(50)}`, 'XADD stream 2-1 b 2'],
      ...['XGROUP CREATE stream g 0', 'XREADGROUP GROUP g c COUNT 1 STREAMS stream >'],
    ]
    for (const command of commands) expect(await redis(command)).not.toBeInstanceOf(Error)
    await old.run(async () => {
      await client.setMany(numbered('key/', byTier(20, 200)))
      await client.set(Buffer.of(0xfe, 0), Buffer.of(1, 2), { expiresAtMs: FAR_MS })
      await client.set('object', { a: [1, 2n] })
      await writeLongList(old, 'long')
      await client.sql.applySchema('CREATE TABLE t (id INTEGER PRIMARY KEY, mail TEXT UNIQUE)')
      await client.sql.write("INSERT INTO t VALUES (1, 'a'), (2, 'b')")
      await client.files.put('inline', { name: 'a.txt', type: 'text/plain' })
      await client.files.put(Buffer.alloc(700_000, 'two chunks'), { name: 'b', references: 3 })
      const grants = [{ kind: 'read', prefix: 'key/' }] as const
      await client.access.addUser('shop', { password: 'pass', grants, limits: { connections: 9 } })
    })
    await old.backUp()
    await old.cluster.advance(600)
    const { token } = await old.run(client.access.issueToken({ user: 'shop', ttlMs: 1e9 }))
    const lease = await old.run(client.lease('holder'))
    await old.run(async () => {
      await client.del('key/0')
      await client.set('key/1', 'changed')
      await client.increment('counter', 5)
      await client.set('guarded', 'by the second holder', { fence: lease.fence + 2n })
    })
    await redis('LPOP long')
    const expected = await old.contents()
    await old.run(lease.set('leased', 1))
    await old.backUp()

    const other = { secret: OTHER_SECRET, partitionBits: 11, replicationFactor: 2 }
    await using site = await Site.start(`${SEED} new`, { nodes: 2, node: other }, old)
    const confirm = () => Promise.reject(new Error('an empty cluster needs no question'))
    const { changes } = await site.restore({ confirm })
    expect(await site.contents()).toEqual(expected)
    expect(changes).toMatchObject({
      files: { added: 2 },
      users: { added: 1 },
      leftOut: { leased: 1 },
    })
    const restored = await redisOf(site, OTHER_SECRET)
    const reads = [
      'HGETALL hash',
      'ZRANGE sorted 0 -1 WITHSCORES',
      'XPENDING stream g',
      'LLEN long',
    ]
    for (const read of [...reads, 'LINDEX long 777', 'INCR untyped', 'INCR counter']) {
      expect(await restored(read)).toEqual(await redis(read))
    }
    await site.run(async () => {
      const { client } = site
      const rows = await client.sql.query('SELECT mail FROM t ORDER BY id')
      expect(rows).toEqual([{ mail: 'a' }, { mail: 'b' }])
      await expect(client.sql.write("INSERT INTO t VALUES (3, 'a')")).rejects.toThrow(/UNIQUE/)
      const late = await failure(client.set('guarded', 'late', { fence: lease.fence }))
      expect(late.code).toBe('CASSIO_FENCED')
      await client.set('guarded', 'new', { fence: (await client.lease('holder')).fence })
      expect(await client.status()).not.toHaveProperty('backups')
      expect(await client.status()).not.toHaveProperty('restore')
    })
    const usersOf = async (each: Site) => (await each.run(each.client.access.users())).users
    expect(await usersOf(site)).toEqual(await usersOf(old))
    const tls = { ca: await site.cluster.ca() }
    await expect(connectClient(site.cluster, { name: 'token', token, tls })).rejects.toThrow(
      /token/,
    )

    // The salt survives restarts, a further password, and the next move.
    await site.run(Promise.all([0, 1].map((index) => site.cluster.restart(index))))
    await site.cluster.advance(3_000)
    expect(await (await redisOf(site, 'shop', 'pass'))('GET key/1')).toBe('changed')
    await site.run(site.client.access.setPassword('shop', { password: 'second' }))
    site.bucket.objects.clear()
    await site.backUp()
    await using third = await Site.start(`${SEED} third`, { node: { secret: SECRET } }, site)
    jest.restoreAllMocks()
    await third.restore()
    expect(await (await redisOf(third, 'shop', 'second'))('GET key/1')).toBe('changed')
    const again = await third.restore({ isDryRun: true })
    expect(again.changes.keys).toMatchObject({ added: 0, changed: 0, deleted: 0 })
  })

  deepTest.each(['an empty cluster', 'a cluster with other data'])(
    'killed at every step, into %s: the next run continues, and status knows',
    async (kind) => {
      await using old = await smallSite()
      const expected = await old.contents()
      const node = { ...SMALL, secret: SECRET }
      await using site = await Site.start(`${SEED} ${kind}`, { nodes: 3, node }, old)
      const { cluster, client } = site
      await cluster.advance(10_000)
      if (kind !== 'an empty cluster') {
        await site.run(client.setMany([...numbered('other/', 5), ['user/1', 'changed']]))
        await site.run(client.files.put('surplus', { references: 2 }))
      }
      const before = await site.contents()
      const resumedAt: number[] = []
      const offset = cluster.clientPorts().random.unit()
      let runs = 0
      for (let hasEnded = false; !hasEnded; runs += 1) {
        let onBegun = () => {}
        const begun = new Promise<void>((resolve) => {
          onBegun = resolve
        })
        const { process, result } = site.begin({
          alter: (point) => slowly(site, inSmallPages(point)),
          reportEveryMs: 2,
          onPoint: (_, done) => resumedAt.push(done ?? 0),
          onPass: (pass) => pass === 'write' && onBegun(),
        })
        const end = result.then(() => true)
        const killed = begun.then(() =>
          sleep(cluster.clientPorts().timers, (runs + offset) * STEP_MS),
        )
        hasEnded = (await site.run(Promise.race([end, killed]))) === true
        process.kill()
        await cluster.advance(20)
        const [found, { restore }] = [await site.contents(), await site.run(client.status())]
        // Half the data is never there without a warning, or together with the users.
        if (restore === undefined) expect([before, expected]).toContainEqual(found)
        const { users } = await site.run(client.access.users())
        if (users.length > 0) expect(found).toEqual(expected)
        hasEnded ||= restore === undefined && users.length > 0
      }
      expect(await site.contents()).toEqual(expected)
      expect(runs).toBeGreaterThan(8)
      expect(Math.max(...resumedAt)).toBeGreaterThan(0.1)
    },
  )

  test('a node dies, and then the majority for a while: the restore ends by itself', async () => {
    await using old = await smallSite()
    await using site = await Site.start(SEED, { nodes: 3, node: { secret: SECRET } }, old)
    const { cluster } = site
    const { timers } = cluster.clientPorts()
    async function faults(): Promise<void> {
      await sleep(timers, 5)
      cluster.powerCut(0)
      await sleep(timers, 10)
      cluster.kill(1)
      await sleep(timers, 20_000)
      await Promise.all([cluster.restart(0), cluster.restart(1)])
    }
    await cluster.advance(10_000)
    const alter = (point: SavedPoint) => slowly(site, inSmallPages(point))
    const startMs = cluster.clientPorts().clock.monotonicMs()
    await site.restore({ alter, onPass: () => void faults() })
    expect(cluster.clientPorts().clock.monotonicMs() - startMs).toBeGreaterThan(20_000)
    await cluster.advance(5_000)
    expect(await site.contents()).toEqual(await old.contents())
  })

  test('a wrong delete-prefix, undone by its user: keys that were set since stay', async () => {
    await using site = await smallSite(3)
    const { client } = site
    await site.run(async () => {
      await client.deletePrefix('user/')
      await client.setMany([
        ['user/1', 'new'],
        ['user/new', 'new'],
        ['order/1', 'new'],
      ])
    })
    const login = { user: 'shop', password: 'pass', tls: { ca: await site.cluster.ca() } }
    const options = { prefix: Buffer.from('user/'), onlyMissing: true, login }
    const { changes } = await site.restore(options)
    expect(changes).toMatchObject({ keys: { ...NONE, added: 30, unchanged: 1 }, files: NONE })
    const keys = ['user/1', 'user/new', 'order/1', 'user/2', 'user/list']
    expect(await site.run(client.getMany(keys))).toEqual([
      'new',
      'new',
      'new',
      'value 2',
      ['a', 'b', 'c'],
    ])
    const wider = await failure(site.restore({ ...options, prefix: Buffer.from('u') }))
    expect(wider.code).toBe('CASSIO_FORBIDDEN')
  })

  test('--missing while writers set the same keys: no value of theirs is overwritten', async () => {
    await using site = await Site.start(SEED, { nodes: 3, node: SMALL })
    const { client, cluster } = site
    const keys = numbered('user/', 150)
    await site.run(client.setMany(keys))
    await (await redisOf(site))('RPUSH user/long a b c')
    // The list is written in pages, as one above 4 MiB would be.
    const whole = jest.spyOn(SavedCollection.prototype, 'whole').mockResolvedValue(undefined)
    await site.backUp()
    await site.run(client.deletePrefix('user/'))
    const { timers } = cluster.clientPorts()
    const writes: Promise<unknown>[] = []
    const write = (key: string, ms: number) =>
      writes.push(sleep(timers, ms).then(() => client.set(key, 'theirs')))
    // The long list is set after its absence was seen, and before its pages are committed.
    const stage = Object.getPrototypeOf(client).stage
    const spy = jest.spyOn(Object.getPrototypeOf(client), 'stage')
    spy.mockImplementation(function (this: unknown, key) {
      write('user/long', 0)
      return stage.call(this, key)
    })
    await site.run(client.set('other', 1))
    const { changes } = await site
      .restore({
        onlyMissing: true,
        onPass(kind) {
          if (kind === 'write') for (const [i, [key]] of keys.entries()) write(key, i / 10)
        },
      })
      .finally(() => [spy, whole].map((each) => each.mockRestore()))
    await site.run(Promise.all(writes))
    const values = await site.run(client.getMany([...keys.map(([key]) => key), 'user/long']))
    expect(new Set(values)).toEqual(new Set(['theirs']))
    expect(Math.min(changes.keys.added, changes.keys.unchanged)).toBeGreaterThan(1)
  })

  test('a cluster with data: counts, asks, and writes only what differs', async () => {
    await using site = await smallSite()
    const { client } = site
    const expected = await site.contents()
    const lease = await site.run(client.lease('agent'))
    await site.run(async () => {
      await client.delMany(['user/0', 'user/1'])
      await client.setMany([
        ['user/2', 'other'],
        ['user/3', new StoredValue('untyped', Buffer.from('value 3'))],
      ])
      await client.touch('user/4', { ttlMs: 1e9 })
      await client.set('fenced', 1)
      await client.set('surplus', 1)
      await lease.set('leased', 1)
      await client.files.put('small', { name: 'renamed' })
      await client.files.put('surplus')
      await client.access.setPassword('shop', { password: 'changed' })
      await client.access.addUser('later')
      // The same happens after a loss of replicas.
      for await (const { key, name } of client.files.list()) {
        if (name !== 'large') continue
        const { upload } = decodeFile((await client.get(fileKey(Buffer.from(key, 'hex'))))!)
        await client.del(chunkKey(upload, 2))
      }
    })
    const stamp = async () => (await site.run(client.getEntry('user/9')))!.stamp
    const stampBefore = await stamp()
    const counts = {
      keys: { added: 2, changed: 3, deleted: 1, unchanged: 37 },
      files: { ...NONE, changed: 2, deleted: 1 },
      users: { ...NONE, changed: 1 },
    }
    const confirm = jest.fn(async () => false)
    expect(await site.restore({ isDryRun: true })).toMatchObject({
      outcome: 'planned',
      changes: counts,
    })
    expect(await site.restore({ confirm })).toMatchObject({ outcome: 'declined' })
    expect(confirm).toHaveBeenCalledWith({
      proposals: [],
      changes: expect.objectContaining(counts),
    })
    expect(await site.restore()).toMatchObject({ outcome: 'restored', changes: counts })

    expect(await site.contents()).toEqual({ ...expected, leased: expect.anything() })
    expect(await stamp()).toBe(stampBefore)
    expect((await failure(site.run(client.set('fenced', 2, { fence: 6n })))).code).toBe(
      'CASSIO_FENCED',
    )
    await redisOf(site, 'shop', 'pass')
    expect((await site.run(client.access.users())).users).toHaveLength(2)
  })

  test('a file left in its bucket: is read from there, until its objects are gone', async () => {
    const node = { valueBytesMax: 8_192 }
    const withS3 = ({ cluster }: Site) => {
      const s3 = new SimS3(cluster.simulation)
      Object.assign(cluster.simulation.variables, s3.variables)
      return s3
    }
    await using old = await Site.start(SEED, { node })
    const { objects } = withS3(old)
    // More than 64 chunks, so it has a list of hashes.
    const { key } = await old.run(old.client.files.put(Buffer.alloc(600_000, 'in place')))
    await old.run(old.cluster.restart(0, { files: 's3://acme/files', filesKeep: '1m' }))
    while (old.cluster.node(0).reports.status().files?.progress?.files !== 1) {
      await old.cluster.advance(2_000)
    }
    await old.backUp({ leavesFilesInPlace: true })
    const expected = await old.contents()

    await using site = await Site.start(`${SEED} new`, { node }, old)
    const copy = withS3(site)
    for (const [name, bytes] of objects) copy.objects.set(name, bytes)
    await site.run(site.cluster.restart(0))
    expect((await site.restore()).changes).toMatchObject({ files: { added: 1 }, bytes: 0 })
    expect(await site.contents()).toEqual(expected)

    await old.run(old.client.files.delete(key))
    while (objects.size > 0) await old.cluster.advance(60_000)
    expect((await old.restore()).changes).toMatchObject({ files: NONE, leftOut: { files: 1 } })
  })

  test('what would fail halfway: is refused before the first write', async () => {
    await using old = await Site.start(SEED, { node: { secret: SECRET } })
    await old.run(
      old.client.setMany([
        ['small', 1],
        ['large', Buffer.alloc(5_000)],
      ]),
    )
    await old.run(old.client.access.addUser('shop'))
    await old.backUp()
    await using site = await Site.start(`${SEED} open`, { node: { valueBytesMax: 4_096 } }, old)
    const messageOf = async (options = {}) => (await failure(site.restore(options))).message
    expect(await messageOf()).toMatch(/has 1 user, but this cluster has no secret/)
    expect(await messageOf({ skipsUsers: true })).toMatch(/"?large"? has 5000 bytes.* takes 4096/)
    const alter = (point: SavedPoint) => ({ ...point, featureLevel: 99 })
    expect(await messageOf({ alter })).toMatch(/needs feature level 99/)
    expect(await site.contents()).toEqual({})
    expect(await site.run(site.client.status())).not.toHaveProperty('restore')
    expect((await site.restore({ prefix: Buffer.from('sm') })).changes.keys.added).toBe(1)

    const grants = [{ kind: 'write', prefix: '' }, { kind: 'files' }, { kind: 'users' }] as const
    await old.run(old.client.access.addUser('admin', { password: 'p', grants }))
    const login = { user: 'admin', password: 'p', tls: { ca: await old.cluster.ca() } }
    expect((await failure(old.restore({ login }))).message).toMatch(/only root may restore users/)
  })

  test('once: continues after a failure, and leaves a cluster in use alone', async () => {
    await using old = await smallSite()
    await using site = await Site.start(SEED, { node: { secret: SECRET } }, old)
    const { client, cluster } = site
    await site.run(client.set('early', 1))
    expect((await failure(site.restore({ isOnce: true }))).message).toMatch(/the cluster has data/)
    await site.run(client.del('early'))
    await site.run(client.access.addUser('shop', { password: 'kept' }))
    const broken = { isOnce: true, alter: (point: SavedPoint) => failing(site, point, 30) }
    expect((await failure(site.restore(broken))).code).toBe('CASSIO_CORRUPT')
    expect((await failure(site.backUp())).message).toMatch(/being restored/)

    // The restore begins again in a cluster that was emptied, and stays with its point.
    await site.run(client.deleteAll())
    const expected = await old.contents()
    await old.run(old.client.set('later', 1))
    await old.backUp()
    await site.restore({ isOnce: true })
    expect(await site.contents()).toEqual(expected)
    await redisOf(site, 'shop', 'kept')
    await site.run(client.deleteAll())
    expect(await site.restore({ isOnce: true })).toMatchObject({ outcome: 'done-before' })

    // A run that is cancelled ends at its next report.
    const alter = (point: SavedPoint) => slowly(site, inSmallPages(point), 200)
    const running = failure(site.begin({ alter }).result)
    while (!(await site.run(client.status())).restore) await cluster.advance(2_000)
    expect(await site.run(cancelRestores(client, cluster.clientPorts()))).toBe(1)
    expect((await site.run(running)).message).toMatch(/was cancelled/)
    // The status follows the map that the node has stored, which is a sync behind the voters' map.
    await cluster.advance(100)
    expect((await site.run(client.status())).problems).toEqual([])
  })
})

/** Lets each page of a point take some virtual time. */
function slowly({ cluster }: Site, point: SavedPoint, ms = 0.5): SavedPoint {
  return {
    ...point,
    async *cells(options) {
      for await (const page of point.cells(options)) {
        await sleep(cluster.clientPorts().timers, ms)
        yield page
      }
    },
  }
}

function failing(site: Site, point: SavedPoint, pages: number): SavedPoint {
  return {
    ...point,
    async *cells(options) {
      let count = 0
      for await (const page of slowly(site, inSmallPages(point)).cells(options)) {
        if (++count > pages) throw new CassioError('CASSIO_CORRUPT', 'a pack is damaged')
        yield page
      }
    },
  }
}
