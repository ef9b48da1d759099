import { KeyedRandom } from '@cassiopeia/env'
import type { SimulatedCluster } from '@cassiopeia/server'
import { chooseSeed } from '../../../test/seed'
import { byTier, deepTest } from '../../../test/tiers'
import { withCluster } from '../../kv/test/node/support'
import type { Answer } from './reply-parser'
import { errorText, RespClient } from './resp-client'

const seed = chooseSeed()

type Words = readonly (string | number)[]
type Ask = (...words: Words) => Promise<Answer>

const ALL_LARGE = { smallCollectionBytesMax: 0 }
const ALL_SMALL = { smallCollectionBytesMax: 4 * 1024 * 1024 }
const UNORDERED = /^(HGETALL|HKEYS|HVALS|SMEMBERS|SINTER|SUNION|SDIFF|HSCAN|SSCAN)$/

const names = (from: number, to: number) =>
  Array.from({ length: to - from }, (_, i) => `m${from + i}`)

async function dial(cluster: SimulatedCluster, node = 0): Promise<Ask> {
  const client = await RespClient.dial(cluster, node)
  return (...words) => cluster.run(client.ask(...words))
}

function randomCommand(random: KeyedRandom): Words {
  const of = <Item>(items: readonly Item[]) => items[random.below(items.length)]!
  const key = (type: string) =>
    random.chance(0.05) ? of(['h0', 's0', 'list', 'text', 'none']) : type + random.below(3)
  const member = () =>
    random.chance(0.05) ? `${'long'.repeat(300)}${random.below(2)}` : `${random.below(30)}`
  const some = (make: () => string) => Array.from({ length: 1 + random.below(6) }, make)
  const value = () => of(['', '7', '1.5', 'text', '9223372036854775807'])
  const sets = some(() => key('s')).slice(0, 3)
  return of<Words>([
    ['HSET', key('h'), ...some(member).flatMap((field) => [field, value()])],
    ['HSET', key('h'), member(), value()],
    ['HSETNX', key('h'), member(), value()],
    [of(['HDEL', 'HMGET']), key('h'), ...some(member)],
    [of(['HGET', 'HEXISTS', 'HSTRLEN']), key('h'), member()],
    [of(['HINCRBY', 'HINCRBYFLOAT']), key('h'), member(), of([1, -3, 'x'])],
    [of(['HGETALL', 'HKEYS', 'HVALS', 'HLEN']), key('h')],
    ['HSCAN', key('h'), 0, 'MATCH', '*1*'],
    ['SADD', key('s'), ...some(member)],
    ['SADD', key('s'), ...some(member)],
    [of(['SREM', 'SMISMEMBER']), key('s'), ...some(member)],
    ['SISMEMBER', key('s'), member()],
    [of(['SMEMBERS', 'SCARD']), key('s')],
    ['SSCAN', key('s'), 0, 'COUNT', of([1, 0])],
    ['SMOVE', key('s'), key('s'), member()],
    [of(['SINTER', 'SUNION', 'SDIFF']), ...sets],
    [of(['SINTERSTORE', 'SUNIONSTORE', 'SUNIONSTORE', 'SDIFFSTORE']), of(['s0', 's1']), ...sets],
    ['SINTERCARD', sets.length, ...sets, 'LIMIT', random.below(4)],
    ['SORT', key('s'), ...of<Words>([[], ['ALPHA', 'DESC'], ['BY', 'nosort', 'LIMIT', 1, 3]])],
    ['SORT', key('s'), 'BY', 'h*->1', 'ALPHA', 'GET', 'h*->2', 'GET', '#'],
    [of(['TYPE', 'EXISTS', 'GET', 'MGET', 'GETDEL', 'STRLEN', 'PERSIST']), key(of(['h', 's']))],
    ['EXPIRE', key(of(['h', 's'])), 100_000, 'NX'],
  ])
}

/** Returns a reply in a form that does not depend on the order of members. */
function comparable([name]: Words, answer: Answer): unknown {
  if (answer instanceof Error) return answer.message
  if (!UNORDERED.test(String(name)) || !Array.isArray(answer)) return answer
  const items = (String(name).endsWith('SCAN') ? answer[1] : answer) as Answer[]
  if (name !== 'HGETALL' && name !== 'HSCAN') return items.toSorted()
  return items.flatMap((field, i) => (i % 2 === 0 ? [`${field}=${items[i + 1]}`] : [])).sort()
}

/** Runs a command alone, in a transaction or in a script. */
async function askSomehow(ask: Ask, words: Words, way: number): Promise<Answer> {
  if (way === 0) return ask('EVAL', 'return redis.pcall(unpack(ARGV))', 0, ...words)
  if (way > 1) return ask(...words)
  await ask('MULTI')
  await ask(...words)
  return ((await ask('EXEC')) as Answer[])[0]!
}

describe('large hashes and sets through Redis', () => {
  test(`large hashes and sets: random commands: the replies of the small form: CASSIO_TEST_SEED=${seed}`, async () => {
    const steps = byTier(100, 200)
    const replies: unknown[][] = []
    for (const [nodes, node] of [
      [1, ALL_SMALL],
      [1, ALL_LARGE],
      [4, ALL_LARGE],
    ] as const) {
      await withCluster({ nodes, node, seed }, async (cluster) => {
        const random = new KeyedRandom(seed, 'commands')
        const ask = await dial(cluster)
        await ask('RPUSH', 'list', 2, 1)
        await ask('SET', 'text', 'a')
        const own: unknown[] = []
        for (let i = 0; i < steps; i += 1) {
          if (i === steps / 2) await ask('HELLO', 3)
          const words = randomCommand(random)
          own.push([
            words.join(' '),
            comparable(words, await askSomehow(ask, words, random.below(5))),
          ])
        }
        for (const key of ['h0', 'h1', 's0', 's1', 'list'])
          own.push(await ask('OBJECT', 'ENCODING', key))
        replies.push(own)
      })
    }
    expect(replies[1]).toEqual(replies[0])
    expect(replies[2]).toEqual(replies[0])
  })

  test('large sets: SPOP in scripts on nodes without a replica: each member comes out once', async () => {
    await withCluster({ nodes: 4, node: ALL_LARGE, seed }, async (cluster) => {
      const asks = []
      for (let node = 0; node < 4; node += 1) asks.push(await dial(cluster, node))
      await asks[0]!('SADD', 'set', ...names(0, 200))
      const script = "return {redis.call('SPOP', KEYS[1]), redis.call('SPOP', KEYS[1])}"
      const popped: Answer[] = []
      for (const ask of asks) {
        popped.push(...((await ask('EVAL', script, 1, 'set')) as Answer[]))
        popped.push(...((await ask('SPOP', 'set', 3)) as Answer[]))
        expect(await ask('SRANDMEMBER', 'set', -5)).toHaveLength(5)
      }
      const left = (await asks[1]!('SMEMBERS', 'set')) as Answer[]
      expect([...popped, ...left].sort()).toEqual(names(0, 200).sort())
    })
  })

  test('large sets: a cursor from the small form: the scan goes on, and misses no member', async () => {
    await withCluster({ nodes: 1, seed }, async (cluster) => {
      const ask = await dial(cluster)
      await ask('SADD', 'set', ...names(0, 600))
      const small = (await ask('MEMORY', 'USAGE', 'set')) as number
      const found: string[] = []
      let cursor = '0'
      do {
        const page = (await ask('SSCAN', 'set', cursor, 'COUNT', 200)) as [string, string[]]
        if (cursor === '0') await ask('SADD', 'set', ...names(10_000, 12_000))
        found.push(...page[1].filter((member) => member.length <= 4))
        cursor = page[0]
      } while (cursor !== '0')
      expect(found.sort()).toEqual(names(0, 600).sort())
      const large = (await ask('MEMORY', 'USAGE', 'set')) as number
      expect(large).toBeGreaterThan(small + 2_600 * 50)
      expect(await ask('EVAL', "return redis.call('MEMORY', 'USAGE', 'set')", 0)).toBe(large)
      expect(await ask('SCAN', 0, 'TYPE', 'set', 'COUNT', 10_000)).toEqual(['0', ['set']])
      expect(errorText(await ask('SET', 'set', 'a', 'GET'))).toMatch('WRONGTYPE')
      expect(await ask('CASSIO.EXPLAIN', 'set')).not.toBeInstanceOf(Error)
      expect([await ask('UNLINK', 'set'), await ask('SCARD', 'set')]).toEqual([1, 0])
    })
  })

  deepTest(
    'large sets: more members than one scan or slice has: all are returned and sorted',
    async () => {
      await withCluster({ nodes: 1, seed }, async (cluster) => {
        const ask = await dial(cluster)
        await ask('SADD', 'a', ...names(0, 9_000))
        await ask('SADD', 'b', ...names(6_000, 12_000))
        expect(((await ask('SMEMBERS', 'a')) as string[]).sort()).toEqual(names(0, 9_000).sort())
        expect(await ask('EVAL', "return #redis.call('SMEMBERS', 'b')", 0)).toBe(6_000)
        expect(await ask('SORT', 'a', 'ALPHA', 'DESC', 'LIMIT', 0, 2)).toEqual(['m999', 'm998'])
        expect(await ask('SUNIONSTORE', 'union', 'a', 'b')).toBe(12_000)
        expect(await ask('SDIFFSTORE', 'union', 'union', 'a')).toBe(3_000)
        expect(await ask('SINTERCARD', 2, 'union', 'b')).toBe(3_000)
        expect(await ask('SINTERSTORE', 'union', 'union', 'a')).toBe(0)
        expect(await ask('EXISTS', 'union')).toBe(0)
      })
    },
  )

  test('large sets: a source changes while a union is stored: the result is that of one moment', async () => {
    await withCluster({ nodes: 3, seed }, async (cluster) => {
      const [storing, changing] = [
        await RespClient.dial(cluster),
        await RespClient.dial(cluster, 1),
      ]
      const ask = await dial(cluster)
      await ask('SADD', 'a', ...names(0, 1_500))
      await ask('SADD', 'b', ...names(1_500, 3_000))
      await ask('SET', 'union', 'old', 'EX', 100)
      // Members move to the set that is read first, so a union of two moments would lack some.
      const move = async () => {
        for (const member of names(1_500, 1_520)) await changing.ask('SMOVE', 'b', 'a', member)
      }
      const [stored] = await cluster.run(
        Promise.all([storing.ask('SUNIONSTORE', 'union', 'a', 'b'), move()]),
      )
      expect([stored, await ask('SCARD', 'union'), await ask('TTL', 'union')]).toEqual([
        3_000, 3_000, -1,
      ])
      expect(await ask('DBSIZE')).toBe(3)
    })
  })
})
