import { deepTest } from '../../../../../test/tiers'
import { RespClient } from '../../../../redis/test/resp-client'
import { ask } from '../../../../server/test/protocols/http/http-client'
import { parseNodeOptions } from '../../../src/base/common/options'
import { SECRET, withAccess } from '../../cluster/access/support'
import { connectClient, failure, withCluster } from '../../node/support'
import { WireClient } from '../../node/wire-client'
import { logOf, problemsOf, refusal, roll, tlsOf, underLoad } from './tls-support'

const secret = SECRET
const NONE = { peers: 0, sdk: 0, redis: 0, http: 0 }
const REQUIRED = { nodes: 1, node: { tls: 'required' } } as const

describe('tls: optional', () => {
  test('tls: a secret: nodes, a newcomer and the SDK encrypt without being asked', async () => {
    await withAccess(async (_, cluster) => {
      await cluster.run(cluster.add())
      const client = await connectClient(cluster, { secret })
      await cluster.advance(2_000)
      const { members } = await cluster.run(client.status())
      const figures = members.map(({ load }) => [load?.tls?.mode, load?.tls?.plainAccepted])
      expect(figures).toEqual(Array(4).fill(['optional', 0]))
    })
  })

  test('tls: no secret: off, and a client that requires TLS is told so', async () => {
    await withCluster({ nodes: 1 }, async (cluster) => {
      expect(tlsOf(cluster)).toBeUndefined()
      expect(await refusal(cluster, { tls: true })).toMatch(/^CASSIO_TLS_REQUIRED .*has no TLS/)
    })
  })

  test('tls: plain callers: served, counted by kind while open, and logged', async () => {
    await withAccess(async (_, cluster) => {
      const client = await connectClient(cluster, { secret, tls: false })
      const redis = await RespClient.dial(cluster)
      await cluster.run(redis.ask('AUTH', secret))
      await ask(cluster, 'GET', '/live')
      await ask(cluster, 'GET', '/v1/keys/k', { headers: { Authorization: `Bearer ${secret}` } })
      await cluster.advance(2_000)
      const seen = cluster
        .node(1)
        .reports.status()
        .members.find(({ id }) => id === cluster.node(0).nodeId)
      expect(seen!.load!.tls).toMatchObject({
        plain: { ...NONE, sdk: 1, redis: 1 },
        plainAccepted: 3,
      })
      expect(seen!.load!.tls!.plainHosts).toEqual(['client', 'redis'])
      expect(logOf(cluster).match(/connect without TLS.*cassio tls require/g)).toHaveLength(1)
      redis.end()
      await cluster.run(client.disconnect())
      await cluster.advance(1_000)
      expect(tlsOf(cluster)).toMatchObject({ plain: NONE, plainHosts: [] })
    })
  })

  test('tls: a node stops offering TLS: neither peers nor clients fall back to plain text', async () => {
    await withAccess(async (_, cluster) => {
      const client = await connectClient(cluster, { secret })
      await cluster.advance(1_000)
      await cluster.run(roll(cluster, 2, { tls: 'off' }))
      expect(cluster.node(0).sees([cluster.contactPoints[2]!])).toBe(false)
      expect(logOf(cluster)).toContain('has no TLS, although it had before')
      const error = await cluster.run(failure(client.status(cluster.contactPoints[2])))
      expect(error.code).toBe('CASSIO_TLS_REQUIRED')
    })
  })

  test('tls: a network without TLS in the ports: a client with the secret works', async () => {
    await withAccess(
      async (_, cluster) => {
        const ports = cluster.clientPorts('own')
        const { network } = ports
        const own = {
          ...ports,
          network: { listen: network.listen.bind(network), dial: network.dial.bind(network) },
        }
        await connectClient(cluster, { secret, ports: own })
        expect(tlsOf(cluster).plain.sdk).toBe(1)
        expect(await refusal(cluster, { secret, tls: true, ports: own })).toMatch(
          /^CASSIO_CONFIG .*no TLS/,
        )
      },
      { nodes: 1 },
    )
  })
})

describe('tls: required', () => {
  test('tls: a plain caller: refused in its own protocol', async () => {
    await withAccess(async (_, cluster) => {
      expect(await refusal(cluster, { secret, tls: false })).toMatch(/^CASSIO_TLS_REQUIRED/)
      const redis = await RespClient.dial(cluster)
      expect(String(await cluster.run(redis.ask('AUTH', secret)))).toMatch(
        /CASSIO_TLS_REQUIRED .*--tls/,
      )
      expect(tlsOf(cluster).plainAccepted).toBe(0)
    }, REQUIRED)
  })

  test('tls: plain HTTP: probes are answered, a bare GET is redirected, the rest refused', async () => {
    await withAccess(async (_, cluster) => {
      for (const path of ['/live', '/ready'])
        expect((await ask(cluster, 'GET', path)).status).toBe(200)
      const moved = await ask(cluster, 'GET', '/console?a=b')
      expect([moved.status, moved.headers.location]).toEqual([
        308,
        `https://${cluster.contactPoints[0]}/console?a=b`,
      ])
      for (const [method, headers] of [
        ['PUT', {}],
        ['GET', { Authorization: `Bearer ${secret}` }],
        ['GET', { Cookie: 'a=b' }],
        ['GET', { Host: 'user@elsewhere/' }],
      ] as const) {
        const { status, body } = await ask(cluster, method, '/v1/keys/k', { headers })
        expect([status, JSON.parse(body).code]).toEqual([403, 'CASSIO_TLS_REQUIRED'])
      }
    }, REQUIRED)
  })

  test("tls: the cluster's mode is optional: a node's own required stays", async () => {
    await withAccess(async (world, cluster) => {
      await world.edit({ do: 'tls', mode: 'required' })
      await world.edit({ do: 'tls', mode: 'optional' })
      expect(tlsOf(cluster)).toMatchObject({ mode: 'required', isRequiredHere: true })
    }, REQUIRED)
  })

  test('tls: from off to required, node by node under load: no request fails', async () => {
    await withAccess(
      async (world, cluster) => {
        const client = await connectClient(cluster, { secret })
        await underLoad(cluster, client, async () => {
          await roll(cluster, 0, { tls: 'auto' })
          expect(tlsOf(cluster).plain).toEqual({ ...NONE, peers: 2 })
          await roll(cluster, 1, { tls: 'auto' })
          await roll(cluster, 2, { tls: 'auto' })
          expect([0, 1, 2].map((index) => tlsOf(cluster, index).plain)).toEqual([NONE, NONE, NONE])
          await world.start('access', { do: 'tls', mode: 'required' })
          await cluster.simulation.sleep(4_000)
          await roll(cluster, 1, { tls: 'auto' })
        })
        expect([0, 1, 2].map((index) => tlsOf(cluster, index).mode)).toEqual(
          Array(3).fill('required'),
        )
      },
      { node: { tls: 'off' } },
    )
  })

  deepTest(
    'tls: becomes required: open plain connections get their answers, then end',
    async () => {
      await withAccess(async (world, cluster) => {
        const client = await connectClient(cluster, { secret, tls: false })
        const [idle, busy] = [
          await RespClient.dial(cluster),
          await RespClient.dial(cluster, 0, 'busy'),
        ]
        for (const redis of [idle, busy]) await cluster.run(redis.ask('AUTH', secret))
        const native = await WireClient.connect(cluster.simulation, cluster.contactPoints[0]!, {
          secret,
        })
        const count = async () => {
          let answered = 0
          while (typeof (await busy.ask('INCR', 'count')) === 'number') answered += 1
          return answered
        }
        const [answered] = await cluster.run(
          Promise.all([count(), world.start('access', { do: 'tls', mode: 'required' })]),
        )
        const encrypted = await connectClient(cluster, { secret, name: 'encrypted' })
        expect(answered).toBeGreaterThan(0)
        expect(String(await cluster.run(encrypted.get('count')))).toBe(String(answered))
        await cluster.advance(4_000)
        expect(tlsOf(cluster).plain).toEqual(NONE)
        expect(native.farewell).toMatch(/CASSIO_TLS_REQUIRED/)
        expect((await cluster.run(failure(client.get('k')))).code).toBe('CASSIO_TLS_REQUIRED')
        await world.edit({ do: 'tls', mode: 'optional' })
        await cluster.advance(3_000)
        await cluster.run(client.set('k', 1))
      })
    },
  )

  test('tls: required while a member has it off: its links end, and it says why', async () => {
    await withAccess(
      async (world, cluster) => {
        for (const index of [0, 1]) await cluster.run(roll(cluster, index, { tls: 'auto' }))
        await world.edit({ do: 'tls', mode: 'required' })
        await cluster.advance(5_000)
        expect([tlsOf(cluster).plain, cluster.node(0).sees([cluster.contactPoints[2]!])]).toEqual([
          NONE,
          false,
        ])
        expect(problemsOf(cluster, 2).join()).toContain('tls-off: the cluster requires TLS')
      },
      { node: { tls: 'off' } },
    )
  })
})

describe('tls: secrets', () => {
  deepTest('tls: the secret is changed node by node under load: no request fails', async () => {
    const next = 'another secret that is long enough'
    await withAccess(async (_, cluster) => {
      await underLoad(cluster, await connectClient(cluster, { secret }), async () => {
        for (const index of [0, 1, 2]) await roll(cluster, index, { secretsAlso: [next] })
        for (const index of [0, 1])
          await roll(cluster, index, { secret: next, secretsAlso: [secret] })
      })
      await underLoad(
        cluster,
        await connectClient(cluster, { secret: next, name: 'next' }),
        async () => {
          await roll(cluster, 2, { secret: next, secretsAlso: [secret] })
          for (const index of [0, 1, 2]) await roll(cluster, index, { secret: next })
        },
      )
      expect(await refusal(cluster, { secret, name: 'late' })).toMatch(/^CASSIO_UNAUTHORIZED/)
    })
  })

  test.each([
    [19, true],
    [20, false],
  ])('tls: a secret of %d characters: warned of: %s', async (length, isWeak) => {
    await withCluster({ nodes: 1, node: { secret: 'x'.repeat(length) } }, async (cluster) => {
      expect(logOf(cluster).includes('cassio secret')).toBe(isWeak)
    })
  })
})

test.each([
  [{ tls: 'required' }, 'TLS needs a secret'],
  [{ tlsCa: 'ca' }, 'TLS needs a secret'],
  [{ tlsCert: 'c' }, 'tlsCert and tlsKey go together'],
  [{ secret, tlsPeers: 'certificate' }, 'needs tlsCert, tlsKey and tlsCa'],
  [{ tlsCert: 'c', tlsKey: 'k', tlsNames: ['a'] }, 'cannot add names'],
] as const)('tls: the options %j: refused', (options, message) => {
  const node = { listen: '127.0.0.1:1', found: true, dataDirectory: 'd' }
  expect(() => parseNodeOptions({ ...node, ...options })).toThrow(message)
})
