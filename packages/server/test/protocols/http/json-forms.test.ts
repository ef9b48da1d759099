import { pack } from '@cassiopeia/protocol'
import { connectClient, withCluster } from '../../../../kv/test/node/support'
import type { SimulatedCluster } from '../../../src'
import { type Answer, ask, linesOf } from './http-client'

const one = { nodes: 1, seed: 'json forms' }
const JSON_TYPE = { 'Content-Type': 'application/json' }
const PACKED = { 'Content-Type': 'application/vnd.msgpack' }
const TAKES_PACKED = { Accept: 'application/vnd.msgpack' }

async function put(
  cluster: SimulatedCluster,
  body: string | Buffer,
  headers: Readonly<Record<string, string>> = JSON_TYPE,
  query = '',
): Promise<Answer> {
  return ask(cluster, 'PUT', `/v1/keys/k${query}`, { headers, body })
}

async function get(cluster: SimulatedCluster, query = '', headers = {}): Promise<string> {
  return (await ask(cluster, 'GET', `/v1/keys/k${query}`, { headers })).body
}

describe('http: json', () => {
  test.each([
    ['a schema', '{"$ref":"#/components/schemas/Problem"}'],
    ['an id of MongoDB', '{"_id":{"$oid":"507f1f77bcf86cd799439011"},"n":{"$numberLong":"5"}}'],
    ['a name of no form', '[{"$":1},{"$byte":"AA=="}]'],
  ])('http: %s: ordinary JSON, in every answer and for the SDK', async (_what, text) => {
    await withCluster(one, async (cluster) => {
      expect((await put(cluster, text)).status).toBe(204)
      expect(await get(cluster)).toBe(`${text}\n`)
      const value = JSON.parse(text) as unknown
      expect(linesOf(await ask(cluster, 'GET', '/v1/keys'))).toMatchObject([{ key: 'k', value }])
      const client = await connectClient(cluster)
      expect(await cluster.run(client.get('k'))).toEqual(value)
    })
  })

  test('http: the description of the API: can be stored as a value', async () => {
    await withCluster(one, async (cluster) => {
      const { body } = await ask(cluster, 'GET', '/v1/openapi.json')
      expect((await put(cluster, body)).status).toBe(204)
      expect(JSON.parse(await get(cluster))).toEqual(JSON.parse(body))
    })
  })

  test('http: names of the export format: keep their meaning, unless plain JSON is asked for', async () => {
    await withCluster(one, async (cluster) => {
      const client = await connectClient(cluster)
      const date = '{"$date":"1970-01-01T00:00:00.000Z"}'
      await put(cluster, date)
      expect(await cluster.run(client.get('k'))).toEqual(new Date(0))
      expect(await get(cluster, '?json=plain')).toBe('"1970-01-01T00:00:00.000Z"\n')
      await put(cluster, date, JSON_TYPE, '?json=plain')
      expect(await cluster.run(client.get('k'))).toEqual(JSON.parse(date))
      expect(await get(cluster)).toBe(`{"$object":${date}}\n`)
      expect(await get(cluster, '?json=plain')).toBe(`${date}\n`)
      const refused = await put(cluster, '{"$date":5}')
      expect([refused.status, JSON.parse(refused.body).advice]).toEqual([
        400,
        expect.stringContaining('json=plain'),
      ])
    })
  })

  test('http: whole numbers above 2^53: $bigint, or all their digits in plain JSON', async () => {
    await withCluster(one, async (cluster) => {
      const text = '{"id":9007199254740993,"n":0.1}'
      await put(cluster, text)
      expect(await get(cluster)).toBe('{"id":{"$bigint":"9007199254740993"},"n":0.1}\n')
      expect(await get(cluster, '?json=plain')).toBe(`${text}\n`)
      expect(await get(cluster, '', { 'Cassio-Json': 'plain' })).toBe(`${text}\n`)
      const list = await ask(cluster, 'GET', '/v1/keys?json=plain')
      expect(list.body).toContain(`"value":${text}`)
      const batch = await ask(cluster, 'POST', '/v1/batch?json=plain', {
        body: `{"do":"set","key":"b","value":{"$set":${text}}}\n{"do":"get","key":"b"}`,
      })
      expect(batch.body).toContain(`"value":{"$set":${text}}`)
    })
  })

  test('http: values of the SDK in plain JSON: the nearest form that JSON has', async () => {
    await withCluster(one, async (cluster) => {
      const client = await connectClient(cluster)
      for (const [value, text] of [
        [[Buffer.from([0, 255]), new Set([1n])], '["AP8=",[1]]'],
        [new Map([['a', new Map([[1, 2]])]]), '{"a":[[1,2]]}'],
        [{ a: [Number.NaN, undefined], b: undefined }, '{"a":[null,null]}'],
        [new Uint16Array([1, 2]), '[1,2]'],
      ]) {
        await cluster.run(client.set('k', value))
        expect(await get(cluster, '?json=plain')).toBe(`${text}\n`)
      }
    })
  })

  test('http: MessagePack: stored as it came, with numbers as keys', async () => {
    await withCluster(one, async (cluster) => {
      // {1: "a", "1": "b", "n": 12345678901 as u64}
      const bytes = Buffer.from('8301a161a131a162a16ecf00000002dfdc1c35', 'hex')
      expect((await put(cluster, bytes, PACKED)).status).toBe(204)
      const found = await get(cluster, '', TAKES_PACKED)
      expect(Buffer.from(found, 'latin1').toString('hex')).toBe(bytes.toString('hex'))
      // A JSON object would lose one of the three entries.
      const raw = { $raw: ['messagePack', bytes.toString('base64')] }
      expect(JSON.parse(await get(cluster))).toEqual(raw)
      await put(cluster, JSON.stringify(raw))
      expect(await get(cluster, '', TAKES_PACKED)).toBe(found)
      const numbered = Buffer.from('8201a161a16ecf00000002dfdc1c35', 'hex')
      await put(cluster, numbered, PACKED)
      // Below 2^53 it is a number like any, though it takes more than 32 bits.
      expect(await get(cluster)).toBe('{"1":"a","n":12345678901}\n')
      expect(linesOf(await ask(cluster, 'GET', '/v1/keys'))).toMatchObject([{ value: { 1: 'a' } }])
    })
  })

  test('http: texts and bytes as MessagePack: are plain values for all clients, and round-trip', async () => {
    await withCluster(one, async (cluster) => {
      const client = await connectClient(cluster)
      for (const value of ['text', Buffer.from([0, 255])]) {
        await put(cluster, pack(value), PACKED)
        expect(await cluster.run(client.get('k'))).toEqual(value)
        expect(await get(cluster)).toBe(value.toString('latin1'))
        expect(await get(cluster, '', TAKES_PACKED)).toBe(pack(value).toString('latin1'))
      }
      for (const [hex, text] of [
        ['d40500', 'unknown type'],
        ['81c4016b01', 'keys of a map'],
      ] as const) {
        const refused = await put(cluster, Buffer.from(hex, 'hex'), PACKED)
        expect([refused.status, JSON.parse(refused.body).detail]).toEqual([
          400,
          expect.stringContaining(text),
        ])
      }
    })
  })

  test("http: representations of one value: have their own ETags, and each works in a write's condition", async () => {
    await withCluster(one, async (cluster) => {
      const stamped = (await put(cluster, 'x', { 'Content-Type': 'text/plain' })).headers.etag!
      const accepts = ['*/*', 'application/json', 'application/vnd.msgpack']
      const etagFor = async (accept: string, known?: string) => {
        const headers = { Accept: accept, ...(known && { 'If-None-Match': known }) }
        const { status, headers: its } = await ask(cluster, 'GET', '/v1/keys/k', { headers })
        return [status, its.etag!] as const
      }
      const etags = await Promise.all(accepts.map(async (accept) => (await etagFor(accept))[1]))
      expect([etags[0], new Set(etags).size]).toEqual([stamped, 3])
      for (const [i, accept] of accepts.entries()) {
        const statuses = []
        for (const etag of etags) statuses.push((await etagFor(accept, etag))[0])
        // Only who has the same bytes is spared them.
        expect(statuses).toEqual(etags.map((_, j) => (i === j ? 304 : 200)))
      }
      for (const etag of etags) {
        const headers = { 'If-Match': etag, Accept: 'application/json' }
        expect((await ask(cluster, 'GET', '/v1/keys/k', { headers })).status).toBe(200)
      }
      const json = { ...JSON_TYPE, 'If-Match': etags[1]! }
      const next = await put(cluster, '1', json)
      expect(next.status).toBe(204)
      expect((await put(cluster, '2', { ...json, 'If-Match': etags[0]! })).status).toBe(412)
      expect((await put(cluster, '2', { ...json, 'If-Match': next.headers.etag! })).status).toBe(
        204,
      )
    })
  })
})
