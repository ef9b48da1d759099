import { inKeyspace } from '@cassiopeia/protocol'
import { withAccess } from '../../../../kv/test/cluster/access/support'
import { withCluster } from '../../../../kv/test/node/support'
import { RespClient } from '../../../../redis/test/resp-client'
import { createKeyspaces, editKeyspace } from '../keyspace-support'
import { ask, linesOf } from './http-client'

describe('http keyspaces', () => {
  test('http: the parameter keyspace: routes on keys work there, and others refuse it', () =>
    withCluster({ nodes: 1, seed: 1, node: { partitionBits: 10 } }, async (cluster) => {
      await createKeyspaces(cluster, 'shop')
      const inShop = (method: string, path: string, body = '') =>
        ask(cluster, method, `/v1/${path}`, { body, headers: { 'Cassio-Keyspace': 'shop' } })
      const keysOf = async (query: string) =>
        linesOf(await ask(cluster, 'GET', `/v1/keys?${query}`)).map(
          (line) => (line as { key: string }).key,
        )
      await ask(cluster, 'PUT', '/v1/keys/a', { body: 'outside' })
      expect((await inShop('GET', 'keys/a')).status).toBe(404)
      await inShop('PUT', 'keys/a', 'inside')
      expect((await inShop('POST', 'counters/b')).body).toBe('{"value":1}\n')
      const batch = '{"do":"set","key":"c","value":1}\n{"do":"get","key":"a"}'
      for (const path of ['batch', 'batch?atomic']) {
        expect(linesOf(await inShop('POST', path, batch))[1]).toMatchObject({
          value: { $untyped: 'inside' },
        })
      }
      const redis = await RespClient.dial(cluster)
      await cluster.run(Promise.all([redis.ask('SELECT', 1), redis.ask('RPUSH', 'd', 'x')]))
      expect(JSON.parse((await inShop('GET', 'items/d')).body).items).toEqual(['x'])

      const stored = await keysOf('keyspace=shop')
      expect(stored.toSorted()).toEqual(['a', 'b', 'c', 'd'])
      expect(await keysOf(`keyspace=shop&after=${stored[1]}`)).toEqual(stored.slice(2))
      expect(await keysOf('keyspace=shop&order=key&after=a&to=d')).toEqual(['b', 'c'])
      expect(await keysOf('%6Beyspace=shop&prefix=b')).toEqual(['b'])
      expect([await keysOf(''), await keysOf('keyspace=default')]).toEqual([['a'], ['a']])
      const where = JSON.parse((await ask(cluster, 'GET', '/v1/where/a')).body)
      const moved = { ...where, partition: 1_024 + where.partition }
      expect(JSON.parse((await inShop('GET', 'where/a')).body)).toEqual(moved)
      expect(JSON.parse((await inShop('GET', 'explain/a')).body).partition).toBe(moved.partition)

      const mistyped = await ask(cluster, 'DELETE', '/v1/keys/a?keyspace=shpo')
      expect([mistyped.status, JSON.parse(mistyped.body)]).toMatchObject([
        400,
        { code: 'CASSIO_NO_KEYSPACE', detail: expect.stringContaining('default, shop') },
      ])
      const whole = inKeyspace(cluster.node(0).context.keyspace.named('shop').id, Buffer.from('a'))
      const escaped = whole.toString('hex').replace(/../g, '%$&')
      for (const path of [`keys/${escaped}`, `keys?prefix=${escaped}`, `watch?key=${escaped}`]) {
        expect((await ask(cluster, 'GET', `/v1/${path}`)).body).toContain('belong to keyspaces')
      }
      for (const path of ['files', 'schema']) {
        expect((await inShop('GET', path)).body).toContain('this path has no keyspace')
      }

      const watching = inShop('GET', 'watch?timeout=1s')
      void redis.ask('BLPOP', 'none', 0.2)
      void redis.ask('DEL', 'c')
      expect(linesOf(await watching)).toContainEqual(
        expect.objectContaining({ key: 'c', deleted: true }),
      )
      await cluster.run(Promise.all(Array.from({ length: 2_000 }, () => redis.ask('GET', 'a'))))
      const { keys } = JSON.parse((await inShop('GET', 'hot-keys')).body)
      expect(keys[0]).toMatchObject({ keyspace: 'shop', key: 'a', keyBytes: 1 })

      await editKeyspace(cluster, { action: 'change', name: 'shop', quotaBytes: 1 })
      await cluster.advance(5_000)
      const refused = await inShop('PUT', 'keys/e', 'more')
      expect([refused.status, JSON.parse(refused.body).code]).toEqual([507, 'CASSIO_QUOTA'])
      await editKeyspace(cluster, { action: 'drop', name: 'shop' })
      expect((await inShop('GET', 'keys/a')).body).toContain('CASSIO_NO_KEYSPACE')
      expect((await ask(cluster, 'GET', '/v1/keys/a')).body).toBe('outside')
    }).then(() => {}))

  test('http: watches and grants in a keyspace: show its keys, and reach no other', () =>
    withAccess(
      async (access, cluster) => {
        await createKeyspaces(cluster, 'shop', 'logs')
        const prefix = Buffer.from('cart/')
        await access.add('ann', { do: 'grant-in', kind: 'write', prefix, keyspace: 'shop' })
        const headers = { Authorization: `Basic ${btoa('ann:nna')}` }
        const asAnn = (method: string, path: string, body = '') =>
          ask(cluster, method, `/v1/${path}`, { headers, body })
        const statuses: number[] = []
        for (const path of [
          'cart/1?keyspace=shop',
          'other?keyspace=shop',
          'cart/1?keyspace=logs',
          'cart/1',
        ]) {
          statuses.push((await asAnn('PUT', `keys/${path}`, 'v')).status)
        }
        expect(statuses).toEqual([204, 403, 403, 403])
        expect(JSON.parse((await asAnn('GET', 'session')).body).keyspaces).toEqual([
          { name: 'shop', read: ['cart/'], write: ['cart/'] },
        ])
        const present = linesOf(await asAnn('GET', 'watch?keyspace=shop&values=present&timeout=1s'))
        expect(present).toContainEqual(
          expect.objectContaining({ key: 'cart/1', value: { $untyped: 'v' } }),
        )
      },
      { nodes: 1 },
    ))
})
