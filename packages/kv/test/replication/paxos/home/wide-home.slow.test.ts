import { ValueKind } from '@cassiopeia/protocol'
import { chooseSeed } from '../../../../../../test/seed'
import type { RespClient } from '../../../../../redis/test/resp-client'
import { Forwarder } from '../../../../src/replication/paxos/forwarder'
import type { KeyState } from '../../../../src/replication/paxos/operations/advance'
import { KeyLocks } from '../../../../src/replication/transactions/key-locks'
import { partsOf, writeAll } from '../../transactions/internals'
import { withScene } from './home-scene'

const SEED = chooseSeed()
const NAMES = ['east', 'north', 'west']
const WIDE = {
  seed: SEED,
  datacenters: { east: 2, north: 2, west: 2 },
  latencyMs: 130,
  node: { home: NAMES.join() },
}

afterEach(() => jest.restoreAllMocks())

/** Has each client repeat an operation. @returns the answers of each. */
function repeat<Client>(clients: Client[], times: number, ask: (client: Client) => unknown) {
  return Promise.all(
    clients.map(async (client) => {
      const answers: unknown[] = []
      while (answers.length < times) answers.push(await ask(client))
      return answers
    }),
  )
}

test(`wide home, 130 ms apart: all clients count on the same keys (seed ${SEED})`, async () => {
  await withScene(async (scene, cluster) => {
    const clients: RespClient[] = []
    for (const name of NAMES) clients.push(await scene.dial(name), await scene.dial(name, 1))
    const counting = (count: number) => Array.from({ length: count }, (_, i) => i + 1)
    const sorted = (answers: unknown[]) => answers.sort((a, b) => Number(a) - Number(b))

    const single = await cluster.run(repeat(clients, 10, (client) => client.ask('INCR', 'n')))
    const script = "redis.call('INCR', KEYS[1]) return redis.call('INCR', KEYS[2])"
    const both = (client: RespClient) => client.ask('EVAL', script, 2, 'a', 'b')
    const double = await cluster.run(repeat(clients, 5, both))
    expect(sorted(single.flat())).toEqual(counting(60))
    expect(sorted(double.flat())).toEqual(counting(30))
  }, WIDE)
})

test(`wide home: rounds of three datacenters collide: all are decided (seed ${SEED})`, async () => {
  await withScene(async (_, cluster) => {
    const nodes = NAMES.map((name) => partsOf(cluster, cluster.nodesIn(name)[0]!))
    const key = Buffer.from('n')
    const append = ({ value }: KeyState) => {
      const bytes = Buffer.alloc((value?.bytes.length ?? 0) + 1)
      return { next: { bytes, kind: ValueKind.bytes, expiryMs: 0 }, result: bytes.length }
    }
    const lengths = await cluster.run(
      repeat(nodes, 10, ({ serial, time }) => serial.run(key, append, time.refresh() + 60_000)),
      120_000,
    )
    expect(new Set(lengths.flat()).size).toBe(30)
  }, WIDE)
})

test('wide home: the leader declines a transaction on a contended key: it is not asked again', async () => {
  const plan = { ...WIDE, seed: 1, tuning: { 'redis.passed-answer-bytes': 64 } }
  await withScene(async (scene, cluster) => {
    const value = 'long'.repeat(100)
    const asked = jest.spyOn(Forwarder.prototype, 'runOnce')
    const counts: number[] = []
    for (const name of NAMES) {
      const client = await scene.dial(name)
      await cluster.run(client.ask('SET', 'a', value))
      partsOf(cluster, cluster.nodesIn(name)[0]!).serial.noteContended(Buffer.from('a'))
      asked.mockClear()
      const script = "return redis.call('GET', KEYS[1])"
      expect(await cluster.run(client.ask('EVAL', script, 1, 'a'))).toBe(value)
      counts.push(asked.mock.results.filter((result) => result.value !== undefined).length)
    }
    expect(Math.max(...counts)).toBe(1)
  }, plan)
})

test('wide home: a commit takes longer than a second: its locks are not cancelled', async () => {
  await withScene(
    async (scene, cluster) => {
      const reader = await scene.dial('west')
      const cancel = jest.spyOn(KeyLocks.prototype, 'outcomeOf')
      const written = writeAll(partsOf(cluster, 0), ['a', 'b'])
      let found: unknown = null
      while (found === null) found = await cluster.run(reader.ask('GET', 'a'))
      expect([found, await cluster.run(written)]).toEqual(['new', 'done'])
      expect(cancel).not.toHaveBeenCalled()
    },
    { ...WIDE, seed: 1, latencyMs: 250 },
  )
})

test('wide home: a pipeline of scripts that run here and elsewhere: keeps its order', async () => {
  await withScene(async (scene, cluster) => {
    const undeclared = "return redis.call('RPUSH', 'log', ARGV[1])"
    const declared = "redis.call('INCR', KEYS[1]) return redis.call('RPUSH', 'log', ARGV[1])"
    for (const name of NAMES) {
      const client = await scene.dial(name)
      await cluster.run(client.ask('DEL', 'log'))
      // The keys have different leaders. A script without keys runs on the client's node.
      const lengths = [1, 2, 3, 4, 5, 6, 7, 8]
      const asked = lengths.map((n) =>
        n % 4 === 1
          ? client.ask('EVAL', undeclared, 0, n)
          : client.ask('EVAL', declared, 1, `key-${n}`, n),
      )
      expect(await cluster.run(Promise.all(asked), 120_000)).toEqual(lengths)
    }
  }, WIDE)
})
