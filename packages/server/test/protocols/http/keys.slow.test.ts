import { nodeVectors } from '@cassiopeia/placement'
import { connectClient, withCluster } from '../../../../kv/test/node/support'
import { RespClient } from '../../../../redis/test/resp-client'
import { ask, linesOf } from './http-client'

const three = { nodes: 3, seed: 'http keys' }
const one = { nodes: 1, seed: 'http keys' }

describe('http: keys', () => {
  test('http: a key set through one node: read through another, by the SDK too, then deleted', async () => {
    await withCluster(three, async (cluster) => {
      const set = await ask(cluster, 'PUT', '/v1/keys/user/7', {
        headers: { 'Content-Type': 'text/plain' },
        body: 'Grüße',
      })
      expect([set.status, set.headers['cassio-acknowledged']]).toEqual([204, '2/2'])
      const found = await ask(cluster, 'GET', '/v1/keys/user%2F7', { node: 1 })
      expect(found).toMatchObject({ status: 200 })
      expect(Buffer.from(found.body, 'latin1').toString()).toBe('Grüße')
      expect(found.headers).toMatchObject({
        'content-type': 'text/plain; charset=utf-8',
        etag: set.headers.etag,
        'x-content-type-options': 'nosniff',
        'cache-control': 'no-store',
      })
      const client = await connectClient(cluster)
      const entry = await cluster.run(client.getEntry('user/7'))
      expect(entry).toMatchObject({ value: 'Grüße', stamp: set.headers.etag!.slice(1, -1) })

      expect((await ask(cluster, 'DELETE', '/v1/keys/user/7', { node: 2 })).status).toBe(204)
      const gone = await ask(cluster, 'GET', '/v1/keys/user/7')
      expect([gone.status, gone.headers['content-type']]).toEqual([404, 'application/problem+json'])
      expect(JSON.parse(gone.body)).toMatchObject({ status: 404, detail: 'the key has no value' })
    })
  })

  test('http: kinds that share a media type: are distinguished by a header', async () => {
    await withCluster(one, async (cluster) => {
      const client = await connectClient(cluster)
      const kindOf = async () => (await ask(cluster, 'GET', '/v1/keys/k')).headers['cassio-kind']
      await cluster.run(client.set('k', '42'))
      expect(await kindOf()).toBe('text')
      await ask(cluster, 'PUT', '/v1/keys/k', { body: '42' })
      expect(await kindOf()).toBe('untyped')
      await cluster.run(client.set('k', ['a']))
      expect(await kindOf()).toBe('messagePack')
      await ask(cluster, 'DELETE', '/v1/keys/k')
      const redis = await RespClient.dial(cluster)
      expect(await cluster.run(redis.ask('RPUSH', 'k', 'a'))).toBe(1)
      expect(await kindOf()).toBe('dataType')
    })
  })

  test("http: placement: a key's replicas follow from the reported vectors", async () => {
    await withCluster(three, async (cluster) => {
      const answers = await Promise.all(
        ['/v1/placement', '/v1/where/ryan'].map((path) => ask(cluster, 'GET', path)),
      )
      const [placement, where] = answers.map(({ body }) => JSON.parse(body))
      expect(placement).toMatchObject({ epoch: where.epoch, partitions: 4096 })
      const ids = placement.members.map(({ id }: { id: string }) => id)
      expect(where.replicas.map(({ id }: { id: string }) => id).sort()).toEqual(ids.sort())
      const [{ id, weight, vectors }] = placement.members
      expect(vectors).toEqual(nodeVectors(id, weight).map((vector) => [...vector]))
      // A key lies in the cell of the grid that its partition stands for: all signs are the same.
      expect(where.vector.map(Math.sign)).toEqual(where.partitionVector.map(Math.sign))
    })
  })

  test('http: values of each kind: by their media type, and back', async () => {
    await withCluster(one, async (cluster) => {
      const client = await connectClient(cluster)
      const values: [unknown, string, string][] = [
        ['text', 'text/plain; charset=utf-8', 'text'],
        [Buffer.from([0, 255]), 'application/octet-stream', '\x00\xff'],
        [{ a: [1, null, true] }, 'application/json', '{"a":[1,null,true]}\n'],
        [new Date(0), 'application/json', '{"$date":"1970-01-01T00:00:00.000Z"}\n'],
        [12345678901234567890n, 'application/json', '{"$bigint":"12345678901234567890"}\n'],
      ]
      for (const [value, type, body] of values) {
        await cluster.run(client.set('k', value))
        const found = await ask(cluster, 'GET', '/v1/keys/k')
        expect([found.headers['content-type'], found.body]).toEqual([type, body])
        const copied = await ask(cluster, 'PUT', '/v1/keys/copy', {
          headers: { 'Content-Type': type },
          body: Buffer.from(found.body, 'latin1'),
        })
        expect(copied.status).toBe(204)
        expect(await cluster.run(client.get('copy'))).toEqual(value)
      }
      for (const [accept, value, body] of [
        ['application/json', 'text', '"text"\n'],
        ['application/json', Buffer.from([98, 255]), '{"$bytes":"Yv8="}\n'],
        ['application/json, text/plain, */*', 'text', 'text'],
      ] as const) {
        await cluster.run(client.set('k', value))
        const found = await ask(cluster, 'GET', '/v1/keys/k', { headers: { Accept: accept } })
        expect([accept, found.body]).toEqual([accept, body])
      }
      await cluster.run(client.set('k', 12345678901234567890n))
      const packed = await ask(cluster, 'GET', '/v1/keys/k', {
        headers: { Accept: 'application/vnd.msgpack' },
      })
      expect(packed.headers['content-type']).toBe('application/vnd.msgpack')
    })
  })

  test('http: a body without a media type, as curl sends it: text for the SDK', async () => {
    await withCluster(one, async (cluster) => {
      const headers = { 'Content-Type': 'application/x-www-form-urlencoded' }
      await ask(cluster, 'PUT', '/v1/keys/k', { headers, body: 'a=b' })
      const client = await connectClient(cluster)
      expect(await cluster.run(client.get('k'))).toBe('a=b')
    })
  })

  test('http: keys that are not text, or look like a path: stay distinct', async () => {
    await withCluster(one, async (cluster) => {
      const keys: [string, Buffer][] = [
        ['%FF%00', Buffer.from([255, 0])],
        ['%25', Buffer.from('%')],
        ['a+b', Buffer.from('a+b')],
        ['a%20b', Buffer.from('a b')],
        ['a//b/', Buffer.from('a//b/')],
        ['%C3%A9?x', Buffer.from('é?x')],
        [';%3F%23', Buffer.from(';?#')],
      ]
      const client = await connectClient(cluster)
      for (const [path, key] of keys) {
        const escaped = path.replace('?', '%3F')
        const set = await ask(cluster, 'PUT', `/v1/keys/${escaped}`, { body: path })
        expect([path, set.status]).toEqual([path, 204])
        expect([path, await cluster.run(client.get(key))]).toEqual([path, path])
        expect((await ask(cluster, 'GET', `/v1/keys/${escaped}`)).body).toBe(path)
      }
    })
  })

  test('http: conditions: only the version that the caller knows is changed', async () => {
    await withCluster(three, async (cluster) => {
      const put = (body: string, headers: Record<string, string>) =>
        ask(cluster, 'PUT', '/v1/keys/k', { headers, body })
      expect((await put('0', { 'If-Match': '*' })).status).toBe(412)
      const first = await put('1', { 'If-None-Match': '*' })
      expect(first.status).toBe(204)
      const refused = await put('2', { 'If-None-Match': '*' })
      expect([refused.status, refused.headers.etag]).toEqual([412, first.headers.etag])

      const seen = await ask(cluster, 'GET', '/v1/keys/k', { node: 1 })
      expect(seen.headers.etag).toBe(first.headers.etag)
      const second = await put('3', { 'If-Match': seen.headers.etag! })
      expect(second.status).toBe(204)
      expect((await put('4', { 'If-Match': seen.headers.etag! })).status).toBe(412)
      const known = { 'If-None-Match': second.headers.etag! }
      const same = await ask(cluster, 'GET', '/v1/keys/k', { headers: known })
      expect([same.status, same.body]).toEqual([304, ''])

      const wrong = { 'If-Match': seen.headers.etag! }
      expect((await ask(cluster, 'DELETE', '/v1/keys/k', { headers: wrong })).status).toBe(412)
      const right = { 'If-Match': second.headers.etag! }
      expect((await ask(cluster, 'DELETE', '/v1/keys/k', { headers: right })).status).toBe(204)
      expect((await ask(cluster, 'GET', '/v1/keys/k')).status).toBe(404)
    })
  })

  test('http: ttl, as a parameter or a header: the value expires', async () => {
    await withCluster(one, async (cluster) => {
      await ask(cluster, 'PUT', '/v1/keys/a?ttl=10s', { body: '1' })
      await ask(cluster, 'PUT', '/v1/keys/b', { headers: { 'Cassio-Ttl': '60s' }, body: '1' })
      const found = await ask(cluster, 'GET', '/v1/keys/a')
      const leftMs =
        Number(found.headers['cassio-expires-at-ms']) - cluster.machine(0).ports.clock.wallMs()
      expect([leftMs > 5_000, leftMs <= 10_000]).toEqual([true, true])
      await cluster.advance(11_000)
      expect((await ask(cluster, 'GET', '/v1/keys/a')).status).toBe(404)
      expect((await ask(cluster, 'HEAD', '/v1/keys/b')).status).toBe(200)
    })
  })

  test.each([
    ['GET', '/v1/keys/k?consistency=most', 400, 'one of ONE, TWO'],
    ['GET', '/v1/keys/k?timeout=5', 400, 'number and a unit'],
    ['GET', '/v1/keys/k?ttl=5s', 400, 'unknown parameter "ttl"'],
    ['GET', '/v1/keys/%F', 400, 'two hexadecimal digits'],
    ['GET', '/v1/keys/', 400, '0 bytes'],
    ['GET', `/v1/keys/k?consistency=ONE&consistency=ONE`, 400, 'given twice'],
    ['POST', '/v1/keys/k', 405, 'GET, HEAD, PUT, DELETE'],
    ['GET', '/v2/keys/k', 404, 'openapi.json'],
    ['PUT', '/v1/keys/k?ttl=0s', 400, 'number and a unit'],
    ['GET', '/v1/keys?limit=0', 400, 'whole number from 1'],
    ['GET', '/v1/keys/k?consistency=THREE', 503, 'replicas'],
  ])('http: %s %s: %i, and what is wrong', async (method, path, status, text) => {
    await withCluster(one, async (cluster) => {
      const answer = await ask(cluster, method, path)
      expect([answer.status, answer.headers['content-type']]).toEqual([
        status,
        'application/problem+json',
      ])
      expect(JSON.parse(answer.body)).toMatchObject({
        status,
        detail: expect.stringContaining(text),
      })
    })
  })

  test('http: a value that is too large: refused before it is sent, and nothing is stored', async () => {
    await withCluster({ ...one, node: { valueBytesMax: 1_000 } }, async (cluster) => {
      const whole = await ask(cluster, 'PUT', '/v1/keys/k', { body: 'a'.repeat(1_001) })
      expect([whole.status, JSON.parse(whole.body).code]).toEqual([413, 'CASSIO_VALUE_TOO_LARGE'])
      const parts = await ask(cluster, 'PUT', '/v1/keys/k', {
        headers: { 'Transfer-Encoding': 'chunked', 'Content-Length': '' },
      })
      expect(parts.status).toBe(400)
      expect((await ask(cluster, 'GET', '/v1/keys/k')).status).toBe(404)
    })
  })

  test('http: lists: by prefix and range, in either order, with or without values', async () => {
    await withCluster(three, async (cluster) => {
      const client = await connectClient(cluster)
      const names = Array.from({ length: 30 }, (_, i) => `a${String(i).padStart(2, '0')}`)
      await cluster.run(client.setMany(names.map((name, i) => [name, i] as const)))
      await cluster.run(client.set(Buffer.from([0x62, 0xff]), 'bytes'))
      const all = linesOf(await ask(cluster, 'GET', '/v1/keys')) as { key: unknown }[]
      expect(all).toHaveLength(31)
      expect(all.map(({ key }) => key)).toContainEqual({ $bytes: 'Yv8=' })
      const some = await ask(cluster, 'GET', '/v1/keys?prefix=a1&order=key&keys-only&limit=3', {
        node: 2,
      })
      expect(some.headers['content-type']).toBe('application/jsonl')
      const stamp = expect.any(String)
      expect(linesOf(some)).toEqual([
        { key: 'a10', stamp },
        { key: 'a11', stamp },
        { key: 'a12', stamp },
      ])
      const rest = linesOf(await ask(cluster, 'GET', '/v1/keys?order=key&after=a27&to=b'))
      expect(rest).toMatchObject([
        { key: 'a28', value: 28 },
        { key: 'a29', value: 29 },
      ])
      const pages: unknown[][] = []
      for (
        let after = '';
        pages.length < 5;
        after = (pages.at(-1)!.at(-1) as { key: string }).key
      ) {
        const page = await ask(cluster, 'GET', `/v1/keys?prefix=a&limit=6&after=${after}`)
        pages.push(linesOf(page))
      }
      expect(new Set(pages.flat().map((line) => (line as { key: string }).key)).size).toBe(30)
    })
  })

  test('http: a batch: each line has its answer, in order; an atomic one applies all or nothing', async () => {
    await withCluster(three, async (cluster) => {
      const run = (path: string, lines: object[]) =>
        ask(cluster, 'POST', path, { body: lines.map((line) => JSON.stringify(line)).join('\r\n') })
      const answer = await run('/v1/batch', [
        { do: 'set', key: 'a', value: { n: 1 } },
        { do: 'get', key: 'a' },
        { do: 'set', key: 'a', value: 'x', ttl: '1h' },
        { do: 'get', key: 'a' },
        { do: 'delete', key: 'a' },
        { do: 'get', key: 'a' },
      ])
      expect(linesOf(answer)).toMatchObject([
        {},
        { found: true, value: { n: 1 } },
        {},
        { found: true, value: 'x', expiresAtMs: expect.any(Number) },
        {},
        { found: false },
      ])
      const atomic = await run('/v1/batch?atomic', [
        { do: 'set', key: 'b', value: 2 },
        { do: 'set', key: 'c', value: 3 },
        { do: 'get', key: 'c' },
      ])
      // What was set just now has no stamp yet.
      expect(linesOf(atomic)).toEqual([{}, {}, { found: true, value: 3 }])
      const wrong = await run('/v1/batch', [
        { do: 'get', key: 'a' },
        { do: 'got', key: 'a' },
      ])
      expect([wrong.status, JSON.parse(wrong.body).detail]).toEqual([
        400,
        'line 2: "do" must be get, set or delete',
      ])
    })
  })

  test.each<[string, Buffer, Record<string, string>, number, string]>([
    ['in UTF-16', Buffer.from('\ufeff{"do":"get","key":"a"}', 'utf16le'), {}, 400, 'UTF-8'],
    ['in Latin-1', Buffer.from('{"do":"set","key":"\xe9","value":1}', 'latin1'), {}, 400, 'UTF-8'],
    ['in UTF-16', Buffer.from('\ufeff{"do":"get","key":"a"}', 'utf16le'), {}, 400, 'UTF-8'],
    ['in Latin-1', Buffer.from('{"do":"get","key":"é"}', 'latin1'), {}, 400, 'UTF-8'],
    ['of many lines', Buffer.alloc(10_001, '\n'), {}, 400, '10000 lines'],
    ['packed', Buffer.from([31, 139]), { 'Content-Encoding': 'gzip' }, 415, 'gzip'],
    ['as an array', Buffer.from('[{"do":"delete","key":"a"}]'), {}, 400, 'a line must be one'],
    ['without a key', Buffer.from('{"do":"set","value":1}'), {}, 400, 'no key'],
    ['that gets a value', Buffer.from('{"do":"get","key":"a","value":1}'), {}, 400, '"value"'],
    ['that deletes later', Buffer.from('{"do":"delete","key":"a","ttl":"1h"}'), {}, 400, '"ttl"'],
  ])(
    'http: a batch %s: refused, and nothing is stored',
    async (_how, body, headers, status, text) => {
      await withCluster(one, async (cluster) => {
        const answer = await ask(cluster, 'POST', '/v1/batch', { body, headers })
        expect([answer.status, JSON.parse(answer.body).detail]).toEqual([
          status,
          expect.stringContaining(text),
        ])
        expect((await ask(cluster, 'GET', '/v1/keys')).body).toBe('')
      })
    },
  )

  test('http: bytes beyond ASCII that are not escaped: refused with the reason', async () => {
    await withCluster(one, async (cluster) => {
      for (const place of ['keys/', 'keys?prefix=']) {
        const path = Buffer.from(`/v1/${place}voilà`).toString('latin1')
        const { status, body } = await ask(cluster, 'GET', path)
        expect([status, JSON.parse(body).detail]).toEqual([400, expect.stringContaining('url')])
      }
    })
  })

  test('http: where, explain, members and status: as the cluster has it', async () => {
    await withCluster(three, async (cluster) => {
      const client = await connectClient(cluster)
      await cluster.run(client.set('k', 'v'))
      const read = async (path: string) => JSON.parse((await ask(cluster, 'GET', path)).body)
      const where = await read('/v1/where/k')
      const known = client.where('k')
      expect([where.partition, where.vector]).toEqual([known.partition, known.vector])
      expect(where.replicas).toHaveLength(3)
      expect(await read('/v1/explain/k')).toMatchObject({
        outcome: 'value',
        votes: expect.any(Array),
      })
      expect((await read('/v1/members')).members).toHaveLength(3)
      expect((await read('/v1/members?select=rack=rack1,!gpu')).members).toHaveLength(3)
      expect((await read('/v1/members?select=state!=alive')).members).toEqual([])
      expect(await read('/v1/members?select=state=up')).toMatchObject({ status: 400 })
      expect(await read('/v1/status')).toMatchObject({ address: cluster.contactPoints[0] })
    })
  })

  test('http: a read-only node: reads, and says where to write', async () => {
    await withCluster({ ...one, node: { readOnly: true } }, async (cluster) => {
      const answer = await ask(cluster, 'PUT', '/v1/keys/k', { body: '1' })
      expect([answer.status, JSON.parse(answer.body).advice]).toEqual([
        503,
        expect.stringContaining('another node'),
      ])
      expect((await ask(cluster, 'GET', '/v1/keys/k')).status).toBe(404)
    })
  })

  test('http: many connections for data: count as clients, and the next one is refused', async () => {
    await withCluster({ ...one, node: { connectionsMax: 3 } }, async (cluster) => {
      const clients = []
      for (let i = 0; i < 3; i += 1) clients.push(await connectClient(cluster, { name: `c${i}` }))
      const answer = await ask(cluster, 'GET', '/v1/keys/k')
      expect([answer.status, JSON.parse(answer.body).code]).toEqual([503, 'CASSIO_OVERLOADED'])
      expect((await ask(cluster, 'GET', '/health/ready')).status).toBe(200)
    })
  })
})
