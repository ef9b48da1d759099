import { CassioClient } from '@cassiopeia/client'
import { insideOf } from '../../../../../test/inside'
import { seeds } from '../../../../../test/seed'
import { deepOnly, deepTest } from '../../../../../test/tiers'
import { certified, FILES, OWN_CA, underLoad, writeFiles } from '../../base/transport/tls-support'
import { failure } from '../../node/support'
import { type Stage, startEverything, withStage } from './renewal-support'
import { passwordOf } from './support'

const NEVER = new Promise<string>(() => {})

/** Lets time pass while the client reads and writes. A failed call fails the test. */
function busy({ cluster }: Stage, client: CassioClient, ms: number): Promise<void> {
  return underLoad(cluster, client, () => cluster.simulation.sleep(ms))
}

describe('a login ends, and the credentials are fixed', () => {
  test('login: ended by its own change: the new password arrives, and nothing else passes', () =>
    withStage(async (stage) => {
      const { cluster, root } = stage
      await cluster.run(root.access.grant('web', { kind: 'users' }))
      const client = await stage.connect({ token: stage.issue() })
      const ends: string[] = []
      client.on('loginEnded', ({ error }) => void ends.push(error.message))
      // The answer waits for the paused member's confirmation.
      const paused = insideOf(cluster.node(1)).membership.changes.authority.isLeader ? 2 : 1
      cluster.pause(paused)
      let password: string | undefined
      const change = client.access.setPassword('web', { revokeTokens: true }).then((answer) => {
        password = answer.password
      })
      await cluster.advance(500)
      const refused = await cluster.run(failure(client.set('k0', 1)))
      expect([refused.code, password]).toEqual(['CASSIO_UNAUTHORIZED', undefined])
      await cluster.run(change)
      cluster.resume(paused)
      await cluster.advance(3_000)
      expect(ends).toEqual(['the token was revoked'])
      await stage.connect({ user: 'web', password })
    }))

  test.each([...deepOnly('expired'), 'revoked'])('login: %s token: everything says so', (how) =>
    withStage(async (stage) => {
      const { cluster } = stage
      const token = stage.issue(how === 'expired' ? 8_000 : undefined)
      const all = await startEverything(stage, await stage.connect({ token }))
      if (how === 'revoked') await stage.revoke(token)
      while (all.reports.length === 0) await cluster.advance(100)
      await cluster.advance(1_500)
      expect(all.reporters(how)).toEqual(
        expect.arrayContaining(['ended watch', 'lease', 'lock', 'loginEnded', 'mirror', 'view']),
      )
      expect(all.rows.error).toMatchObject({ code: 'CASSIO_UNAUTHORIZED' })
      await cluster.advance(7_000)
      expect(() => all.mirror.get('flag')).toThrow(how)
      expect(() => all.view.query('SELECT 1 FROM items')).toThrow(how)
      expect(all.reporters(how)).toEqual(expect.arrayContaining(['lost lease', 'lost lock']))
      expect(all.reports.filter((each) => !each.includes('CASSIO_UNAUTHORIZED'))).toEqual([])
    }),
  )

  test('login: revoked while a node is down: the cause is still the token', () =>
    withStage(async (stage) => {
      const { cluster } = stage
      const token = stage.issue()
      const client = await stage.connect({ token })
      const problems: string[] = []
      await cluster.run(client.mirror('', { onProblem: (e) => problems.push(e.message) }).ready)
      cluster.kill(2)
      await stage.revoke(token)
      await cluster.advance(500)
      expect(problems.at(-1)).toContain('revoked')
      expect((await cluster.run(failure(client.get('k')))).code).toBe('CASSIO_UNAUTHORIZED')
    }))
})

describe('credentials come from functions', () => {
  deepTest('renewal: tokens of 6 s, one after the other: nothing notices', () =>
    withStage(async (stage) => {
      const token = jest.fn(async () => `${stage.issue(6_000)}\n`)
      const client = await stage.connect({ token })
      const all = await startEverything(stage, client)
      const last = 10
      const numbers = Array.from({ length: last }, (_, index) => index + 1)
      for (const number of numbers) {
        await busy(stage, client, 2_500)
        await stage.change(number)
      }
      expect(all.reports).toEqual([])
      expect([all.watched, all.latest()]).toEqual([numbers, Array(4).fill(last)])
      expect(token.mock.calls.length).toBeGreaterThan(last / 2)
      expect(token.mock.calls.length).toBeLessThan(last + 2)
    }),
  )

  deepTest('renewal: tokens are replaced and revoked at once: no call fails', () =>
    withStage(async (stage) => {
      const { cluster, root } = stage
      const rounds = 3
      let token = stage.issue()
      const client = await stage.connect({ token: () => token })
      const all = await startEverything(stage, client)
      await underLoad(cluster, client, async () => {
        for (let round = 0; round < rounds; round += 1) {
          const old = token
          token = stage.issue()
          const revoked = root.access.revokeToken(old)
          await Promise.all([revoked, client.sql.query('SELECT * FROM items')])
          await Promise.all([client.sql.query('SELECT * FROM items'), client.increment('count')])
          await cluster.simulation.sleep(300)
        }
      })
      await stage.change(1)
      expect(all.reporters('')).toEqual(['nodeLost'])
      expect([all.latest(), await cluster.run(root.get('count'))]).toEqual([[1, 1, 1, 1], rounds])
    }),
  )

  type Failing = [how: string, token: (old: string) => string | Promise<string>, text: string]

  deepTest.each<Failing>([
    ['returns the old token', (old) => old, 'expired'],
    ['throws', () => Promise.reject(new Error('the vault is sealed')), 'the vault is sealed'],
    ['hangs', () => NEVER, 'no result'],
    ['returns nothing', () => undefined as never, 'non-empty text'],
    ['returns half a token', (old) => old.slice(0, 50), 'cut off'],
  ])('renewal: the function %s for a minute: all report it, and go on later', (_, bad, text) =>
    withStage(async (stage) => {
      const { cluster, root } = stage
      const first = stage.issue(9_000)
      const token = jest.fn<string | Promise<string>, []>(() => first)
      const client = await stage.connect({ token })
      token.mockImplementation(() => bad(first))
      const all = await startEverything(stage, client)
      await busy(stage, client, 6_000)
      expect(all.reporters('').filter((each) => each !== 'credentialsFailed')).toEqual([])
      await cluster.advance(60_000)
      expect(all.reporters(text)).toEqual(
        expect.arrayContaining(['lease', 'mirror', 'subscription', 'view']),
      )
      expect(all.reporters('CASSIO_UNAUTHORIZED')).toEqual(
        expect.arrayContaining(['watch', 'loginEnded', 'lost lease', 'lost lock']),
      )
      expect((await cluster.run(failure(client.get('k')))).message).toContain(text)
      expect(token.mock.calls.length).toBeLessThan(30)
      await stage.change(1)
      const next = stage.issue()
      token.mockImplementation(() => next)
      await cluster.advance(20_000)
      await stage.change(2)
      expect([all.latest(), await cluster.run(root.get('leased'))]).toEqual([[2, 2, 2, 2], 1])
    }, 1),
  )

  deepTest.each(seeds(1))(
    'renewal: seed %d: nodes and the function fail at times: it holds',
    (seed) =>
      withStage(async (stage) => {
        const { cluster, root } = stage
        const { simulation } = cluster
        const random = simulation.random(`renewal ${seed}`)
        let latest = ''
        const token = async () => {
          await simulation.sleep(random.below(300))
          if (latest !== '' && random.chance(0.2)) throw new Error('not now')
          latest = stage.issue(4_000 + random.below(4_000))
          return latest
        }
        const all = await startEverything(stage, await stage.connect({ token }))
        const last = 8
        const numbers = Array.from({ length: last }, (_, index) => index + 1)
        for (const number of numbers) {
          if (random.chance(0.4)) await stage.revoke(latest)
          await cluster.advance(random.below(400))
          if (random.chance(0.5)) await cluster.run(cluster.restart(random.below(3)))
          else simulation.resetConnections('web', `node-${random.below(3)}`)
          await cluster.advance(2_000)
          await stage.change(number)
        }
        await cluster.advance(10_000)
        expect([
          all.latest().filter((_, at) => at !== 1),
          await cluster.run(root.get('leased')),
        ]).toEqual([[last, last, last], 1])
        if (!all.watched.includes('gap')) expect(all.watched).toEqual(numbers)
        expect([all.reporters('ended watch'), all.rows.error]).toEqual([[], undefined])
      }),
  )

  test('renewal: a token of 30 days: the function is not called again', () =>
    withStage(async (stage) => {
      const token = jest.fn(() => stage.issue(30 * 24 * 3_600_000))
      const client = await stage.connect({ token })
      await stage.cluster.run(stage.cluster.restart(0))
      await stage.cluster.advance(120_000)
      await stage.cluster.run(client.get('k'))
      expect(token).toHaveBeenCalledTimes(1)
    }, 1))

  test("renewal: the client's clock is an hour behind: it goes by the nodes'", () =>
    withStage(async (stage) => {
      const { cluster, ca } = stage
      const ports = cluster.clientPorts('web')
      const { clock } = ports
      const late = { monotonicMs: () => clock.monotonicMs(), wallMs: () => clock.wallMs() - 3.6e6 }
      const token = () => stage.issue(5_000)
      const client = await stage.connect({ token, tls: { ca }, ports: { ...ports, clock: late } })
      const onLost = jest.fn()
      client.on('nodeLost', onLost)
      await cluster.advance(20_000)
      expect(onLost).not.toHaveBeenCalled()
    }, 1))

  test('renewal: the password has changed, and the node restarts: no call fails', () =>
    withStage(async (stage) => {
      const { cluster, root } = stage
      let password = passwordOf('web')
      const client = await stage.connect({ user: 'web', password: () => password })
      password = (await cluster.run(root.access.setPassword('web'))).password!
      await underLoad(cluster, client, () => cluster.restart(0))
    }, 1))

  test('renewal: certificates of 10 s: each is replaced before it ends', () =>
    withStage(async (stage) => {
      const { cluster, ca } = stage
      await writeFiles(cluster, 0)
      await cluster.run(cluster.restart(0, { tlsCa: FILES.tlsCa }))
      const tls = jest.fn(() => {
        const validToMs = cluster.machine(0).ports.clock.wallMs() + 10_000
        return { ca, ...certified(cluster, { commonName: 'web', issuer: OWN_CA, validToMs }) }
      })
      const client = await stage.connect({ tls })
      const all = await startEverything(stage, client)
      await busy(stage, client, 25_000)
      expect([all.reports, tls.mock.calls.length > 3]).toEqual([[], true])
    }, 1))

  test('renewal: the function fails at the start: connect says why, and a mirror waits', () =>
    withStage(async (stage) => {
      const { cluster, ca } = stage
      const cause = new Error('the vault is sealed')
      const token = jest.fn<string, []>(() => {
        throw cause
      })
      const { contactPoints } = cluster
      const ports = cluster.clientPorts('web')
      const client = new CassioClient({ contactPoints, ports, token, tls: { ca } })
      const error = await cluster.run(failure(client.connect()))
      expect(error).toMatchObject({ code: 'CASSIO_UNAUTHORIZED', cause })
      const mirror = client.mirror('')
      await cluster.advance(30_000)
      token.mockImplementation(() => stage.issue())
      await cluster.run(mirror.ready)
    }, 1))

  test('renewal: a mirror follows a node over HTTP with tokens of 5 s: it stays current', () =>
    withStage(async (stage) => {
      const { cluster, root, ca } = stage
      const token = () => stage.issue(5_000)
      const mirror = root.mirror('flag', {
        from: cluster.contactPoints,
        token,
        tls: () => ({ ca }),
      })
      await cluster.advance(30_000)
      await cluster.run(root.set('flag', 1))
      await cluster.advance(1_000)
      expect(mirror.get('flag')).toBe(1)
    }, 1))
})
