import type { SimulatedCluster } from '@cassiopeia/server'
import { withCluster } from '../../../kv/test/node/support'
import { errorText, RespClient } from '../resp-client'

const VALUE = 'x'.repeat(50_000)
const SETUP = { nodes: 1, seed: 1, node: { outputPauseBytes: 100_000 } }

/** Sends pairs of a large request and a request with a large answer, and reads nothing. */
async function sendUnread(cluster: SimulatedCluster, pairs: number, budgetBytes: number) {
  const budget = Object.assign(cluster.node(0).context.budgets.redis, { bytesMax: budgetBytes })
  const client = await RespClient.dial(cluster)
  client.pause()
  const asked = Array.from({ length: pairs }, (_, i) => [
    client.ask('SET', 'k', `${i}${VALUE}`),
    client.ask('GET', 'k'),
  ])
  const expected = asked.flatMap((_, i) => ['OK', `${i}${VALUE}`])
  return { client, budget, expected, answers: Promise.all(asked.flat()) }
}

describe('a client sends a whole pipeline before it reads', () => {
  test('within the budget: it gets all answers, even if it closes its sending side', () =>
    withCluster(SETUP, async (cluster) => {
      const { client, budget, expected, answers } = await sendUnread(cluster, 100, 20_000_000)
      await cluster.simulation.runUntil(() => client.unsentBytes === 0, 1_000)
      client.resume()
      client.end()
      expect(await cluster.run(answers)).toEqual(expected)
      await cluster.simulation.runUntil(() => client.closed, 1_000)
      expect(budget.bytes).toBe(0)
    }))

  test('beyond the budget: it can finish sending, and an error follows the first answers', () =>
    withCluster(SETUP, async (cluster) => {
      const { client, budget, expected, answers } = await sendUnread(cluster, 100, 1_000_000)
      await cluster.simulation.runUntil(() => client.unsentBytes === 0, 5_000)
      client.resume()
      const found = await cluster.run(answers)
      const at = found.findIndex((answer) => answer instanceof Error)
      expect(found.slice(0, at)).toEqual(expected.slice(0, at))
      expect(errorText(found[at]!)).toMatch(/^ERR .*split the pipeline/)
      expect(budget.bytes).toBe(0)
    }))

  test('beyond the budget, but it begins to read after a second: it gets all answers', () =>
    withCluster(SETUP, async (cluster) => {
      const { client, budget, expected, answers } = await sendUnread(cluster, 100, 1_000_000)
      await cluster.advance(1_000)
      client.resume()
      expect(await cluster.run(answers)).toEqual(expected)
      expect(budget.bytes).toBe(0)
    }))
})

test.each(['end', 'destroy'] as const)(
  'a blocked client with a long pipeline leaves (%s): it takes no element, and its writes run',
  (leave) =>
    withCluster(SETUP, async (cluster) => {
      const [client, other] = [await RespClient.dial(cluster), await RespClient.dial(cluster)]
      void client.ask('BLPOP', 'jobs', 0)
      await cluster.advance(100)
      for (const key of ['a', 'b', 'c', 'd']) {
        void client.ask('SET', key, VALUE)
        await cluster.advance(10)
      }
      client[leave]()
      await cluster.advance(500)
      await cluster.run(other.ask('RPUSH', 'jobs', 'job'))
      await cluster.advance(500)
      expect(await cluster.run(other.ask('LRANGE', 'jobs', 0, -1))).toEqual(['job'])
      if (leave === 'end') expect(await cluster.run(other.ask('EXISTS', ...'abcd'))).toBe(4)
      expect(client.closed).toBe(true)
    }),
)

describe('a pipeline with many large answers', () => {
  const keys = Array.from({ length: 40 }, (_, i) => `k${i}`)
  const values = keys.map(() => VALUE)
  const withKeys = (
    node: object,
    run: (cluster: SimulatedCluster, client: RespClient) => unknown,
  ) =>
    withCluster({ nodes: 1, seed: 1, node }, async (cluster) => {
      const client = await RespClient.dial(cluster)
      await cluster.run(client.ask('MSET', ...keys.flatMap((key) => [key, VALUE])))
      await run(cluster, client)
    })

  test('MGETs wait for a late reader instead of failing', () =>
    withKeys({ answerBytesMax: 6_000_000 }, async (cluster, client) => {
      client.pause()
      const answers = Promise.all([1, 2, 3].map(() => client.ask('MGET', ...keys)))
      await cluster.advance(500)
      client.resume()
      expect(await cluster.run(answers)).toEqual([values, values, values])
    }))

  test("SCAN waits for the memory that another client's unread answers hold", () =>
    withKeys({ answerBytesMax: 1_200_000 }, async (cluster, client) => {
      const names = keys.map((key) => `name${key}`.padEnd(3_000, '.'))
      await cluster.run(client.ask('MSET', ...names.flatMap((name) => [name, 1])))
      const stalled = await RespClient.dial(cluster)
      stalled.pause()
      for (const key of keys) void stalled.ask('GETDEL', key)
      await cluster.advance(300)
      const answer = await cluster.run(client.ask('SCAN', 0, 'MATCH', 'name*', 'COUNT', 1_000))
      expect(answer).toEqual(['0', expect.arrayContaining(names)])
    }))

  test('GETDELs pass the limit for unread output together: a reader gets every value', () =>
    withKeys({ outputBytesMax: 1_200_000 }, async (cluster, client) => {
      const answers = Promise.all(keys.map((key) => client.ask('GETDEL', key)))
      expect(await cluster.run(answers)).toEqual(values)
    }))

  test('a client that stays above that limit without reading is disconnected', () =>
    withKeys({ outputBytesMax: 1_200_000 }, async (cluster, client) => {
      client.pause()
      const answers = Promise.all(keys.map((key) => client.ask('GETEX', key, 'EX', 100)))
      await cluster.advance(4_000)
      client.resume()
      expect(errorText((await cluster.run(answers)).at(-1)!)).toBe('closed')
    }))
})
