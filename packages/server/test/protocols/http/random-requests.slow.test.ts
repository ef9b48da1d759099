import { KeyedRandom } from '@cassiopeia/env'
import { chooseSeed } from '../../../../../test/seed'
import { withCluster } from '../../../../kv/test/node/support'
import { WireClient } from '../../../../kv/test/node/wire-client'
import { ask, linesOf } from './http-client'

/** `CASSIO_TEST_SEED=7 npx jest packages/server/test/protocols/http/random` repeats one. */
const SEED = chooseSeed()

const METHODS = ['GET', 'HEAD', 'PUT', 'POST', 'DELETE', 'PATCH', 'OPTIONS']
const PATHS = [
  ...['/v1/keys/a', '/v1/keys', '/v1/batch', '/v1/where/a', '/v1/explain/a', '/v1/session'],
  ...[
    '/v1/files',
    '/v1/files/ab',
    '/v1/uploads',
    '/v1/watch?timeout=1ms',
    '/metrics',
    '/',
    '/live',
  ],
]
const NAMES = ['consistency', 'timeout', 'ttl', 'prefix', 'limit', 'order', 'atomic', 'from', 'key']
const HEADERS = [
  ...['Content-Type', 'If-Match', 'If-None-Match', 'Accept', 'Range', 'Cookie', 'Authorization'],
  ...['Cassio-Ttl', 'Last-Event-ID', 'Origin', 'Content-Encoding', 'Expect', 'Upload-Offset'],
]
const WORDS = [
  ...[
    '',
    '*',
    '"x"',
    '1',
    '-1',
    '1s',
    'true',
    'QUORUM',
    'application/json',
    'text/plain',
    '{}',
    '[]',
  ],
  ...[
    'null',
    '{"do":"get","key":1}',
    'bytes=0-',
    'bytes=5-1',
    'multipart/form-data',
    '100-continue',
  ],
  ...['\ufeff{"a":1}', '{"$raw":[1,2]}', '{"$date":"x"}', 'application/msgpack', '%', '%zz', '%00'],
]

describe(`http: random requests (CASSIO_TEST_SEED=${SEED})`, () => {
  test('http: any request: gets an answer, and never an internal error', async () => {
    await withCluster({ nodes: 1, seed: SEED }, async (cluster) => {
      const random = new KeyedRandom(SEED, 'requests')
      const pick = <T>(from: readonly T[]): T => from[random.below(from.length)]!
      for (let i = 0; i < 400; i += 1) {
        const path = pick(PATHS)
        const query = random.chance(0.4) ? `${pick(NAMES)}=${encodeURI(pick(WORDS))}` : ''
        const headers = Array.from({ length: random.below(3) }, () => [pick(HEADERS), pick(WORDS)])
        const whole = `${path}${query === '' ? '' : `${path.includes('?') ? '&' : '?'}${query}`}`
        const method = pick(METHODS)
        const body = random.chance(0.5) ? pick(WORDS) : ''
        const lines = [
          `${method} ${whole} HTTP/1.1`,
          ...['Host: localhost', 'Connection: close', `Content-Length: ${Buffer.byteLength(body)}`],
          ...headers.map(([name, value]) => `${name}: ${value}`),
        ]
        const wire = await WireClient.dial(cluster.simulation, cluster.contactPoints[0]!)
        wire.write(Buffer.from(`${lines.join('\r\n')}\r\n\r\n${body}`))
        await wire.untilClosed(30_000)
        const status = Number(
          /^HTTP\/1\.1 (\d{3})/.exec(wire.text.replace(/^HTTP\/1.1 100.*?\r\n\r\n/s, ''))?.[1],
        )
        const isSound = status >= 200 && status < 600 && status !== 500
        expect([i, isSound || `${lines.join('\n')}\n\n${body}\n→ ${wire.text}`]).toEqual([i, true])
      }
    })
  })

  test('http: any key, in any encoding: means the same key on all routes', async () => {
    await withCluster({ nodes: 1, seed: SEED }, async (cluster) => {
      const random = new KeyedRandom(SEED, 'keys')
      const escaped = (key: Buffer) =>
        [...key]
          .map((byte) => {
            const character = String.fromCharCode(byte)
            const isPlain = /[\w~!$'()*,;:@=-]/.test(character) && random.chance(0.7)
            return isPlain ? character : `%${byte.toString(16).padStart(2, '0')}`
          })
          .join('')
      for (let i = 0; i < 60; i += 1) {
        const key = random.bytes(1 + random.below(40))
        const set = await ask(cluster, 'PUT', `/v1/keys/${escaped(key)}`, { body: `${i}` })
        expect([key.toString('hex'), set.status]).toEqual([key.toString('hex'), 204])
        expect((await ask(cluster, 'GET', `/v1/keys/${escaped(key)}`)).body).toBe(`${i}`)
        const listed = await ask(
          cluster,
          'GET',
          `/v1/keys?limit=1&order=key&from=${escaped(key).replaceAll('+', '%2b')}`,
        )
        const [line] = linesOf(listed) as [{ key: unknown }]
        const batch = JSON.stringify({ do: 'get', key: line.key })
        const [found] = linesOf(await ask(cluster, 'POST', '/v1/batch', { body: batch }))
        expect([key.toString('hex'), found]).toMatchObject([
          key.toString('hex'),
          { value: { $untyped: `${i}` } },
        ])
      }
    })
  })
})
