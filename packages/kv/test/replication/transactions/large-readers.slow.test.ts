import type { SimulatedCluster } from '@cassiopeia/server'
import { byTier } from '../../../../../test/tiers'
import type { Answer } from '../../../../redis/test/reply-parser'
import { RespClient } from '../../../../redis/test/resp-client'
import { ask, linesOf } from '../../../../server/test/protocols/http/http-client'
import { RecordSlots } from '../../../src/replication/transactions/record-slots'
import { connectClient, withCluster } from '../../node/support'

const BALANCE = 100
const TRANSFER = "redis.call('DECRBY', KEYS[1], 10) return redis.call('INCRBY', KEYS[2], 10)"
const AUDIT = "return redis.call('MGET', unpack(ARGV))"

/** Each reads the keys in one transaction through the first node, and lets the time pass. */
const READERS: Record<string, (cluster: SimulatedCluster, keys: string[]) => Promise<unknown>> = {
  async EXEC(cluster, keys) {
    const client = await RespClient.dial(cluster)
    const asked = [client.ask('MULTI'), client.ask('MGET', ...keys), client.ask('EXEC')]
    const answer = (await cluster.run(Promise.all(asked)))[2]
    return answer instanceof Error ? answer : (answer as Answer[])[0]
  },
  async 'a script'(cluster, keys) {
    return cluster.run((await RespClient.dial(cluster)).ask('EVAL', AUDIT, 0, ...keys))
  },
  async 'the SDK'(cluster, keys) {
    const client = await connectClient(cluster)
    return cluster.run(client.transaction((t) => Promise.all(keys.map((key) => t.get(key)))))
  },
  async HTTP(cluster, keys) {
    const body = keys.map((key) => JSON.stringify({ do: 'get', key })).join('\n')
    const answer = await ask(cluster, 'POST', '/v1/batch?atomic&json=plain', { body })
    return linesOf(answer).map((line) => (line as { value: unknown }).value)
  },
}

/**
 * Opens the accounts. Then clients of the other nodes move money from early accounts to late ones,
 * and overwrite the key `visits`, without a pause.
 * @returns all these keys, and a function that stops the clients.
 */
async function startWriters(cluster: SimulatedCluster, count: number) {
  const accounts = Array.from({ length: count }, (_, i) => `account:${1000 + i}`)
  const [payer, visitor] = [await RespClient.dial(cluster, 1), await RespClient.dial(cluster, 2)]
  await cluster.run(payer.ask('MSET', ...accounts.flatMap((key) => [key, BALANCE]), 'visits', 0))
  let isOver = false
  const repeat = async (call: (i: number) => Promise<unknown>) => {
    for (let i = 0; !isOver && !payer.closed && !visitor.closed; i += 1) await call(i % 10)
  }
  const done = Promise.all([
    repeat((i) => payer.ask('EVAL', TRANSFER, 2, accounts[i]!, accounts.at(-1 - i)!)),
    repeat(() => visitor.ask('SET', 'visits', 0)),
  ])
  const stop = () => {
    isOver = true
    return cluster.run(done)
  }
  return { keys: [...accounts, 'visits'], stop }
}

function sumOf(values: unknown): unknown {
  return Array.isArray(values) ? values.reduce((sum, each) => sum + Number(each), 0) : values
}

afterEach(() => jest.restoreAllMocks())

test.each(byTier(['EXEC', 'a script', 'the SDK'], Object.keys(READERS)))(
  'transactions: %s reads 400 accounts beside busy writers: finishes with the right sum',
  async (door) => {
    await withCluster({ nodes: 3, seed: 1 }, async (cluster) => {
      const { keys, stop } = await startWriters(cluster, 400)
      expect(sumOf(await READERS[door]!(cluster, keys))).toBe(400 * BALANCE)
      await stop()
    })
  },
)

describe('transactions: a reader takes longer to lock its keys than others wait', () => {
  const tuning = {
    'transactions.hasty-attempts': 0,
    'transactions.lock-window': 1,
    'transactions.patience-ms': 50,
    'transactions.pass-on': false,
  } as const

  test('it renews its locks, and keeps them', async () => {
    const asked = jest.spyOn(RecordSlots.prototype, 'hasKeptLocks')
    await withCluster({ nodes: 3, seed: 1, tuning }, async (cluster) => {
      const { keys, stop } = await startWriters(cluster, 100)
      expect(sumOf(await READERS.EXEC!(cluster, keys))).toBe(100 * BALANCE)
      expect(asked).toHaveBeenCalledTimes(1)
      await stop()
    })
  })

  test('its locks are broken: it begins again, and sees no half of a transfer', async () => {
    const { renew, hasKeptLocks } = RecordSlots.prototype
    // The renewals of the first attempt are lost.
    const lost = jest.spyOn(RecordSlots.prototype, 'renew').mockResolvedValue()
    const asked = jest.spyOn(RecordSlots.prototype, 'hasKeptLocks')
    asked.mockImplementation(function (this: RecordSlots, ...given) {
      lost.mockImplementation(renew)
      return hasKeptLocks.apply(this, given)
    })
    await withCluster({ nodes: 3, seed: 1, tuning }, async (cluster) => {
      const { keys, stop } = await startWriters(cluster, 100)
      expect(sumOf(await READERS.EXEC!(cluster, keys))).toBe(100 * BALANCE)
      expect(asked.mock.calls.length).toBeGreaterThan(1)
      await stop()
    })
  })

  test('its keys expire together meanwhile: it sees none of them', async () => {
    await withCluster({ nodes: 3, seed: 1, tuning }, async (cluster) => {
      const keys = Array.from({ length: 100 }, (_, i) => `key:${1000 + i}`)
      const client = await RespClient.dial(cluster)
      const atMs = Math.ceil(cluster.clientPorts().clock.wallMs()) + 1_000
      await cluster.run(Promise.all(keys.map((key) => client.ask('SET', key, 1, 'PXAT', atMs))))
      await cluster.advance(atMs - 50 - cluster.clientPorts().clock.wallMs())
      expect(await READERS.EXEC!(cluster, keys)).toEqual(keys.map(() => null))
    })
  })

  test('its node is lost after a renewal: the keys are free again soon', async () => {
    const renewed = jest.spyOn(RecordSlots.prototype, 'renew')
    await withCluster({ nodes: 3, seed: 1, tuning }, async (cluster) => {
      const keys = Array.from({ length: 100 }, (_, i) => `key:${1000 + i}`)
      const [reader, writer] = [await RespClient.dial(cluster), await RespClient.dial(cluster, 1)]
      void reader.ask('EVAL', 'return 1', keys.length, ...keys)
      await cluster.simulation.runUntil(() => renewed.mock.calls.length === 3)
      cluster.kill(0)
      expect(await cluster.run(writer.ask('INCR', keys[0]!), 1_000)).toBe(1)
    })
  })
})
