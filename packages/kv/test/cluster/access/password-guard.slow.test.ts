import { sleep } from '@cassiopeia/env'
import { type AuditEntry, type CassioError, makeToken, passwordDigest } from '@cassiopeia/protocol'
import type { SimulatedCluster } from '@cassiopeia/server'
import { PasswordHasher } from '../../../src/cluster/access/password-hasher'
import { type AccessWorld, passwordOf, SECRET, withAccess } from './support'

const HASH_MS = 50
const RIGHT = passwordOf('ann')

/** One node with the user ann, whose password it remembers. A hash takes 50 ms of virtual time. */
class Guessing {
  hashes = 0
  private port = 1_000

  constructor(readonly cluster: SimulatedCluster) {}

  /** Returns the address of a new connection. */
  from(host: string): string {
    this.port += 1
    return `${host}:${this.port}`
  }

  /** Resolves to the outcome and its time, or to 'immediately' for a login without a promise. */
  async attempt(user: string, password: string, remote: string): Promise<string> {
    const { clock } = this.cluster.machine(0).ports
    const startMs = clock.monotonicMs()
    const login = this.cluster
      .node(0)
      .access.logIn({ user, password }, { protocol: 'http', remote })
    if (!(login instanceof Promise)) return 'immediately'
    const outcome = await login.then(
      () => 'ok',
      (error: CassioError) => error.code,
    )
    return `${outcome} ${Math.round((clock.monotonicMs() - startMs) / HASH_MS) * HASH_MS}`
  }

  guess(user: string, remotes: readonly string[]): Promise<string[]> {
    return Promise.all(remotes.map((remote, i) => this.attempt(user, `guess ${i}`, remote)))
  }

  connections(host: string, count: number): string[] {
    return Array.from({ length: count }, () => this.from(host))
  }
}

function withGuessing(body: (guessing: Guessing, world: AccessWorld) => Promise<void>) {
  return withAccess(
    async (world, cluster) => {
      const guessing = new Guessing(cluster)
      jest.spyOn(PasswordHasher.prototype, 'compute').mockImplementation(async (digests, salt) => {
        guessing.hashes += digests.length
        await sleep(cluster.machine(0).ports.timers, HASH_MS)
        return digests.map((digest) => passwordDigest(Buffer.concat([digest, salt])))
      })
      await world.add('ann')
      await world.logIn('ann')
      guessing.hashes = 0
      await cluster.run(() => body(guessing, world))
    },
    { nodes: 1 },
  )
}

afterEach(() => jest.restoreAllMocks())

describe('password guard', () => {
  it.each([
    ['ann', RIGHT],
    ['default', SECRET],
  ])(
    'guesses: more than a line holds: the password of %s among them fares like a wrong one',
    (user, right) =>
      withGuessing(async (rig, world) => {
        const before = rig.guess(user, rig.connections('10.0.0.9', 2))
        const tries = [right, 'wrong'].map((each) => rig.attempt(user, each, rig.from('10.0.0.9')))
        const after = rig.guess(user, rig.connections('10.0.0.9', 256))
        expect(await Promise.all(tries)).toEqual(Array(2).fill('CASSIO_OVERLOADED 1000'))
        await Promise.all([before, after])
        const refusals = await world.start<AuditEntry[]>('refusals', null)
        expect(refusals.map(({ outcome, count }) => `${count} ${outcome}`).sort()).toEqual([
          '2 CASSIO_OVERLOADED',
          '258 CASSIO_UNAUTHORIZED',
        ])
      }),
  )

  it('guesses: a user that exists, one that does not, and the root user: the same answers and times', () =>
    withGuessing(async (rig) => {
      const seen = []
      for (const user of ['ann', 'anna', 'no name', 'default']) {
        seen.push(await rig.guess(user, rig.connections('10.0.0.9', 300)))
      }
      for (const each of seen) expect(each).toEqual(seen[0])
      expect(rig.hashes).toBe(4 * 258)
    }))

  it('guesses: the right password waits for its hash: a guess cannot join it past the line', () =>
    withGuessing(async (rig, world) => {
      await world.start('access', {
        do: 'add-user',
        name: 'bob',
        rules: [{ do: 'add-password', password: 'right' }],
      })
      const before = rig.guess('ann', rig.connections('10.0.0.9', 2))
      const tries = ['10.0.0.1 right', '10.0.0.9 wrong', '10.0.0.9 right'].map((each) => {
        const [host, password] = each.split(' ')
        return rig.attempt('bob', password!, rig.from(host!))
      })
      const flood = Promise.all([before, rig.guess('ann', rig.connections('10.0.0.9', 256))])
      const refused = 'CASSIO_OVERLOADED 1000'
      expect(await Promise.all(tries)).toEqual(['ok 100', refused, refused])
      await flood
    }))

  it('guesses: from another host: the user waits for one turn, once, and needs no hash', () =>
    withGuessing(async (rig) => {
      const flood = rig.guess('ann', rig.connections('10.0.0.9', 300))
      expect(await rig.attempt('ann', RIGHT, rig.from('10.0.0.1'))).toBe('ok 50')
      expect(await rig.attempt('ann', RIGHT, rig.from('10.0.0.1'))).toBe('immediately')
      expect(await rig.attempt('default', SECRET, rig.from('10.0.0.9'))).toBe('immediately')
      await flood
      expect(rig.hashes).toBe(258)
    }))

  it("guesses: from the user's own host: its connections get in, and give the guesser nothing", () =>
    withGuessing(async (rig) => {
      const guessers = rig.connections('10.0.0.1', 300)
      await rig.guess('ann', guessers)
      const flood = rig.guess('ann', guessers)
      const own = rig.from('10.0.0.1')
      expect(await rig.attempt('ann', RIGHT, own)).toBe('ok 50')
      const wrong = rig.guess('ann', guessers.slice(0, 1))
      const lucky = rig.attempt('ann', RIGHT, guessers[1]!)
      const more = rig.guess('ann', guessers)
      expect(await rig.attempt('ann', RIGHT, own)).toBe('immediately')
      expect(await lucky).toBe('CASSIO_OVERLOADED 1000')
      await Promise.all([flood, wrong, more])
    }))

  it("guesses: a full line of new connections from the user's own host: the user does not wait for it", () =>
    withGuessing(async (rig) => {
      const flood = rig.guess('ann', rig.connections('10.0.0.1', 4_000))
      await sleep(rig.cluster.machine(0).ports.timers, 1_000)
      expect(await rig.attempt('ann', RIGHT, rig.from('10.0.0.1'))).toMatch(/^ok (0|50)$/)
      await flood
    }))

  it("guesses: from an administrator's host: a new password is not refused with them", () =>
    withGuessing(async (rig, world) => {
      const before = rig.guess('ann', rig.connections('127.0.0.1', 2))
      const rules = [{ do: 'add-password', password: 'new' }]
      const edit = world.start('access', { do: 'change-user', name: 'ann', rules })
      await sleep(rig.cluster.machine(0).ports.timers, 1)
      const flood = rig.guess('ann', rig.connections('127.0.0.1', 300))
      expect(await edit).toMatchObject({ changed: 1 })
      await Promise.all([before, flood])
    }))

  it('logins: a thousand programs with an old password, and a thousand with the new one: few hashes', () =>
    withGuessing(async (rig) => {
      const all = (password: string, host: string) =>
        Promise.all(rig.connections(host, 1_000).map((each) => rig.attempt('ann', password, each)))
      const old = all('old', '10.0.0.9')
      await rig.attempt('ann', RIGHT, rig.from('10.0.0.1'))
      expect(new Set(await all(RIGHT, '10.0.0.1'))).toEqual(new Set(['immediately']))
      expect(new Set(await old)).toEqual(new Set(['CASSIO_UNAUTHORIZED 1000']))
      expect(rig.hashes).toBe(1)
    }))

  it('guesses: damaged and forged tokens, and a wrong proof: refused after a second, and recorded', () =>
    withGuessing(async (rig, world) => {
      const { token } = await world.start<{ token: string }>('token', {
        user: 'ann',
        ttlMs: 60_000,
      })
      const forged = `${token.slice(0, 20)}${token[20] === 'A' ? 'B' : 'A'}${token.slice(21)}`
      for (const each of [forged, 'cassio2_x', makeToken('another secret', 'read', 2 ** 42)]) {
        const outcome = await rig.attempt('default', each, rig.from('10.0.0.9'))
        expect(outcome).toBe('CASSIO_UNAUTHORIZED 1000')
      }
      const { access } = rig.cluster.node(0)
      const proof = access.refuseProof({ protocol: 'native', remote: rig.from('10.0.0.9') })
      const isRefused = proof.catch(() => true)
      const early = sleep(rig.cluster.machine(0).ports.timers, 900).then(() => false)
      expect([await Promise.race([isRefused, early]), await isRefused]).toEqual([false, true])
      const refusals = access.audit.refusals.map(({ what, count }) => `${count} ${what}`)
      expect(refusals).toEqual(['1 secret', '1 http-token', '2 token'])
    }))
})
