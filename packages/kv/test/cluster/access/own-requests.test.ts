import { CassioClient } from '@cassiopeia/client'
import { narrowToken, type TokenAnswer, type UserRule } from '@cassiopeia/protocol'
import type { Login } from '../../../src/cluster/access/login'
import { connectClient, failure } from '../../node/support'
import { grant, passwordOf, SECRET, withAccess } from './support'

const ONE = { nodes: 1 }
const key = (text: string) => Buffer.from(text)

describe('access: what the manual promises users', () => {
  it("tokens: a user revokes one of its own: that works, but not for another's or by a narrowed one", () =>
    withAccess(async (world) => {
      for (const name of ['ann', 'bob']) await world.add(name)
      const issue = (user: string) => world.call<TokenAnswer>('token', { user, ttlMs: 600_000 })
      const [first, second, bobs] = [await issue('ann'), await issue('ann'), await issue('bob')]
      const revoke = (login: Login, { id }: TokenAnswer) =>
        world.call('access', { do: 'revoke-token', id }, login).then(
          () => 'ok',
          ({ code }) => code,
        )
      const byPassword = await world.logIn('ann')
      const byToken = await world.logIn(undefined, second.token)
      const narrowed = await world.logIn(undefined, narrowToken(second.token, { readOnly: true }))
      expect([
        await revoke(byPassword, bobs),
        await revoke(byToken, first),
        await revoke(narrowed, second),
      ]).toEqual(Array(3).fill('CASSIO_FORBIDDEN'))
      expect([await revoke(byPassword, first), await revoke(byToken, second)]).toEqual(['ok', 'ok'])
      expect(world.cluster.node(0).access.directory.access.revoked).toEqual([first.id, second.id])
    }, ONE))

  it('grants: for a user of ACL SETUSER: they take effect, or are refused if others would too', () =>
    withAccess(async (world, cluster) => {
      const set = (name: string, ...rules: UserRule[]) =>
        world.edit({ do: 'set-user', name, rules })
      const give = (name: string, rule: UserRule) =>
        world.edit({ do: 'change-user', name, rules: [rule] })
      await set('bob', { do: 'enable' }, { do: 'add-password', password: passwordOf('bob') })
      await give('bob', grant('read', 'a/'))
      const { permissions } = await world.logIn('bob')
      expect([permissions.mayRead(key('a/1')), permissions.mayRead(key('b'))]).toEqual([
        true,
        false,
      ])

      await set('reader', grant('write'), { do: 'allow', categories: ['read'] })
      expect(await failure(give('reader', grant('write', 'a/')))).toMatchObject({
        code: 'CASSIO_REFUSED',
        advice: expect.stringContaining("cassio revoke reader write ''"),
      })
      expect(cluster.node(0).access.directory.find('reader')?.withheld).toContain('write')
    }, ONE))

  it('deleteAll: the user may read a key but not write it: nothing is deleted', () =>
    withAccess(async (world, cluster) => {
      await world.add('ann', grant('write', 'a/'), grant('read', 'b/'), grant('write', 'b/own/'))
      const root = await connectClient(cluster, { secret: SECRET })
      const ports = cluster.clientPorts()
      const tls = { ca: await cluster.run(ports.network.tls!.authorities([SECRET])) }
      const { contactPoints } = cluster
      const ann = new CassioClient({
        contactPoints,
        ports,
        tls,
        user: 'ann',
        password: passwordOf('ann'),
      })
      await cluster.run(async () => {
        await ann.connect()
        await root.setMany(['a/1', 'b/own/1', 'b/z', 'c'].map((each) => [each, 1] as const))
        for (const call of [() => ann.deleteAll(), () => ann.deletePrefix('b/')]) {
          expect(await failure(call())).toMatchObject({ code: 'CASSIO_FORBIDDEN', applied: 'none' })
        }
        await root.del('b/z')
        expect(await ann.deleteAll()).toEqual({ deleted: 2 })
      })
    }, ONE))
})
