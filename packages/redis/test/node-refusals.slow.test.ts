import type { SimulatedCluster } from '@cassiopeia/server'
import { deepOnly } from '../../../test/tiers'
import { PeerCalls } from '../../kv/src/base/transport/peer-calls'
import { withCluster } from '../../kv/test/node/support'
import { meetingNodeIn, partsOf } from '../../kv/test/replication/transactions/internals'
import { type Ask, askerOf, numbered } from '../../kv/test/services/collections/support'
import { createKeyspaces, editKeyspace } from '../../server/test/protocols/keyspace-support'
import { encodeRequest, RespClient } from './resp-client'

type Words = readonly (string | number | Buffer)[]

const ABORTED = '^EXECABORT Transaction discarded because of: '
const OOM = /^OOM CASSIO_QUOTA/
const ABORTED_OOM = new RegExp(`${ABORTED}OOM CASSIO_QUOTA`)
const TRANSFER = ['DECRBY ann 100', 'INCRBY bob 100']
const NODE = { partitionBits: 10 }

const wordsOf = (line: string | Words) => (typeof line === 'string' ? line.split(' ') : line)

async function exec(ask: Ask, ...lines: readonly (string | Words)[]): Promise<unknown> {
  for (const line of ['MULTI', ...lines]) await ask(...wordsOf(line))
  return ask('EXEC')
}

/** Fills the keyspace `shop` through a node, and then gives it a quota of one byte. */
async function aboveQuota(cluster: SimulatedCluster, lines: (string | Words)[], node = 0) {
  await createKeyspaces(cluster, 'shop')
  const ask = await askerOf(cluster, node)
  for (const line of ['SELECT shop', 'MSET ann 100 bob 900', ...lines]) await ask(...wordsOf(line))
  await editKeyspace(cluster, { action: 'change', name: 'shop', quotaBytes: 1 })
  await cluster.advance(5_000)
  expect(await ask('SET', 'new', 1)).toMatch(OOM)
  return ask
}

afterEach(() => jest.restoreAllMocks())

describe('refusals: above a quota', () => {
  test('MULTI and scripts with a command that adds data: change nothing', () =>
    withCluster({ nodes: 1, seed: 1, node: NODE }, async (cluster) => {
      const ask = await aboveQuota(cluster, ['RPUSH cart apples pears'])
      expect(await exec(ask, ...TRANSFER)).toMatch(ABORTED_OOM)
      expect(await exec(ask, 'DEL cart', 'RPUSH cart apples')).toMatch(ABORTED_OOM)
      const debit = "redis.call('DECRBY', 'ann', 100)"
      for (const credit of [
        "redis.pcall('INCRBY', 'bob', 100)",
        "pcall(redis.call, 'SET', 'a', 1)",
      ]) {
        expect(await ask('EVAL', `${debit} ${credit} return 1`, 0)).toMatch(OOM)
        expect(await exec(ask, 'DEL cart', ['EVAL', credit, 0])).toMatch(ABORTED_OOM)
      }
      expect(await ask('MGET', 'ann', 'bob')).toEqual(['100', '900'])
      expect(await ask('LRANGE', 'cart', 0, -1)).toEqual(['apples', 'pears'])
      expect(await ask('INFO', 'errorstats')).toMatch(/errorstat_EXECABORT:count=4/)
    }))

  test('MULTI with a scan, a subscription or another command without keys: changes nothing', () =>
    withCluster({ nodes: 1, seed: 1, node: NODE }, async (cluster) => {
      const ask = await aboveQuota(cluster, [])
      const [debit, credit] = TRANSFER as [string, string]
      const among = ['DBSIZE', 'KEYS *', 'SCAN 0', 'RANDOMKEY', 'SUBSCRIBE c', 'CASSIO.WHERE ann']
      for (const line of [...among, 'CASSIO.CONSISTENCY ALL']) {
        expect(await exec(ask, debit, line, credit)).toMatch(ABORTED_OOM)
      }
      for (const line of [...among, 'FLUSHDB', 'ACL WHOAMI', 'HELLO 3']) {
        expect(await exec(ask, debit, credit, line)).toMatch(ABORTED_OOM)
      }
      expect(await ask('MGET', 'ann', 'bob')).toEqual(['100', '900'])
    }))

  test("a command's own error: the other commands take effect, and a script can catch it", () =>
    withCluster({ nodes: 1, seed: 1, node: NODE }, async (cluster) => {
      const ask = await aboveQuota(cluster, [])
      const tooLong = `SETRANGE bob ${2 ** 29} x`
      const failing = ['LPUSH bob x', 'INCRBY bob x', tooLong, ['EVAL', "error('no')", 0]]
      const errors = failing.map(() => expect.any(Error))
      expect(await exec(ask, ...failing, 'DECR ann')).toEqual([...errors, 99])
      const script = "redis.pcall('LPUSH', 'bob', 'x') return redis.call('DECR', 'ann')"
      expect(await ask('EVAL', script, 0)).toBe(98)
    }))

  test('MULTI that a node passes on: changes nothing', () =>
    withCluster({ nodes: 3, seed: 1, node: NODE }, async (cluster) => {
      const origin = (meetingNodeIn(cluster) + 1) % 3
      const ask = await aboveQuota(cluster, [], origin)
      const { serial } = partsOf(cluster, origin)
      const meeting = serial.forwarder.meetingNodeFor({ keys: [] })
      serial.isContended = () => true
      serial.forwarder.meetingNodeFor = () => meeting
      const { call } = PeerCalls.prototype
      let passed = 0
      jest.spyOn(PeerCalls.prototype, 'call').mockImplementation(function (
        this: PeerCalls,
        peer,
        method,
        params,
        timeoutMs,
      ) {
        if (method === 'resp') passed += 1
        return call.call(this, peer, method, params, timeoutMs)
      })
      expect(await exec(ask, ...TRANSFER)).toMatch(ABORTED_OOM)
      expect([passed, await ask('MGET', 'ann', 'bob')]).toEqual([1, ['100', '900']])
      expect(await exec(ask, 'INCRBY bob 100', 'PUBLISH news paid')).toMatch(ABORTED_OOM)
      // The commands of a pipeline stay independent.
      const client = await RespClient.dial(cluster, origin)
      await cluster.run(client.ask('SELECT', 'shop'))
      client.write('DECR bob\r\nINCRBY bob 500\r\nDECR bob\r\n')
      const replies = await cluster.run(Promise.all([client.next(), client.next(), client.next()]))
      expect([passed, ...replies]).toEqual([3, 899, expect.any(Error), 898])
    }))

  test.each([
    ['small', 1],
    ['large', 10_000],
  ])('%s collections: consumers drain a stream, and RENAME works', (_, bytes) =>
    withCluster({ nodes: 1, seed: 1, node: NODE }, async (cluster) => {
      const value = 'x'.repeat(bytes)
      const entries = [1, 2, 3, 4].map((id) => ['XADD', 's', id, 'f', value])
      const filling = [...entries, 'XGROUP CREATE s g 0', ['RPUSH', 'list', value]]
      const ask = await aboveQuota(cluster, filling)
      const line = (text: string) => ask(...wordsOf(text))
      const read = 'XREADGROUP GROUP g one COUNT 1 STREAMS s >'
      const entry = (id: number) => [['s', [[`${id}-0`, ['f', value]]]]]
      expect(await line(read)).toEqual(entry(1))
      expect(await exec(ask, read)).toEqual([entry(2)])
      expect(await ask('EVAL', 'return redis.call(unpack(ARGV))', 0, ...wordsOf(read))).toEqual(
        entry(3),
      )
      expect(await line('XCLAIM s g two 0 1 JUSTID')).toEqual(['1-0'])
      expect(await line('XAUTOCLAIM s g three 0 3 JUSTID')).toEqual(['0-0', ['3-0'], []])
      expect([await line('XACK s g 1 2 3'), await line('XDEL s 1')]).toEqual([3, 1])
      expect(await line('XADD s 5 f v')).toMatch(OOM)
      expect(await line('XTRIM s MAXLEN 0')).toBe(3)
      expect([await line('RENAME list a'), await line('RENAMENX a b')]).toEqual(['OK', 1])
      expect(await line('COPY b c')).toMatch(OOM)
      expect(await line('LRANGE b 0 -1')).toEqual([value])
    }),
  )

  test('a result that is built in pages: may replace a larger one, like a small result', () =>
    withCluster({ nodes: 1, seed: 1, node: NODE }, async (cluster) => {
      const ask = await aboveQuota(cluster, [
        ['SADD', 'a', ...numbered(2_100)],
        ['SADD', 'b', 'item 0'],
      ])
      expect(await ask('SDIFFSTORE', 'a', 'a', 'b')).toBe(2_099)
      expect(await ask('SUNIONSTORE', 'a', 'a', 'b')).toMatch(OOM)
    }))
})

describe('refusals: at a limit', () => {
  test('MULTI with a command beyond a limit of the node: changes nothing', () =>
    withCluster({ nodes: 1, seed: 1, node: { ...NODE, valueBytesMax: 2_048 } }, async (cluster) => {
      const ask = await askerOf(cluster)
      await ask('SADD', 'set', 'a')
      const refused: [string | Words, string][] = [
        [['SET', 'k', 'x'.repeat(3_000)], 'CASSIO_VALUE_TOO_LARGE'],
        ['SETRANGE k 3000 x', 'string exceeds'],
        ['SETBIT k 30000 1', 'CASSIO_VALUE_TOO_LARGE'],
        ['SRANDMEMBER set -100000000', 'a negative count'],
        [['EVAL', "return redis.pcall('KEYS', string.rep('x', 5000))", 0], 'may have 4096 bytes'],
        ...deepOnly<[Words, string]>([
          ['EVAL', "for i = 0, 1000 do redis.pcall('SCAN', i) end", 0],
          'may scan keys',
        ]),
        [['EVAL', 'local a = {} a[1] = a return a', 0], 'lua stack limit'],
        [['EVAL', "return string.rep('x', 2 ^ 27)", 0], 'not enough memory'],
      ]
      for (const [command, why] of refused) {
        const reply = await exec(ask, 'SET before 1', command, 'SET after 1')
        expect(reply).toMatch(new RegExp(`${ABORTED}.*${why}`))
        expect(await ask('EXISTS', 'before', 'after')).toBe(0)
      }
    }))

  test('MULTI or a script with more keys than a transaction may use: changes nothing', () =>
    withCluster({ nodes: 1, seed: 1, node: NODE }, async (cluster) => {
      const [ask, client] = [await askerOf(cluster), await RespClient.dial(cluster)]
      const sets = Array.from({ length: 10_050 }, (_, i) => `SET key:${i} 1`)
      const lines = ['MULTI', ...sets, 'EXEC']
      client.write(lines.map((line) => `${line}\r\n`).join(''))
      const replies = await cluster.run(Promise.all(lines.map(() => client.next())))
      expect(String(replies.at(-1))).toMatch(/EXECABORT .*can use 10000 keys/)
      const script = "for i = 1, 10050 do redis.pcall('SET', 'key:' .. i, 1) end"
      expect(await ask('EVAL', script, 0)).toMatch(/can use 10000 keys/)
      expect(await ask('DBSIZE')).toBe(0)
    }))

  test('more changes than fit a header: refused whole, but not if two scripts make them', () =>
    withCluster({ nodes: 1, seed: 1, node: NODE }, async (cluster) => {
      const ask = await askerOf(cluster)
      await ask('RPUSH', 'log', 'old')
      const script = `local item = string.rep(string.rep('y', 1000), 1000)
        for i = 1, tonumber(ARGV[1]) do redis.pcall('RPUSH', KEYS[1], item) end
        return redis.call('LLEN', KEYS[1])`
      const pushes = (count: number) => ['EVAL', script, 1, 'log', count]
      expect(await exec(ask, 'DEL log', pushes(16))).toMatch(/^EXECABORT .*bytes of a collection/)
      expect(await ask('LRANGE', 'log', 0, -1)).toEqual(['old'])
      const client = await RespClient.dial(cluster)
      client.write(Buffer.concat([encodeRequest(pushes(8)), encodeRequest(pushes(8))]))
      expect(await cluster.run(Promise.all([client.next(), client.next()]))).toEqual([9, 17])
    }))
})
