import { WireClient } from '../../../../kv/test/node/wire-client'
import { startCluster } from '../../../src'
import { ask } from './http-client'
import { basic, jsonOf, ROOT, SECRET, type Send, withUsers } from './users-support'

const RYAN = basic('ryan')

const run = (send: Send, key: string, ...commands: unknown[][]) =>
  send(ROOT, `POST /v1/items/${key}`, { commands: commands.map((each) => ({ run: each })) })
const itemsOf = async (send: Send, path: string) =>
  jsonOf(await send(ROOT, `GET /v1/items/${path}`)).items

async function setAll(send: Send, keys: readonly unknown[], query = ''): Promise<void> {
  const lines = keys.map((key) => JSON.stringify({ do: 'set', key, value: 'four' }))
  expect((await send(ROOT, `POST /v1/batch${query}`, lines.join('\n'))).body).not.toContain('error')
}

/** Follows the cursors of a route to its end. */
async function pagesOf(send: Send, path: string, headers = ROOT) {
  const pages = []
  for (let from = ''; from !== undefined; from = pages.at(-1).cursor) {
    const answer = await send(headers, `GET ${path}&from=${from}`)
    expect(answer).toMatchObject({ status: 200 })
    pages.push(jsonOf(answer))
  }
  return pages
}

async function namesOf(send: Send, query: string, headers = ROOT): Promise<unknown[]> {
  const pages = await pagesOf(send, `/v1/browse?${query}`, headers)
  return pages.flatMap(({ entries }) => entries).map(({ key, folder }) => key ?? { folder })
}

describe('http: changes of items', () => {
  test('http: commands on items: each type is changed, and one item is found', async () => {
    await withUsers({}, async (send, cluster) => {
      const bytes = { $bytes: '/w==' }
      const replies = async (key: string, ...commands: unknown[][]) =>
        jsonOf(await run(send, key, ...commands)).replies
      expect(await replies('h', ['hset', 'a', 1, bytes, bytes], ['HGET', bytes])).toEqual([
        2,
        bytes,
      ])
      expect(await replies('l', ['RPUSH', 'a', 'b'], ['LSET', 1, 'c'])).toEqual([2, 'OK'])
      expect(await replies('s', ['SADD', 'a', 'b'], ['SREM', 'a'])).toEqual([2, 1])
      expect(
        await replies('z', ['ZADD', 0.1, 'a', 'inf', 'b'], ['ZSCORE', 'a'], ['ZSCORE', 'b']),
      ).toEqual([2, 0.1, { $number: 'Infinity' }])
      expect(await replies('x', ['XADD', '1-1', 'n', 1], ['XADD', '1-2', 'n', 2])).toHaveLength(2)
      const paths = ['h?item=%FF', 'h?item=b', 'l?item=-1', 's?item=b', 's?item=a', 'z?item=a']
      const found = []
      for (const path of paths) found.push(await itemsOf(send, path))
      expect(found).toEqual([[[bytes, bytes]], [], ['c'], ['b'], [], [['a', 0.1]]])

      const wire = await WireClient.dial(cluster.simulation, cluster.contactPoints[0]!)
      const group = 'XGROUP CREATE x g 0\r\nXREADGROUP GROUP g w COUNT 1 STREAMS x >'
      wire.write(Buffer.from(`AUTH "${SECRET}"\r\n${group}\r\nQUIT\r\n`))
      await wire.untilClosed(30_000)
      expect(jsonOf(await send(ROOT, 'GET /v1/groups/x')).groups).toMatchObject([
        { name: 'g', consumers: 1, pending: 1, 'last-delivered-id': '1-1', lag: 1 },
      ])
      expect((await send(ROOT, 'GET /v1/groups/h')).status).toBe(400)
    })
  })

  test('http: a command fails, or has an unexpected reply: earlier ones are undone', async () => {
    await withUsers({}, async (send) => {
      await run(send, 'h', ['HSET', 'a', 'old'])
      const first = { run: ['HSET', 'b', 'new'] }
      const statuses = []
      for (const second of [
        { run: ['HGET', 'a'], expect: 'other' },
        { run: ['HGET', 'a'], expect: null },
        { run: ['SADD', 'a'] },
        { run: ['HSET', 'a'] },
        { run: ['HSET', 'a', 'b', 'c'] },
        { run: ['FLUSHALL'] },
        { run: ['HGET', null] },
        { run: ['HGET', '\ud800'] },
        { run: ['HGET', 'a'], expected: 'old' },
        'HGET a',
      ]) {
        statuses.push((await send(ROOT, 'POST /v1/items/h', { commands: [first, second] })).status)
      }
      expect(statuses).toEqual([409, 409, ...Array(8).fill(400)])
      expect(await itemsOf(send, 'h')).toEqual([['a', 'old']])
    })
  })

  test('http: commands on items: keep to grants, the keyspace and its quota', async () => {
    await withUsers({ ryan: ['write-only in/', 'read out/'] }, async (send, cluster) => {
      const status = async (key: string, command: object) =>
        (await send(RYAN, `POST /v1/items/${key}`, { commands: [command] })).status
      expect([
        await status('in/h', { run: ['HSET', 'a', 1] }),
        await status('in/h', { run: ['HGET', 'a'] }),
        await status('in/h', { run: ['HSETNX', 'a', 1], expect: 0 }),
        await status('in/z', { run: ['ZADD', 'INCR', 0, 'a'] }),
        await status('out/h', { run: ['HSET', 'a', 1] }),
      ]).toEqual([200, 403, 403, 403, 403])

      await send(ROOT, 'POST /v1/keyspaces', { name: 'shop', quotaBytes: 2_048 })
      expect(await status('in/h?keyspace=shop', { run: ['HSET', 'a', 1] })).toBe(403)
      await run(send, 'in/h?keyspace=shop', ['HSET', 'b', 'x'.repeat(100_000)])
      expect(await itemsOf(send, 'in/h')).toEqual([['a', '1']])
      await cluster.simulation.advance(60_000)
      expect((await run(send, 'in/h?keyspace=shop', ['HSET', 'c', 'x'])).status).toBe(507)
      expect((await run(send, 'in/h?keyspace=shop', ['HDEL', 'b'])).status).toBe(200)
    })
  })
})

describe('http: browsing', () => {
  const many = (prefix: string) => Array.from({ length: 40 }, (_, i) => `${prefix}${i}`)

  test.each(['default', 'shop'])(
    'http: browsing the keyspace %s: each folder and key comes once, in pages of any size',
    async (name) => {
      await withUsers({}, async (send) => {
        await send(ROOT, 'POST /v1/keyspaces', { name: 'shop' })
        await setAll(send, ['foreign'], name === 'shop' ? '' : '?keyspace=shop')
        const own = ['a', 'a/', ...many('a/'), 'a0', 'b:c:d', 'z']
        const query = `keyspace=${name}&except=sql/`
        await setAll(send, [...own, ...many('sql/')], `?keyspace=${name}`)
        await run(send, `a/list?keyspace=${name}`, ['RPUSH', 'x'.repeat(200_000), 'y'])
        const [a, b] = [{ folder: 'a/' }, { folder: 'b:' }]
        for (const sizes of ['read=3', 'limit=1', 'read=1000']) {
          const folders = `${query}&${sizes}&separators=/:`
          expect(await namesOf(send, folders)).toEqual(['a', a, 'a0', b, 'z'])
          expect(await namesOf(send, `${folders}&type=list`)).toEqual([a])
          expect(await namesOf(send, `${folders}&prefix=b:`)).toEqual([{ folder: 'b:c:' }])
        }
        const stored = await namesOf(send, `${query}&order=partition&read=20&limit=7`)
        expect(stored.sort()).toEqual([...own, 'a/list'].sort())
        // The keys of a folder and of an excepted prefix are skipped, not read.
        const pages = await pagesOf(send, `/v1/browse?${query}&read=3&separators=/:`)
        expect(pages.reduce((sum, { read }) => sum + read, 0)).toBeLessThan(15)

        const sums = await pagesOf(send, `/v1/usage?${query}&read=10&separators=/:`)
        const inA = sums.flatMap(({ folders }) => folders).filter(({ folder }) => folder === 'a/')
        expect(sums.reduce((sum, { keys }) => sum + keys, 0)).toBe(own.length + 1)
        expect(inA.reduce((sum, { keys }) => sum + keys, 0)).toBe(42)
        expect(Math.round(inA.reduce((sum, { bytes }) => sum + bytes, 0) / 10_000)).toBe(20)
        expect(sums.flatMap(({ largest }) => largest)).toContainEqual({ key: 'a0', bytes: 6 })
        const progress = sums.map((each) => each.progress)
        expect([progress, progress.at(-1)]).toEqual([[...progress].sort((x, y) => x - y), 1])
      })
    },
  )

  test('http: browsing: shows and counts only readable keys, and refuses a wrong cursor', async () => {
    await withUsers({ ryan: ['read a/', 'read c/', 'write-only b/'] }, async (send) => {
      await setAll(send, ['a/1', 'b/1', 'c/1', 'd/1'])
      expect(await namesOf(send, 'separators=/&read=1', RYAN)).toEqual([
        { folder: 'a/' },
        { folder: 'c/' },
      ])
      const sums = await pagesOf(send, '/v1/usage?read=100', RYAN)
      expect(sums.reduce((sum, { keys }) => sum + keys, 0)).toBe(2)
      for (const path of ['browse?from=x', 'browse?from=5k', 'usage?from=0pYQ']) {
        expect((await send(RYAN, `GET /v1/${path}`)).status).toBe(400)
      }
    })
  })

  test('http: slow requests: a key is shown only to users that may read it', async () => {
    const options = { nodes: 3, node: { secret: SECRET, slowRequestMs: 1 } }
    const check = async (send: Send) => {
      for (const key of ['a/1', 'b/1']) await run(send, key, ['SADD', 'x'])
      const keysFor = async (headers: typeof ROOT) => {
        const { requests } = jsonOf(await send(headers, 'GET /v1/slow-requests'))
        return requests.slice(0, 2).map(({ key }: { key?: string }) => key)
      }
      expect(await keysFor(ROOT)).toEqual(['b/1', 'a/1'])
      expect(await keysFor(RYAN)).toEqual([undefined, 'a/1'])
    }
    await withUsers({ ryan: ['metrics', 'read a/'] }, check, options)
  })

  test.each([
    ['small', {}],
    ['large', { 'collections.small-bytes': 0 }],
  ])(
    'http: a %s stream in reverse: has each entry once, the newest first',
    async (form, tuning) => {
      const check = async (send: Send) => {
        const ids = ['0-1', '1-0', '1-1', '2-0', '3-0', '3-1', '4-0']
        await run(send, 'x', ...ids.map((id) => ['XADD', id, 'n', id]), ['XDEL', '2-0', '4-0'])
        for (const limit of [1, 2, 5, 9]) {
          const pages = await pagesOf(send, `/v1/items/x?reverse=true&limit=${limit}`)
          const found = pages.flatMap(({ items }) => items).map(({ id }) => id)
          expect(found).toEqual(['3-1', '3-0', '1-1', '1-0', '0-1'])
          expect(pages).toHaveLength(form === 'small' ? 1 : Math.ceil(5 / limit))
        }
        await run(send, 'l', ['RPUSH', 'a'])
        expect((await send(ROOT, 'GET /v1/items/l?reverse=true')).status).toBe(400)
      }
      await withUsers({}, check, { tuning })
    },
  )

  test.each([
    ['from outside the home of a keyspace', { east: 1, west: 1 }, 'shop'],
    ['without datacenters', undefined, 'default'],
  ])("http: the console's routes: work %s", async (_, datacenters, keyspace) => {
    const node = { partitionBits: 10, slowRequestMs: 1, home: datacenters && 'east' }
    const size = datacenters === undefined ? { nodes: 2 } : { datacenters }
    const cluster = await startCluster({ ...size, node, simulated: true, seed: 'routes' })
    // Every write must take long enough for the slow log.
    cluster.machine(0).disk.faults.slowFactor = 20
    try {
      const send = async (line: string, body?: object, node = 1) => {
        const [method, path] = line.split(' ') as [string, string]
        const answer = await ask(cluster, method, path, { body: JSON.stringify(body) ?? '', node })
        return jsonOf(answer)
      }
      if (keyspace === 'shop') await send('POST /v1/keyspaces', { name: 'shop', home: ['east'] })
      const query = `keyspace=${keyspace}`
      const commands = [{ run: ['XADD', '1-1', 'n', 1] }, { run: ['XADD', '1-2', 'n', 2] }]
      const replies = ['1-1', '1-2']
      expect(await send(`POST /v1/items/a/x?${query}`, { commands })).toEqual({ replies })
      const hset = { commands: [{ run: ['HSETNX', 'f', 'v'], expect: 1 }] }
      expect(await send(`POST /v1/items/h?${query}`, hset, 0)).toEqual({ replies: [1] })
      expect(await send(`POST /v1/items/h?${query}`, hset)).toMatchObject({ status: 409 })
      const answers = []
      for (const path of ['items/h?item=f', 'items/a/x?reverse=true', 'groups/a/x?timeout=5s']) {
        answers.push(await send(`GET /v1/${path}&${query}`))
      }
      for (const path of ['browse?separators=/', 'usage?read=10', 'leases?prefix=a']) {
        answers.push(await send(`GET /v1/${path}&${query}`))
      }
      expect(answers).toMatchObject([
        { items: [['f', 'v']] },
        { items: [{ id: '1-2' }, { id: '1-1' }] },
        { groups: [] },
        { entries: [{ folder: 'a/' }, { key: 'h', type: 'hash' }] },
        { keys: 2 },
        { leases: [] },
      ])
      const [first, second] = cluster.contactPoints
      const slow = await send('GET /v1/slow-requests')
      expect(slow.missing).toEqual([])
      expect(slow.requests).toContainEqual(expect.objectContaining({ node: first, key: 'h' }))
      expect(slow.requests).toContainEqual(expect.objectContaining({ node: second, key: 'a/x' }))
      cluster.kill(0)
      expect((await send('GET /v1/slow-requests')).missing).toEqual([first])
    } finally {
      await cluster.close()
    }
  })
})
