import { KeyedRandom } from '@cassiopeia/env'
import type { SimulatedCluster } from '@cassiopeia/server'
import { testSeeds } from '../../../test/seed'
import { SoleReplica } from '../../kv/src/replication/paxos/proposer/sole-replica'
import { withCluster } from '../../kv/test/node/support'
import type { Answer } from './reply-parser'
import { encodeRequest, errorText, RespClient } from './resp-client'

type Words = readonly (string | number)[]

/** Sends the commands in one write. */
function pipeline(client: RespClient, commands: readonly Words[]): Promise<Answer[]> {
  client.write(Buffer.concat(commands.map(encodeRequest)))
  return Promise.all(commands.map(() => client.next()))
}

function times<Item>(length: number, itemOf: (i: number) => Item): Item[] {
  return Array.from({ length }, (_, i) => itemOf(i))
}

function drawCommand(random: KeyedRandom): Words {
  const key = `k${random.below(3)}`
  const value = 'v'.repeat(random.below(40)) + random.below(5)
  const commands: Words[] = [
    ...times(3, () => ['RPUSH', key, value, value]),
    ...times(2, () => ['LPOP', key]),
    ['RPOP', key, 3],
    ['LTRIM', key, 1, -1],
    ['LSET', key, 2, value],
    ['LPOP', key, 'many'],
    ['HSET', key, value, 1],
    ['HDEL', key, value],
    ['INCR', key],
    ['GETDEL', key],
    ['EXPIRE', key, 1_000, 'NX'],
    ['PERSIST', key],
    ['LLEN', key],
    ['PING'],
    ...times(3, () => ['GET', key]),
    ['GET', ''],
    ['SET', key, value],
    ['SET', key, 7, 'NX'],
    ['MSET', key, 1, 'k0', 2],
    ['MGET', key, 'k0'],
    ['EXISTS', key, 'k1'],
    ['DEL', key, 'k2'],
    ['LRANGE', key, 0, -1],
    random.chance(0.3) ? ['DEL', key] : ['TYPE', key],
  ]
  return commands[random.below(commands.length)]!
}

const comparable = (answer: Answer) => (answer instanceof Error ? answer.message : answer)

afterEach(() => jest.restoreAllMocks())

describe('pipeline batches', () => {
  testSeeds(
    'pipeline batches: random pipelines: answers as if sent one by one',
    2,
    async (seed) => {
      const random = new KeyedRandom(seed, 'commands')
      const commands = times(300, () => drawCommand(random))
      const run = async (nodes: number, node: object) => {
        let answers: Answer[] = []
        await withCluster({ nodes, seed, node }, async (cluster) => {
          answers = await cluster.run(pipeline(await RespClient.dial(cluster), commands))
        })
        return answers.map(comparable)
      }
      const expected = await run(1, {
        shortcutsOff: ['redis.batches', 'paxos.immediate-changes'],
      })
      expect(await run(seed % 2 === 0 ? 1 : 3, { smallCollectionBytesMax: 100 })).toEqual(expected)
    },
  )

  test('pipeline batches: 300 pushes, then 300 pops: each pipeline takes a few writes', async () => {
    await withCluster({ nodes: 1, seed: 1 }, async (cluster) => {
      const client = await RespClient.dial(cluster)
      const writes = jest.spyOn(SoleReplica.prototype, 'give')
      const pushes = times(300, (i) => ['RPUSH', 'list', i])
      expect(await cluster.run(pipeline(client, pushes))).toEqual(times(300, (i) => i + 1))
      const pops = times(300, () => ['LPOP', 'list'])
      expect(await cluster.run(pipeline(client, pops))).toEqual(times(300, String))
      expect(writes.mock.calls.length).toBeLessThan(20)
    })
  })

  test('pipeline batches: large replies that the client does not read: the rest waits for it', async () => {
    await withCluster({ nodes: 1, seed: 2 }, async (cluster) => {
      const [client, other] = [await RespClient.dial(cluster), await RespClient.dial(cluster)]
      const value = 'v'.repeat(200_000)
      await cluster.run(client.ask('SET', 'k', value))
      client.pause()
      const answers = pipeline(client, [...times(100, () => ['GETEX', 'k']), ['GETDEL', 'k']])
      await cluster.advance(100)
      expect(await cluster.run(other.ask('EXISTS', 'k'))).toBe(1)
      client.resume()
      expect((await cluster.run(answers)).filter((answer) => answer === value)).toHaveLength(101)
      expect(await cluster.run(other.ask('EXISTS', 'k'))).toBe(0)
    })
  })

  test('pipeline batches: a push and a pop while a client is blocked: that client is served', async () => {
    await withCluster({ nodes: 1, seed: 3 }, async (cluster) => {
      const [client, blocked] = [await RespClient.dial(cluster), await RespClient.dial(cluster)]
      const taken = blocked.ask('BLPOP', 'list', 1)
      await cluster.advance(50)
      const commands = [
        ['RPUSH', 'list', 'a'],
        ['LPOP', 'list'],
      ]
      const answers = await cluster.run(Promise.all([pipeline(client, commands), taken]))
      const apart = await cluster.run(client.ask('LLEN', 'list'))
      expect([...answers, apart]).toEqual([[1, null], ['list', 'a'], 0])
    })
  })

  test.each([
    ['XDEL', 's', '1-1'],
    ['XTRIM', 's', 'MAXLEN', 0],
  ])(
    'pipeline batches: XADD and %s while a client is blocked: it gets the entry',
    async (...removal) => {
      await withCluster({ nodes: 1, seed: 7 }, async (cluster) => {
        const [client, blocked] = [await RespClient.dial(cluster), await RespClient.dial(cluster)]
        const read = blocked.ask('XREAD', 'BLOCK', 1_000, 'STREAMS', 's', '$')
        await cluster.advance(50)
        await cluster.run(pipeline(client, [['XADD', 's', '1-1', 'a', 'b'], removal]))
        expect(await cluster.run(read)).toEqual([['s', [['1-1', ['a', 'b']]]]])
      })
    },
  )

  test('pipeline batches: keyspace notifications: each command has its own', async () => {
    await withCluster({ nodes: 3, seed: 8 }, async (cluster) => {
      const [client, listener] = [await RespClient.dial(cluster), await RespClient.dial(cluster, 1)]
      await cluster.run(listener.ask('SUBSCRIBE', '__keyspace@0__:list'))
      await cluster.run(
        pipeline(client, [...times(2, (i) => ['RPUSH', 'list', i]), ['LPOP', 'list', 2]]),
      )
      for (const event of ['set', 'set', 'del']) {
        expect(await cluster.run(listener.next())).toEqual([
          'message',
          '__keyspace@0__:list',
          event,
        ])
      }
    })
  })

  test('pipeline batches: a time in the past: later commands find no value, and their change stays', async () => {
    await withCluster({ nodes: 3, seed: 6 }, async (cluster) => {
      const client = await RespClient.dial(cluster)
      const commands = [
        ['SET', 'k', 10],
        ['GETEX', 'k', 'PXAT', 1],
        ['INCR', 'k'],
        ['GET', 'k'],
      ]
      expect(await cluster.run(pipeline(client, commands))).toEqual(['OK', '10', 1, '1'])
    })
  })

  test('pipeline batches: a timeout: the whole batch fails, and never overtakes later commands', async () => {
    await withCluster({ nodes: 3, seed: 4 }, async (cluster) => {
      const client = await RespClient.dial(cluster)
      const push = (from: number) =>
        pipeline(
          client,
          times(5, (i) => ['RPUSH', 'list', from + i]),
        )
      await cluster.run(push(0))
      for (const node of [1, 2]) cluster.pause(node)
      const failed = await cluster.run(push(5))
      for (const node of [1, 2]) cluster.resume(node)
      for (const answer of failed) expect(errorText(answer)).toMatch(/CASSIO_(TIMEOUT|UNAVAILABLE)/)
      await cluster.advance(5_000)
      await cluster.run(push(10))
      const all = times(15, String)
      const found = await cluster.run(client.ask('LRANGE', 'list', 0, -1))
      expect([all, [...all.slice(0, 5), ...all.slice(10)]]).toContainEqual(found)
    })
  })

  test('pipeline batches: pipelines and transactions of three nodes on one key: each keeps its order', async () => {
    await withCluster({ nodes: 3, seed: 5 }, async (cluster) => {
      const clients = await dialAll(cluster)
      const work = async (client: RespClient, node: number) => {
        for (let from = 0; from < 60; from += 10) {
          const pushes = times(10, (i) => ['RPUSH', 'log', `${node}:${from + i}`])
          const locking = [['MULTI'], ['EXPIRE', 'log', 1_000], ['INCR', 'n'], ['EXEC']]
          const answers = await pipeline(client, [...pushes, ['INCR', 'log'], ...locking])
          expect(errorText(answers[10]!)).toMatch(/^WRONGTYPE/)
        }
      }
      await cluster.run(Promise.all(clients.map(work)))
      const log = (await cluster.run(clients[0]!.ask('LRANGE', 'log', 0, -1))) as string[]
      for (const node of clients.keys()) {
        const own = log.filter((item) => item.startsWith(`${node}:`))
        expect(own).toEqual(times(60, (i) => `${node}:${i}`))
      }
    })
  })
})

async function dialAll(cluster: SimulatedCluster): Promise<RespClient[]> {
  const clients: RespClient[] = []
  for (const node of cluster.contactPoints.keys())
    clients.push(await RespClient.dial(cluster, node))
  return clients
}

const THREE = { nodes: 3, seed: 1, node: { partitionBits: 10 } }

test.each([1, 3])('pipeline batches: %d nodes refuse one command: the others run', (nodes) =>
  withCluster(
    { ...THREE, nodes, node: { ...THREE.node, valueBytesMax: 1_024 } },
    async (cluster) => {
      const client = await RespClient.dial(cluster)
      const counts = times(6, (i) => ['INCR', `n${i}`])
      for (const refused of [
        ['APPEND', 'long', 'x'.repeat(2_000)],
        ['INCR', ''],
      ]) {
        const alone = errorText(await cluster.run(client.ask(...refused)))
        const answers = await cluster.run(pipeline(client, [...counts, refused, ...counts]))
        const from = answers[0] as number
        expect(answers.map(comparable)).toEqual([
          ...times(6, () => from),
          alone,
          ...times(6, () => from + 1),
        ])
      }
    },
  ),
)

test('pipeline batches: SETs and EXECs overwrite a followed key: each has its event', () =>
  withCluster(THREE, async (cluster) => {
    const [client, listener] = [await RespClient.dial(cluster), await RespClient.dial(cluster, 1)]
    await cluster.run(listener.ask('SUBSCRIBE', '__keyspace@0__:k'))
    const others = times(6, (i) => ['SET', i, 1])
    const changes = [
      ['SET', 'k', 1],
      ['DEL', 'k'],
    ]
    const inMulti = changes.flatMap((change) => [['MULTI'], change, ['EXEC']])
    await cluster.run(pipeline(client, [...others, ...changes, ...others, ...inMulti]))
    for (const event of ['set', 'del', 'set', 'del']) {
      expect(await cluster.run(listener.next())).toEqual(['message', '__keyspace@0__:k', event])
    }
  }))

test('pipeline batches: a connection at ONE has no majority: it loads and reads', () =>
  withCluster(THREE, async (cluster) => {
    const client = await RespClient.dial(cluster)
    await cluster.run(client.ask('CASSIO.CONSISTENCY', 'ONE'))
    await cluster.run(Promise.all([1, 2].map((node) => cluster.kill(node))))
    const sets = times(20, (i) => ['SET', i % 10, i])
    const rest = [
      ['MSET', 'a', 1, 'b', 2],
      ['DEL', 'a', 0],
      ['MGET', 'a', 'b', 0, 1],
      ['GET', 2],
    ]
    const answers = await cluster.run(pipeline(client, [...sets, ...rest]))
    expect(answers).toEqual([...sets.map(() => 'OK'), 'OK', 2, [null, '2', null, '11'], '12'])
  }))

test('pipeline batches: the client sends a few SETs and closes: all take effect', () =>
  withCluster(THREE, async (cluster) => {
    const [client, other] = [await RespClient.dial(cluster), await RespClient.dial(cluster)]
    await cluster.run(client.ask('SET', 'warm', 1))
    const sets = times(4, (i) => ['SET', i, 'v'])
    client.write(Buffer.concat(sets.map(encodeRequest)))
    await cluster.run(client.next())
    client.destroy()
    await cluster.advance(1_000)
    expect(await cluster.run(other.ask('EXISTS', 0, 1, 2, 3))).toBe(4)
  }))
