import type { Answer } from '../../../../redis/test/reply-parser'
import { errorText, RespClient } from '../../../../redis/test/resp-client'
import { Forwarder } from '../../../src/replication/paxos/forwarder'
import { connectClient, withCluster } from '../../node/support'

const COUNT_BOTH = `for i = 1, 2 do redis.call('INCR', KEYS[i]) end return redis.call('GET', KEYS[1])`

afterEach(() => jest.restoreAllMocks())

test('clients of three nodes change the same keys: one node runs all, and each change counts', async () => {
  const asked = jest.spyOn(Forwarder.prototype, 'runOnce')
  await withCluster({ nodes: 3, seed: 5 }, async (cluster) => {
    const clients = await Promise.all(
      Array.from({ length: 9 }, (_, i) => RespClient.dial(cluster, i % 3)),
    )
    const work = async (client: RespClient) => {
      const seen: number[] = []
      for (let i = 0; i < 10; i += 1) {
        await client.ask('MULTI')
        await client.ask('INCR', 'a')
        await client.ask('INCR', 'b')
        seen.push(((await client.ask('EXEC')) as number[])[0]!)
        seen.push(Number(await client.ask('EVAL', COUNT_BOTH, '2', 'a', 'b')))
      }
      return seen
    }
    const seen = await cluster.run(Promise.all(clients.map(work)))
    // Nobody got the same number: each change followed another.
    expect(seen.flat().sort((a, b) => a - b)).toEqual(Array.from({ length: 180 }, (_, i) => i + 1))
    expect(await cluster.run(clients[1]!.ask('MGET', 'a', 'b'))).toEqual(['180', '180'])
    expect(asked.mock.results.filter(({ value }) => value !== undefined)).not.toEqual([])

    // Errors and watched keys are told as by the client's own node.
    const last = clients[2]!
    const wrong = await cluster.run(last.ask('EVAL', `return redis.call('LPUSH', 'a', 'b')`, '0'))
    expect(errorText(wrong)).toMatch(/WRONGTYPE/)
    for (const words of ['MULTI', 'SET a x EX no', 'EVAL x -1', 'INCR a']) {
      await cluster.run(last.ask(...words.split(' ')))
    }
    const replies = (await cluster.run(last.ask('EXEC'))) as Answer[]
    expect(replies.map((reply) => errorText(reply))).toEqual([
      'ERR value is not an integer or out of range',
      "ERR Number of keys can't be negative",
      'no error: 181',
    ])
    await cluster.run(last.ask('WATCH', 'a'))
    await cluster.run(clients[0]!.ask('INCR', 'a'))
    await cluster.run(last.ask('MULTI'))
    await cluster.run(last.ask('INCR', 'a'))
    expect(await cluster.run(last.ask('EXEC'))).toBeNull()
  })
})

test('plain writes of one key through three nodes at once: none fails', async () => {
  await withCluster({ nodes: 3, seed: 1 }, async (cluster) => {
    const clients = await Promise.all(
      Array.from({ length: 12 }, (_, i) => RespClient.dial(cluster, i % 3)),
    )
    const work = async (client: RespClient, name: number) => {
      for (let i = 0; i < 50; i += 1) {
        expect(await client.ask('SET', 'k', `${name}:${i}`)).toBe('OK')
      }
    }
    await cluster.run(Promise.all(clients.map(work)))
    expect(await cluster.run(clients[0]!.ask('GET', 'k'))).toMatch(/:49$/)
  })
})

test('client.transaction: the timeout covers all attempts, and a thrown error rests on real values', async () => {
  await withCluster({ nodes: 3, seed: 1 }, async (cluster) => {
    const [slow, quick] = [
      await connectClient(cluster, { name: 'slow' }),
      await connectClient(cluster, { name: 'quick' }),
    ]
    const late = slow.transaction(
      async (t) => {
        t.set('a', ((await t.get<number>('a')) ?? 0) + 1)
        await cluster.simulation.sleep(2_000)
      },
      { timeoutMs: 1_000 },
    )
    const ended = late.catch((error) => error)
    expect(await cluster.run(ended)).toMatchObject({ code: 'CASSIO_TIMEOUT', applied: 'none' })
    expect(await cluster.run(quick.get('a'))).toBeUndefined()

    // The two reads belong to different moments: what they lead to is not told to the caller.
    const setBoth = (value: number) =>
      quick.transaction(async (t) => {
        t.set('x', value)
        t.set('y', value)
      })
    await cluster.run(setBoth(1))
    let calls = 0
    const check = slow.transaction(async (t) => {
      calls += 1
      const x = await t.get('x')
      if (calls === 1) await setBoth(2)
      if (x !== (await t.get('y'))) throw new Error('x and y differ')
      return x
    })
    expect(await cluster.run(check)).toBe(2)
    expect(calls).toBe(2)
  })
})
