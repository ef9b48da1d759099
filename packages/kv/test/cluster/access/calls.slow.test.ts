import {
  CONTROL_METHODS,
  cellKey,
  type HotKeysReport,
  type KeyspaceList,
  type PackedScanPage,
  type ScanCursor,
  unpackCells,
  type WatchAnswer,
} from '@cassiopeia/protocol'
import { connectClient, failure } from '../../node/support'
import { grant, SECRET, withAccess } from './support'

const keysIn = (cells: Buffer) => unpackCells(cells).map((cell) => `${cellKey(cell, 0)}`)
const NAME = '0'.repeat(32)

describe('permissions of calls', () => {
  it('calls: each of them, on a foreign key: refused alike whether or not the key exists', () =>
    withAccess(async (world, cluster) => {
      await world.add('ryan', grant('write', 'own/'))
      const login = await world.logIn('ryan')
      const root = await connectClient(cluster, { secret: SECRET })
      const key = Buffer.from('other/1')
      const params = {
        key,
        prefix: key,
        filter: { key },
        reads: [{ key, stamp: NAME, isThere: false }],
        writes: [],
        command: { do: 'get' },
        ...{ token: NAME, id: NAME, answered: 0, waitMs: 0, level: 'QUORUM', keysOnly: false },
        ...{ partition: 0, limit: 1, do: 'remove-users', names: ['ryan'], user: 'anna', ttlMs: 9 },
      }
      // Calls of leases name a lease, not a key: see `leases/permissions.test.ts`.
      // Those of SQL's subscriptions name a feed: see `sql/permissions.test.ts`.
      // 'watch-hurry' and 'watch-end' name a watch by its random id, and return nothing.
      // 'pass-time' names a time, and the calls of CQL name tables or nothing.
      const others =
        /^(map$|whoami$|watch-|pass-time$|cql-|lease|sql-(changes|subscribe|unsubscribe))/
      const methods = ['get', 'put', ...CONTROL_METHODS].filter((each) => !others.test(each))
      const answers = async () => {
        const all: string[] = []
        for (const method of [...methods, 'constructor']) {
          const { code, message } = await failure(world.call(method, params, login))
          all.push(`${code} ${message}`)
        }
        return all
      }
      const absent = await answers()
      await cluster.run(root.set(key, 'hidden'))
      expect(await answers()).toEqual(absent)
      const isRefusal = /^CASSIO_FORBIDDEN the user ryan lacks|^CASSIO_INVALID there is no method/
      expect(absent.filter((answer) => !isRefusal.test(answer))).toEqual([])
    }))

  it.each(['scan', 'scan-by-key'])(
    '%s: several grants: all their keys once, and no other, not even in a cursor',
    (method) =>
      withAccess(async (world, cluster) => {
        await world.add(
          'ryan',
          grant('read', 'a/'),
          grant('write', 'c/'),
          grant('write-only', 'b/'),
        )
        const login = await world.logIn('ryan')
        const root = await connectClient(cluster, { secret: SECRET })
        const all = ['a/', 'b/', 'c/', 'd/'].flatMap((prefix, at) =>
          Array.from({ length: 40 + 100 * at }, (_, i) => `${prefix}${i}`),
        )
        await cluster.run(Promise.all(all.map((key) => root.set(key, 'v'))))
        const seen: string[] = []
        let place: ScanCursor | undefined = { partition: 0 }
        while (place !== undefined) {
          const params = { ...place, limit: 25, level: 'QUORUM', keysOnly: true, packed: true }
          const page: PackedScanPage = await world.call(method, params, login)
          seen.push(...keysIn(page.cells))
          place = page.next
          expect(`${place?.afterKey ?? 'a/'}`).toMatch(/^[ac]\//)
        }
        const readable = all.filter((key) => /^[ac]/.test(key)).sort()
        expect(method === 'scan' ? seen.sort() : seen).toEqual(readable)
      }),
  )

  it('watch: several grants, one revoked during the wait: only readable changes are reported', () =>
    withAccess(async (world, cluster) => {
      await world.add('ryan', grant('read', 'a/'), grant('read', 'c/'))
      const login = await world.logIn('ryan')
      login.follow(() => {})
      const root = await connectClient(cluster, { secret: SECRET })
      const ask = (last: WatchAnswer | undefined, waitMs: number) => {
        const after = { answered: last?.number ?? 0, ...(last && { place: last.place }) }
        const params = { id: NAME, filter: { prefix: Buffer.alloc(0) }, waitMs, ...after }
        return world.start<WatchAnswer>('watch', params, login)
      }
      const first = await cluster.run(ask(undefined, 0))
      for (const key of ['a/1', 'b/1', 'c/1']) await cluster.run(root.set(key, 'v'))
      await cluster.advance(1_000)
      const second = await cluster.run(ask(first, 0))
      expect(keysIn(second.cells).sort()).toEqual(['a/1', 'c/1'])
      const waiting = ask(second, 20_000)
      const revoke = { do: 'revoke', kind: 'read', prefix: Buffer.from('c/') } as const
      await world.edit({ do: 'change-user', name: 'ryan', rules: [revoke] })
      await cluster.run(root.set('c/2', 'v'))
      expect(keysIn((await cluster.run(waiting)).cells)).toEqual([])
    }))

  it('hot keys: a user with metrics: sees only keys that it may read', () =>
    withAccess(
      async (world, cluster) => {
        await world.add('ryan', grant('read', 'a/'), grant('metrics'))
        const root = await connectClient(cluster, { secret: SECRET })
        const reads = Array.from({ length: 4_000 }, (_, i) => root.get(i < 2_000 ? 'a/1' : 'b/1'))
        await cluster.run(Promise.all(reads))
        const hot = async (user?: string) => {
          const login = user === undefined ? undefined : await world.logIn(user)
          const { keys } = await world.call<HotKeysReport>('hot-keys', null, login)
          return keys.map(({ key }) => `${key}`).sort()
        }
        expect(await hot()).toEqual(['a/1', 'b/1'])
        expect(await hot('ryan')).toEqual(['a/1'])
      },
      { nodes: 1 },
    ))

  it('keyspaces: a user without metrics: sees the sizes only of those that it may read whole', () =>
    withAccess(
      async (world) => {
        for (const name of ['own', 'other'])
          await world.call('keyspaces', { action: 'create', name })
        const own = {
          do: 'grant-in',
          keyspace: 'own',
          kind: 'read',
          prefix: Buffer.alloc(0),
        } as const
        await world.add('ryan', grant('write', 'a/'), own)
        await world.add('ann', grant('metrics'))
        const measured = async (user: string) => {
          const params = { action: 'list', sizes: true }
          const list = await world.call<KeyspaceList>('keyspaces', params, await world.logIn(user))
          return list.keyspaces.flatMap(({ name, bytes }) => (bytes === undefined ? [] : [name]))
        }
        expect(await measured('ryan')).toEqual(['own'])
        expect(await measured('ann')).toHaveLength(3)
      },
      { nodes: 1 },
    ))
})
