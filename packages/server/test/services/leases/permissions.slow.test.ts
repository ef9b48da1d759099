import type { ClientOptions } from '@cassiopeia/client'
import { LEASE_KEY_PREFIX } from '@cassiopeia/protocol'
import {
  AccessWorld,
  grant,
  passwordOf,
  SECRET,
  withAccess,
} from '../../../../kv/test/cluster/access/support'
import { failure } from '../../../../kv/test/node/support'
import { type SimulatedCluster, startCluster } from '../../../src'
import { connect, keysIn } from './support'

const NAME = 'services/web/lease'

async function logIn(cluster: SimulatedCluster, user: string, place: ClientOptions = {}) {
  const ca = await cluster.run(
    cluster.clientPorts(user, place.datacenter).network.tls!.authorities([SECRET]),
  )
  return connect(cluster, user, { user, password: passwordOf(user), tls: { ca }, ...place })
}

describe('leases: permissions', () => {
  test('leases: in a keyspace, from outside its home: only the grants of that keyspace count', async () => {
    const node = { secret: SECRET, partitionBits: 10 }
    const datacenters = { east: 1, west: 1 }
    const cluster = await startCluster({
      datacenters,
      node: { ...node, home: 'east' },
      simulated: true,
      seed: 'grants',
    })
    try {
      const world = new AccessWorld(cluster)
      const root = await connect(cluster, 'root', { secret: SECRET })
      await cluster.run(root.keyspaces.create('shop'))
      const inShop = (prefix: string) =>
        ({ do: 'grant-in', keyspace: 'shop', kind: 'write', prefix: Buffer.from(prefix) }) as const
      await world.add('web', inShop('web/'))
      await world.add('rival', inShop('web/lease'))
      await world.add('other', grant('write'))
      await cluster.run(cluster.simulation.sleep(1_000))
      const place = { datacenter: 'west', keyspace: 'shop' }
      const web = await logIn(cluster, 'web', place)
      const lease = await cluster.run(web.lease('web/lease'))
      await cluster.run(lease.set('web/a', 1))
      expect(await cluster.run(web.leases())).toMatchObject([{ user: 'web', keys: 1 }])
      const refusalOf = async (call: Promise<unknown>) => (await failure(cluster.run(call))).message
      expect(await refusalOf(lease.set('db/a', 1))).toContain('"db/a" in the keyspace shop')
      expect(await refusalOf(web.keyspace('default').lease('web/lease'))).toContain('lacks')
      for (const user of ['rival', 'other']) {
        const client = await logIn(cluster, user, place)
        expect(await refusalOf(client.lease('web/lease'))).toContain(`the user ${user} lacks`)
        expect(await cluster.run(client.leases())).toEqual([])
      }
    } finally {
      await cluster.close()
    }
  })

  test('leases: a refused write beside others of the same turn: only that call fails', () =>
    withAccess(async (world, cluster) => {
      await world.add('web', grant('read', 'web/'), grant('write', 'web/'))
      const web = await logIn(cluster, 'web')
      const lease = await cluster.run(web.lease('web/h1'))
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
      await world.add('rival', grant('write', 'services/web/lease'))
      await world.add('ops', grant('write', 'services/'))
      await world.add('guest', grant('read', ''))
      const as = (user: string) => logIn(cluster, user)
      const [web, db, ops, guest] = [
        await as('web'),
        await as('db'),
        await as('ops'),
        await as('guest'),
      ]
      const rival = await as('rival')
      const root = await connect(cluster, 'root', { secret: SECRET })
      const refused = async (call: Promise<unknown>) => {
        const { code, message } = await failure(cluster.run(call))
        expect(code).toBe('CASSIO_FORBIDDEN')
        expect(message).not.toContain('services/web/h1')
      }

      await refused(guest.lease('any'))
      const lease = await cluster.run(web.lease(NAME))
      await refused(db.lease(NAME))
      await cluster.run(lease.set('services/web/h1', 1))
      await cluster.run(root.set('services/db/h1', 1))
      await refused(lease.set('services/db/h1', 2))
      await refused(lease.del('services/db/h1'))
      await refused(db.lease(NAME))
      // To be allowed the name is not enough, because a takeover deletes the keys.
      await refused(rival.lease(NAME))
      await refused(db.get(Buffer.concat([LEASE_KEY_PREFIX, Buffer.from(`r${NAME}`)])))

      // To know the fence does not help.
      const login = await world.logIn('rival')
      const run = { name: NAME, fence: lease.fence.toString(16).padStart(16, '0') }
      const write = { ...run, writes: [], token: '0'.repeat(32) }
      const forget = { sequence: 9, keys: [Buffer.from('services/web/h1')] }
      await refused(world.start('lease-beat', run, login))
      await refused(world.start('lease-release', run, login))
      await refused(world.start('lease-write', { ...write, forget }, login))

      for (const client of [db, rival]) expect(await cluster.run(client.leases())).toEqual([])
      expect(await keysIn(cluster, db)).toEqual(['services/db/h1', 'services/web/h1'])
      for (const client of [web, ops, root]) {
        expect(await cluster.run(client.leases())).toMatchObject([{ user: 'web', keys: 1 }])
      }
      await cluster.run(ops.lease(NAME))
      await cluster.advance(10_000)
      expect(await keysIn(cluster, root)).toEqual(['services/db/h1'])
    }))

  test("leases: a name outside the user's grants: refused alike, whether it is held or free", () =>
    withAccess(async (world, cluster) => {
      await world.add('web', grant('write', 'services/web/'))
      await world.add('db', grant('write', 'services/db/'), grant('read', ''))
      const [web, db] = [await logIn(cluster, 'web'), await logIn(cluster, 'db')]
      const login = await world.logIn('db')
      const name = 'services/web/h1'
      const refusals = async (fence: string) => {
        const write = { name, fence, writes: [], token: '0'.repeat(32) }
        const found = [await failure(cluster.run(db.lease(name)))]
        for (const method of ['lease-beat', 'lease-write', 'lease-release'] as const) {
          found.push(await failure(cluster.run(world.start(method, write, login))))
        }
        return found.map(({ code, message, advice }) => ({ code, message, advice }))
      }
      const refusal = {
        code: 'CASSIO_FORBIDDEN',
        message: expect.stringContaining(`"write" for "${name}", which a lease of this name needs`),
        advice: expect.stringContaining('such as "services/db/"'),
      }
      const whileFree = await refusals('0'.repeat(16))
      expect(whileFree).toEqual([refusal, refusal, refusal, refusal])
      const lease = await cluster.run(web.lease(name))
      expect(await refusals(lease.fence.toString(16).padStart(16, '0'))).toEqual(whileFree)
      expect(await cluster.run(db.leases())).toEqual([])
      expect(await cluster.run(web.leases())).toMatchObject([{ name, state: 'held' }])
    }))

  test('leases: the grant is revoked: the holder loses the lease, and its keys go', () =>
    withAccess(async (world, cluster) => {
      await world.add('web', grant('write', 'a/'), grant('write', 'b/'))
      const web = await logIn(cluster, 'web')
      const root = await connect(cluster, 'root', { secret: SECRET })
      const lease = await cluster.run(web.lease('b/web', { ttlMs: 3_000 }))
      await cluster.run(lease.set('a/1', 1))
      const rules = [{ do: 'revoke', kind: 'write', prefix: Buffer.from('a/') } as const]
      await world.edit({ do: 'change-user', name: 'web', rules })
      await cluster.advance(8_000)
      expect(lease.signal.reason).toMatchObject({ code: 'CASSIO_FORBIDDEN' })
      expect(await keysIn(cluster, root)).toEqual([])
    }))
})
