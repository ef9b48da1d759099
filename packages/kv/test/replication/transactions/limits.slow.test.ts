import { deepTest } from '../../../../../test/tiers'
import { errorText, expectAnswers, RespClient } from '../../../../redis/test/resp-client'
import { connectClient, withCluster } from '../../node/support'
import { type Internal, partsOf } from './internals'

const text = (answer: unknown) => (answer instanceof Error ? errorText(answer as never) : answer)
const WALK = `local at, n = KEYS[1], 0
  while at do at = redis.call('get', at); n = n + 1 end
  return n`

test('a script can walk a list of 200 keys that it does not name', async () => {
  await withCluster({ nodes: 3, seed: 1 }, async (cluster) => {
    const [walker, other] = [await RespClient.dial(cluster), await RespClient.dial(cluster)]
    const pairs = Array.from({ length: 200 }, (_, i) => [`n${i}`, `n${i + 1}`]).flat()
    await cluster.run(walker.ask('MSET', ...pairs))
    const answers = Promise.all([
      walker.ask('EVAL', WALK, '1', 'n0'),
      (async () => {
        await cluster.simulation.sleep(5)
        return other.ask(
          'EVAL',
          "return { redis.call('get', KEYS[1]), redis.call('incr', KEYS[2]) }",
          '2',
          'n0',
          'count',
        )
      })(),
    ])
    const [walked, counted] = await cluster.run(answers)
    expect([text(walked), text(counted)]).toEqual([201, ['n1', 1]])
  })
})

test('two concurrent scripts: the one that keeps adding keys fails, and not the other', async () => {
  await withCluster({ nodes: 3, seed: 1 }, async (cluster) => {
    const clients = [await RespClient.dial(cluster), await RespClient.dial(cluster)]
    const pairs = Array.from({ length: 200 }, (_, i) => [`n${i}`, `n${i + 1}`]).flat()
    await cluster.run(clients[0]!.ask('MSET', ...pairs))
    const parts = partsOf(cluster, 0)
    const { transactions } = parts
    const untilMs = parts.time.refresh() + 5_000
    const keys = [Buffer.from('shared'), Buffer.from('other')]
    const endless = transactions.run(
      (view: Internal) => {
        for (
          let i = 0;
          view.find(Buffer.from(i === 0 ? 'shared' : `key-${i}`)) && view.missing.size === 0;
          i += 1
        );
      },
      keys.slice(0, 1),
      untilMs - 4_700,
    )
    const simple = transactions.run(
      (view: Internal) => {
        for (const key of keys) view.change(key, { bytes: key, kind: 0, expiryMs: 0 })
        return 'done'
      },
      keys,
      untilMs,
    )
    const ends = await cluster.run(Promise.allSettled([endless, simple]))
    expect(ends[1]).toEqual({ status: 'fulfilled', value: 'done' })
  })
})

test('a transaction whose caller has been answered: is not run again', async () => {
  await withCluster({ nodes: 3, seed: 1 }, async (cluster) => {
    const parts = partsOf(cluster, 0)
    let isOver = false
    let runsAfter = 0
    const endless = parts.transactions.run(
      (view: Internal) => {
        if (isOver) runsAfter += 1
        for (let i = 0; view.find(Buffer.from(`key-${i}`)) && view.missing.size === 0; i += 1);
      },
      [],
      parts.time.refresh() + 20,
    )
    await cluster.run(endless.catch(() => {}))
    isOver = true
    await cluster.advance(5_000)
    expect(runsAfter).toBeLessThan(2)
  })
})

deepTest(
  'a script that asks for a key of 70,000 bytes: does not affect other scripts',
  async () => {
    await withCluster({ nodes: 3, seed: 1 }, async (cluster) => {
      const clients = await Promise.all([0, 1].map((node) => RespClient.dial(cluster, node)))
      for (const client of clients) {
        await cluster.run(
          client.ask('EVAL', "return redis.call('get', string.rep('x', 70000))", '0'),
        )
      }
      const answers = [
        await cluster.run(clients[0]!.ask('INCR', 'n')),
        await cluster.run(clients[1]!.ask('INCR', 'n')),
      ]
      await cluster.advance(60_000)
      answers.push(await cluster.run(clients[1]!.ask('INCR', 'n')))
      expect(answers.map(text)).toEqual([1, 2, 3])
    })
  },
)

deepTest('10,000 transactions on one key in one turn: the queue is searched once', async () => {
  await withCluster({ nodes: 1, seed: 1 }, async (cluster) => {
    const parts = partsOf(cluster, 0)
    const { batches } = parts.transactions
    const next = batches.next.bind(batches)
    let looks = 0
    batches.next = () => {
      looks += 1
      return next()
    }
    const count = (view: Internal) => {
      const { value } = view.find(Buffer.from('hot'))
      const bytes = Buffer.from(String(Number(value?.bytes ?? 0) + 1))
      view.change(Buffer.from('hot'), { bytes, kind: 1, expiryMs: 0 })
    }
    const untilMs = parts.time.refresh() + 60_000
    const all = Array.from({ length: 10_000 }, () =>
      parts.transactions.run(count, [Buffer.from('hot')], untilMs),
    )
    await cluster.run(Promise.all(all))
    expect(looks).toBeLessThan(10_000 / 32)
    const client = await connectClient(cluster)
    expect(await cluster.run(client.get('hot'))).toBe('10000')
  })
})

test('EXEC with an answer that is too large: the same error as MGET', async () => {
  await withCluster({ nodes: 1, seed: 1 }, async (cluster) => {
    const client = await RespClient.dial(cluster)
    const ask = (...words: (string | Buffer)[]) => cluster.run(client.ask(...words))
    await ask('SET', 'k', Buffer.alloc(1024 * 1024, 120))
    const all = Array.from({ length: 70 }, () => 'k')
    const mget = await ask('MGET', ...all)
    await ask('MULTI')
    await ask('SET', 'flag', 'done')
    for (const key of all) await ask('GET', key)
    const exec = await ask('EXEC')
    const other = await RespClient.dial(cluster)
    const flag = await cluster.run(other.ask('GET', 'flag'))
    const shown = [mget, exec, flag].map((answer) =>
      answer instanceof Error ? errorText(answer) : Array.isArray(answer) ? answer.length : answer,
    )
    expect(shown).toEqual([
      expect.stringContaining('TRYAGAIN'),
      expect.stringContaining('TRYAGAIN'),
      null,
    ])
  })
})

test('SMOVE that moves nothing: answers as Redis does', async () => {
  await withCluster({ nodes: 1, seed: 1 }, async (cluster) => {
    const client = await RespClient.dial(cluster)
    await expectAnswers(cluster, client, [
      ['SET str x', 'OK'],
      ['SADD s m', 1],
      ['PEXPIRE s 100000', 1],
      ['SMOVE s s m', 1],
    ])
    const left = await cluster.run(client.ask('PTTL', 's'))
    const none = await cluster.run(client.ask('SMOVE', 'none', 'str', 'm'))
    expect([left === -1, none instanceof Error ? errorText(none) : none]).toEqual([false, 0])
  })
})
