import type { CassioClient, Transaction } from '@cassiopeia/client'
import { insideOf } from '../../../../test/inside'
import { recordKeyOf } from '../../src/replication/transactions/transaction-record'
import { connectClient, failure, withCluster } from './support'

const ACCOUNTS = Array.from({ length: 6 }, (_, i) => `account-${i}`)
const TOTAL = 600

function connectThree(cluster: Parameters<typeof connectClient>[0]): Promise<CassioClient[]> {
  return Promise.all(['a', 'b', 'c'].map((name) => connectClient(cluster, { name })))
}

function sumIn(client: CassioClient): Promise<number> {
  return client.transaction(async (t) => {
    const values = await Promise.all(ACCOUNTS.map((key) => t.get<number>(key)))
    return values.reduce<number>((sum, value) => sum + (value ?? 0), 0)
  })
}

async function transfer(t: Transaction, from: string, to: string, amount: number) {
  const [source = 0, target = 0] = [await t.get<number>(from), await t.get<number>(to)]
  if (source < amount) return false
  t.set(from, source - amount)
  t.set(to, target + amount)
  return true
}

describe('transactions', () => {
  it('several keys: changed together, or not at all', async () => {
    await withCluster({ nodes: 3, seed: 1 }, async (cluster) => {
      const client = await connectClient(cluster)
      await cluster.run(client.set('a', 1))
      const seen = await cluster.run(
        client.transaction(async (t) => {
          const a = await t.get<number>('a')
          t.set('a', 2)
          t.set('b', 'B', { ttlMs: 60_000 })
          t.del('c')
          return [a, await t.get('a'), await t.get('b'), await t.get('none')]
        }),
      )
      expect(seen).toEqual([1, 2, 'B', undefined])
      expect(await cluster.run(client.getMany(['a', 'b', 'c']))).toEqual([2, 'B', undefined])
      expect(await cluster.run(client.ttl('b'))).toBeGreaterThan(50_000)
      const refused = client.transaction((t) => {
        t.set('a', 3)
        throw new Error('changed my mind')
      })
      expect(await cluster.run(failure(refused))).toMatchObject({ message: 'changed my mind' })
      expect(await cluster.run(client.get('a'))).toBe(2)
      const keys: string[] = []
      const list = async () => {
        for await (const key of client.keys()) keys.push(key)
      }
      await cluster.run(list())
      expect(keys.toSorted()).toEqual(['a', 'b'])
      await cluster.run(client.disconnect())
    })
  })

  it('transfers through all nodes, while they are killed: no sum is ever wrong', async () => {
    await withCluster({ nodes: 3, seed: 2 }, async (cluster) => {
      const clients = await connectThree(cluster)
      const { simulation } = cluster
      await cluster.run(clients[0]!.setMany(ACCOUNTS.map((key) => [key, 100])))
      let done = 0
      const work = clients.map(async (client, c) => {
        for (let i = 0; i < 25; i += 1) {
          const [from, to] = [(i + c) % 6, (i * 5 + c + 1) % 6]
          if (from === to) continue
          const end = client.transaction((t) => transfer(t, ACCOUNTS[from]!, ACCOUNTS[to]!, 7))
          await end.then(
            () => {
              done += 1
            },
            () => {},
          )
        }
      })
      const sums: number[] = []
      const look = (async () => {
        for (let i = 0; i < 30; i += 1) {
          await simulation.sleep(100)
          await sumIn(clients[i % 3]!).then(
            (sum) => sums.push(sum),
            () => {},
          )
        }
      })()
      const crashes = (async () => {
        for (const node of [0, 1, 2]) {
          await simulation.sleep(300)
          cluster.kill(node)
          await simulation.sleep(800)
          await cluster.restart(node)
        }
      })()
      await cluster.run(Promise.all([...work, look, crashes]))
      await cluster.advance(5_000)
      expect(await cluster.run(sumIn(clients[0]!))).toBe(TOTAL)
      expect(new Set(sums)).toEqual(new Set([TOTAL]))
      expect(sums.length).toBeGreaterThan(15)
      expect(done).toBeGreaterThan(30)
      const plain = await cluster.run(clients[1]!.getMany<number>(ACCOUNTS))
      expect(plain.reduce<number>((sum, value) => sum + value!, 0)).toBe(TOTAL)
    })
  })

  it('a lock of an abandoned transaction: plain reads and writes wait until it is resolved', async () => {
    await withCluster({ nodes: 3, seed: 3 }, async (cluster) => {
      const client = await connectClient(cluster)
      await cluster.run(client.set('a', 'before'))
      const { serial } = insideOf(cluster.node(0))
      const keys = ['a', 'absent', 'written'].map((key) => Buffer.from(key))
      const lock = async () => {
        const untilMs = cluster.node(0).nowMs() + 10_000
        const transaction = `${(await serial.read(keys[0]!, untilMs)).changed.slice(0, 16)}${'ab'.repeat(8)}`
        const held = { transaction, recordKey: recordKeyOf('00'.repeat(16), 0) }
        for (const key of keys) {
          const terms = { mayRepeat: true, seesLocks: true }
          await serial.run(key, () => ({ lock: held, result: null }), untilMs, terms)
        }
      }
      await cluster.run(lock())
      const ended: string[] = []
      const end = (name: string) => (value: unknown) => ended.push(`${name} ${value}`)
      const calls = Promise.all([
        client.get('a').then(end('get')),
        client.get('absent').then(end('absent')),
        client.set('written', 'W').then(() => end('set')('W')),
      ])
      await cluster.advance(500)
      expect(ended).toEqual([])
      expect(await cluster.run(client.get('a', { consistency: 'ONE' }))).toBe('before')
      expect(await cluster.run(client.get('absent', { consistency: 'ONE' }))).toBeUndefined()
      await cluster.run(calls)
      expect(ended.toSorted()).toEqual(['absent undefined', 'get before', 'set W'])
      const found = await cluster.run(client.getMany(['a', 'absent', 'written']))
      expect(found).toEqual(['before', undefined, 'W'])
      await cluster.run(client.disconnect())
    })
  })
})
