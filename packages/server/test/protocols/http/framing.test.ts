import { withCluster } from '../../../../kv/test/node/support'
import { WireClient } from '../../../../kv/test/node/wire-client'
import { ask, parseAnswers } from './http-client'

const one = { nodes: 1, seed: 'http framing' }

describe('http: malformed requests', () => {
  test.each<[string, string, number, string]>([
    [
      'a part of a value',
      'Content-Range: bytes 1-1/2\r\nContent-Length: 1\r\n\r\na',
      400,
      'Content-Range',
    ],
    ['a packed value', 'Content-Encoding: gzip\r\nContent-Length: 1\r\n\r\na', 415, 'gzip'],
    ['packed chunks', 'Transfer-Encoding: gzip, chunked\r\n\r\n1\r\na\r\n0\r\n\r\n', 501, 'gzip'],
    ['another host, too', 'Host: example.com\r\nContent-Length: 1\r\n\r\na', 400, 'several Host'],
    ['a wish nobody knows', 'Expect: tea\r\nContent-Length: 1\r\n\r\na', 417, 'tea'],
    ['bad chunks', 'Transfer-Encoding: chunked\r\n\r\nx\r\n', 400, 'chunk'],
    ['long headers', `A: ${'a'.repeat(20_000)}\r\n\r\n`, 431, '16384 bytes'],
  ])('http: a PUT with %s: refused with a message, and nothing is stored', async (...given) => {
    const [, rest, status, text] = given
    await withCluster(one, async (cluster) => {
      const wire = await WireClient.dial(cluster.simulation, cluster.contactPoints[0]!)
      wire.write(Buffer.from(`PUT /v1/keys/k HTTP/1.1\r\nHost: localhost\r\n${rest}`))
      await wire.untilClosed(30_000)
      const [answer] = parseAnswers(wire.text)
      expect([answer!.status, answer!.headers['content-type']]).toEqual([
        status,
        'application/problem+json',
      ])
      expect(JSON.parse(answer!.body)).toMatchObject({
        status,
        detail: expect.stringContaining(text),
      })
      expect((await ask(cluster, 'GET', '/v1/keys/k')).status).toBe(404)
    })
  })

  test('http: Expect: 100-continue: is answered, except for HTTP/1.0', async () => {
    await withCluster(one, async (cluster) => {
      for (const version of ['1.0', '1.1']) {
        const wire = await WireClient.dial(cluster.simulation, cluster.contactPoints[0]!)
        const head = 'Host: localhost\r\nConnection: close\r\nExpect: 100-Continue'
        const request = `PUT /v1/keys/k HTTP/${version}\r\n${head}\r\nContent-Length: 1\r\n\r\n`
        wire.write(Buffer.from(`${request}a`))
        await wire.untilClosed(30_000)
        expect([version, wire.text.slice(9, 12)]).toEqual([
          version,
          version === '1.1' ? '100' : '204',
        ])
      }
    })
  })
})

test('http: a query with a needless &: its empty parts are skipped', () =>
  withCluster({ nodes: 1 }, async (cluster) => {
    expect((await ask(cluster, 'POST', '/v1/counters/k?&by=2&&max=2&')).body).toContain('2}')
  }))

test('http: text that names another charset: stored only if it is the same in UTF-8', () =>
  withCluster({ nodes: 1 }, async (cluster) => {
    const put = async (charset: string, body: Buffer) => {
      const headers = { 'Content-Type': `text/plain; charset=${charset}` }
      return (await ask(cluster, 'PUT', '/v1/keys/k', { headers, body })).status
    }
    expect(await put('ISO-8859-1', Buffer.from('hello'))).toBe(204)
    expect(await put('ISO-8859-1', Buffer.from('é', 'latin1'))).toBe(415)
    expect(await put('UTF-16LE', Buffer.from('hello', 'utf16le'))).toBe(415)
    expect((await ask(cluster, 'GET', '/v1/keys/k')).body).toBe('hello')
  }))
