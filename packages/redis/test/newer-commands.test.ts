import { withCluster } from '../../kv/test/node/support'
import { expectAnswers, RespClient } from './resp-client'

const WRONG_TYPE = 'WRONGTYPE Operation against a key holding the wrong kind of value'

/** What a real Redis answers to random ones is compared in test/conformance. */
describe('resp: commands on several keys', () => {
  test('resp: LMPOP and ZMPOP: take from the first key that has anything', async () => {
    await withCluster({ nodes: 3, seed: 1 }, async (cluster) => {
      const client = await RespClient.dial(cluster)
      await expectAnswers(cluster, client, [
        ['RPUSH b 1 2 3 4', 4],
        ['LMPOP 2 a b LEFT COUNT 2', ['b', ['1', '2']]],
        ['LMPOP 2 a b RIGHT', ['b', ['4']]],
        ['BLMPOP 0 2 a b LEFT COUNT 5', ['b', ['3']]],
        ['LMPOP 2 a b LEFT', null],
        ['ZADD z 1 x 2 y 3 z', 3],
        [
          'ZMPOP 2 a z MAX COUNT 2',
          [
            'z',
            [
              ['z', '3'],
              ['y', '2'],
            ],
          ],
        ],
        ['BZMPOP 0 2 a z MIN', ['z', [['x', '1']]]],
        ['LMPOP 0 a LEFT', 'ERR numkeys should be greater than 0'],
        ['SET text 1', 'OK'],
        ['LMPOP 1 text LEFT', WRONG_TYPE],
      ])
    })
  })

  test('resp: sorted sets and sets combined: answered, stored and counted', async () => {
    await withCluster({ nodes: 3, seed: 2 }, async (cluster) => {
      const client = await RespClient.dial(cluster)
      await expectAnswers(cluster, client, [
        ['ZADD a 1 x 2 y', 2],
        ['ZADD b 10 y 20 z', 2],
        ['SADD s y z', 2],
        ['ZUNIONSTORE all 3 a b s WEIGHTS 1 2 3', 3],
        ['ZRANGE all 0 -1 WITHSCORES', ['x', '1', 'y', '25', 'z', '43']],
        ['ZINTERSTORE all 2 a b AGGREGATE MAX', 1],
        ['ZRANGE all 0 -1 WITHSCORES', ['y', '10']],
        ['ZDIFFSTORE all 2 a b', 1],
        ['ZUNION 2 a b WITHSCORES', ['x', '1', 'y', '12', 'z', '20']],
        ['ZINTERCARD 2 b s LIMIT 1', 1],
        ['SINTERCARD 2 s s', 2],
        ['ZRANGESTORE all b 0 -1', 2],
        ['ZINTERSTORE all 2 a none', 0],
        ['EXISTS all', 0],
        ['ZADD a 1e400 m', 'ERR value is not a valid float'],
        ['ZADD a 1e-400 m', 'ERR value is not a valid float'],
      ])
    })
  })

  test('resp: SORT: by other keys and fields of hashes, also within transactions', async () => {
    await withCluster({ nodes: 3, seed: 3 }, async (cluster) => {
      const client = await RespClient.dial(cluster)
      await expectAnswers(cluster, client, [
        ['RPUSH l 10 9 1', 3],
        ['SORT l', ['1', '9', '10']],
        ['SORT_RO l ALPHA DESC', ['9', '10', '1']],
        ['MSET w:10 1 w:9 2 w:1 3', 'OK'],
        ['HSET h:9 name nine', 1],
        ['SORT l BY w:* GET # GET h:*->name', ['10', null, '9', 'nine', '1', null]],
        ['MULTI', 'OK'],
        ['SORT l BY w:* DESC LIMIT 0 2 STORE to', 'QUEUED'],
        ['LRANGE to 0 -1', 'QUEUED'],
        ['EXEC', [2, ['1', '9']]],
        ['RPUSH l x', 4],
        ['SORT l', "ERR One or more scores can't be converted into double"],
      ])
    })
  })

  test('resp: bits: set beyond the end, up to the largest value', async () => {
    await withCluster({ nodes: 3, seed: 4 }, async (cluster) => {
      const client = await RespClient.dial(cluster)
      await expectAnswers(cluster, client, [
        ['SETBIT k 7 1', 0],
        ['SETBIT k 7 1', 1],
        ['GETBIT k 7', 1],
        ['GETBIT k 4000000000', 0],
        ['BITFIELD k SET u8 #1 65 OVERFLOW FAIL INCRBY u8 #1 200', [0, null]],
        ['BITFIELD_RO k GET u8 8', [65]],
        ['BITCOUNT k', 3],
        ['BITPOS k 0', 0],
        ['BITOP NOT n k', 2],
        ['BITCOUNT n', 13],
        ['OBJECT REFCOUNT k', 1],
        ['OBJECT ENCODING none', null],
        ['INCRBYFLOAT f inf', 'ERR increment would produce NaN or Infinity'],
        ['FUNCTION FLUSH', 'OK'],
        ['CONFIG SET hash-max-ziplist-entries 20', 'OK'],
        ['CONFIG GET hash-max-listpack-entries', ['hash-max-listpack-entries', '20']],
        ['CONFIG SET notify-keyspace-events Ex', 'OK'],
        ['CONFIG GET notify-keyspace-events', ['notify-keyspace-events', 'xE']],
      ])
      const answer = await cluster.run(client.ask('SETBIT', 'k', '4000000000', '1'))
      expect(String(answer)).toMatch(/CASSIO_VALUE_TOO_LARGE/)
    })
  })

  test('resp: several clients that wait for one key: served in the order in which they came', async () => {
    await withCluster({ nodes: 1, seed: 6 }, async (cluster) => {
      const waiting: Promise<unknown>[] = []
      const other = await RespClient.dial(cluster)
      const info = async () => String(await cluster.run(other.ask('INFO', 'clients')))
      for (let i = 0; i < 5; i += 1) {
        waiting.push((await RespClient.dial(cluster)).ask('BLPOP', 'queue', '0'))
        // Not a multiple of the time after which each looks again.
        do await cluster.advance(17)
        while (!(await info()).includes(`blocked_clients:${i + 1}`))
      }
      await cluster.run(other.ask('RPUSH', 'queue', '0', '1', '2', '3', '4'))
      const served = await cluster.run(Promise.all(waiting))
      expect(served).toEqual([0, 1, 2, 3, 4].map((i) => ['queue', String(i)]))
    })
  })

  test('resp: a client that waits: is counted in INFO, and gets what comes', async () => {
    await withCluster({ nodes: 3, seed: 5 }, async (cluster) => {
      const [waiting, other] = [await RespClient.dial(cluster), await RespClient.dial(cluster)]
      const popped = waiting.ask('BLMPOP', '0', '2', 'a', 'b', 'RIGHT', 'COUNT', '3')
      const blocked = async () => String(await cluster.run(other.ask('INFO', 'clients')))
      while (!(await blocked()).includes('blocked_clients:1\r\n')) await cluster.advance(10)
      await cluster.run(other.ask('RPUSH', 'b', '1', '2'))
      expect(await cluster.run(popped)).toEqual(['b', ['2', '1']])
      expect(await blocked()).toContain('blocked_clients:0\r\n')

      // A value of another type, and one that is gone at once, are not what it waits for.
      const later = waiting.ask('BLPOP', 'a', '0')
      while (!(await blocked()).includes('blocked_clients:1\r\n')) await cluster.advance(10)
      for (const words of ['SET a text', 'DEL a', 'SET a text', 'DEL a', 'RPUSH a 3']) {
        await cluster.run(other.ask(...words.split(' ')))
        await cluster.advance(words === 'SET a text' ? 200 : 0)
      }
      expect(await cluster.run(later)).toEqual(['a', '3'])
    })
  })
})
