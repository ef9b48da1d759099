import type { SimulatedCluster } from '@cassiopeia/server'
import { deepTest } from '../../../../../test/tiers'
import { encodeRequest, errorText, RespClient } from '../../../../redis/test/resp-client'
import { ask, parseAnswers } from '../../../../server/test/protocols/http/http-client'
import { basic, ROOT } from '../../../../server/test/protocols/http/users-support'
import { SCHEMA, stream } from '../../../../server/test/services/sql/support'
import { PasswordHasher } from '../../../src/cluster/access/password-hasher'
import { KeyService } from '../../../src/services/keys/key-service'
import {
  type AccessWorld,
  grant,
  passwordOf,
  SECRET,
  withAccess,
} from '../../cluster/access/support'
import { connectClient, failure } from '../../node/support'
import { WireClient } from '../../node/wire-client'
import { tlsOf } from './tls-support'

const ONE = { nodes: 1 }
const NONE = { peers: 0, sdk: 0, redis: 0, http: 0 }
const REQUIRE = { do: 'tls', mode: 'required' } as const
const OPTIONAL = { do: 'tls', mode: 'optional' } as const
const REDIS_ADVICE = /^ERR CASSIO_TLS_REQUIRED .*redis-cli --tls --cacert ca.crt/
const HTTP_ADVICE = { code: 'CASSIO_TLS_REQUIRED', advice: expect.stringContaining('https') }
const HEAD = `Host: localhost\r\nAuthorization: Bearer ${SECRET}\r\n`

async function redis(cluster: SimulatedCluster): Promise<RespClient> {
  const client = await RespClient.dial(cluster)
  await cluster.run(client.ask('AUTH', SECRET))
  return client
}

async function http(cluster: SimulatedCluster, text: string): Promise<WireClient> {
  const wire = await WireClient.dial(cluster.simulation, cluster.contactPoints[0]!)
  wire.write(Buffer.from(text))
  return wire
}

/** Requires TLS, and waits until plain connections that are idle have ended. */
async function requireTls(world: AccessWorld): Promise<void> {
  await world.edit(REQUIRE)
  await world.cluster.advance(4_000)
}

/** Delays the next result of a method until `requireTls` is over. */
function slowDown<Name extends string>(
  { simulation }: SimulatedCluster,
  owner: Record<Name, (...args: never[]) => unknown>,
  name: Name,
): void {
  const original = owner[name]
  owner[name] = async function (this: unknown, ...args) {
    owner[name] = original
    const result = await original.apply(this, args)
    await simulation.sleep(4_900)
    return result
  }
}

describe('tls: becomes required', () => {
  test('tls: Redis commands wait: each gets the advice, and so do those behind it', () =>
    withAccess(async (world, cluster) => {
      await cluster.run((await redis(cluster)).ask(...'XGROUP CREATE s g $ MKSTREAM'.split(' ')))
      const answers = []
      for (const line of [
        'BLPOP list 0',
        'BLMOVE list other LEFT LEFT 60',
        'BZMPOP 0 1 scores MIN',
        'XREAD BLOCK 0 STREAMS s $',
        'XREADGROUP GROUP g c BLOCK 0 STREAMS s >',
      ]) {
        const client = await redis(cluster)
        client.write(
          Buffer.concat([line, 'SET k v', 'GET k'].map((each) => encodeRequest(each.split(' ')))),
        )
        answers.push(client.next(), client.next(), client.next())
      }
      await cluster.advance(500)
      await requireTls(world)
      for (const answer of await Promise.all(answers))
        expect(errorText(answer)).toMatch(REDIS_ADVICE)
      expect(tlsOf(cluster).plain).toEqual(NONE)
      const encrypted = await connectClient(cluster, { secret: SECRET })
      expect(await cluster.run(encrypted.has('k'))).toBe(false)
    }, ONE))

  deepTest(
    'tls: consumers pop without a pause: each element is delivered or still in the list',
    () =>
      withAccess(async (world, cluster) => {
        const producer = await redis(cluster)
        const consumers = [await redis(cluster), await redis(cluster), await redis(cluster)]
        const elements: string[] = []
        const taken: string[] = []
        const produce = async () => {
          for (;;) {
            const answer = await producer.ask('RPUSH', 'jobs', elements.length)
            if (answer instanceof Error) return answer
            elements.push(String(elements.length))
          }
        }
        const consume = async (client: RespClient) => {
          for (;;) {
            const answer = await client.ask('BLPOP', 'jobs', 0)
            if (!Array.isArray(answer)) return answer
            taken.push(String(answer[1]))
          }
        }
        const ends = Promise.all([produce(), ...consumers.map(consume)])
        await cluster.simulation.runUntil(() => taken.length >= 5, 30_000)
        await requireTls(world)
        for (const end of await ends) expect(errorText(end)).toMatch(REDIS_ADVICE)
        await world.edit(OPTIONAL)
        const left = await cluster.run((await redis(cluster)).ask('LRANGE', 'jobs', 0, -1))
        expect([...taken, ...(left as string[])].sort()).toEqual(elements.sort())
      }),
  )

  test('tls: a pop outlasts the time for idle connections: it gets its element', () =>
    withAccess(async (world, cluster) => {
      const client = await redis(cluster)
      await cluster.run(client.ask('RPUSH', 'jobs', 'one'))
      slowDown(cluster, KeyService.prototype, 'update')
      const answer = client.ask('LPOP', 'jobs')
      await cluster.advance(100)
      await requireTls(world)
      expect(String(await cluster.run(answer))).toBe('one')
    }, ONE))

  test('tls: a Redis request arrives slowly: it gets the advice', () =>
    withAccess(async (world, cluster) => {
      const client = await redis(cluster)
      client.write('*2\r\n$3\r\nGET\r\n')
      await requireTls(world)
      client.write('$1\r\nk\r\n')
      expect(errorText(await cluster.run(client.next()))).toMatch(REDIS_ADVICE)
      await cluster.advance(1_000)
      expect(client.closed).toBe(true)
    }, ONE))

  test('tls: Redis subscribers that read or send slowly: they get no more messages', () =>
    withAccess(
      async (world, cluster) => {
        const [reader, sender] = [await redis(cluster), await redis(cluster)]
        for (const each of [reader, sender]) await cluster.run(each.ask('SUBSCRIBE', 'news'))
        reader.pause()
        sender.write('*1\r\n')
        const publish = async (message: string) =>
          cluster.run((await redis(cluster)).ask('PUBLISH', 'news', message))
        for (let i = 0; i < 3; i += 1) expect(await publish('x'.repeat(1_000_000))).toBe(2)
        await requireTls(world)
        await world.edit(OPTIONAL)
        expect(await publish('late')).toBe(0)
        expect(sender.closed).toBe(true)
      },
      { ...ONE, node: { outputPauseBytes: 64 * 1024 } },
    ))

  test('tls: optional again immediately: an idle Redis connection keeps working', () =>
    withAccess(async (world, cluster) => {
      const client = await redis(cluster)
      await world.edit(REQUIRE)
      await world.edit(OPTIONAL)
      await cluster.advance(4_000)
      expect(await cluster.run(client.ask('SET', 'k', 'v'))).toBe('OK')
    }, ONE))

  test('tls: HTTP streams: each ends with the advice', () =>
    withAccess(async (world, cluster) => {
      await ask(cluster, 'PUT', '/v1/schema', { headers: ROOT, body: SCHEMA })
      const watches = [
        await stream(cluster, 'GET /v1/watch', '', ROOT),
        await stream(cluster, 'GET /v1/watch?values=present', '', ROOT),
      ]
      const updates = await stream(cluster, 'POST /v1/updates/wages', '', ROOT)
      await requireTls(world)
      for (const { lines } of watches) expect(lines().at(-1)).toMatchObject(HTTP_ADVICE)
      expect(updates.lines()).toEqual([{ error: expect.stringMatching(/TLS.*https/) }])
      for (const { wire } of [...watches, updates]) expect(wire.text).toMatch(/\r\n0\r\n\r\n$/)
      expect(tlsOf(cluster).plain).toEqual(NONE)
    }, ONE))

  test('tls: an HTTP watch whose password is being checked: it does not stay', () =>
    withAccess(async (world, cluster) => {
      await world.add('ryan', grant('read'))
      const { Authorization } = basic('ryan', passwordOf('ryan'))
      slowDown(cluster, PasswordHasher.prototype, 'hash')
      const wire = await http(
        cluster,
        `GET /v1/watch HTTP/1.1\r\nHost: localhost\r\nAuthorization: ${Authorization}\r\n\r\n`,
      )
      await cluster.advance(100)
      await requireTls(world)
      await wire.untilClosed(10_000)
      expect(wire.text).toContain('CASSIO_TLS_REQUIRED')
    }, ONE))

  test('tls: HTTP requests are arriving: a body is awaited, headers get the advice', () =>
    withAccess(async (world, cluster) => {
      const upload = await http(
        cluster,
        `PUT /v1/keys/k HTTP/1.1\r\n${HEAD}Content-Length: 2\r\n\r\na`,
      )
      const next = await http(cluster, `GET /v1/keys/k HTTP/1.1\r\n${HEAD}\r\n`)
      await cluster.advance(100)
      next.write(Buffer.from('GET /v1/keys/k HTTP/1.1\r\n'))
      await cluster.advance(100)
      await requireTls(world)
      upload.write(Buffer.from('b'))
      await upload.untilClosed(10_000)
      expect(parseAnswers(upload.text)).toMatchObject([{ status: 204 }])
      expect(JSON.parse(parseAnswers(next.text)[1]!.body)).toMatchObject(HTTP_ADVICE)
    }, ONE))

  test('tls: a watch of the SDK in plain text: it fails with the reason', () =>
    withAccess(async (world, cluster) => {
      const client = await connectClient(cluster, { secret: SECRET, tls: false })
      const watch = client.watch()
      await cluster.run(watch.started)
      const end = failure(watch[Symbol.asyncIterator]().next())
      await requireTls(world)
      expect((await cluster.run(end)).code).toBe('CASSIO_TLS_REQUIRED')
    }, ONE))
})
