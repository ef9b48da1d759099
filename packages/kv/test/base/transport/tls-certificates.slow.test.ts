import { CassioClient, type ClientOptions } from '@cassiopeia/client'
import { grant, passwordOf, SECRET, withAccess } from '../../cluster/access/support'
import { connectClient, failure } from '../../node/support'
import {
  certified,
  DAY_MS,
  FILES,
  logOf,
  OWN_CA,
  problemsOf,
  refusal,
  roll,
  tlsOf,
  writeFiles,
} from './tls-support'

const secret = SECRET
const ryan = { user: 'ryan', password: passwordOf('ryan') }
const ONE = { nodes: 1 }

describe('tls: logins of the SDK', () => {
  test('tls: a password or token: all members are reached, with the rights of the user', async () => {
    await withAccess(async (world, cluster) => {
      await world.add('ryan', grant('write', 'orders/'))
      const node = cluster.node(0)
      const { token } = node.access.issueToken(node.access.own, 'ryan', DAY_MS)
      for (const login of [ryan, { token }]) {
        const contactPoints = cluster.contactPoints.slice(0, 1)
        const client = await connectClient(cluster, {
          ...login,
          contactPoints,
          tls: { ca: await cluster.ca() },
        })
        await cluster.run(client.set('orders/1', 1))
        expect((await cluster.run(failure(client.get('other')))).code).toBe('CASSIO_FORBIDDEN')
        await cluster.advance(1_000)
        expect([1, 2].map((index) => cluster.node(index).reports.status().clients)).toEqual([1, 1])
        await cluster.run(client.disconnect())
      }
    })
  })

  test('tls: a wrong password, CA or name: connect fails long before its time limit', async () => {
    await withAccess(async (world, cluster) => {
      await world.add('ryan')
      const ca = await cluster.ca()
      for (const [options, message] of [
        [{ ...ryan, password: 'wrong', tls: { ca } }, 'the user or the password is wrong'],
        [{ token: 'cassio2_AAAA', tls: { ca } }, 'token'],
        [ryan, 'its certificate is not signed by a trusted CA'],
        [{ ...ryan, tls: { ca, servername: 'other' } }, 'is not made out to other'],
        [{ tls: { ca } }, 'requires a shared secret'],
      ] as const) {
        const startMs = cluster.simulation.nowMs
        expect(await refusal(cluster, options)).toMatch(
          new RegExp(`^CASSIO_UNAUTHORIZED .*${message}`),
        )
        expect(cluster.simulation.nowMs - startMs).toBeLessThan(2_500)
      }
    })
  })

  test('tls: the user is removed: calls of its client fail with the reason', async () => {
    await withAccess(async (world, cluster) => {
      await world.add('ryan', grant('write'))
      const client = await connectClient(cluster, { ...ryan, tls: { ca: await cluster.ca() } })
      await world.edit({ do: 'remove-users', names: ['ryan'] })
      await cluster.advance(10)
      expect((await cluster.run(failure(client.get('k')))).code).toBe('CASSIO_UNAUTHORIZED')
    })
  })

  test("tls: a client certificate: logs in only if the operator's CA has signed it", async () => {
    await withAccess(async (world, cluster) => {
      await world.add('ryan', grant('write'), { do: 'certificate', isAccepted: true })
      await writeFiles(cluster, 0)
      await cluster.run(cluster.restart(0, { tlsCa: FILES.tlsCa }))
      const ca = await cluster.ca()
      const tlsBy = (issuer: string) => ({
        ca,
        ...certified(cluster, { commonName: 'ryan', issuer }),
      })
      const client = await connectClient(cluster, { tls: tlsBy(OWN_CA) })
      await cluster.run(client.set('k', 1))
      for (const issuer of ['Another CA', ca.trim()]) {
        expect(await refusal(cluster, { tls: tlsBy(issuer) })).toContain(
          'the client certificate is not signed by a trusted CA',
        )
      }
    }, ONE)
  })

  test.each([
    [{ secret, token: 't' }, 'secret and token: give only one'],
    [{ password: 'p' }, 'password needs user'],
    [{ user: 'u' }, 'user needs password or token'],
    [{ token: 't', tls: false }, 'sent only over TLS'],
    [{ tls: 'yes' }, 'tls must be'],
    [{ tls: { rejectUnauthorized: false } }, 'tls.rejectUnauthorized is not an option'],
    [{ tls: { cert: 'c' } }, 'tls.cert and tls.key go together'],
    [{ tls: { ca: 1 } }, 'must be PEM'],
  ])('tls: the client options %j: refused', (options, message) => {
    expect(() => new CassioClient(options as ClientOptions)).toThrow(message)
  })
})

describe('tls: faults of handshakes', () => {
  test.each([
    ['expired', 'has expired'],
    ['not-yet-valid', 'is not valid yet'],
    ['unknown-ca', 'is not signed by a trusted CA'],
  ] as const)(
    'tls: a certificate is %s: only clients that check it refuse',
    async (fault, message) => {
      await withAccess(async (_, cluster) => {
        for (const name of ['client', cluster.machine(1)])
          cluster.simulation.setTlsFault(name, fault)
        expect(await refusal(cluster, { secret, tls: { ca: await cluster.ca() } })).toContain(
          message,
        )
        await cluster.run(roll(cluster, 1, {}))
        const client = await connectClient(cluster, { secret })
        await cluster.run(client.set('k', 1, { consistency: 'ALL' }))
      })
    },
  )

  test('tls: a man in the middle: neither a client nor a node gets through', async () => {
    await withAccess(async (_, cluster) => {
      for (const name of ['client', cluster.machine(1)])
        cluster.simulation.setTlsFault(name, 'man-in-the-middle')
      expect(await refusal(cluster, { secret })).toContain('does not know the shared secret')
      expect(await refusal(cluster, ryan)).toContain('not signed by a trusted CA')
      await cluster.run(roll(cluster, 1, {}))
      expect(cluster.node(1).sees([cluster.contactPoints[0]!])).toBe(false)
    })
  })

  test('tls: half a handshake: the node closes it in time, and the client does not fall back', async () => {
    await withAccess(
      async (_, cluster) => {
        cluster.simulation.setTlsFault('client', 'half-handshake')
        expect(await refusal(cluster, { secret })).toMatch(/^CASSIO_CONNECTION/)
        expect(logOf(cluster)).toMatch(/no TLS handshake.*it took too long/)
        expect(tlsOf(cluster).plainAccepted).toBe(0)
      },
      { nodes: 1, node: { handshakeTimeoutMs: 1_000 } },
    )
  })
})

describe('tls: the certificate from the secret', () => {
  test.each([-DAY_MS, DAY_MS])(
    "tls: a client's clock is off by %d ms: it accepts it",
    async (skewMs) => {
      await withAccess(async (_, cluster) => {
        const { ports } = cluster.simulation.process('skewed', { skewMs })
        const client = await connectClient(cluster, {
          secret,
          ports,
          tls: { ca: await cluster.ca() },
        })
        expect((await cluster.run(client.status())).tls?.certificate).toBe('secret')
      }, ONE)
    },
  )

  test('tls: 59 days pass: it stays; 61 days: it is renewed', async () => {
    await withAccess(async (_, cluster) => {
      const first = tlsOf(cluster).expiresAtMs
      const gainedDays = async (days: number) => {
        cluster.skewClock(0, days * DAY_MS)
        await cluster.advance(2_000)
        return Math.round((tlsOf(cluster).expiresAtMs - first) / DAY_MS)
      }
      expect([await gainedDays(59), await gainedDays(2)]).toEqual([0, 61])
    }, ONE)
  })

  test.each([-20_000, 400])(
    'tls: a start with a clock %d days off, then NTP: a new one',
    async (days) => {
      await withAccess(async (_, cluster) => {
        const options = {
          secret,
          tls: { ca: await cluster.ca() },
          contactPoints: cluster.contactPoints.slice(2),
        }
        cluster.kill(2)
        cluster.skewClock(2, days * DAY_MS)
        await cluster.run(cluster.restart(2))
        expect(await refusal(cluster, options)).toMatch(
          /its certificate (has expired|is not valid yet)/,
        )
        cluster.skewClock(2, -days * DAY_MS)
        await cluster.advance(2_000)
        await connectClient(cluster, options)
      })
    },
  )
})

describe('tls: own files', () => {
  test('tls: files change: good ones are loaded within a minute, bad ones reported', async () => {
    await withAccess(async (_, cluster) => {
      await writeFiles(cluster, 0)
      await cluster.run(cluster.restart(0, FILES))
      const client = await connectClient(cluster, { secret, tls: { ca: OWN_CA } })
      const { expiresAtMs } = tlsOf(cluster)
      const reload = () => cluster.run(cluster.node(0).reloadTls())
      expect(await reload()).toEqual({ isChanged: false })

      await writeFiles(cluster, 0, { validToMs: expiresAtMs + 1 }, 'the old key')
      expect(await reload()).toEqual({
        isChanged: false,
        failure: expect.stringContaining('does not belong'),
      })
      await writeFiles(cluster, 0, { validToMs: expiresAtMs - 100.5 * DAY_MS })
      expect((await reload()).failure).toContain('is valid only from')
      expect(problemsOf(cluster)).toEqual([
        expect.stringContaining('certificate: its TLS files cannot'),
      ])
      expect(tlsOf(cluster).expiresAtMs).toBe(expiresAtMs)

      await writeFiles(cluster, 0, { validFromMs: 0, validToMs: expiresAtMs - 90 * DAY_MS })
      await cluster.advance(62_000)
      expect(problemsOf(cluster)).toEqual([expect.stringContaining('its certificate expires at')])
      expect(cluster.node(0).reports.status().counters.connections).toBe(1)
      await cluster.run(client.set('k', 1))
    }, ONE)
  })

  test('tls: a file is missing at the start: the node does not start', async () => {
    await withAccess(async (_, cluster) => {
      expect((await cluster.run(failure(cluster.restart(0, FILES)))).code).toBe('CASSIO_CONFIG')
    }, ONE)
  })

  test('tls: mutual TLS: a peer needs a valid certificate with its host or its id', async () => {
    await withAccess(async (_, cluster) => {
      const mutual = { ...FILES, tlsPeers: 'certificate' } as const
      const { clusterId, nodeId } = cluster.node(2).reports.status()
      for (const index of [0, 1]) {
        await writeFiles(cluster, index)
        await cluster.run(cluster.restart(index, mutual))
      }
      for (const [changes, problem] of [
        [{ issuer: 'Another CA' }, 'is not signed by a trusted CA'],
        [{ names: [cluster.machine(1).host] }, 'is not made out to'],
        [{ validToMs: 1 }, 'has expired'],
        [{ names: [`cassio://${clusterId}/${nodeId}`] }, undefined],
      ] as const) {
        await writeFiles(cluster, 2, changes)
        await cluster.run(roll(cluster, 2, FILES))
        const sees = [0, 2].map((index) => cluster.node(index).sees(cluster.contactPoints))
        expect([problem, sees]).toEqual([problem, Array(2).fill(problem === undefined)])
        expect(logOf(cluster)).toContain(problem ?? 'peer connected')
      }
    })
  })
})
