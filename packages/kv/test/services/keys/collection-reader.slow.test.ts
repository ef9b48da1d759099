import { isDeepStrictEqual } from 'node:util'
import { type CassioClient, StoredValue } from '@cassiopeia/client'
import { omittedValue } from '@cassiopeia/protocol'
import type { SimulatedCluster } from '@cassiopeia/server'
import { deepTest } from '../../../../../test/tiers'
import { RespClient } from '../../../../redis/test/resp-client'
import { ask, linesOf } from '../../../../server/test/protocols/http/http-client'
import { KeyService } from '../../../src/services/keys/key-service'
import { collect, connectClient, failure, withCluster } from '../../node/support'

const TOO_LARGE = 'CASSIO_VALUE_TOO_LARGE'
/** Above `smallCollectionBytesMax`. */
const MEDIUM = hashOf(40, 300)
/** Above the limit of a value. */
const HUGE = hashOf(9, 500_000)
const HUGE_SIZE = { type: 'hash', count: 9 }

function hashOf(fields: number, bytes: number): Record<string, string> {
  const names = Array.from({ length: fields }, (_, i) => `field ${i}`)
  return Object.fromEntries(names.map((name) => [name, name.padEnd(bytes, '.')]))
}

interface World {
  readonly cluster: SimulatedCluster
  readonly client: CassioClient
  redis(...args: string[]): Promise<unknown>
  all<Item>(source: AsyncIterable<Item>): Promise<Item[]>
  fill(key: string, hash: Record<string, string>): Promise<void>
}

async function withWorld(
  nodes: number,
  body: (world: World) => Promise<void>,
  node: { shortcutsOff?: string[] } = {},
): Promise<void> {
  await withCluster({ nodes, seed: 'collection reader', node }, async (cluster) => {
    const client = await connectClient(cluster)
    const connection = await RespClient.dial(cluster)
    const redis = (...args: string[]) => cluster.run(connection.ask(...args))
    const fill = async (key: string, hash: Record<string, string>) => {
      const pairs = Object.entries(hash)
      const commands = hash === HUGE ? pairs : [pairs.flat()]
      for (const each of commands) expect(await redis('HSET', key, ...each)).toBeGreaterThan(0)
    }
    await body({ cluster, client, redis, fill, all: (source) => cluster.run(collect(source)) })
  })
}

describe('large collections as values', () => {
  test('collections: up to the limit of a value: each way to read gives the value', async () => {
    await withWorld(
      3,
      async ({ cluster, client, redis, fill, all }) => {
        const run = <Result>(work: Promise<Result>) => cluster.run(work)
        await fill('h', MEDIUM)
        const watch = client.watch({ key: 'h' })
        await run(watch.started)
        await redis('HSET', 'h', 'gone', '')
        await run(watch.next())
        await redis('HDEL', 'h', 'gone')
        const entry = (await run(client.getEntry('h')))!
        expect(entry.value).toEqual(MEDIUM)
        expect((await run(watch.next())).value).toMatchObject(entry)
        // Only the large form has several pages.
        const [first] = await all(client.itemPages('h', { pageSize: 30 }))
        expect(first!.cursor).toBeDefined()
        const { votes } = await run(client.explain('h'))
        expect(votes[0]!.valueBytes).toBe(first!.collection!.bytes)
        for (const consistency of ['ONE', 'ALL', 'SERIAL'] as const) {
          expect(await run(client.getEntry('h', { consistency }))).toEqual(entry)
        }
        expect(await all(client.scan())).toEqual([{ key: 'h', ...entry }])
        expect(await all(client.keys())).toEqual(['h'])
        expect(await run(client.transaction((keys) => keys.get('h')))).toEqual(MEDIUM)
        expect(await run(client.update('h', () => undefined))).toEqual(MEDIUM)
        for (const node of [0, 1, 2]) {
          const other = await connectClient(cluster, { name: `client ${node}` })
          expect((await run(other.set('h', 1, { ifAbsent: true }))).current).toEqual(entry)
          expect(JSON.parse((await ask(cluster, 'GET', '/v1/keys/h', { node })).body)).toEqual(
            MEDIUM,
          )
        }
        expect((await failure(run(client.increment('h')))).code).toBe('CASSIO_INVALID')
        for (const path of ['/v1/batch?json=plain', '/v1/batch?json=plain&atomic']) {
          const answer = await ask(cluster, 'POST', path, { body: '{"do":"get","key":"h"}' })
          expect(linesOf(answer)).toEqual([{ found: true, ...entry }])
        }

        const mirror = client.mirror('h')
        await run(mirror.ready)
        expect(await run(client.touch('h', { ttlMs: 60_000 }))).toBe(true)
        await redis('HSET', 'h', 'new', 'value')
        await cluster.advance(1_000)
        expect(mirror.get('h')).toEqual({ ...MEDIUM, new: 'value' })
        expect(await run(client.ttl('h'))).toBeGreaterThan(50_000)

        const stored = await run(client.get<StoredValue>('h', { valueEncoding: 'stored' }))
        await run(client.set('copy', stored))
        expect(await redis('HLEN', 'copy')).toBe(41)
        const { stamp } = (await run(client.getEntry('h')))!
        expect((await run(client.del('h', { ifStamp: stamp }))).applied).toBe(true)
      },
      { shortcutsOff: ['collections.kept-values'] },
    )
  })

  test('collections: read again: the elements are read only after a change', async () => {
    await withWorld(1, async ({ cluster, client, redis, fill }) => {
      await fill('h', MEDIUM)
      const reading = jest.spyOn(KeyService.prototype, 'readInPlace')
      for (const value of ['a', 'b']) {
        await redis('HSET', 'h', 'new', value)
        for (const consistency of ['QUORUM', 'SERIAL', 'ONE'] as const) {
          const hash = await cluster.run(client.get('h', { consistency }))
          expect(hash).toEqual({ ...MEDIUM, new: value })
        }
      }
      expect(reading).toHaveBeenCalledTimes(2)
      reading.mockRestore()
      await redis('PEXPIRE', 'h', '5000')
      expect(await cluster.run(client.ttl('h'))).toBeLessThanOrEqual(5_000)
    })
  })

  test('collections: each type: has the same bytes in both forms, and pages', async () => {
    const names = Array.from({ length: 12 }, (_, i) => `${(i * 7) % 12}`)
    const read = async (smallCollectionBytesMax: number) => {
      const found: unknown[] = []
      const options = { nodes: 1, seed: 'both forms', node: { smallCollectionBytesMax } }
      await withCluster(options, async (cluster) => {
        const client = await connectClient(cluster)
        const redis = await RespClient.dial(cluster)
        const commands = names.flatMap((name, i) => [
          ['HSET', 'hash', name, i],
          ['LPUSH', 'list', name],
          ['SADD', 'set', name],
          ['ZADD', 'sorted', i % 3, name],
          ['XADD', 'stream', `1-${i}`, name, i],
        ])
        commands.push(['XGROUP', 'CREATE', 'stream', 'group', '0'])
        await cluster.run(Promise.all(commands.map((command) => redis.ask(...command))))
        for (const key of ['hash', 'list', 'set', 'sorted', 'stream']) {
          const stored = await cluster.run(client.get(key, { valueEncoding: 'stored' }))
          const pages = await cluster.run(collect(client.itemPages(key, { pageSize: 5 })))
          expect([key, pages.length > 1]).toEqual([key, smallCollectionBytesMax === 0])
          const items = pages.flatMap((page) => page.items.map((item) => JSON.stringify(item)))
          found.push(stored, key === 'hash' || key === 'set' ? items.sort() : items)
        }
      })
      return found
    }
    expect(await read(0)).toEqual(await read(8_192))
  })

  test('collections: above the limit: reads name type and count, and the rest goes on', async () => {
    await withWorld(1, async ({ cluster, client, redis, fill, all }) => {
      const run = <Result>(work: Promise<Result>) => cluster.run(work)
      await fill('h', HUGE)
      await redis('EXPIRE', 'h', '1000')
      await run(client.set('i', 1))
      const reads = [
        () => client.get('h'),
        () => client.get('h', { valueEncoding: 'stored' }),
        () => client.get('h', { consistency: 'SERIAL' }),
        () => client.update('h', () => 1),
        () => client.transaction((keys) => keys.get('h')),
      ]
      const message = 'a hash of 9 fields is too large for one value; use client.items(key)'
      for (const read of reads) {
        expect(await failure(run(read()))).toMatchObject({ code: TOO_LARGE, message })
      }
      expect(await run(client.has('h'))).toBe(true)
      expect(await run(client.ttl('h'))).toBeGreaterThan(900_000)
      expect((await run(client.set('h', 1, { ifAbsent: true }))).applied).toBe(false)
      const omitted = { key: 'h', value: undefined, collection: HUGE_SIZE }
      expect(await all(client.scan({ order: 'key' }))).toMatchObject([omitted, { value: 1 }])
      expect(Object.fromEntries(await all(client.items<string[]>('h')))).toEqual(HUGE)

      expect((await ask(cluster, 'GET', '/v1/keys/h')).status).toBe(413)
      const [line] = linesOf(await ask(cluster, 'GET', '/v1/keys?prefix=h'))
      expect(line).toMatchObject({ collection: HUGE_SIZE })
      expect(line).not.toHaveProperty('value')

      const [watch, mirror] = [client.watch({ key: 'h' }), client.mirror('')]
      await run(Promise.all([watch.started, mirror.ready]))
      const reading = jest.spyOn(KeyService.prototype, 'readInPlace')
      await redis('HSET', 'h', 'new', 'value')
      const changed = { collection: { type: 'hash', count: 10 }, error: { code: TOO_LARGE } }
      expect((await run(watch.next())).value).toMatchObject(changed)
      await cluster.advance(1_000)
      expect(mirror.getEntry('h')).toMatchObject(changed)
      expect(reading).not.toHaveBeenCalled()
      reading.mockRestore()

      const copy = new StoredValue('dataType', omittedValue({ type: 1, count: 9, bytes: 9 }))
      for (const options of [{}, { ifAbsent: true }]) {
        expect((await failure(run(client.set('j', copy, options)))).code).toBe('CASSIO_INVALID')
      }
    })
  })

  test('collections: values fill more than a page of a scan: each key comes once', async () => {
    await withWorld(1, async ({ cluster, client, fill, all }) => {
      const hash = hashOf(2, 200_000)
      const keys = ['a', 'b', 'c', 'd', 'e']
      for (const key of keys) await fill(key, hash)
      await cluster.run(client.set('bb', 1))
      for (const order of ['key', 'partition'] as const) {
        const entries = await all(client.scan({ order }))
        expect(entries.map(({ key }) => key).sort()).toEqual([...keys, 'bb'].sort())
        expect(
          entries.filter(({ value }) => isDeepStrictEqual({ ...(value as object) }, hash)),
        ).toHaveLength(5)
      }
    })
  })

  test('collections: changes during the pages: are reported, and a cursor goes on', async () => {
    await withWorld(3, async ({ cluster, client, redis, fill, all }) => {
      await fill('h', MEDIUM)
      const pagesFrom = (from?: string) =>
        all(client.itemPages<string[]>('h', { pageSize: 15, from }))
      const pages = await pagesFrom()
      expect(pages.map(({ items, isChanged }) => [items.length, isChanged])).toEqual([
        [15, false],
        [15, false],
        [10, false],
      ])
      const { items, cursor } = pages[0]!
      await redis('HDEL', 'h', items[0]![0]!)
      const rest = await pagesFrom(cursor)
      expect(rest.map(({ isChanged }) => isChanged)).toEqual([true, true])
      const pairs = [...items, ...rest.flatMap((page) => page.items)]
      expect(Object.fromEntries(pairs)).toEqual(MEDIUM)
      const { body } = await ask(cluster, 'GET', `/v1/items/h?limit=15&from=${cursor}`)
      expect(JSON.parse(body)).toMatchObject({ items: rest[0]!.items, changed: true })

      await redis('DEL', 'h')
      expect(await pagesFrom(cursor)).toEqual([{ items: [], isChanged: true }])
      await fill('h', MEDIUM)
      expect(await pagesFrom(cursor)).toEqual([{ items: [], isChanged: true }])
    })
  })

  test('collections: a busy key: each value that is read belongs to its stamp', async () => {
    await withWorld(3, async ({ cluster, client, fill }) => {
      await fill('h', MEDIUM)
      const watch = client.watch<Record<string, string>>({ key: 'h' })
      await cluster.run(watch.started)
      const writer = await RespClient.dial(cluster, 1, 'writer')
      const write = async () => {
        for (let i = 1; i <= 10; i += 1) await writer.ask('HSET', 'h', 'a', i, 'z', i)
      }
      const byStamp = new Map<string, string | undefined>()
      const note = ({ stamp, value }: { stamp: string; value: Record<string, string> }) => {
        expect(value.a).toBe(value.z)
        if (byStamp.has(stamp)) expect(value.a).toBe(byStamp.get(stamp))
        byStamp.set(stamp, value.a)
        return value.a === '10'
      }
      const read = async (consistency: 'QUORUM' | 'SERIAL') => {
        while (!note((await client.getEntry('h', { consistency })) as never));
      }
      const follow = async () => {
        for await (const event of watch) {
          if (event.type !== 'set') throw new Error(`unexpected ${event.type}`)
          expect(event.error).toBeUndefined()
          if (event.value !== undefined && note({ ...event, value: event.value })) return
        }
      }
      await cluster.run(Promise.all([write(), read('QUORUM'), read('SERIAL'), follow()]))
      expect(byStamp.size).toBeGreaterThan(3)
    })
  })

  test('collections: watched, up to 64 KiB: each event has its value', async () => {
    await withWorld(3, async ({ cluster, client, redis, fill, all }) => {
      const watch = client.watch<Record<string, string>>({ key: 'h' })
      await cluster.run(watch.started)
      const hash = hashOf(200, 300)
      await fill('h', hash)
      for (let i = 1; i <= 10; i += 1) await redis('HSET', 'h', 'a', String(i))
      for (let i = 0; i <= 10; i += 1) {
        const value = i === 0 ? hash : { ...hash, a: String(i) }
        expect((await cluster.run(watch.next())).value).toMatchObject({ value })
      }
      await redis('HSET', 'h', 'more', 'x'.repeat(5_000))
      expect(await all(client.itemPages('h', { pageSize: 150 }))).toHaveLength(2)
    })
  })

  deepTest('collections: mirrors and readers of a busy key: take turns, and rest', async () => {
    await withWorld(3, async ({ cluster, fill }) => {
      const hash = hashOf(20, 10_000)
      await fill('h', hash)
      const client = await connectClient(cluster, { name: 'reader' })
      const mirror = client.mirror<Record<string, string>>('h')
      await cluster.run(mirror.ready)
      const busyMs = new Map<KeyService, number>()
      const nowMs = () => cluster.node(0).coordinator.shared.ports.time.refresh()
      const { readInPlace } = KeyService.prototype
      const reading = jest.spyOn(KeyService.prototype, 'readInPlace')
      reading.mockImplementation(function (this: KeyService, ...args) {
        const fromMs = nowMs()
        const count = () => busyMs.set(this, (busyMs.get(this) ?? 0) + nowMs() - fromMs)
        return readInPlace.apply(this, args).finally(count)
      })
      const writer = await RespClient.dial(cluster, 1, 'writer')
      let written = 0
      const write = async () => {
        for (; written < 60; written += 1) await writer.ask('HSET', 'h', 'a', written + 1)
      }
      const read = async () => {
        while (written < 60) {
          const before = written
          const found = await client.get<Record<string, string>>('h')
          expect(Number(found!.a ?? 0)).toBeGreaterThanOrEqual(before)
        }
      }
      const fromMs = nowMs()
      await cluster.run(Promise.all([write(), read(), read(), read()]))
      reading.mockRestore()
      expect(Math.max(...busyMs.values()) / (nowMs() - fromMs)).toBeLessThan(0.5)
      await cluster.advance(2_000)
      expect(mirror.get('h')).toEqual({ ...hash, a: '60' })
    })
  })

  test('collections: a lease: ends its key, which has become a large collection', async () => {
    await withWorld(1, async ({ cluster, client, redis, fill }) => {
      await fill('small', { a: '1' })
      const stored = await cluster.run(client.get('small', { valueEncoding: 'stored' }))
      const lease = await cluster.run(client.lease('owner'))
      await cluster.run(lease.set('h', stored))
      await fill('h', MEDIUM)
      expect(await cluster.run(client.get('h'))).toEqual({ ...MEDIUM, a: '1' })
      await cluster.run(lease.release())
      expect(await redis('EXISTS', 'h')).toBe(0)
    })
  })

  test('collections: keyspace notifications: know the type, and read no value', async () => {
    await withWorld(1, async ({ cluster, redis, fill }) => {
      const subscriber = await RespClient.dial(cluster, 0, 'subscriber')
      await redis('SADD', 's', ...Object.values(MEDIUM))
      await fill('h', MEDIUM)
      await redis('CONFIG', 'SET', 'notify-keyspace-events', 'Eh')
      await cluster.run(subscriber.ask('SUBSCRIBE', '__keyevent@0__:set'))
      const reading = jest.spyOn(KeyService.prototype, 'readInPlace')
      await redis('SADD', 's', 'new')
      await redis('HSET', 'h', 'new', 'value')
      expect(String(await cluster.run(subscriber.next()))).toBe('message,__keyevent@0__:set,h')
      expect(reading).not.toHaveBeenCalled()
      reading.mockRestore()
    })
  })
})
