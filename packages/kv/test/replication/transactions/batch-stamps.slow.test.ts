import type { ItemsAnswer } from '@cassiopeia/protocol'
import { type SimulatedCluster, storedList } from '@cassiopeia/server'
import { COMMANDS } from '../../../../redis/src/commands'
import { operationOf } from '../../../../redis/src/multi-key-command'
import { TransactionKeys } from '../../../src/services/keys/transaction-keys'
import { withCluster } from '../../node/support'
import { type Ask, askerOf, numbered } from '../../services/collections/support'
import { type Internal, partsOf } from './internals'

const KEY = Buffer.from('all')

function withNodes(nodes: number, body: (cluster: SimulatedCluster, ask: Ask) => Promise<void>) {
  const node = { partitionBits: 10, smallCollectionBytesMax: 0 }
  return withCluster({ nodes, seed: 1, node }, async (cluster) =>
    body(cluster, await askerOf(cluster)),
  )
}

/**
 * Puts a command that adds an item to the key `all` in front of each transaction of node 0 on this
 * key, so that both share a batch.
 * @returns the items whose commands have been acknowledged. The list grows.
 */
function addBeforeEach(cluster: SimulatedCluster, command: string, ...words: string[]): string[] {
  const { transactions } = partsOf(cluster, 0)
  const { nextValues } = cluster.node(0).context.keyService as Internal
  const run = transactions.run.bind(transactions)
  const added: string[] = []
  let count = 0
  transactions.run = (program: unknown, keys: Buffer[], deadlineMs: number, options: unknown) => {
    if (keys.some((key) => key.equals(KEY))) {
      const item = `added ${count++}`
      const args = [KEY, ...[...words, item].map((word) => Buffer.from(word))]
      const add = operationOf(COMMANDS.get(command)!, { gateway: {} } as never, args)!
      const adding = (view: Internal) => add(new TransactionKeys(view, nextValues))
      void run(adding, [KEY], deadlineMs).then(() => added.push(item))
    }
    return run(program, keys, deadlineMs, options)
  }
  return added
}

/** Lets node 0 read large collections under a lock, as it does when changes overtake its reads. */
function readUnderLocks(cluster: SimulatedCluster): void {
  const keyService = cluster.node(0).context.keyService as Internal
  keyService.readLarge = (key: Buffer, _level: unknown, _found: unknown, use: unknown) =>
    keyService.readAtomically(key, use, true, keyService.deadlineMs())
}

function storedStamp(cluster: SimulatedCluster): Promise<string> {
  return cluster.run(cluster.node(0).context.keyService.versionOf(KEY))
}

function call(cluster: SimulatedCluster, method: string, params: object): Promise<Internal> {
  const node = cluster.node(0)
  return cluster.run(node.onClientCall(method, { key: KEY, ...params }, node.nowMs() + 5_000))
}

describe('stamps in a batch: a transaction follows a change of its key', () => {
  test('ZUNIONSTORE into one of its sources: no acknowledged member is lost', () =>
    withNodes(1, async (cluster, ask) => {
      await ask('ZADD', 'all', ...numbered(4_200).flatMap((member) => [1, member]))
      await ask('ZADD', 'new', 1, 'one')
      const added = addBeforeEach(cluster, 'zadd', '1')
      const count = await ask('ZUNIONSTORE', 'all', 2, 'all', 'new')
      expect(added.length).toBeGreaterThan(3)
      expect(await ask('ZMSCORE', 'all', ...added)).toEqual(added.map(() => '1'))
      expect(count).toBe(4_201 + added.length)
    }))

  test('SUNIONSTORE into one of its sources: no member is lost, and no damage is reported', () =>
    withNodes(1, async (cluster, ask) => {
      await ask('SADD', 'all', ...numbered(2_100))
      await ask('SADD', 'new', 'one')
      const added = addBeforeEach(cluster, 'sadd')
      const count = await ask('SUNIONSTORE', 'all', 'all', 'new')
      expect(added.length).toBeGreaterThan(3)
      expect([count, await ask('SCARD', 'all')]).toEqual([2_101 + added.length, count])
    }))

  test('COPY in pages: the copy has what the source has at the commit', () =>
    withNodes(3, async (cluster, ask) => {
      await ask('RPUSH', 'all', ...numbered(1_100))
      readUnderLocks(cluster)
      const added = addBeforeEach(cluster, 'lpush')
      expect(await ask('COPY', 'all', 'copy')).toBe(1)
      expect(added.length).toBeGreaterThan(3)
      const expected = [...added.toReversed(), ...numbered(1_100)]
      expect(await ask('LRANGE', 'copy', 0, -1)).toEqual(expected)
    }))

  test('pages of items: each has the stored stamp, and the cursor notices the change', () =>
    withNodes(3, async (cluster, ask) => {
      await ask('RPUSH', 'all', ...numbered(4))
      readUnderLocks(cluster)
      addBeforeEach(cluster, 'rpush')
      const page = { level: 'QUORUM', limit: 2 }
      const first: ItemsAnswer = await call(cluster, 'items', page)
      expect(first.found!.stamp).toBe(await storedStamp(cluster))
      const second: ItemsAnswer = await call(cluster, 'items', { ...page, cursor: first.next })
      expect([first.isChanged, second.isChanged]).toEqual([false, true])
      expect(second.page).toEqual(storedList(numbered(2, 2).map((item) => Buffer.from(item))))
    }))

  test('a staged collection with unlessNewerThan: does not replace the newer value', () =>
    withNodes(1, async (cluster, ask) => {
      await ask('RPUSH', 'all', 'old')
      const unlessNewerThan = await storedStamp(cluster)
      const id = Buffer.from('id')
      const append = { id, do: 'append', number: 0, page: storedList([Buffer.from('staged')]) }
      const { generation } = await call(cluster, 'stage', append)
      addBeforeEach(cluster, 'rpush')
      const commit = { id, do: 'commit', pages: 1, generation, unlessNewerThan }
      expect(await call(cluster, 'stage', commit)).toEqual({ isSuperseded: true })
      expect(await ask('LRANGE', 'all', 0, -1)).toEqual(['old', 'added 0'])
    }))

  test('OBJECT IDLETIME in MULTI and in a script: waits for the stamp, and does not fail', () =>
    withNodes(1, async (cluster, ask) => {
      addBeforeEach(cluster, 'rpush')
      for (const words of [['MULTI'], ['OBJECT', 'IDLETIME', 'all']]) await ask(...words)
      expect(await ask('EXEC')).toEqual([0])
      const script = "return redis.pcall('OBJECT', 'IDLETIME', KEYS[1])"
      expect(await ask('EVAL', script, 1, 'all')).toBe(0)
    }))

  test('EXEC after WATCH: fails in the same batch', () =>
    withNodes(1, async (cluster, ask) => {
      for (const words of [['WATCH', 'all'], ['MULTI'], ['DEL', 'all']]) await ask(...words)
      const attempts = jest.spyOn(partsOf(cluster, 0).transactions, 'attempt')
      addBeforeEach(cluster, 'rpush')
      expect([await ask('EXEC'), await ask('LLEN', 'all')]).toEqual([null, 1])
      expect(attempts).toHaveBeenCalledTimes(1)
    }))
})
