import { insideOf } from '../../../../test/inside'
import { deepOnly } from '../../../../test/tiers'
import { RespClient } from '../../../redis/test/resp-client'
import { connectClient, withCluster } from './support'

const MIB = 2 ** 20
const SMALLEST = { totalMemoryBytes: 368 * MIB }

test.each<readonly [number, number]>([[368, 1], ...deepOnly([512, 16])])(
  'small node: %i MiB, and values of %i MiB: the largest one works',
  async (total, value) => {
    const node = { totalMemoryBytes: total * MIB, valueBytesMax: value * MIB }
    await withCluster({ nodes: 2, seed: 1, node }, async (cluster) => {
      // A transaction counts its keys, too.
      const largest = Buffer.alloc(value * MIB - 1_024, 'a')
      const client = await connectClient(cluster, { timeoutMs: 20_000 })
      const redis = await RespClient.dial(cluster)
      await cluster.run(client.set('plain', largest))
      await cluster.run(client.transaction((keys) => void keys.set('atomic', largest)))
      const multi = [['MULTI'], ['SET', 'queued', largest], ['EXEC']]
      const answers = await cluster.run(Promise.all(multi.map((words) => redis.ask(...words))))
      expect(answers).toEqual(['OK', 'QUEUED', ['OK']])
      for (const key of ['plain', 'atomic', 'queued']) {
        expect(await cluster.run(redis.ask('GET', key))).toHaveLength(largest.length)
      }
      await cluster.run(client.disconnect())
    })
  },
)

test('small node: a transaction or script beyond its share: refused, and the node serves', async () => {
  await withCluster({ nodes: 1, seed: 2, node: SMALLEST }, async (cluster) => {
    const redis = await RespClient.dial(cluster)
    const sets = Array.from({ length: 5 }, (_, i) => ['SET', `key ${i}`, Buffer.alloc(MIB)])
    const words = [['MULTI'], ...sets, ['EXEC'], ['EVAL', "return #string.rep('x', 2e7)", 0]]
    const answers = await cluster.run(Promise.all(words.map((each) => redis.ask(...each))))
    const texts = answers.map(String)
    expect(texts[4]).toContain("split the transaction, or raise the node's totalMemoryBytes")
    expect(texts.slice(-2)).toEqual([
      expect.stringContaining('EXECABORT'),
      expect.stringContaining('memory'),
    ])
    expect(await cluster.run(redis.ask('SET', 'a', 'b'))).toBe('OK')
    const metrics = cluster.node(0).reports.metrics()
    expect(metrics).toContain(`cassiopeia_memory_total_bytes{source="option"} ${368 * MIB}`)
    expect(metrics).toContain(`cassiopeia_memory_share_bytes{budget="store"} ${32 * MIB}`)
  })
})

test('small node: the metrics show what each budget holds, until it is given back', async () => {
  await withCluster({ nodes: 1, seed: 2, node: SMALLEST }, async (cluster) => {
    const redis = await RespClient.dial(cluster)
    const usedBy = (budget: string) => {
      const line = new RegExp(`^cassiopeia_memory_used_bytes{budget="${budget}"} (.*)`, 'm')
      return Number(line.exec(cluster.node(0).reports.metrics())![1])
    }
    expect(['redisState', 'scripts', 'sqlTables'].map(usedBy)).toEqual([0, 0, 0])
    await cluster.run(redis.ask('MULTI'))
    await cluster.run(redis.ask('SET', 'a', Buffer.alloc(MIB)))
    expect(usedBy('redisState')).toBeGreaterThan(MIB / 2)
    await cluster.run(redis.ask('EXEC'))
    await cluster.run(redis.ask('EVAL', 'return 1', 0))
    expect(usedBy('redisState')).toBe(0)
    expect(usedBy('store')).toBeGreaterThan(MIB)
    expect(usedBy('scripts')).toBeGreaterThan(0)
    expect(usedBy('scripts')).toBeLessThan(MIB)
    await cluster.run(redis.ask('EVAL', "return #string.rep('x', 2e6)", 0))
    expect(usedBy('scripts')).toBeGreaterThan(MIB)
  })
})

test('small node: one long answer: arrives, or is refused with its cause', async () => {
  await withCluster({ nodes: 1, seed: 3, node: SMALLEST }, async (cluster) => {
    const redis = await RespClient.dial(cluster)
    const script =
      "local s, all = string.rep('x', 1e6), {} for i = 1, 16 do all[i] = s end return all"
    await cluster.run(redis.ask('SET', 'a', Buffer.alloc(MIB)))
    // A simulated connection takes one chunk of any size. The next one waits, as at a real socket.
    redis.pause()
    void redis.ask('ECHO', 'first')
    await cluster.advance(100)
    const answer = redis.ask('EVAL', script, 0)
    await cluster.advance(500)
    redis.resume()
    expect(await cluster.run(answer)).toHaveLength(16)
    expect(String(await cluster.run(redis.ask('MGET', 'a', 'a', 'a', 'a')))).toContain(
      "ask for fewer keys, or raise the node's totalMemoryBytes",
    )
  })
})

test('small node: large transactions get no turn: they fail in time, and keep nothing', async () => {
  await withCluster({ nodes: 1, seed: 4, node: SMALLEST }, async (cluster) => {
    const redis = await RespClient.dial(cluster)
    const services = insideOf(cluster.node(0))
    const { largeTransactions } = services.redis
    const multi = [['MULTI'], ['SET', 'a', Buffer.alloc(MIB)], ['EXEC']]
    const run = () => cluster.run(Promise.all(multi.map((words) => redis.ask(...words))))
    await largeTransactions.enter(2 * MIB)
    for (let i = 0; i < 4; i += 1) expect(String((await run())[2])).toContain('TRYAGAIN')
    largeTransactions.give(2 * MIB)
    expect(await run()).toEqual(['OK', 'QUEUED', ['OK']])
  })
})
