import { type AuditEntry, narrowToken, type TokenAnswer } from '@cassiopeia/protocol'
import { logOf } from '../../base/transport/tls-support'
import { failure } from '../../node/support'
import { grant, ORIGIN, SECRET, withAccess } from './support'

const HOUR_MS = 3_600_000
const key = (text: string) => Buffer.from(text)

describe('logins', () => {
  it('logins: a new user: works on all nodes at once, and after a power cut without a quorum', () =>
    withAccess(async (world, cluster) => {
      expect(await world.add('ryan', grant('write', 'a/'))).toMatchObject({ pending: [] })
      for (const index of [0, 1, 2]) await world.logIn('ryan', undefined, index)
      for (const index of [0, 1, 2]) cluster.powerCut(index)
      await cluster.run(cluster.restart(1))
      const login = await world.logIn('ryan', undefined, 1)
      expect(login.permissions.mayWrite(key('a/1'))).toBe(true)
      const error = await failure(world.edit({ do: 'remove-users', names: ['ryan'] }, 1))
      expect(error.code).toBe('CASSIO_UNAVAILABLE')
    }))

  it('logins: wrong password, empty one, unknown or disabled user: one answer after a second', () =>
    withAccess(
      async (world, cluster) => {
        await world.add('ryan')
        await world.add('off', { do: 'disable' })
        await world.edit({ do: 'add-user', name: 'none', rules: [] })
        const answers = new Set<string>()
        const tries = ['ryan x', 'ryan ', 'none ', 'anna x', 'off ffo', `ryan ${SECRET}`]
        for (const each of tries) {
          const [, user, password] = /^(\w+) (.*)$/.exec(each)!
          const { clock } = cluster.machine(0).ports
          const startMs = clock.monotonicMs()
          const { code, message } = await failure(world.logIn(user, password))
          answers.add(`${code} ${message} ${Math.round((clock.monotonicMs() - startMs) / 100)}`)
        }
        expect([...answers]).toEqual([expect.stringMatching(/^CASSIO_UNAUTHORIZED .* 10$/)])
      },
      { nodes: 1 },
    ))

  it('logins: a node is cut off while a user is removed: the answer names it, and it catches up', () =>
    withAccess(async (world, cluster) => {
      await world.add('ryan', grant('read'))
      const login = await world.logIn('ryan', undefined, 2)
      const changes = jest.fn()
      login.follow(changes)
      cluster.partition([[0, 1], [2]])
      await cluster.advance(6_000)
      const { pending } = await world.edit({ do: 'remove-users', names: ['ryan'] })
      expect(pending).toEqual([cluster.contactPoints[2]])
      expect(login.ended).toBeUndefined()
      // A new user of this name does not inherit the login.
      await world.add('ryan', grant('read'))
      cluster.heal()
      await cluster.advance(15_000)
      expect(changes).toHaveBeenCalled()
      expect(login.ended?.message).toBe('the user ryan was removed')
      expect(() => login.checkKey('read', 'get', key('a'))).toThrow('was removed')
    }))

  it.each(['restarted', 'cut off', 'cut off, with a full disk'])(
    'logins: a node was %s while a token was revoked: it has no quorum until it knows that',
    (fault) =>
      withAccess(async (world, cluster) => {
        await world.add('ryan', grant('read'))
        const issued = await world.call<TokenAnswer>('token', { user: 'ryan', ttlMs: HOUR_MS })
        if (fault === 'restarted') cluster.kill(2)
        else cluster.partition([[0, 1], [2]])
        if (fault.endsWith('full disk')) cluster.machine(2).disk.faults.quotaBytes = 0
        await cluster.advance(15_000)
        await world.edit({ do: 'revoke-token', id: issued.id })
        cluster.heal()
        await cluster.run(async () => {
          if (fault === 'restarted') await cluster.restart(2)
          const { context, access } = cluster.node(2)
          const hasQuorum = ({ view } = context) =>
            view!.everyone.filter((seat) => view!.isLive(seat)).length > 1
          while (!hasQuorum()) await cluster.simulation.sleep(0.2)
          expect(() => access.logIn({ password: issued.token }, ORIGIN)).toThrow('was revoked')
        })
      }),
  )

  it('logins: a node with a full disk returns after many changes: it follows them all', () =>
    withAccess(async (world, cluster) => {
      await world.add('ryan')
      cluster.machine(2).disk.faults.quotaBytes = 0
      cluster.partition([[0, 1], [2]])
      await cluster.advance(15_000)
      for (let i = 0; i < 55; i += 1) {
        const rules = Array.from({ length: 10 }, (_, j) =>
          grant('read', `prefix/of/user/${i}/${j}/`),
        )
        await world.edit({ do: 'add-user', name: `u${i}`, rules })
      }
      cluster.heal()
      await cluster.advance(6_000)
      const { context, access } = cluster.node(2)
      expect(access.directory.access.users).toHaveLength(56)
      expect(context.view!.everyone.filter((seat) => !context.view!.isLive(seat))).toEqual([])
    }))

  it('tokens: a password is replaced: its open logins get tokens, unless those were revoked too', () =>
    withAccess(
      async (world) => {
        await world.add('ryan')
        const login = await world.logIn('ryan')
        const issue = (caller = login) => world.call('token', { ttlMs: HOUR_MS }, caller)
        const rules = [{ do: 'remove-passwords' }, { do: 'add-password', password: 'new' }] as const
        await world.edit({ do: 'change-user', name: 'ryan', rules })
        await issue()
        await world.edit({ do: 'change-user', name: 'ryan', rules: [{ do: 'revoke-tokens' }] })
        expect((await failure(issue())).code).toBe('CASSIO_FORBIDDEN')
        await issue(await world.logIn('ryan', 'new'))
      },
      { nodes: 1 },
    ))

  it('tokens: narrowed, expired, revoked by id and by user: each affects only its tokens', () =>
    withAccess(async (world, cluster) => {
      await world.add('ryan', grant('write', 'a/'), grant('users'))
      const ryan = await world.logIn('ryan')
      const issue = () => world.call<TokenAnswer>('token', { ttlMs: HOUR_MS }, ryan)
      const use = async (token: string) => {
        const login = await world.logIn(undefined, token, 1)
        login.follow(() => {})
        return login
      }
      const [first, second] = [await issue(), await issue()]
      const expiresAtMs = cluster.node(0).wallMs() + 5_000
      const narrow = await use(
        narrowToken(first.token, { prefix: 'a/b', readOnly: true, expiresAtMs }),
      )
      const [one, two] = [await use(first.token), await use(second.token)]
      expect(narrow.permissions.list).toMatchObject({
        read: [key('a/b')],
        write: [],
        abilities: [],
      })
      const minted = await failure(world.call('token', { ttlMs: HOUR_MS }, one, 1))
      expect(minted.message).toBe('a token cannot get another token')
      const elsewhere = await failure(use(narrowToken(first.token, { from: '10.0.0.0/8' })))
      expect(elsewhere.message).toContain('not from 127.0.0.1')
      expect((await failure(world.logIn('anna', first.token))).message).toContain('another user')
      const ended = () => [narrow, one, two].map((login) => login.ended !== undefined)
      await cluster.advance(7_000)
      expect(ended()).toEqual([true, false, false])
      await world.edit({ do: 'revoke-token', id: first.id })
      expect(ended()).toEqual([true, true, false])
      await world.edit({ do: 'change-user', name: 'ryan', rules: [{ do: 'revoke-tokens' }] })
      expect(ended()).toEqual([true, true, true])
      expect((await use((await issue()).token)).user).toBe('ryan')
    }))

  it('tokens: the clock is set back after one has expired: it stays expired', () =>
    withAccess(
      async (world, cluster) => {
        await world.add('ryan')
        const { token } = await world.call<TokenAnswer>('token', { user: 'ryan', ttlMs: 2_000 })
        await cluster.advance(60_000)
        cluster.kill(0)
        cluster.skewClock(0, -HOUR_MS)
        await cluster.run(cluster.restart(0))
        expect((await failure(world.logIn(undefined, token))).code).toMatch(/UNAUTHORIZED|UNAVAIL/)
      },
      { nodes: 1 },
    ))

  it('tokens: all clocks were days ahead: a new token lasts as requested, and an old one says why not', () =>
    withAccess(
      async (world, cluster) => {
        await world.add('ryan')
        const issue = (ttlMs: number) => world.call<TokenAnswer>('token', { user: 'ryan', ttlMs })
        const old = await issue(HOUR_MS)
        for (const skewMs of [72 * HOUR_MS, -72 * HOUR_MS]) {
          cluster.skewClock(0, skewMs)
          await cluster.advance(20_000)
        }
        const { token } = await issue(20_000)
        await cluster.advance(19_000)
        const login = await world.logIn(undefined, token)
        login.follow(() => {})
        await cluster.advance(3_000)
        expect(login.ended?.message).toContain('expired')
        const { message } = await failure(world.logIn(undefined, old.token))
        expect(message).toMatch(/expired.* ahead of its clock.*cassio token --user ryan/)
      },
      { nodes: 1 },
    ))

  it('logins: in plain text: a warning only for other machines, and no URL is parsed', () =>
    withAccess(
      async (_, cluster) => {
        // Every HTTP request logs in, and parsing took several percent of its time.
        const parse = jest.spyOn(URL, 'canParse')
        const warnsOf = (remote: string) => {
          cluster.node(0).access.logIn({ password: SECRET }, { protocol: 'http', remote })
          return logOf(cluster).includes('sent in plain text')
        }
        const own = ['127.0.0.1:5', '127.1.2.3:5', '[::1]:5', '[::ffff:127.0.0.1]:5']
        const warnings = [...own, '[::1:2]:5'].map(warnsOf)
        const parsed = parse.mock.calls.length
        parse.mockRestore()
        expect([warnings, parsed]).toEqual([[false, false, false, false, true], 0])
      },
      { nodes: 1 },
    ))

  it('audit log: logins, refusals, changes and audited keys: written, counted, without secrets', () =>
    withAccess(
      async (world, cluster) => {
        await world.add('ryan', grant('write', 'pay/'))
        const { token, id } = await world.call<TokenAnswer>('token', {
          user: 'ryan',
          ttlMs: HOUR_MS,
        })
        const login = await world.logIn(undefined, token)
        await failure(world.logIn('typed-password', 'x'))
        login.checkKey('write', 'put', key('pay/1'))
        for (let i = 0; i < 5; i += 1) {
          expect(() => login.checkKey('read', 'get', key('b\n"'))).toThrow('for "b\\x0a""')
        }
        const [latest] = await world.call<AuditEntry[]>('refusals', null)
        expect(latest).toMatchObject({ user: 'ryan', tokenId: id, need: 'read', count: 5 })
        // A stranger's many different refusals are counted, not written.
        for (let i = 0; i < 1_100; i += 1) login.refuse('read', 'get', key(`k${i}`))
        await cluster.advance(62_000)
        const text = cluster.machine(0).disk.peek('/data/audit').toString()
        for (const hidden of [SECRET, 'nayr', token, 'typed-password']) {
          expect(text).not.toContain(hidden)
        }
        const lines = text
          .trim()
          .split('\n')
          .map((line) => JSON.parse(line) as AuditEntry)
          .filter((entry) => !entry.key?.startsWith('k'))
        expect(lines.map((e) => `${e.count} ${e.event} ${e.user} ${e.what} ${e.outcome}`)).toEqual([
          '1 login default secret ok',
          '1 change default add-user ryan, add-password, grant write "pay/" ok',
          `1 change default issue token ${id} to ryan ok`,
          '1 login ryan token ok',
          '1 login  password CASSIO_UNAUTHORIZED',
          '1 write ryan put ok',
          '1 refusal ryan get CASSIO_FORBIDDEN',
          '2 login default secret ok',
          '4 refusal ryan get CASSIO_FORBIDDEN',
          '77 dropped  entries that were not written CASSIO_OVERLOADED',
        ])
        expect(lines[0]).toMatchObject({ ...ORIGIN, node: cluster.contactPoints[0] })
      },
      { nodes: 1, node: { auditLog: '/data/audit', auditPrefixes: ['pay/'] } },
    ))
})
