import { connectClient, withCluster } from '../../kv/test/node/support'
import { errorText, RespClient } from './resp-client'

const one = { nodes: 1, seed: 'client state' }
const LONG = 'x'.repeat(10_000)

describe('redis: memory of clients', () => {
  test('redis: each way to end a transaction, subscription or wait: its memory is given back', async () => {
    await withCluster(one, async (cluster) => {
      const budget = cluster.node(0).context.budgets.redis
      const names = ['a', 'b', 'c'].map((name) => name + LONG)
      const queue = [['WATCH', ...names], ['MULTI'], ['DEL', ...names]]
      const ways: readonly (readonly [begin: string[][], end: string[] | undefined])[] = [
        [queue, ['EXEC']],
        [queue, ['DISCARD']],
        [queue, ['RESET']],
        [queue, undefined],
        [queue.slice(1), ['NO-SUCH-COMMAND']],
        [queue.slice(0, 1), ['UNWATCH']],
        [[['SUBSCRIBE', ...names]], ['UNSUBSCRIBE']],
        [[['SUBSCRIBE', ...names]], ['RESET']],
        [[['PSUBSCRIBE', LONG.slice(-1_000)]], ['PUNSUBSCRIBE']],
        [[['PSUBSCRIBE', LONG.slice(-1_000)]], undefined],
        [[['BLPOP', ...names, '0']], undefined],
      ]
      for (const [at, [begin, end]] of ways.entries()) {
        const client = await RespClient.dial(cluster)
        for (const words of begin) void client.ask(...words)
        await cluster.advance(100)
        const held = budget.bytes
        if (end === undefined) client.destroy()
        else void client.ask(...end)
        await cluster.advance(200)
        expect([at, held > 0, budget.bytes]).toEqual([at, true, 0])
      }
    })
  })

  test('redis: WATCH does not fit: the next EXEC does not run unguarded', async () => {
    await withCluster(one, async (cluster) => {
      const budget = cluster.node(0).context.budgets.redis
      const client = await RespClient.dial(cluster)
      const transact = () => {
        const all = [['WATCH', LONG, `a${LONG}`], ['MULTI'], ['SET', 'k', 'v'], ['EXEC']]
        return cluster.run(Promise.all(all.map((words) => client.ask(...words))))
      }
      budget.bytes += budget.bytesMax
      const [watch, , , exec] = await transact()
      expect(errorText(watch!)).toMatch(/CASSIO_OVERLOADED .* watch fewer keys/)
      expect(errorText(exec!)).toMatch(/^EXECABORT .* a WATCH that was refused/)
      budget.bytes -= budget.bytesMax
      expect((await transact()).at(-1)).toEqual(['OK'])
    })
  })

  test('redis: RESET of many subscriptions, and the same channel again: one message arrives', async () => {
    await withCluster(one, async (cluster) => {
      const [client, publisher] = [await RespClient.dial(cluster), await RespClient.dial(cluster)]
      const names = Array.from({ length: 5_000 }, (_, i) => `c${i}`)
      client.write(`SUBSCRIBE ${names.join(' ')}\r\nRESET\r\nSUBSCRIBE c4999\r\n`)
      await cluster.advance(200)
      expect(await cluster.run(publisher.ask('PUBLISH', 'c4999', 'm'))).toBe(1)
      expect(await cluster.run(publisher.ask('PUBSUB', 'CHANNELS'))).toEqual(['c4999'])
    })
  })

  test('redis and SDK: more large values arrive than their budget holds: all are written', async () => {
    await withCluster(one, async (cluster) => {
      const { input } = cluster.node(0).context.budgets
      Object.assign(input, { bytesMax: 300_000 })
      const value = Buffer.alloc(400_000)
      const writers: ((key: string) => Promise<unknown>)[] = []
      for (let i = 0; i < 3; i += 1) {
        const [redis, sdk] = [
          await RespClient.dial(cluster),
          await connectClient(cluster, { name: `sdk-${i}` }),
        ]
        writers.push(
          (key) => redis.ask('SET', key, value),
          (key) => sdk.set(key, value).then(() => 'OK'),
        )
      }
      const written = writers.flatMap((write, i) => [write(`a${i}`), write(`b${i}`)])
      expect(new Set(await cluster.run(Promise.all(written)))).toEqual(new Set(['OK']))
      await cluster.advance(10)
      expect(input.bytes).toBe(0)
    })
  })
})
