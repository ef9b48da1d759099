import { partitionOf } from '@cassiopeia/placement'
import { keyHash } from '@cassiopeia/protocol'
import type { SimulatedCluster } from '@cassiopeia/server'
import { withCluster } from '../../kv/test/node/support'
import type { Answer } from './reply-parser'
import { errorText, RespClient } from './resp-client'

const PARTITION_BITS = 10

/** A whole scan; each step may be asked of another node. */
async function scanAll(
  cluster: SimulatedCluster,
  clients: readonly RespClient[],
  options: readonly (string | number)[] = [],
  between: () => Promise<void> = async () => {},
): Promise<string[]> {
  const seen: string[] = []
  let cursor = '0'
  let turn = 0
  do {
    const client = clients[turn % clients.length]!
    const answer = await cluster.run(client.ask('SCAN', cursor, ...options))
    if (answer instanceof Error) throw answer
    const [next, keys] = answer as [string, string[]]
    seen.push(...keys)
    cursor = next
    turn += 1
    await between()
  } while (cursor !== '0')
  return seen
}

/** Keys that all lie in one partition. */
function crowd(count: number): string[] {
  const keys: string[] = []
  for (let i = 0; keys.length < count; i += 1) {
    const key = Buffer.from(`crowd ${i}`)
    if (partitionOf(keyHash(key, 0, key.length), PARTITION_BITS) === 700) keys.push(key.toString())
  }
  return keys
}

/** Found once: that takes a hash for each of some 250,000 keys. */
const CROWD = crowd(250)

const options = { nodes: 3, node: { partitionBits: PARTITION_BITS } }

describe('resp scan', () => {
  test('resp: SCAN: every key once, whatever the count, and on any node', async () => {
    await withCluster({ ...options, seed: 1 }, async (cluster) => {
      const clients = [0, 1, 2].map((node) => RespClient.dial(cluster, node))
      const all = await Promise.all(clients)
      const names = [...CROWD, ...Array.from({ length: 150 }, (_, i) => `user:${i}`)]
      await cluster.run(all[0]!.ask('MSET', ...names.flatMap((name) => [name, 'v'])))
      for (const count of [20, 250, 1e18]) {
        const seen = await scanAll(cluster, all, ['COUNT', count])
        expect([count, seen.sort()]).toEqual([count, [...names].sort()])
      }
      expect(await scanAll(cluster, all, ['MATCH', 'user:1?'])).toHaveLength(10)
      expect(await scanAll(cluster, all, ['MATCH', '*7', 'COUNT', 50])).toHaveLength(
        names.filter((name) => name.endsWith('7')).length,
      )
      expect(await scanAll(cluster, all, ['TYPE', 'string'])).toHaveLength(names.length)
      expect(await scanAll(cluster, all, ['TYPE', 'list'])).toEqual([])
      const [client] = all
      expect(await cluster.run(client!.ask('DBSIZE'))).toBe(names.length)
      const keys = (await cluster.run(client!.ask('KEYS', 'crowd*'))) as string[]
      expect(keys.sort()).toEqual([...CROWD].sort())
      const random = new Set<Answer>()
      for (let i = 0; i < 20; i += 1) random.add(await cluster.run(client!.ask('RANDOMKEY')))
      expect(random.size).toBeGreaterThan(5)
      for (const key of random) expect(names).toContain(key)
    })
  })

  test('resp: SCAN: concurrent sets and deletes: a key that exists throughout is returned once', async () => {
    await withCluster({ ...options, seed: 2 }, async (cluster) => {
      const client = await RespClient.dial(cluster)
      const random = cluster.simulation.random('others')
      const stable = [
        ...CROWD.slice(0, 120),
        ...Array.from({ length: 100 }, (_, i) => `stable:${i}`),
      ]
      await cluster.run(client.ask('MSET', ...stable.flatMap((name) => [name, 'v'])))
      const seen = await scanAll(cluster, [client], ['COUNT', 20], async () => {
        const others = Array.from({ length: 20 }, () => `other:${random.below(200)}`)
        await cluster.run(client.ask('MSET', ...others.flatMap((name) => [name, 'v'])))
        await cluster.run(client.ask('DEL', `other:${random.below(200)}`))
        // Written again: still the same key.
        await cluster.run(client.ask('SET', stable[random.below(stable.length)]!, 'again'))
      })
      expect(seen.filter((key) => !key.startsWith('other:')).sort()).toEqual([...stable].sort())
      expect(seen.length).toBeGreaterThan(stable.length)
    })
  })

  test('resp: DBSIZE and KEYS: the names of all keys need not fit into the memory for answers', async () => {
    await withCluster({ nodes: 1, seed: 4, node: { answerBytesMax: 4 << 20 } }, async (cluster) => {
      const client = await RespClient.dial(cluster)
      const names = Array.from({ length: 30_000 }, (_, i) => String(i).padStart(100, '-'))
      await cluster.run(client.ask('MSET', ...names.flatMap((name) => [name, 'v'])))
      expect(await cluster.run(client.ask('DBSIZE'))).toBe(names.length)
      expect(await cluster.run(client.ask('KEYS', '*-7'))).toEqual([names[7]])
      expect(errorText(await cluster.run(client.ask('KEYS', '*')))).toMatch(/CASSIO_OVERLOADED/)
    })
  })

  test('resp: SCAN: an empty cluster, and arguments that make no sense', async () => {
    await withCluster({ ...options, seed: 3 }, async (cluster) => {
      const client = await RespClient.dial(cluster)
      expect(await cluster.run(client.ask('SCAN', 0))).toEqual(['0', []])
      expect(await cluster.run(client.ask('KEYS', '*'))).toEqual([])
      expect(await cluster.run(client.ask('DBSIZE'))).toBe(0)
      expect(await cluster.run(client.ask('RANDOMKEY'))).toBeNull()
      for (const [args, error] of [
        [['x'], 'invalid cursor'],
        [['-1'], 'invalid cursor'],
        [[String(2 ** PARTITION_BITS)], 'invalid cursor'],
        [['0', 'COUNT', '0'], 'syntax error'],
        [['0', 'COUNT', 'x'], 'value is not an integer or out of range'],
        [['0', 'MATCH'], 'syntax error'],
        [['0', 'FOO', '1'], 'syntax error'],
      ] as const) {
        const answer = errorText(await cluster.run(client.ask('SCAN', ...args)))
        expect(answer).toBe(`ERR ${error}`)
      }
      const long = errorText(await cluster.run(client.ask('KEYS', 'a'.repeat(2_000))))
      expect(long).toMatch(/the pattern has 2000 bytes/)
    })
  })
})
