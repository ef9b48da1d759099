import { byTier, deepTest } from '../../../../../test/tiers'
import { withCluster } from '../../../../kv/test/node/support'
import { WireClient } from '../../../../kv/test/node/wire-client'
import type { SimulatedCluster } from '../../../src'
import { ask, parseAnswers } from './http-client'

const one = { nodes: 1, seed: 'http connections' }
const three = { nodes: 3, seed: 'http connections', node: { partitionBits: byTier(10, 12) } }

function request(first: string, body = '', more = ''): string {
  const length = body === '' ? '' : `Content-Length: ${body.length}\r\n`
  return `${first} HTTP/1.1\r\nHost: localhost\r\n${length}${more}\r\n${body}`
}

async function dial(cluster: SimulatedCluster, text: string): Promise<WireClient> {
  const wire = await WireClient.dial(cluster.simulation, cluster.contactPoints[0]!)
  wire.write(Buffer.from(text, 'latin1'))
  return wire
}

describe('http: connections', () => {
  test('http: requests sent without waiting for answers: take effect in their order', async () => {
    await withCluster(three, async (cluster) => {
      const wire = await dial(
        cluster,
        request('PUT /v1/keys/k', '1') +
          request('GET /v1/keys/k') +
          request('PUT /v1/keys/k', '2') +
          request('DELETE /v1/keys/k') +
          request('GET /v1/keys/k', '', 'Connection: close\r\n'),
      )
      await wire.untilClosed(10_000)
      const answers = parseAnswers(wire.text).map(({ status, body }) => [status, body.slice(0, 1)])
      expect(answers).toEqual([
        [204, ''],
        [200, '1'],
        [204, ''],
        [204, ''],
        [404, '{'],
      ])
    })
  })

  test('http: a request behind an answer that closes the connection: has no effect', async () => {
    await withCluster(one, async (cluster) => {
      const closing = [
        request('GET /nothing'),
        request('PUT /v1/keys/k?unknown=1', 'x'),
        request('POST /live'),
      ]
      for (const first of closing) {
        const wire = await dial(cluster, first + request('POST /v1/counters/n'))
        await wire.untilClosed(10_000)
        await cluster.advance(100)
        expect(parseAnswers(wire.text).map(({ headers }) => headers.connection)).toEqual(['close'])
        expect([first, (await ask(cluster, 'GET', '/v1/keys/n')).status]).toEqual([first, 404])
      }
    })
  })

  test('http: a program that pauses between its requests, and a slow upload: not cut off', async () => {
    await withCluster(one, async (cluster) => {
      const wire = await dial(cluster, request('PUT /v1/keys/k', 'x'))
      for (let i = 0; i < 5; i += 1) {
        await cluster.advance(9_000)
        wire.write(Buffer.from(request('GET /v1/keys/k')))
      }
      await cluster.advance(9_000)
      const head = 'PUT /v1/keys/k HTTP/1.1\r\nHost: localhost\r\nContent-Length: 6\r\n\r\n'
      for (const part of [head, ...'abcdef']) {
        wire.write(Buffer.from(part))
        await cluster.advance(9_000)
      }
      wire.write(Buffer.from(request('GET /v1/keys/k', '', 'Connection: close\r\n')))
      await wire.untilClosed(10_000)
      const answers = parseAnswers(wire.text)
      expect(answers).toHaveLength(8)
      expect(answers.at(-1)).toMatchObject({ status: 200, body: 'abcdef' })
    })
  })

  test.each([
    ['for data', 'PUT /v1/keys/k HTTP/1.1\r\nHost: localhost\r\nContent-Length: 1\r\n\r\n', 'x'],
    ['for health', request('GET /ready'), ''],
  ])(
    'http: a connection that requested %s: stays open longer than proxies keep theirs',
    async (_, head, body) => {
      await withCluster(one, async (cluster) => {
        const wire = await dial(cluster, head)
        // By itself, as programs send it: it must not pass for the next request.
        wire.write(Buffer.from(body))
        await cluster.advance(74_000)
        wire.write(Buffer.from(request('GET /v1/keys/other')))
        await cluster.advance(74_000)
        expect(wire.closed).toBe(false)
        await wire.untilClosed(3_000)
        const answers = parseAnswers(wire.text)
        expect(answers.map(({ headers }) => headers['keep-alive'])).toEqual([
          'timeout=75',
          'timeout=75',
        ])
      })
    },
  )

  test('http: a node stops: requests in flight are answered, with Connection: close', async () => {
    await withCluster(three, async (cluster) => {
      await ask(cluster, 'PUT', '/v1/keys/k', { body: '1' })
      cluster.pause(1)
      cluster.pause(2)
      const wires = [
        await dial(cluster, request('GET /v1/keys/k')),
        await dial(cluster, request('PUT /v1/keys/k', '2') + request('GET /v1/keys/k')),
      ]
      await cluster.advance(10)
      const stopped = cluster.node(0).close()
      // It waits 3 s for answers.
      for (const wire of wires) await wire.untilClosed(5_000)
      cluster.resume(1)
      cluster.resume(2)
      await cluster.run(stopped)
      const answers = wires.map(({ text }) =>
        parseAnswers(text).map(({ status, headers }) => [status, headers.connection]),
      )
      expect(answers).toEqual([
        [[503, 'close']],
        [
          [503, 'keep-alive'],
          [503, 'close'],
        ],
      ])
    })
  })

  deepTest(
    'http: a list that is cut off: an error also for callers of HTTP/1.0, which know no chunks',
    async () => {
      await withCluster(three, async (cluster) => {
        const body = Buffer.alloc(900_000, 'a')
        for (let i = 0; i < 12; i += 1) await ask(cluster, 'PUT', `/v1/keys/${i}`, { body })
        const wire = await dial(cluster, 'GET /v1/keys?timeout=200ms HTTP/1.0\r\n\r\n')
        await cluster.simulation.runUntil(() => wire.text.length > 0, 5_000)
        wire.pause()
        cluster.pause(1)
        cluster.pause(2)
        await cluster.advance(1_000)
        wire.resume()
        await wire.untilClosed(10_000)
        cluster.resume(1)
        cluster.resume(2)
        expect(wire.text).toMatch(/^HTTP\/1\.1 200/)
        expect(wire.error).toMatchObject({ code: 'ECONNRESET' })
      })
    },
  )

  test('http: a body that stops midway: an error, and nothing is stored', async () => {
    await withCluster(one, async (cluster) => {
      const head = 'PUT /v1/keys/k HTTP/1.1\r\nHost: localhost\r\nContent-Length: 6\r\n\r\nabc'
      const wire = await dial(cluster, head)
      await wire.untilClosed(21_000)
      expect(parseAnswers(wire.text)).toMatchObject([{ status: 408 }])
      expect((await ask(cluster, 'GET', '/v1/keys/k')).status).toBe(404)
    })
  })

  test('http: many bodies that arrive slowly: others may write meanwhile', async () => {
    await withCluster(one, async (cluster) => {
      const head =
        'PUT /v1/keys/slow HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked\r\n\r\n'
      const slow = []
      for (let i = 0; i < 70; i += 1) slow.push(await dial(cluster, `${head}1\r\na\r\n`))
      expect((await ask(cluster, 'PUT', '/v1/keys/k', { body: 'x' })).status).toBe(204)
      for (const wire of slow) wire.write(Buffer.from('0\r\n\r\n'))
      await cluster.advance(1_000)
      expect(slow.every((wire) => parseAnswers(wire.text)[0]?.status === 204)).toBe(true)
    })
  })

  deepTest(
    'http: more concurrent bodies than fit the budget: each is accepted, or refused with a message',
    async () => {
      await withCluster(three, async (cluster) => {
        const size = 31 * 1024 * 1024
        const head = `POST /v1/batch HTTP/1.1\r\nHost: localhost\r\nContent-Length: ${size + 2}\r\n\r\n`
        const wires = []
        for (let i = 0; i < 3; i += 1) wires.push(await dial(cluster, head))
        const half = Buffer.alloc(size / 2, ' ')
        for (const wire of wires) wire.write(half)
        await cluster.advance(1_000)
        for (const wire of wires) wire.write(Buffer.concat([half, Buffer.from('  ')]))
        await cluster.advance(20_000)
        const statuses = wires.map((wire) => parseAnswers(wire.text)[0]?.status)
        expect(statuses.every((status) => status === 200 || status === 503)).toBe(true)
        expect(statuses).toContain(200)
        expect((await ask(cluster, 'PUT', '/v1/keys/k', { body: 'x' })).status).toBe(204)
      })
    },
  )

  test('http: callers that leave before their answers: nothing of theirs is left', async () => {
    await withCluster({ ...one, node: { valueBytesMax: 1024 * 1024 } }, async (cluster) => {
      for (let i = 0; i < 5; i += 1) {
        // The second waits behind an answer without an end.
        const wire = await dial(cluster, request('GET /v1/watch') + request('PUT /v1/keys/a', '1'))
        await cluster.simulation.runUntil(() => wire.text.includes('heartbeat'), 10_000)
        expect(cluster.node(0).watches.size).toBe(1)
        wire.destroy()
        await cluster.advance(1_000)
        expect(cluster.node(0).watches.size).toBe(0)
      }
      expect((await ask(cluster, 'GET', '/v1/keys/a')).status).toBe(404)
    })
  })

  test('http: a caller half-closes after its request: it still gets the answer', async () => {
    await withCluster(three, async (cluster) => {
      await ask(cluster, 'PUT', '/v1/keys/k', { body: 'x' })
      const wire = await dial(cluster, 'GET /v1/keys/k HTTP/1.0\r\n\r\n')
      wire.end()
      await wire.untilClosed(10_000)
      expect(parseAnswers(wire.text)).toMatchObject([{ status: 200, body: 'x' }])
    })
  })

  test.each(['/v1/watch', '/v1/keys', '/v1/keys/k', '/health/live', '/v1/status'])(
    'http: HEAD %s: an answer that ends, without a body',
    async (path) => {
      await withCluster(one, async (cluster) => {
        await ask(cluster, 'PUT', '/v1/keys/k', { body: 'x' })
        const wire = await dial(cluster, request(`HEAD ${path}`, '', 'Connection: close\r\n'))
        await wire.untilClosed(4_000)
        expect([wire.closed, wire.text.slice(0, 12), wire.text.slice(-4)]).toEqual([
          true,
          'HTTP/1.1 200',
          '\r\n\r\n',
        ])
      })
    },
  )

  test.each<[string, string, unknown[]]>([
    ['more than the length says', 'Content-Length: 1\r\n\r\nabc\r\n\r\n', [204, 400]],
    ['parts that are none', 'Transfer-Encoding: chunked\r\n\r\nabc\r\n\r\n', [400]],
    ['less than the length says', 'Content-Length: 9\r\n\r\nabc', [400]],
  ])(
    'http: a body with %s: the complete lines are answered, and the rest is refused',
    async (_what, rest, all) => {
      await withCluster(one, async (cluster) => {
        const wire = await dial(cluster, `PUT /v1/keys/k HTTP/1.1\r\nHost: localhost\r\n${rest}`)
        if (all.length === 1) wire.end()
        await wire.untilClosed(10_000)
        expect(parseAnswers(wire.text).map(({ status }) => status)).toEqual(all)
        const found = await ask(cluster, 'GET', '/v1/keys/k')
        expect(found.status).toBe(all[0] === 204 ? 200 : 404)
      })
    },
  )

  test('http: a path that has a # or names the host: taken as it is', async () => {
    await withCluster(one, async (cluster) => {
      await ask(cluster, 'PUT', '/v1/keys/a#b', { body: 'x' })
      expect((await ask(cluster, 'GET', '/v1/keys/a')).status).toBe(404)
      const found = await ask(cluster, 'GET', 'http://localhost:9000/v1/keys/a%23b')
      expect(found.body).toBe('x')
      expect((await ask(cluster, 'GET', 'http://localhost/health/live')).status).toBe(200)
    })
  })
})
