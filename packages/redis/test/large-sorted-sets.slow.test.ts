import { Staging } from '../../kv/src/services/collections/staging'
import { withCluster } from '../../kv/test/node/support'
import { askerOf, expectCells, QUICK } from '../../kv/test/services/collections/support'
import { RespClient } from './resp-client'

const MEMBERS = 4_200

describe('large sorted sets on three nodes', () => {
  afterEach(() => jest.restoreAllMocks())

  test('a long result: it replaces its source, and has what another client adds meanwhile', () =>
    withCluster({ nodes: 3, seed: 1, node: QUICK }, async (cluster) => {
      const ask = await askerOf(cluster)
      const writer = await RespClient.dial(cluster, 1)
      await ask('ZADD', 'a', ...Array.from({ length: MEMBERS }, (_, i) => [i, `m${i}`]).flat())
      await ask('EXPIRE', 'a', 900)
      const { append } = Staging.prototype
      const spy = jest.spyOn(Staging.prototype, 'append')
      expect(await ask('ZUNIONSTORE', 'a', 2, 'a', 'a')).toBe(MEMBERS)
      expect(spy).toHaveBeenCalledTimes(5)
      expect([await ask('ZCOUNT', 'a', 0, 200), await ask('TTL', 'a')]).toEqual([101, -1])

      spy.mockImplementationOnce(async function (this: Staging, ...given) {
        await writer.ask('ZADD', 'a', -1, 'late')
        return append.apply(this, given)
      })
      expect(await ask('ZRANGESTORE', 'b', 'a', 0, -1)).toBe(MEMBERS + 1)
      expect(await ask('ZRANK', 'b', 'late')).toBe(0)
    }))

  test('a long trim: the cells of its members go without another command', () =>
    withCluster({ nodes: 3, seed: 2, node: QUICK }, async (cluster) => {
      const ask = await askerOf(cluster)
      await ask('ZADD', 'a', ...Array.from({ length: 302 }, (_, i) => [i, `m${i}`]).flat())
      expect(await ask('ZREMRANGEBYRANK', 'a', 2, -1)).toBe(300)
      // The first cell, one leaf and two members.
      await expectCells(cluster, 4)
      expect(await ask('ZRANGE', 'a', 0, -1)).toEqual(['m0', 'm1'])
    }))
})
