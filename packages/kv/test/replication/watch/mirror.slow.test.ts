import { CassioClient, type ClientOptions, type MirrorEvent } from '@cassiopeia/client'
import type { CassioError } from '@cassiopeia/protocol'
import type { SimulatedCluster } from '@cassiopeia/server'
import { NodeConnection } from '../../../../client/src/connection/node-connection'
import { ChangeJournal } from '../../../src/replication/watch/change-journal'
import { PollServer } from '../../../src/replication/watch/poll-server'
import { grant, passwordOf, SECRET, withAccess } from '../../cluster/access/support'
import { connectClient, failure, withCluster } from '../../node/support'

const three = { nodes: 3, seed: 'mirror', node: { partitionBits: 10 } }
const HOUR_MS = 3_600_000

/** A client on the machine 'host' that is not connected. */
function hostClient(cluster: SimulatedCluster, options: ClientOptions = {}): CassioClient {
  const { contactPoints } = cluster
  return new CassioClient({ contactPoints, ports: cluster.clientPorts('host'), ...options })
}

function host(cluster: SimulatedCluster) {
  return cluster.simulation.processes.find(({ name }) => name === 'host')!
}

function collect(changes: AsyncIterable<MirrorEvent>): MirrorEvent[] {
  const events: MirrorEvent[] = []
  void (async () => {
    for await (const event of changes) events.push(event)
  })()
  return events
}

afterEach(() => jest.restoreAllMocks())

describe('mirror', () => {
  test('mirror: nothing changes: the client pings its node about once a second', async () => {
    await withCluster({ nodes: 1, seed: 'mirror' }, async (cluster) => {
      const client = hostClient(cluster)
      await cluster.run(client.mirror('a/').ready)
      const ping = jest.spyOn(NodeConnection.prototype, 'ping')
      await cluster.advance(10_000)
      expect(ping.mock.calls.length).toBeLessThan(20)
      const connection = ping.mock.contexts[0] as NodeConnection
      await cluster.advance(300)
      expect(connection.isResponsive(host(cluster).ports.clock.monotonicMs())).toBe(true)
    })
  })

  test('mirror: values, changes and a prefix: reads throw until it is ready', async () => {
    await withCluster(three, async (cluster) => {
      const writer = await connectClient(cluster)
      const { stamp } = await cluster.run(writer.set('app/c/é', { n: 1n }))
      await cluster.run(writer.set('app/other', 1))
      await cluster.run(writer.set(Buffer.from('app/c/\xff', 'latin1'), 1))
      const client = hostClient(cluster)
      const mirror = client.withPrefix('app/').mirror('c/')
      const all = client.mirror('app/c/', { keyEncoding: 'buffer' })
      const events = collect(mirror.changes())
      expect(() => mirror.size).toThrow(/does not have all keys yet/)
      expect(mirror.staleMs).toBe(Infinity)
      await cluster.run(Promise.all([mirror.ready, all.ready]))
      expect([...mirror]).toEqual([['c/é', { n: 1n }]])
      expect(all.size).toBe(2)
      expect(mirror.getEntry('c/é')).toEqual({ key: 'c/é', value: { n: 1n }, stamp })
      const large = 'x'.repeat(200_000)
      await cluster.run(writer.set('app/c/large', large))
      await cluster.advance(100)
      const deleted = await cluster.run(writer.del('app/c/é'))
      await cluster.advance(10_000)
      expect([mirror.has('c/é'), mirror.get('c/large') === large]).toEqual([false, true])
      expect(events.map(({ type }) => type)).toEqual(['set', 'ready', 'set', 'delete'])
      expect(events[3]).toEqual({ type: 'delete', key: 'c/é', stamp: deleted.stamp })
      expect(mirror.staleMs).toBeLessThan(5_000)
      await cluster.run(client.disconnect())
      expect([mirror.error?.code, mirror.size]).toEqual(['CASSIO_CLOSED', 1])
    })
  })

  test('mirror: no node runs at first: it keeps trying, and says why', async () => {
    await withCluster(three, async (cluster) => {
      await cluster.run((await connectClient(cluster)).set('k', 1))
      for (const i of [0, 1, 2]) cluster.kill(i)
      const problems: string[] = []
      const mirror = hostClient(cluster).mirror('', { onProblem: (e) => problems.push(e.code) })
      await cluster.advance(60_000)
      expect(problems).toContain('CASSIO_CONNECTION')
      await cluster.run(Promise.all([0, 1, 2].map((i) => cluster.restart(i))))
      await cluster.run(mirror.ready)
      expect(mirror.get('k')).toBe(1)
    })
  })

  test('mirror: the clocks of the host and one node are wrong: keys expire in time', async () => {
    await withCluster(three, async (cluster) => {
      const writer = await connectClient(cluster)
      const mirror = hostClient(cluster).mirror('')
      host(cluster).skewClock(HOUR_MS)
      const events = collect(mirror.changes())
      await cluster.run(writer.set('k', 1, { ttlMs: 20_000 }))
      await cluster.advance(1_000)
      cluster.skewClock(0, HOUR_MS)
      await cluster.advance(18_000)
      expect(mirror.has('k')).toBe(true)
      await cluster.advance(1_500)
      expect(events.at(-1)).toEqual({ type: 'delete', key: 'k', expired: true })
    })
  })

  test('mirror: too much data: it fails, and says what to do', async () => {
    await withCluster(three, async (cluster) => {
      const writer = await connectClient(cluster)
      const mirror = writer.mirror('', { bytesMax: 10_000 })
      const changes = mirror.changes()
      await cluster.run(changes.next())
      await cluster.run(writer.set('k', 'x'.repeat(10_000)))
      const error = await cluster.run(failure(changes.next()))
      expect(error).toMatchObject({ code: 'CASSIO_REFUSED', advice: /bytesMax/ })
      expect(() => mirror.get('k')).toThrow(/limit of 10000 bytes/)
    })
  })

  test('mirror: it has failed for too much data: its file does not stop the next one', async () => {
    await withCluster({ ...three, nodes: 1 }, async (cluster) => {
      const client = await connectClient(cluster)
      const options = { file: '/var/lib/c.mirror', bytesMax: 10_000 }
      const first = client.mirror('', options)
      await cluster.run(first.ready)
      await cluster.run(client.set('k', 'x'.repeat(10_000)))
      await cluster.advance(1_000)
      expect(first.error?.code).toBe('CASSIO_REFUSED')
      await cluster.run(client.set('k', 1))
      const second = client.mirror('', options)
      await cluster.run(second.ready)
      expect(second.get('k')).toBe(1)
    })
  })

  test('mirror: many keys come and go: only the present ones count for bytesMax', async () => {
    await withCluster({ ...three, nodes: 1 }, async (cluster) => {
      const client = await connectClient(cluster)
      const mirror = client.mirror('', { bytesMax: 4_000 })
      await cluster.run(mirror.ready)
      for (let i = 0; i < 20; i += 1) await cluster.run(client.del(`k${i}`))
      await cluster.advance(1_000)
      expect(mirror.size).toBe(0)
    })
  })

  test('mirror: a page or a value needs too long on a slow link: it still arrives', async () => {
    await withCluster({ ...three, nodes: 1 }, async (cluster) => {
      const writer = await connectClient(cluster)
      await cluster.run(writer.set('a', 'x'.repeat(400_000)))
      const client = hostClient(cluster)
      cluster.simulation.setLink({ bytesPerMs: 60, packetBytes: 16_384 }, 'node-0', 'host')
      const mirrors = [client.mirror('a'), client.mirror('b')]
      await cluster.advance(30_000)
      await cluster.run(writer.set('b', 'x'.repeat(400_000)))
      await cluster.advance(40_000)
      expect(mirrors.map(({ size }) => size)).toEqual([1, 1])
    })
  })

  test('mirror: a proxy ends each stream early: the pauses between reloads grow', async () => {
    await withCluster({ ...three, nodes: 1 }, async (cluster) => {
      const { network, timers } = cluster.clientPorts('proxy')
      let requests = 0
      const listening = network.listen({ host: 'proxy', port: 80 }, (connection) => {
        const onData = () => {
          requests += 1
          connection.write(Buffer.from('HTTP/1.1 200 OK\r\n\r\n{"event":"begin"}\n'))
          timers.after(50, () => connection.destroy())
        }
        connection.setHandlers({ onData, onClose: () => {} })
      })
      await cluster.run(listening)
      hostClient(cluster).mirror('', { from: 'proxy:80' })
      await cluster.advance(20_000)
      expect(requests).toBeGreaterThan(5)
      expect(requests).toBeLessThan(20)
    })
  })

  test('mirror: grants change: keys follow, and it fails when none is left', async () => {
    await withAccess(async (world, cluster) => {
      const root = await connectClient(cluster, { secret: SECRET })
      await cluster.run(root.setMany(['a1', 'b1', 'c1'].map((key) => [key, 1] as const)))
      const ca = await cluster.run(cluster.clientPorts().network.tls!.authorities([SECRET]))
      const ann = { user: 'ann', tls: { ca } }
      await world.add('ann', grant('read', 'a'), grant('read', 'b'))
      const mirror = hostClient(cluster, { ...ann, password: passwordOf('ann') }).mirror('')
      const change = async (verb: 'grant' | 'revoke', prefix: string) => {
        await cluster.run(root.access[verb]('ann', { kind: 'read', prefix }))
        await cluster.advance(10_000)
      }
      await cluster.run(mirror.ready)
      expect([...mirror.keys()].sort()).toEqual(['a1', 'b1'])
      await change('revoke', 'b')
      expect([...mirror.keys()]).toEqual(['a1'])
      await change('grant', 'c')
      expect([...mirror.keys()]).toEqual(['a1', 'c1'])
      await change('revoke', 'a')
      await change('revoke', 'c')
      expect(mirror.error?.code).toBe('CASSIO_FORBIDDEN')
      expect(() => mirror.size).toThrow(/lacks the permission/)
      const wrong = hostClient(cluster, { ...ann, password: 'wrong' }).mirror('')
      expect((await cluster.run(failure(wrong.ready))).code).toBe('CASSIO_UNAUTHORIZED')
    })
  })

  test('watch: members stop answering its node: staleMs grows at once', async () => {
    await withCluster(three, async (cluster) => {
      const watch = (await connectClient(cluster)).watch()
      watch.next().catch(() => {})
      await cluster.advance(10_500)
      expect(watch.staleMs).toBeLessThan(3_500)
      jest.spyOn(ChangeJournal.prototype, 'answer').mockReturnValue(new Promise(() => {}))
      jest.spyOn(PollServer.prototype, 'answer').mockReturnValue(new Promise(() => {}))
      await cluster.advance(10_000)
      expect(watch.staleMs).toBeGreaterThan(7_500)
      await watch.return()
    })
  })

  test('mirror: twenty of them on one signal: one listener, and all end with it', async () => {
    await withCluster(three, async (cluster) => {
      const client = hostClient(cluster)
      const aborter = new AbortController()
      const listen = jest.spyOn(aborter.signal, 'addEventListener')
      const { signal } = aborter
      const mirrors = Array.from({ length: 20 }, (_, i) => client.mirror(`${i}/`, { signal }))
      await cluster.run(Promise.all(mirrors.map(({ ready }) => ready)))
      aborter.abort()
      expect(listen).toHaveBeenCalledTimes(1)
      expect(new Set(mirrors.map(({ error }) => error?.code))).toEqual(new Set(['CASSIO_ABORTED']))
    })
  })

  test('mirror: the process restarts without the cluster: the file gives keys and age', async () => {
    await withCluster(three, async (cluster) => {
      const writer = await connectClient(cluster)
      await cluster.run(writer.set('c/k', 1))
      await cluster.run(writer.set('c/brief', 1, { ttlMs: 100_000 }))
      const file = '/var/lib/c.mirror'
      hostClient(cluster).mirror('c/', { file })
      await cluster.advance(60_000)
      host(cluster).kill()
      for (const i of [0, 1, 2]) cluster.kill(i)
      await cluster.advance(100_000)
      host(cluster).restart()
      const client = hostClient(cluster)
      const problems: CassioError[] = []
      const other = client.mirror('d/', { file, onProblem: (error) => problems.push(error) })
      const mirror = client.mirror('c/', { file })
      await cluster.run(mirror.ready)
      expect([...mirror]).toEqual([['c/k', 1]])
      expect(mirror.staleMs).toBeGreaterThan(100_000)
      expect(mirror.staleMs).toBeLessThan(116_000)
      expect(other.isReady).toBe(false)
      expect(problems[0]?.message).toMatch(
        /c.mirror is ignored and will be replaced: it is a copy of .*c\/.*not of .*d\//,
      )
    })
  })

  test('mirror: its host sleeps and wakes offline: staleMs and the file count the sleep', async () => {
    await withCluster({ ...three, nodes: 1 }, async (cluster) => {
      const client = hostClient(cluster)
      const file = '/var/lib/c.mirror'
      const first = client.mirror('', { file })
      await cluster.run(first.ready)
      cluster.simulation.cut('host', 'node-0')
      for (const totalMs of [30_000, 60_000]) {
        host(cluster).suspend('wall')
        await cluster.advance(30_000)
        host(cluster).wake()
        expect(first.staleMs).toBeGreaterThanOrEqual(totalMs)
      }
      await cluster.run(first.close())
      const second = client.mirror('', { file })
      await cluster.run(second.ready)
      expect(second.staleMs).toBeGreaterThanOrEqual(60_000)
      host(cluster).skewClock(HOUR_MS)
      cluster.heal()
      await cluster.advance(20_000)
      expect(second.staleMs).toBeLessThan(5_000)
    })
  })

  test('watch: its host sleeps and wakes offline: staleMs counts the sleep', async () => {
    await withCluster({ ...three, nodes: 1 }, async (cluster) => {
      const watch = (await connectClient(cluster, { name: 'host' })).watch({ prefix: '' })
      watch.next().catch(() => {})
      await cluster.advance(6_000)
      expect(watch.staleMs).toBeLessThan(6_000)
      cluster.simulation.cut('host', 'node-0')
      host(cluster).suspend('wall')
      await cluster.advance(30_000)
      host(cluster).wake()
      expect(watch.staleMs).toBeGreaterThanOrEqual(30_000)
      cluster.heal()
      await cluster.advance(20_000)
      expect(watch.staleMs).toBeLessThan(10_000)
    })
  })

  test('mirror: a short program with a file, and the cluster is up: `ready` has the latest', async () => {
    await withCluster(three, async (cluster) => {
      const writer = await connectClient(cluster)
      for (const value of [1, 2, 3]) {
        await cluster.run(writer.set('c/k', value))
        const mirror = hostClient(cluster).mirror('c/', { file: '/var/lib/c.mirror' })
        await cluster.run(mirror.ready)
        expect(mirror.get('c/k')).toBe(value)
        await cluster.run(mirror.close())
      }
    })
  })

  test.each([
    [{ fiel: 'x' }, /no such option/],
    [{ file: '' }, /must be a path/],
    [{ from: 'localhost' }, /HOST:PORT/],
    [{ token: 'a\r\nb' }, /printable/],
    [{ token: 'a', tls: false }, /only over TLS/],
    [{ bytesMax: 1 }, /bytesMax must be/],
    [{ rescanMs: Number.NaN }, /rescanMs must be/],
  ])('mirror: the options %j: refused', (options, message) => {
    const client = new CassioClient({ contactPoints: ['127.0.0.1:1'] })
    expect(() => client.mirror('', options as object)).toThrow(message)
  })
})
