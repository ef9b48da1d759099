import { withCluster } from '../../../../kv/test/node/support'
import { WireClient } from '../../../../kv/test/node/wire-client'
import { errorText, RespClient } from '../../../../redis/test/resp-client'
import type { SimulatedCluster } from '../../../src'
import { type Answer, parseAnswers as parse } from './http-client'

const one = { nodes: 1, seed: 'health' }

async function say(cluster: SimulatedCluster, text: string, node = 0): Promise<WireClient> {
  const wire = await WireClient.dial(cluster.simulation, cluster.contactPoints[node]!)
  wire.write(Buffer.from(text, 'latin1'))
  return wire
}

/** Asks once, and waits for the end. */
async function ask(
  cluster: SimulatedCluster,
  path: string,
  { node = 0, method = 'GET' } = {},
): Promise<Answer> {
  const request = `${method} ${path} HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n`
  const wire = await say(cluster, request, node)
  await wire.untilClosed(2_000)
  return parse(wire.text)[0]!
}

async function ready(cluster: SimulatedCluster, node = 0): Promise<[number, string | undefined]> {
  const { status, body } = await ask(cluster, '/ready', { node })
  return [status, JSON.parse(body).reason]
}

describe('health', () => {
  test('health: /live and /ready on a node that serves: 200, and no secret is needed', async () => {
    await withCluster({ ...one, node: { secret: 'a secret' } }, async (cluster) => {
      expect(await ask(cluster, '/live')).toMatchObject({ status: 200, body: '{"live":true}\n' })
      const answer = await ask(cluster, '/ready?verbose=1')
      expect(answer).toMatchObject({ status: 200, body: '{"ready":true}\n' })
      expect(answer.headers).toMatchObject({
        'content-type': 'application/json',
        'cache-control': 'no-store',
        connection: 'close',
      })
      const dateMs = Date.parse(answer.headers.date!)
      const nowMs = cluster.machine(0).ports.clock.wallMs()
      expect(Math.abs(dateMs - nowMs)).toBeLessThan(2_000)
    })
  })

  test.each([
    ['POST', '/live', 405, 'GET and HEAD'],
    ['DELETE', '/ready', 405, 'GET and HEAD'],
    ['GET', '/ready?consistency=most', 400, 'ONE, TWO, THREE, QUORUM, ALL'],
  ])('health: %s %s: %i, naming the valid alternatives', async (method, path, status, text) => {
    await withCluster(one, async (cluster) => {
      const answer = await ask(cluster, path, { method })
      expect(answer.status).toBe(status)
      expect(JSON.parse(answer.body).error.message).toContain(text)
      expect(answer.headers.allow).toBe(status === 405 ? 'GET, HEAD' : undefined)
    })
  })

  test('health: HEAD: the headers of GET and no body', async () => {
    await withCluster(one, async (cluster) => {
      const wire = await say(cluster, 'HEAD /live HTTP/1.0\r\n\r\n')
      await wire.untilClosed(2_000)
      expect(wire.text).toMatch(
        /^HTTP\/1\.1 200 OK\r\n(.+\r\n)*Content-Length: 14\r\n(.+\r\n)*\r\n$/,
      )
    })
  })

  test('health: several requests on one connection, in pieces: each is answered, then silence ends it', async () => {
    await withCluster({ ...one, node: { httpIdleMs: 500 } }, async (cluster) => {
      const wire = await say(cluster, '')
      const request = 'GET /live HTTP/1.1\r\nHost: a\r\n\r\n'
      for (const byte of request.repeat(2)) {
        wire.write(Buffer.from(byte))
        await cluster.advance(1)
      }
      wire.write(Buffer.from(request.repeat(3)))
      await cluster.advance(100)
      expect(parse(wire.text).map(({ status }) => status)).toEqual([200, 200, 200, 200, 200])
      expect(wire.closed).toBe(false)
      await wire.untilClosed(1_500)
      expect(parse(wire.text)).toHaveLength(5)
    })
  })

  test.each([
    ['a request that never ends', 'GET /live HTTP/1.1\r\nHost: a\r\n', 408],
    ['no host', 'GET /live HTTP/1.1\r\n\r\n', 400],
    ['garbage', 'GET /live HTTP/1.1\r\nHost\r\n\r\n', 400],
    ['20 KiB of headers', `GET /live HTTP/1.1\r\nA: ${'a'.repeat(20_000)}\r\n\r\n`, 431],
    ['two lengths', 'POST / HTTP/1.1\r\nContent-Length: 1\r\nContent-Length: 2\r\n\r\nab', 400],
  ])('health: %s: an error, and closed', async (_what, text, status) => {
    await withCluster({ ...one, node: { handshakeTimeoutMs: 500 } }, async (cluster) => {
      const wire = await say(cluster, text)
      await wire.untilClosed(2_000)
      expect(parse(wire.text).map((answer) => answer.status)).toEqual([status])
    })
  })

  test.each([
    [
      'a body',
      'POST /live HTTP/1.1\r\nHost: a\r\nContent-Length: 30\r\n\r\nSET a b\r\nSET a b\r\nSET a b\r\n',
    ],
    ['a second request', 'GET /live HTTP/1.1\r\nHost: a\r\n\r\nSET a b\r\n'],
    ['a long path', `PUT /${'a'.repeat(3_000)} HTTP/1.1\r\nSET a b\r\n`],
  ])('health: commands of Redis in %s: never carried out', async (_what, text) => {
    await withCluster(one, async (cluster) => {
      const wire = await say(cluster, text)
      await wire.untilClosed(2_000)
      const redis = await RespClient.dial(cluster)
      expect(await cluster.run(redis.ask('GET', 'a'))).toBeNull()
      expect(wire.text).toMatch(/^HTTP/)
    })
  })

  test('health: a body that never ends: the request is answered, and the connection closed', async () => {
    await withCluster({ ...one, node: { handshakeTimeoutMs: 500 } }, async (cluster) => {
      const wire = await say(
        cluster,
        'GET /live HTTP/1.1\r\nHost: a\r\nContent-Length: 1000000000\r\n\r\n',
      )
      for (let i = 0; i < 30 && !wire.closed; i += 1) {
        wire.write(Buffer.alloc(10_000))
        await cluster.advance(50)
      }
      expect(wire.closed).toBe(true)
      expect(parse(wire.text)[0]?.status).toBe(200)
    })
  })

  test('health: answers are not read: no more requests are read, and the connection is closed', async () => {
    await withCluster({ ...one, node: { handshakeTimeoutMs: 500 } }, async (cluster) => {
      const wire = await say(cluster, '')
      wire.pause()
      const requests = Buffer.from('GET /live HTTP/1.1\r\nHost: a\r\n\r\n'.repeat(1_000))
      for (let i = 0; i < 100; i += 1) {
        wire.write(requests)
        await cluster.advance(1)
      }
      // Of 3 MB.
      expect(wire.bufferedBytes).toBeGreaterThan(1_000_000)
      await cluster.advance(30_000)
      wire.resume()
      await wire.untilClosed(1_000)
    })
  })

  test('health: inline Redis commands, typed slowly or like a path: are still served', async () => {
    await withCluster({ ...one, node: { handshakeTimeoutMs: 500 } }, async (cluster) => {
      const redis = await RespClient.dial(cluster)
      redis.write('GET /li')
      await cluster.advance(2_000)
      redis.write('ve\r\n')
      expect(await cluster.run(redis.next())).toBeNull()
      const piped = await RespClient.dial(cluster)
      piped.write('GET /live\r\n')
      piped.end()
      expect(await cluster.run(piped.next())).toBeNull()
    })
  })

  test('health: a node that is full of clients, all busy: still answers', async () => {
    await withCluster({ ...one, node: { connectionsMax: 3 } }, async (cluster) => {
      const clients = []
      for (let i = 0; i < 3; i += 1) {
        clients.push(await WireClient.connect(cluster.simulation, cluster.contactPoints[0]!))
      }
      const redis = await RespClient.dial(cluster)
      expect(errorText(await cluster.run(redis.ask('PING')))).toMatch(/max number of clients/)
      for (let i = 0; i < 10; i += 1) {
        // They keep their connections.
        const wire = await say(cluster, 'GET /ready HTTP/1.1\r\nHost: a\r\n\r\n')
        await cluster.simulation.runUntil(() => wire.text !== '' || wire.closed, 1_000)
        expect(parse(wire.text)[0]?.status).toBe(200)
      }
      expect(clients.map(({ closed }) => closed)).toEqual([false, false, false])
    })
  })

  test('health: 300 idle probe connections: the oldest are closed', async () => {
    await withCluster(one, async (cluster) => {
      const wires = []
      for (let i = 0; i < 300; i += 1) {
        wires.push(await say(cluster, 'GET /live HTTP/1.1\r\nHost: a\r\n\r\n'))
      }
      await cluster.advance(100)
      const open = wires.filter(({ closed }) => !closed)
      expect([open.length, wires[0]!.closed, wires[299]!.closed]).toEqual([256, true, false])
    })
  })

  test('health: /ready: fails when cut off, when the clock is ahead, or when stopping', async () => {
    await withCluster({ nodes: 3, seed: 'ready' }, async (cluster) => {
      await cluster.advance(1_000)
      expect(await ready(cluster)).toEqual([200, undefined])

      for (const other of ['node-1', 'node-2']) cluster.simulation.cut('node-0', other)
      await cluster.advance(20_000)
      expect(await ready(cluster)).toEqual([503, expect.stringMatching(/no key can be read/)])
      expect((await ask(cluster, '/live')).status).toBe(200)
      expect((await ask(cluster, '/ready?consistency=one')).status).toBe(200)
      expect(await ready(cluster, 1)).toEqual([200, undefined])
      cluster.simulation.heal()
      await cluster.advance(20_000)
      expect(await ready(cluster)).toEqual([200, undefined])

      // The measured skew is off by a message's delay, and must not fall below the hour.
      const skewMs = 3_600_250
      cluster.skewClock(0, skewMs)
      await cluster.advance(2_000)
      expect(await ready(cluster)).toEqual([503, expect.stringMatching(/clock is 1h ahead/)])
      expect(await ready(cluster, 1)).toEqual([200, undefined])
      cluster.skewClock(0, -skewMs)
      await cluster.advance(2_000)
      expect(await ready(cluster)).toEqual([200, undefined])

      const node = cluster.node(0)
      await cluster.run(node.close())
      expect(node.unreadiness('ONE')).toBe('the node is stopping')
    })
  })
})
