import { byTier, deepTest } from '../../../../../test/tiers'
import { Watches } from '../../../../kv/src/replication/watch/watches'
import { connectClient, withCluster } from '../../../../kv/test/node/support'
import { WireClient } from '../../../../kv/test/node/wire-client'
import { longCursor } from '../../../../kv/test/replication/watch/long-cursor'
import { ask, linesOf, parseAnswers } from './http-client'

const three = { nodes: 3, seed: 'http watch', node: { partitionBits: byTier(10, 12) } }

interface ServerSent {
  readonly id?: string
  readonly event: string
  readonly data: string
}

/** What has arrived of a stream of server-sent events. */
function eventsIn(text: string): ServerSent[] {
  const body = text
    .slice(text.indexOf('\r\n\r\n') + 4)
    .replaceAll(/^[0-9a-f]+\r\n/gm, '')
    .replaceAll('\r\n', '')
  return body
    .split('\n\n')
    .filter((each) => each.includes('data: '))
    .map((each) =>
      Object.fromEntries(each.split('\n').map((line) => line.split(/: (.*)/s).slice(0, 2))),
    )
}

describe('http: watch', () => {
  test('http: server-sent events: changes, heartbeats, and resuming from the last event', async () => {
    await withCluster(three, async (cluster) => {
      const open = async (more = '') => {
        const wire = await WireClient.dial(cluster.simulation, cluster.contactPoints[0]!)
        wire.write(
          Buffer.from(
            `GET /v1/watch?prefix=a HTTP/1.1\r\nHost: localhost\r\nAccept: text/event-stream\r\n${more}\r\n`,
          ),
        )
        await cluster.simulation.runUntil(() => eventsIn(wire.text).length > 0, 10_000)
        return wire
      }
      const wire = await open()
      // Else nginx would keep events back.
      expect(wire.text).toContain('\r\nX-Accel-Buffering: no\r\n')
      await ask(cluster, 'PUT', '/v1/keys/a1', { node: 1, body: 'x' })
      await ask(cluster, 'DELETE', '/v1/keys/a1', { node: 2 })
      await cluster.advance(12_000)
      const events = eventsIn(wire.text)
      expect(events.map(({ event }) => event).slice(0, 4)).toEqual([
        'heartbeat',
        'change',
        'change',
        'heartbeat',
      ])
      const changes = events.filter(({ event }) => event === 'change')
      expect(changes.map(({ data }) => JSON.parse(data))).toMatchObject([
        { key: 'a1', value: { $untyped: 'x' } },
        { key: 'a1', deleted: true },
      ])
      wire.destroy()
      await ask(cluster, 'PUT', '/v1/keys/a2', { body: 'y' })
      const last = events.findLast(({ id }) => id !== undefined)!.id
      const again = await open(`Last-Event-ID: ${last}\r\n`)
      await cluster.simulation.runUntil(() => again.text.includes('a2'), 10_000)
      expect(again.text).not.toContain('a1')
    })
  })

  test('http: a browser reconnects to a URL with from: it resumes from its last event', async () => {
    await withCluster({ ...three, nodes: 1 }, async (cluster) => {
      const watch = async (query: string, headers = {}) =>
        linesOf(await ask(cluster, 'GET', `/v1/watch?timeout=21s${query}`, { headers })) as {
          id?: string
          key?: string
        }[]
      const from = `&from=${(await watch(''))[0]!.id}`
      await ask(cluster, 'PUT', '/v1/keys/seen', { body: 'x' })
      const last = (await watch(from)).at(-1)!.id
      await ask(cluster, 'PUT', '/v1/keys/new', { body: 'x' })
      const again = await watch(from, { 'Last-Event-ID': last })
      expect(again.flatMap(({ key }) => key ?? [])).toEqual(['new'])
    })
  })

  test('http: an id of version 0.1: the watch resumes from it', async () => {
    await withCluster(three, async (cluster) => {
      const asBefore = jest.spyOn(Watches.prototype, 'textOf').mockImplementation(longCursor)
      const { body } = await ask(cluster, 'GET', '/v1/watch?timeout=1s')
      asBefore.mockRestore()
      const { id } = JSON.parse(body.split('\n')[0]!)
      expect(id.length).toBeGreaterThan(81)
      await ask(cluster, 'PUT', '/v1/keys/k', { body: 'x' })
      const next = linesOf(
        await ask(cluster, 'GET', `/v1/watch?timeout=2s&from=${id}`, { node: 1 }),
      )
      // A heartbeat comes first only if the node does not have the change yet.
      const events = next.filter((line) => (line as { event: string }).event !== 'heartbeat')
      expect(events).toMatchObject([{ event: 'change', key: 'k' }])
    })
  })

  test('http: too few nodes: 503, and an event for browsers, which would never ask again', async () => {
    await withCluster(three, async (cluster) => {
      cluster.kill(1)
      cluster.kill(2)
      await cluster.advance(10_000)
      expect((await ask(cluster, 'GET', '/v1/watch')).status).toBe(503)
      const headers = { Accept: 'text/event-stream' }
      const answer = await ask(cluster, 'GET', '/v1/watch', { headers })
      expect([answer.status, answer.headers['content-type']]).toEqual([200, 'text/event-stream'])
      const [event, data] = answer.body.split('\n')
      expect([event, JSON.parse(data!.slice('data: '.length))]).toMatchObject([
        'event: error',
        { status: 503, code: 'CASSIO_UNAVAILABLE' },
      ])
      // Some programs accept events of whatever they ask for. None of these may look done.
      const both = { Accept: 'application/json, text/event-stream' }
      const set = await ask(cluster, 'PUT', '/v1/keys/k', { headers: both, body: 'x' })
      expect(set.status).toBe(503)
      // What would fail again is no event.
      expect((await ask(cluster, 'GET', '/v1/watch?from=nowhere', { headers })).status).toBe(400)
    })
  })

  test('http: lines of JSON for a limited time: the answer ends cleanly', async () => {
    await withCluster(three, async (cluster) => {
      const wire = await WireClient.dial(cluster.simulation, cluster.contactPoints[0]!)
      const head =
        'GET /v1/watch?timeout=3s HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n'
      wire.write(Buffer.from(head))
      await cluster.simulation.runUntil(() => wire.text.includes('heartbeat'), 10_000)
      await ask(cluster, 'POST', '/v1/files', { body: 'a file is no key' })
      await ask(cluster, 'PUT', '/v1/keys/k', { body: 'x' })
      await wire.untilClosed(10_000)
      const [answer] = parseAnswers(wire.text)
      expect(answer!.headers['content-type']).toBe('application/jsonl')
      expect(linesOf(answer!)).toMatchObject([
        { event: 'heartbeat' },
        { event: 'change', key: 'k' },
      ])
    })
  })

  deepTest('http: a client that does not read: memory is bounded, and it gets a gap', async () => {
    const options = { ...three, nodes: 3, node: { valueBytesMax: 1024 * 1024 } }
    await withCluster(options, async (cluster) => {
      const wire = await WireClient.dial(cluster.simulation, cluster.contactPoints[0]!)
      wire.write(Buffer.from('GET /v1/watch HTTP/1.1\r\nHost: localhost\r\n\r\n'))
      await cluster.simulation.runUntil(() => wire.text.includes('heartbeat'), 10_000)
      wire.pause()
      for (let i = 0; i < 40; i += 1) {
        await ask(cluster, 'PUT', `/v1/keys/k${i}`, { body: Buffer.alloc(1_000_000, 'x') })
      }
      wire.resume()
      await cluster.simulation.runUntil(() => wire.text.includes('too slow'), 30_000)
      expect(wire.text.length).toBeLessThan(30_000_000)
      expect(wire.text).toContain('"gap"')
    })
  })

  deepTest.each([2, 3])(
    'http: one of %i nodes returns and catches up: no change is reported twice',
    async (nodes) => {
      await withCluster({ ...three, nodes }, async (cluster) => {
        const client = await connectClient(cluster)
        const wire = await WireClient.dial(cluster.simulation, cluster.contactPoints[0]!)
        wire.write(Buffer.from('GET /v1/watch HTTP/1.1\r\nHost: localhost\r\n\r\n'))
        await cluster.simulation.runUntil(() => wire.text.includes('heartbeat'), 10_000)
        cluster.kill(nodes - 1)
        await cluster.run(
          client.setMany(
            Array.from({ length: 300 }, (_, i) => [`k${i}`, i] as const),
            { consistency: 'ONE' },
          ),
        )
        await cluster.advance(65_000)
        await cluster.run(cluster.restart(nodes - 1))
        await cluster.advance(20_000)
        expect(wire.text.match(/"change"/g)).toHaveLength(300)
        expect(wire.text).not.toContain('"gap"')
      })
    },
  )

  test('http: an atomic operation that changes nothing rewrites its key: no event', async () => {
    await withCluster(three, async (cluster) => {
      const client = await connectClient(cluster)
      const wire = await WireClient.dial(cluster.simulation, cluster.contactPoints[0]!)
      wire.write(Buffer.from('GET /v1/watch HTTP/1.1\r\nHost: localhost\r\n\r\n'))
      await cluster.simulation.runUntil(() => wire.text.includes('heartbeat'), 10_000)
      await cluster.run(client.increment('k'))
      for (let i = 0; i < 4; i += 1) {
        await cluster.advance(20_000)
        await cluster.run(client.set('other', i))
        const headers = { 'If-None-Match': '*' }
        expect((await ask(cluster, 'PUT', '/v1/keys/k', { headers, body: 'x' })).status).toBe(412)
      }
      await cluster.advance(5_000)
      expect(wire.text.match(/"key":"k"/g)).toHaveLength(1)
    })
  })

  test('http: a node that stops: its watches end', async () => {
    await withCluster(three, async (cluster) => {
      const wire = await WireClient.dial(cluster.simulation, cluster.contactPoints[0]!)
      wire.write(Buffer.from('GET /v1/watch HTTP/1.1\r\nHost: localhost\r\n\r\n'))
      await cluster.simulation.runUntil(() => wire.text.includes('heartbeat'), 10_000)
      await cluster.run(cluster.node(0).close())
      await wire.untilClosed(5_000)
      expect(wire.closed).toBe(true)
    })
  })

  test.each([
    ['key=a&prefix=b', 'key or prefix'],
    ['key=', 'the key has 0 bytes'],
    ['from=nowhere', 'does not come from a watch'],
  ])('http: watch?%s: refused', async (query, text) => {
    await withCluster(three, async (cluster) => {
      const answer = await ask(cluster, 'GET', `/v1/watch?${query}`)
      expect([answer.status, JSON.parse(answer.body).detail]).toEqual([
        400,
        expect.stringContaining(text),
      ])
    })
  })
})
