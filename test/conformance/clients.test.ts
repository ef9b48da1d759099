import { randomBytes } from 'node:crypto'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { Redis } from 'ioredis'
import { createClient } from 'redis'
import { Cluster } from '../integration/processes'
import { Cleanup, until } from '../integration/world'
import { byTier, deepTest } from '../tiers'

const cleanup = new Cleanup()
afterEach(() => cleanup.run())
/** Ends the clusters, which the tests share. */
const lastCleanup = new Cleanup()
afterAll(() => lastCleanup.run())

const NAMES = Array.from({ length: 500 }, (_, i) => `user:${i}`)

/** What the tests want of a client, whosever it is. */
interface Client {
  call(...words: string[]): Promise<unknown>
  /** All at once, as one pipeline. */
  callAll(requests: readonly string[][]): Promise<unknown[]>
  /** As one transaction, in the client's own way. */
  transact(requests: readonly string[][]): Promise<unknown>
  scan(pattern: string): Promise<string[]>
}

interface Options {
  readonly password?: string
  /** Gets errors that no call is told of; with it, one attempt to connect must do. */
  readonly onError?: (error: Error) => void
}

type Connect = (address: string, options?: Options) => Promise<Client>

/** node-redis, which speaks both versions. */
function nodeRedis(version: 2 | 3): Connect {
  return async (address, { password, onError } = {}) => {
    const client = createClient({
      url: `redis://${address}`,
      RESP: version,
      ...(onError === undefined ? {} : { socket: { reconnectStrategy: false } }),
      ...(password === undefined ? {} : { password }),
    })
    // While a node is down it tells of every attempt.
    client.on('error', onError ?? (() => {}))
    cleanup.add(() => client.isOpen && client.destroy())
    await client.connect()
    return {
      call: (...words) => client.sendCommand(words),
      callAll: (requests) => {
        const pipeline = requests.reduce((all, words) => all.addCommand(words), client.multi())
        return pipeline.execAsPipeline()
      },
      transact: (requests) =>
        requests.reduce((all, words) => all.addCommand(words), client.multi()).exec(),
      scan: async (pattern) => {
        const found: string[] = []
        for await (const keys of client.scanIterator({ MATCH: pattern, COUNT: 50 })) {
          found.push(...keys)
        }
        return found
      },
    }
  }
}

const ioredis: Connect = async (address, { password, onError } = {}) => {
  const client = new Redis(`redis://${address}`, {
    lazyConnect: true,
    ...(onError === undefined ? {} : { retryStrategy: () => null }),
    ...(password === undefined ? {} : { password }),
  })
  client.on('error', onError ?? (() => {}))
  cleanup.add(() => client.disconnect())
  await client.connect()
  return {
    call: (command, ...words) => client.call(command!, ...words),
    callAll: async (requests) => {
      const pipeline = requests.reduce(
        (all, [command, ...words]) => all.call(command!, ...words),
        client.pipeline(),
      )
      const results = await pipeline.exec()
      return results!.map(([error, answer]) => error ?? answer)
    },
    transact: (requests) => {
      const named = requests.map(([command, ...words]) => [command!.toLowerCase(), ...words])
      return client.multi(named).exec()
    },
    scan: async (pattern) => {
      const found: string[] = []
      for await (const keys of client.scanStream({ match: pattern, count: 50 })) found.push(...keys)
      return found
    },
  }
}

const CLIENTS = [
  ['node-redis, RESP2', nodeRedis(2)],
  ['node-redis, RESP3', nodeRedis(3)],
  ['ioredis', ioredis],
] as const

describe('conformance: clients of Redis', () => {
  let cluster: Cluster
  /** One node with a secret. */
  let guarded: Cluster

  beforeAll(async () => {
    const text = `secret-${randomBytes(12).toString('hex')}`
    const file = join(await lastCleanup.directory(), 'secret')
    await writeFile(file, `${text}\n`, { mode: 0o600 })
    cluster = await Cluster.start(lastCleanup)
    guarded = await Cluster.start(lastCleanup, { nodes: 1, rf: 1 }, { text, file })
  })

  test.each(byTier(CLIENTS.slice(-2), [...CLIENTS]))(
    '%s: keys in all partitions, pipelines, scans, expiry',
    async (_, connect) => {
      const client = await connect(cluster.addresses[0]!)
      const other = await connect(cluster.addresses[1]!)
      expect(await client.call('MSET', ...NAMES.flatMap((name, i) => [name, `${i}`]))).toBe('OK')
      expect(await other.call('MGET', ...NAMES, 'none')).toEqual([
        ...NAMES.map((_name, i) => `${i}`),
        null,
      ])
      // A key is written once more behind the others: whoever pipelines reads what was written last.
      const pipeline = [
        ...NAMES.map((name) => ['SET', name, 'new']),
        ['SET', 'user:7', 'newer'],
        ...NAMES.map((name) => ['GET', name]),
      ]
      expect(await client.callAll(pipeline)).toEqual([
        ...NAMES.map(() => 'OK'),
        'OK',
        ...NAMES.map((name) => (name === 'user:7' ? 'newer' : 'new')),
      ])
      expect((await other.scan('user:*')).sort()).toEqual([...NAMES].sort())
      expect((await other.scan('user:?')).sort()).toEqual(NAMES.slice(0, 10))
      expect(await client.call('EXPIRE', 'user:1', '1000')).toBe(1)
      expect(await other.call('TTL', 'user:1')).toBeGreaterThan(900)
      expect(await other.call('PEXPIREAT', 'user:1', '1')).toBe(1)
      expect(await client.call('GET', 'user:1')).toBeNull()
      expect(await client.call('DEL', ...NAMES)).toBe(NAMES.length - 1)
      await client.transact([
        ['SET', 'a', '1'],
        ['INCR', 'a'],
        ['SET', 'b', '1'],
      ])
      expect(await client.call('MGET', 'a', 'b')).toEqual(['2', '1'])

      const sdk = await cluster.client()
      await sdk.set('from the SDK', { a: [1] })
      expect(await client.call('GET', 'from the SDK')).toBe('{"a":[1]}')
      await client.call('SET', 'from Redis', 'naïve')
      expect(await sdk.get('from Redis')).toBe('naïve')
      expect(await client.call('FLUSHALL')).toBe('OK')
      expect(await sdk.get('from Redis')).toBeUndefined()
    },
  )

  deepTest.each(CLIENTS)('%s: by password: served with the right one only', async (_, connect) => {
    const [address] = guarded.addresses
    const client = await connect(address!, { password: guarded.secret! })
    expect(await client.call('SET', 'a', 'b')).toBe('OK')
    for (const password of ['wrong', undefined]) {
      const errors: string[] = []
      const onError = (error: Error) => errors.push(error.message)
      const options = { onError, ...(password === undefined ? {} : { password }) }
      const served = connect(address!, options).then((stranger) => stranger.call('GET', 'a'))
      await served.then((value) => {
        throw new Error(`served: ${value}`)
      }, onError)
      expect(errors.join()).toMatch(password === undefined ? /NOAUTH/ : /WRONGPASS/)
    }
  })

  test.each(byTier(CLIENTS.slice(-1), [...CLIENTS]))(
    '%s: a node that is killed and comes back: found again',
    async (_, connect) => {
      await cluster.untilWhole()
      const [node] = cluster.nodes
      const client = await connect(node!.address)
      const other = await connect(cluster.addresses[1]!)
      expect(await client.call('SET', 'a', 'before')).toBe('OK')
      await node!.kill()
      // The others need not notice for this: a quorum is there.
      await until(
        'a write without it',
        async () => (await other.call('SET', 'a', 'after')) === 'OK',
      )
      node!.start()
      await node!.untilSaid('formed')
      await until('an answer of the node', async () => (await client.call('GET', 'a')) === 'after')
    },
  )
})
