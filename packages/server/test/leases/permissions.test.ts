import { LEASE_KEY_PREFIX } from '@cassiopeia/protocol'
import type { SimulatedCluster } from '../../src'
import { grant, passwordOf, SECRET, withAccess } from '../access/support'
import { failure } from '../node/support'
import { connect, keysIn } from './support'

async function logIn(cluster: SimulatedCluster, user: string) {
  const ca = await cluster.run(cluster.clientPorts(user).network.tls!.authorities([SECRET]))
  return connect(cluster, user, { user, password: passwordOf(user), tls: { ca } })
}

describe('leases: permissions', () => {
  test('leases: a refused write beside others of the same turn: only that call fails', () =>
    withAccess(async (world, cluster) => {
      await world.add('web', grant('read', 'web/'), grant('write', 'web/'))
      const web = await logIn(cluster, 'web')
      const lease = await cluster.run(web.lease('h1'))
      const both = Object.entries({ 'web/c': 1, 'db/c': 1 })
      const calls = [lease.set('web/a', 1), lease.setMany(both), lease.set('web/b', 1)]
      const codes = calls.map((call) => call.catch(({ code }) => code))
      const expected = [undefined, 'CASSIO_FORBIDDEN', undefined]
      expect(await cluster.run(Promise.all(codes))).toEqual(expected)
      expect(await keysIn(cluster, web)).toEqual(['web/a', 'web/b'])
    }))

  test('leases: a grant for a prefix: covers leases for its keys, and no others', () =>
    withAccess(async (world, cluster) => {
      await world.add('web', grant('write', 'services/web/'))
      await world.add('db', grant('write', 'services/db/'), grant('read', ''))
      await world.add('ops', grant('write', 'services/'))
      await world.add('guest', grant('read', ''))
      const as = (user: string) => logIn(cluster, user)
      const [web, db, ops, guest] = [
        await as('web'),
        await as('db'),
        await as('ops'),
        await as('guest'),
      ]
      const root = await connect(cluster, 'root', { secret: SECRET })
      const refused = async (call: Promise<unknown>) => {
        const { code, message } = await failure(cluster.run(call))
        expect(code).toBe('CASSIO_FORBIDDEN')
        expect(message).not.toContain('services/web/h1')
      }

      await refused(guest.lease('any'))
      const lease = await cluster.run(web.lease('h1/web'))
      await refused(db.lease('h1/web'))
      await cluster.run(lease.set('services/web/h1', 1))
      await cluster.run(root.set('services/db/h1', 1))
      await refused(lease.set('services/db/h1', 2))
      await refused(lease.del('services/db/h1'))
      await refused(db.lease('h1/web'))
      await refused(db.get(Buffer.concat([LEASE_KEY_PREFIX, Buffer.from('rh1/web')])))

      // To know the fence does not help.
      const login = await world.logIn('db')
      const run = { name: 'h1/web', fence: lease.fence.toString(16).padStart(16, '0') }
      const write = { ...run, writes: [], token: '0'.repeat(32) }
      const forget = { sequence: 9, keys: [Buffer.from('services/web/h1')] }
      await refused(world.start('lease-beat', run, login))
      await refused(world.start('lease-release', run, login))
      await refused(world.start('lease-write', { ...write, forget }, login))

      expect(await cluster.run(db.leases())).toEqual([])
      expect(await keysIn(cluster, db)).toEqual(['services/db/h1', 'services/web/h1'])
      for (const client of [web, ops, root]) {
        expect(await cluster.run(client.leases())).toMatchObject([{ user: 'web', keys: 1 }])
      }
      await cluster.run(ops.lease('h1/web'))
      await cluster.advance(10_000)
      expect(await keysIn(cluster, root)).toEqual(['services/db/h1'])
    }))

  test('leases: the grant is revoked: the holder loses the lease, and its keys go', () =>
    withAccess(async (world, cluster) => {
      await world.add('web', grant('write', 'a/'), grant('write', 'b/'))
      const web = await logIn(cluster, 'web')
      const root = await connect(cluster, 'root', { secret: SECRET })
      const lease = await cluster.run(web.lease('web', { ttlMs: 3_000 }))
      await cluster.run(lease.set('a/1', 1))
      const rules = [{ do: 'revoke', kind: 'write', prefix: Buffer.from('a/') } as const]
      await world.edit({ do: 'change-user', name: 'web', rules })
      await cluster.advance(8_000)
      expect(lease.signal.reason).toMatchObject({ code: 'CASSIO_FORBIDDEN' })
      expect(await keysIn(cluster, root)).toEqual([])
    }))
})
