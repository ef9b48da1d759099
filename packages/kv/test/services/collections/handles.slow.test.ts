import { CassioError } from '@cassiopeia/protocol'
import { testSeeds } from '../../../../../test/seed'
import { byTier, deepTest } from '../../../../../test/tiers'
import { RespClient } from '../../../../redis/test/resp-client'
import { collect, connectClient, failure, withCluster } from '../../node/support'

const texts = (count: number) => Array.from({ length: count }, (_, i) => `item-${i}`)

describe('handles', () => {
  test.each([
    ['small', 3, {}],
    ['large', 3, { 'collections.small-bytes': 0 }],
    ['large', 1, { 'collections.small-bytes': 0 }],
  ])(
    'handles: %s collections on %d nodes: each call does what it says',
    async (_, nodes, tuning) => {
      await withCluster({ nodes, seed: 1, tuning }, async (cluster) => {
        const client = (await connectClient(cluster)).withPrefix('app/')
        const redis = await RespClient.dial(cluster)
        await cluster.run(async () => {
          const hash = client.hashAt('hash')
          expect([await hash.get('a'), await hash.size()]).toEqual([undefined, 0])
          expect([await hash.set('a', 'é\r\n'), await hash.set('a', 'é\r\n')]).toEqual([
            true,
            false,
          ])
          expect(await hash.setMany({ b: '', c: '3' })).toBe(2)
          expect(await hash.setMany(new Map([['d', '4']]))).toBe(1)
          expect([await hash.setIfAbsent('c', '0'), await hash.increment('c', -5)]).toEqual([
            false,
            -2,
          ])
          expect(await hash.getMany(['a', 'x', 'b'])).toEqual(['é\r\n', undefined, ''])
          expect([await hash.del(['a', 'b', 'x']), await hash.del([])]).toEqual([2, 0])
          expect([await hash.has('a'), await hash.has('d')]).toEqual([false, true])
          expect(Object.fromEntries(await collect(hash.entries()))).toEqual({ c: '-2', d: '4' })
          expect(await redis.ask('HLEN', 'app/hash')).toBe(2)

          const list = client.listAt('list')
          expect([await list.pop(), await list.range()]).toEqual([undefined, []])
          expect([await list.push(['c', 'x', 'd']), await list.unshift(['a', 'b'])]).toEqual([3, 5])
          await list.set(0, 'x')
          expect([await list.del('x'), await list.at(-1), await list.at(9)]).toEqual([
            2,
            'd',
            undefined,
          ])
          expect(await collect(list.values())).toEqual(['b', 'c', 'd'])
          await list.trim(0, 1)
          expect([await list.range(), await list.push([])]).toEqual([['b', 'c'], 2])
          expect([await list.shift(), await list.pop()]).toEqual(['b', 'c'])
          expect(await client.has('list')).toBe(false)

          const set = client.setAt('set').asBytes()
          const [text, bytes] = [Buffer.from('a'), Buffer.of(255)]
          expect([await set.add([text, bytes, text]), await set.has(bytes)]).toEqual([2, true])
          expect([await set.del(bytes), await set.size()]).toEqual([1, 1])
          expect(await collect(set.values())).toEqual([text])
          expect([await set.pop(), await set.pop()]).toEqual([text, undefined])

          const board = client.sortedSetAt('board')
          const all = Object.entries({ low: -Infinity, a: 0.1, b: 2, c: 1e21, high: Infinity })
          expect([await board.addMany(all), await board.add('b', 1)]).toEqual([5, false])
          expect([await board.increment('b'), await board.score('x')]).toEqual([2, undefined])
          expect([await board.range(), await collect(board.entries())]).toEqual([all, all])
          expect(await board.range(0, 0, { reverse: true })).toEqual([all[4]])
          expect(await board.rangeByScore(0, 2)).toEqual(all.slice(1, 3))
          expect(await board.rangeByScore(0, 2, { reverse: true, limit: 1 })).toEqual([all[2]])
          expect([await board.rank('a'), await board.rank('a', { reverse: true })]).toEqual([1, 3])
          expect([await board.popMin(), await board.popMax()]).toEqual([all[0], all[4]])
          expect([await board.delByScore(-Infinity, 1), await board.del('b')]).toEqual([1, 1])
          expect([await board.size(), await client.sortedSetAt('no').popMin()]).toEqual([
            1,
            undefined,
          ])
        })
      })
    },
  )

  test('handles: wrong types, arguments and commands: refused, and nothing changes', async () => {
    await withCluster({ nodes: 3, seed: 1 }, async (cluster) => {
      const client = await connectClient(cluster)
      await cluster.run(async () => {
        await client.hashAt('hash').set('a', 'text')
        const list = client.listAt('hash')
        const key = Buffer.from('hash')
        // biome-ignore lint/suspicious/noExplicitAny: requests that the SDK never makes
        const { caller, atomic } = (client as any).core
        const read = (name: string, args: unknown) =>
          caller.call('collection-read', { key, level: 'ONE', name, args }, -1)
        const change = (name: unknown, args: unknown) =>
          atomic.run(key, { do: 'collection', name, args }, {})
        for (const call of [
          () => list.push('a'),
          () => list.size(),
          () => collect(list.values()),
          () => client.listAt('missing').set(0, 'a'),
          () => client.hashAt('hash').increment('a'),
          () => read('hdel', [Buffer.from('a')]),
          () => read('hget', []),
          () => read('hget', ['a']),
          () => change('del', []),
          () => change({}, []),
          () => change('hset', [key, key, key]),
          () => change('hset', ['a', 'b']),
        ]) {
          expect(await failure(call())).toMatchObject({ code: 'CASSIO_INVALID', applied: 'none' })
        }
        await expect(list.push(1 as never)).rejects.toThrow(TypeError)
        await expect(list.push('a', { ttlMs: 1 } as never)).rejects.toThrow(TypeError)
        await expect(list.push(texts(10_001))).rejects.toThrow(RangeError)
        await expect(client.sortedSetAt('z').add('a', Number.NaN)).rejects.toThrow(RangeError)
        const tooLarge = await failure(client.listAt('list').push('x'.repeat(2 * 1024 * 1024)))
        expect(tooLarge.code).toBe('CASSIO_VALUE_TOO_LARGE')
        expect(await collect(client.items('hash'))).toEqual([['a', 'text']])
      })
    })
  })

  test('handles: in a keyspace: its keys, its time to live and its quota apply', async () => {
    await withCluster({ nodes: 1, seed: 1 }, async (cluster) => {
      const client = await connectClient(cluster)
      await cluster.run(client.keyspaces.create('jobs', { ttlMs: 600_000, quotaBytes: 10_000 }))
      const jobs = client.keyspace('jobs')
      const list = jobs.listAt('list')
      expect(await cluster.run(list.push(['a', 'x'.repeat(50_000)]))).toBe(2)
      expect(await cluster.run(client.listAt('list').size())).toBe(0)
      expect(await cluster.run(jobs.ttl('list'))).toBeLessThanOrEqual(600_000)
      await cluster.advance(30_000)
      expect((await failure(cluster.run(list.push('c')))).code).toBe('CASSIO_QUOTA')
      expect(await cluster.run(list.shift())).toBe('a')
      expect(await cluster.run(list.size())).toBe(1)
    })
  })

  test('handles: a user: needs the grants that the Redis command needs', async () => {
    const secret = 'a secret of the cluster'
    await withCluster({ nodes: 1, seed: 1, node: { secret } }, async (cluster) => {
      const root = await connectClient(cluster, { secret })
      const password = 'a long password'
      const grants = [
        { kind: 'read', prefix: 'r/' },
        { kind: 'write-only', prefix: 'w/' },
      ] as const
      await cluster.run(root.access.addUser('ann', { password, grants }))
      const ann = await connectClient(cluster, {
        name: 'ann',
        user: 'ann',
        password,
        tls: { ca: await cluster.ca() },
      })
      const codeOf = (call: Promise<unknown>) =>
        cluster.run(
          call.then(
            () => 'done',
            ({ code }) => code,
          ),
        )
      const codesAt = async (key: string) => {
        const list = ann.listAt(key)
        return [await codeOf(list.size()), await codeOf(list.push('a')), await codeOf(list.pop())]
      }
      const no = 'CASSIO_FORBIDDEN'
      expect(await codesAt('r/1')).toEqual(['done', no, no])
      expect(await codesAt('w/1')).toEqual([no, 'done', no])
      expect(await codesAt('other')).toEqual([no, no, no])
    })
  })

  test('handles: a push: wakes a Redis client that waits on any node', async () => {
    await withCluster({ nodes: 3, seed: 1 }, async (cluster) => {
      const client = await connectClient(cluster)
      for (const node of [0, 1, 2]) {
        const popped = (await RespClient.dial(cluster, node, `redis-${node}`)).ask(
          'BLPOP',
          'queue',
          '5',
        )
        await cluster.advance(100)
        await cluster.run(client.listAt('queue').push('job'))
        expect(String(await cluster.run(popped))).toBe('queue,job')
      }
    })
  })

  test('handles: the answer of a pop is lost: a short item is returned, a long one is not', async () => {
    await withCluster({ nodes: 1, seed: 1 }, async (cluster) => {
      const client = await connectClient(cluster)
      const list = client.listAt('list')
      await cluster.run(list.push(['short', 'x'.repeat(300), 'last']))
      const shiftUnanswered = async () => {
        const { name } = cluster.machine(0)
        cluster.simulation.cut(name, 'client', 'one-way')
        const shifted = list.shift({ timeoutMs: 10_000 }).catch((error) => error)
        await cluster.advance(50)
        cluster.simulation.resetConnections(name, 'client')
        cluster.heal()
        return cluster.run(shifted)
      }
      expect(await shiftUnanswered()).toBe('short')
      expect(await shiftUnanswered()).toMatchObject({ code: 'CASSIO_FAILED', applied: 'unknown' })
      expect(await cluster.run(list.range())).toEqual(['last'])
    })
  })

  deepTest(
    'handles: a long scan while Redis clients of all nodes change the key: it succeeds',
    async () => {
      await withCluster({ nodes: 3, seed: 1 }, async (cluster) => {
        const list = (await connectClient(cluster)).listAt('list')
        await cluster.run(list.push(texts(3_000)))
        let isDone = false
        const pushers: Promise<void>[] = []
        for (const node of [0, 1, 2]) {
          const redis = await RespClient.dial(cluster, node, `redis-${node}`)
          const push = async () => {
            while (!isDone) await redis.ask('RPUSH', 'list', 'more')
          }
          pushers.push(push())
        }
        const removed = list.del('item-2999').finally(() => {
          isDone = true
        })
        expect(await cluster.run(removed)).toBe(1)
        await cluster.run(Promise.all(pushers))
      })
    },
  )

  testSeeds(
    'handles: lost connections and killed nodes: no push is applied twice',
    byTier(2, 40),
    async (seed) => {
      const tuning = seed % 2 === 0 ? { 'collections.small-bytes': 0 } : {}
      await withCluster({ nodes: 3, seed, tuning }, async (cluster) => {
        const list = (await connectClient(cluster, { timeoutMs: 20_000 })).listAt('list')
        const acknowledged: string[] = []
        const pushAll = async (worker: number) => {
          for (const item of texts(15).map((text) => `${worker}-${text}`)) {
            await list.push(item).then(
              () => acknowledged.push(item),
              (error) => expect(error).toBeInstanceOf(CassioError),
            )
          }
        }
        cluster.simulation.setLink({ resetProbability: 0.03 })
        const pushing = Promise.all([0, 1, 2].map(pushAll))
        await cluster.advance(10)
        cluster.kill(seed % 3)
        await cluster.run(cluster.restart(seed % 3))
        await cluster.run(pushing)
        cluster.simulation.setLink({ resetProbability: 0 })
        const items = await cluster.run(list.range())
        expect(new Set(items).size).toBe(items.length)
        expect(items).toEqual(expect.arrayContaining(acknowledged))
        expect(acknowledged.length).toBeGreaterThan(30)
      })
    },
  )
})
