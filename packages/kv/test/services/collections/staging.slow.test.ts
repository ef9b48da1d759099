import { StoredValue } from '@cassiopeia/client'
import { partitionOfKey } from '@cassiopeia/placement'
import { storedList, storedSet } from '@cassiopeia/server'
import { deepTest } from '../../../../../test/tiers'
import { RespClient } from '../../../../redis/test/resp-client'
import { Staging } from '../../../src/services/collections/staging'
import { connectClient, withCluster } from '../../node/support'
import { askerOf, colocatedKeysOf, expectCells, numbered, QUICK } from './support'

const list = (...texts: string[]) => storedList(texts.map((text) => Buffer.from(text)))
const page = (bytes: Buffer) => new StoredValue('dataType', bytes)

describe('staging', () => {
  test('pages and the commit are sent twice, to other nodes: each takes effect once', () =>
    withCluster({ nodes: 3, seed: 1, node: QUICK }, async (cluster) => {
      const ask = await askerOf(cluster)
      const [key, id] = [Buffer.from('jobs'), Buffer.from('id')]
      const call = (node: number, step: object) =>
        cluster.run(
          cluster
            .node(node)
            .onClientCall('stage', { key, id, ...step }, cluster.node(node).nowMs() + 5_000),
        ) as Promise<{ generation: Buffer }>
      await ask('SET', 'jobs', 'old')
      const { generation } = await call(0, { do: 'append', number: 0, page: list('a', 'b') })
      for (const node of [1, 2]) await call(node, { do: 'append', number: 1, page: list('c') })
      await call(2, { do: 'append', number: 0, page: list('a', 'b') })
      const wrong: [object, RegExp][] = [
        [{ do: 'append', number: 3, page: list('x') }, /page 2 is missing/],
        [{ do: 'append', number: 2, page: storedSet([key]) }, /another type/],
        [{ do: 'append', number: 2, page: Buffer.from('no page') }, /page is invalid/],
        [{ do: 'append', number: 2, page: list(...numbered(10_001)) }, /may have 10000 items/],
        [{ do: 'append', number: -1, page: list('x') }, /malformed/],
        [{ do: 'commit', pages: 3, generation }, /has 2 pages, not 3/],
        [{ do: 'commit', pages: 2, generation, key: Buffer.from('other') }, /are gone/],
      ]
      for (const [step, message] of wrong) await expect(call(0, step)).rejects.toThrow(message)
      expect([await ask('GET', 'jobs'), await ask('KEYS', '*')]).toEqual(['old', ['jobs']])
      await call(0, { do: 'commit', pages: 2, generation, ttlMs: 500_000 })
      await ask('RPUSH', 'jobs', 'd')
      await call(1, { do: 'commit', pages: 2, generation })
      expect(await ask('LRANGE', 'jobs', 0, -1)).toEqual(['a', 'b', 'c', 'd'])
      expect(await ask('TTL', 'jobs')).toBe(500)
      await expectCells(cluster, 5)
      const partitions = (await colocatedKeysOf(cluster, 0)).map((each) =>
        partitionOfKey(each, QUICK.partitionBits),
      )
      expect(new Set(partitions)).toEqual(new Set([partitionOfKey(key, QUICK.partitionBits)]))
    }))

  test('a collection is abandoned: its cells go an hour after its last page', () =>
    withCluster({ nodes: 1, seed: 2, node: QUICK }, async (cluster) => {
      const sdk = await connectClient(cluster)
      const staged = sdk.stage('jobs')
      await cluster.run(staged.append(page(list('a'))))
      cluster.skewClock(0, 3_000_000)
      await cluster.advance(10_000)
      await cluster.run(staged.append(page(list('b'))))
      cluster.skewClock(0, 3_000_000)
      await cluster.advance(10_000)
      // The hidden key, the first cell, the number of pages and two elements.
      await expectCells(cluster, 5, 0)
      cluster.skewClock(0, 700_000)
      await expectCells(cluster, 0)
      await expect(cluster.run(staged.commit())).rejects.toThrow(/kept for one hour/)
      await cluster.run(sdk.disconnect())
    }))

  deepTest.each([1, 3])(
    '%i nodes: COPY of many pages: an independent copy with the expiry',
    (nodes) =>
      withCluster({ nodes, seed: 3, node: QUICK }, async (cluster) => {
        const ask = await askerOf(cluster)
        await ask('RPUSH', 'a', ...numbered(1_100))
        await ask('EXPIRE', 'a', 900)
        await ask('SET', 'b', 'old')
        expect([await ask('COPY', 'a', 'b'), await ask('COPY', 'a', 'b', 'REPLACE')]).toEqual([
          0, 1,
        ])
        expect(await ask('PEXPIRETIME', 'b')).toBe(await ask('PEXPIRETIME', 'a'))
        expect(await ask('EVAL', "return redis.call('copy', 'b', 'c')", 0)).toBe(1)
        await ask('DEL', 'a', 'b')
        await expectCells(cluster, 1_101)
        expect(await ask('LRANGE', 'c', 0, -1)).toEqual(numbered(1_100))
      }),
  )

  deepTest(
    'COPY of more than a transaction takes: refused there, and if the source never rests',
    () =>
      withCluster({ nodes: 1, seed: 4, node: QUICK }, async (cluster) => {
        const ask = await askerOf(cluster)
        const writer = await RespClient.dial(cluster)
        for (let i = 0; i < 9; i += 1) await ask('RPUSH', 'a', Buffer.alloc(1_000_000, 97 + i))
        await ask('RPUSH', 'small', ...numbered(1_100))
        expect(await ask('EVAL', "return redis.call('copy', 'a', 'b')", 0)).toMatch(
          /can copy about 8388608 bytes of a collection; send COPY as a command of its own/,
        )
        const { append } = Staging.prototype
        let [source, changes] = ['a', 0]
        const spy = jest.spyOn(Staging.prototype, 'append')
        spy.mockImplementation(async function (this: Staging, ...given) {
          if (given[0] === 0 && changes-- > 0) await writer.ask('LPUSH', source, 'new')
          return append.apply(this, given)
        })
        try {
          changes = 3
          expect(await ask('COPY', 'a', 'b')).toMatch(/the source has changed during each attempt/)
          expect(await ask('EXISTS', 'b')).toBe(0)
          changes = 2
          expect([await ask('COPY', 'a', 'b'), await ask('LLEN', 'b')]).toEqual([1, 14])
          ;[source, changes] = ['small', 3]
          expect([await ask('COPY', 'small', 'c'), await ask('LLEN', 'c')]).toEqual([1, 1_103])
        } finally {
          spy.mockRestore()
        }
        await ask('FLUSHALL')
        await expectCells(cluster, 0)
      }),
  )
})
