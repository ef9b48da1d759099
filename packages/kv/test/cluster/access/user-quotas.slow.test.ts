import { CassioClient } from '@cassiopeia/client'
import type { TokenAnswer, UserLimits, UserRule } from '@cassiopeia/protocol'
import type { SimulatedCluster } from '@cassiopeia/server'
import { RespClient } from '../../../../redis/test/resp-client'
import { ask } from '../../../../server/test/protocols/http/http-client'
import { bearer, ROOT } from '../../../../server/test/protocols/http/users-support'
import { Reader, SCHEMA } from '../../../../server/test/services/sql/support'
import { failure } from '../../node/support'
import { type AccessWorld, grant, SECRET, withAccess } from './support'

/** The user ann, who may write all keys, and her ways into a cluster. */
class Ann {
  private constructor(
    private readonly world: AccessWorld,
    private readonly token: string,
    private readonly ca: string,
  ) {}

  static async add(world: AccessWorld, limits: UserLimits): Promise<Ann> {
    const { cluster } = world
    await world.edit({ do: 'add-user', name: 'ann', rules: [grant('write'), limit(limits)] })
    const { token } = await world.call<TokenAnswer>('token', { user: 'ann', ttlMs: 3_600_000 })
    const ca = await cluster.run(cluster.clientPorts().network.tls!.authorities([SECRET]))
    return new Ann(world, token, String(ca))
  }

  get cluster(): SimulatedCluster {
    return this.world.cluster
  }

  setLimits(limits: UserLimits) {
    return this.world.edit({ do: 'change-user', name: 'ann', rules: [limit(limits)] })
  }

  async sdk(): Promise<CassioClient> {
    const { cluster, token, ca } = this
    const { contactPoints } = cluster
    const ports = cluster.clientPorts()
    const client = new CassioClient({ contactPoints, ports, token, tls: { ca } })
    await cluster.run(client.connect())
    return client
  }

  /** @returns the connection, and the answer to its AUTH. */
  async redis(node = 0): Promise<[RespClient, string]> {
    const client = await RespClient.dial(this.cluster, node)
    return [client, (await this.send(client, `AUTH ${this.token}`))[0]!]
  }

  /** Sends the commands as a pipeline. */
  async send(client: RespClient, ...lines: string[]): Promise<string[]> {
    const answers = lines.map((line) => client.ask(...line.split(' ')))
    return (await this.cluster.run(Promise.all(answers))).map(String)
  }

  http() {
    return ask(this.cluster, 'GET', '/v1/keys/none', { headers: bearer(this.token) })
  }
}

function limit(limits: UserLimits): UserRule {
  return { do: 'limit', ...limits }
}

const ONE = { nodes: 1 }
/** In a pipeline, only the last refusal begins with the word that makes clients try again. */
const REFUSED = expect.stringMatching(/(TRYAGAIN|ERR) CASSIO_OVERLOADED the user ann has reached/)

describe('user quotas', () => {
  it('limits: connections: all protocols share them, and each refuses the excess with one code', () =>
    withAccess(async (world, cluster) => {
      const ann = await Ann.add(world, { connections: 2 })
      const [sdk, [redis]] = [await ann.sdk(), await ann.redis()]
      const startMs = cluster.node(0).nowMs()
      const message = expect.stringContaining('ann has reached its limit of 2 connections')
      const error = { code: 'CASSIO_OVERLOADED', userLimit: 'connections' }
      expect(await failure(ann.sdk())).toMatchObject({ ...error, message })
      const [refused, answer] = await ann.redis()
      expect([answer, ...(await ann.send(refused, 'GET k'))]).toEqual([
        REFUSED,
        expect.stringContaining('NOAUTH'),
      ])
      const { status, headers, body } = await ann.http()
      expect([status, headers['retry-after'], JSON.parse(body)]).toMatchObject([429, '1', error])
      expect(cluster.node(0).nowMs() - startMs).toBeLessThan(500)

      const metrics = await ask(cluster, 'GET', '/metrics', { headers: ROOT })
      expect(metrics.body.match(/^cassiopeia_user_.*/gm)).toEqual([
        'cassiopeia_user_connections{user="ann"} 2',
        'cassiopeia_user_limit{user="ann",limit="connections"} 2',
        'cassiopeia_user_limit_refusals_total{user="ann",limit="connections"} 3',
      ])
      expect(cluster.node(0).access.audit.refusals).toMatchObject([
        { event: 'refusal', user: 'ann', what: 'limit of 2 connections' },
      ])

      await ann.send(redis, 'RESET')
      expect((await ann.http()).status).toBe(404)
      // A connection counts until the node has seen it close.
      await cluster.advance(100)
      expect((await ann.http()).status).toBe(404)
      await cluster.run(sdk.disconnect())
      await cluster.advance(100)
      expect(cluster.node(0).access.quotas.usage()).toMatchObject([{ connections: 0 }])
    }, ONE))

  it('limits: set while connections are open: they stay and count, on each node by itself', () =>
    withAccess(async (world, cluster) => {
      const ann = await Ann.add(world, {})
      const [[first], [second]] = [await ann.redis(), await ann.redis()]
      await ann.setLimits({ connections: 1, requestsPerSecond: 1 })
      expect([(await ann.redis(0))[1], (await ann.redis(1))[1]]).toEqual([REFUSED, 'OK'])
      expect(await ann.send(first, 'SET k 1', 'GET k')).toEqual(['OK', REFUSED])
      await ann.setLimits({ requestsPerSecond: 0 })
      expect(await ann.send(second, 'GET k', 'GET k')).toEqual(['1', '1'])
      cluster.powerCut(2)
      await cluster.run(cluster.restart(2))
      expect(cluster.node(2).access.directory.find('ann')?.limits).toEqual({ connections: 1 })
    }))

  it('limits: requests a second: all protocols share the rate, and a refused write has no effect', () =>
    withAccess(async (world, cluster) => {
      const ann = await Ann.add(world, { requestsPerSecond: 10 })
      const [sdk, [redis]] = [await ann.sdk(), await ann.redis()]
      await cluster.advance(60_000)
      const answers = await ann.send(redis, ...Array(30).fill('SET k 1'))
      expect(answers).toEqual([...Array(10).fill('OK'), ...Array(20).fill(REFUSED)])
      expect((await ann.http()).status).toBe(429)

      const startMs = cluster.node(0).nowMs()
      const writes = Array.from({ length: 500 }, (_, i) => sdk.set(`w${i}`, i))
      const outcomes = await cluster.run(Promise.allSettled(writes))
      const errors = outcomes.flatMap((each) => (each.status === 'rejected' ? [each.reason] : []))
      const written = 500 - errors.length
      expect(written).toBeLessThanOrEqual(1 + (cluster.node(0).nowMs() - startMs) / 100)
      expect(new Set(errors.map(({ code, applied }) => `${code} ${applied}`))).toEqual(
        new Set(['CASSIO_OVERLOADED none']),
      )
      expect(errors[0].userLimit).toBe('requestsPerSecond')
      await cluster.advance(1_000)
      expect(await ann.send(redis, 'DBSIZE')).toEqual([`${written + 1}`])
    }, ONE))

  it('limits: the rate ends within a transaction: nothing of it runs, and the connection goes on', () =>
    withAccess(async (world, cluster) => {
      const ann = await Ann.add(world, { requestsPerSecond: 2 })
      const [redis] = await ann.redis()
      const transaction = ['MULTI', 'SET a 1', 'SET b 1', 'EXEC']
      const aborted = expect.stringContaining('EXECABORT')
      expect(await ann.send(redis, ...transaction)).toEqual(['OK', 'QUEUED', REFUSED, aborted])
      expect(await ann.send(redis, ...transaction)).toEqual(['OK', REFUSED, REFUSED, aborted])
      await cluster.advance(1_000)
      expect(await ann.send(redis, 'EXISTS a b')).toEqual(['0'])
    }, ONE))

  it("limits: another program uses up the user's rate: a lease stays alive", () =>
    withAccess(async (world, cluster) => {
      const ann = await Ann.add(world, {})
      const [sdk, [redis]] = [await ann.sdk(), await ann.redis()]
      const lease = await cluster.run(sdk.lease('web', { ttlMs: 2_000 }))
      await ann.setLimits({ requestsPerSecond: 1 })
      for (let i = 0; i < 300; i += 1) {
        await ann.send(redis, 'PING')
        await cluster.advance(20)
      }
      expect(lease.signal.aborted).toBe(false)
    }, ONE))

  it('limits: its own calls use up the rate: a client keeps and releases its lock and lease', () =>
    withAccess(async (world, cluster) => {
      const sdk = await (await Ann.add(world, {})).sdk()
      const lock = await cluster.run(sdk.coordination.lock('job', { ttlMs: 1_000 }))
      const lease = await cluster.run(sdk.lease('web', { ttlMs: 1_000 }))
      await world.edit({ do: 'change-user', name: 'ann', rules: [limit({ requestsPerSecond: 1 })] })
      let isBusy = true
      const flood = async () => {
        while (isBusy) await sdk.get('k').catch(() => {})
      }
      const floods = Promise.all(Array.from({ length: 20 }, flood))
      await cluster.advance(2_500)
      expect([lock.signal.aborted, lease.signal.aborted]).toEqual([false, false])
      await cluster.run(Promise.all([lock.release(), lease.release()]))
      isBusy = false
      await cluster.run(floods)
    }, ONE))

  it("limits: another program uses up the user's rate: a lock's waiter and a watch go on", () =>
    withAccess(async (world, cluster) => {
      const ann = await Ann.add(world, {})
      const [sdk, [redis]] = [await ann.sdk(), await ann.redis()]
      const first = await cluster.run(sdk.coordination.lock('job', { ttlMs: 1_000 }))
      const watch = sdk.watch({ key: 'k', timeoutMs: 1_000 })
      const values: string[] = []
      const watching = (async () => {
        for await (const event of watch) if (values.push(event.type) === 2) break
      })()
      const outcomes = Promise.allSettled([
        sdk.coordination.lock('job', { ttlMs: 1_000 }),
        watching,
      ])
      await cluster.advance(200)
      await ann.setLimits({ requestsPerSecond: 1 })
      for (let i = 0; i < 200; i += 1) {
        await ann.send(redis, 'PING')
        if (i % 150 === 0) await ask(cluster, 'PUT', '/v1/keys/k', { headers: ROOT, body: `${i}` })
        await cluster.advance(20)
      }
      await cluster.run(first.release())
      await ann.setLimits({ requestsPerSecond: 0 })
      expect(await cluster.run(outcomes)).toMatchObject(Array(2).fill({ status: 'fulfilled' }))
    }, ONE))

  it('limits: more SQL subscriptions than the rate: all of them begin', () =>
    withAccess(async (world, cluster) => {
      const ann = await Ann.add(world, {})
      const sdk = await ann.sdk()
      await cluster.run(sdk.sql.applySchema(SCHEMA))
      await ann.setLimits({ requestsPerSecond: 5 })
      const subscribe = (id: number) => sdk.sql.subscribe('SELECT * FROM items WHERE id = ?', [id])
      const readers = Array.from({ length: 20 }, (_, id) => new Reader(subscribe(id)))
      await cluster.advance(15_000)
      expect(readers.map(({ events }) => events.length)).toEqual(Array(20).fill(1))
    }, ONE))

  it("limits: another program uses up the user's rate: a mirror catches up afterwards", () =>
    withAccess(async (world, cluster) => {
      const ann = await Ann.add(world, {})
      const [sdk, [redis]] = [await ann.sdk(), await ann.redis()]
      const mirror = sdk.mirror('')
      await cluster.run(mirror.ready)
      await ann.setLimits({ requestsPerSecond: 5 })
      for (let i = 0; i < 300; i += 1) {
        await ann.send(redis, 'PING')
        if (i % 30 === 0) await ask(cluster, 'PUT', '/v1/keys/k', { headers: ROOT, body: `${i}` })
        await cluster.advance(50)
      }
      await cluster.advance(10_000)
      expect(String(mirror.get('k'))).toBe('270')
    }, ONE))

  it('limits: a number that is no limit: refused, and the map stays as it was', () =>
    withAccess(
      async (world) => {
        const add = (limits: UserLimits) =>
          failure(world.edit({ do: 'add-user', name: 'ann', rules: [limit(limits)] }))
        for (const connections of [-1, 0.5, 1e10, Number.NaN, '1' as never]) {
          expect((await add({ connections })).code).toBe('CASSIO_INVALID')
        }
        expect(world.cluster.node(0).access.directory.access.users).toEqual([])
      },
      { nodes: 1 },
    ))
})
