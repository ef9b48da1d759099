import { partitionOf, partitionOfKey } from '@cassiopeia/placement'
import {
  COLOCATED_KEY_PREFIX,
  ConsistencyLevel,
  colocatedKey,
  HEADER_KIND,
  isColocatedKey,
  keyHash,
  tokenOfPartition,
} from '@cassiopeia/protocol'
import { belongsTo } from '../../../kv/src/replication/repair/belongs-to'
import { connectClient, failure, withCluster } from '../../../kv/test/node/support'
import {
  PartitionCells,
  unstampedCell,
} from '../../../kv/test/replication/coordinator/partition-cells'
import { errorText, RespClient } from '../../../redis/test/resp-client'
import { ask } from './http/http-client'

const BITS = 12
const PARTITION = 77
const KEY = colocatedKey(tokenOfPartition(PARTITION, BITS), Buffer.from('a'))
const RESERVED = /reserved for the elements of large collections/

describe('colocated keys', () => {
  it('colocated keys: only the whole layout names a partition', () => {
    expect([partitionOfKey(KEY, BITS), partitionOfKey(KEY, BITS + 1)]).toEqual([77, 154])
    const text = Buffer.concat([COLOCATED_KEY_PREFIX, Buffer.from('ames/of/an/earlier/release')])
    for (const key of [text, KEY.subarray(0, 25), Buffer.from('key')]) {
      expect(isColocatedKey(key)).toBe(false)
      expect(partitionOfKey(key, BITS)).toBe(partitionOf(keyHash(key, 0, key.length), BITS))
    }
  })

  it('colocated keys: one that an earlier release has hashed may still be copied', () => {
    const hash = keyHash(KEY, 0, KEY.length)
    const partitions = [PARTITION, partitionOf(hash, BITS), PARTITION + 1]
    const cell = unstampedCell(KEY, '')
    const verdicts = partitions.map((partition) => belongsTo(partition, BITS, hash, cell, 0))
    expect(verdicts).toEqual([true, true, false])
  })

  it('colocated keys: the SDK, Redis and HTTP refuse them, also for the root user', async () => {
    await withCluster({ nodes: 1, seed: 1 }, async (cluster) => {
      const cells = new PartitionCells(PARTITION, BITS)
      await cluster.run(cells.write(cluster.node(0), { a: 'kept' }))
      const client = await connectClient(cluster)
      const calls = [
        () => client.get(KEY),
        () => client.set(KEY, 1),
        () => client.del(KEY),
        () => client.increment(KEY),
        () => client.explain(KEY),
        () => client.transaction(async (keys) => void keys.set(KEY, 1)),
        () => client.transaction((keys) => keys.get(KEY)),
        () => client.touch(KEY, { ttlMs: 1 }),
        () => client.itemPages(KEY).next(),
        () => client.stage(KEY).discard(),
        () => client.watch({ key: KEY }).started,
        async () => (await client.lease('lease')).set(KEY, 1),
      ]
      for (const call of calls) {
        const { code, message } = await cluster.run(failure(call()))
        expect([`${call}`, code, message]).toEqual([
          `${call}`,
          'CASSIO_INVALID',
          expect.stringMatching(RESERVED),
        ])
      }
      const keys: unknown[] = []
      await cluster.run(async () => {
        for await (const key of client.keys({ prefix: COLOCATED_KEY_PREFIX })) keys.push(key)
      })
      expect(keys).toEqual([])
      await cluster.run(client.disconnect())

      const redis = await RespClient.dial(cluster)
      const send = (...words: (string | Buffer)[]) => cluster.run(redis.ask(...words))
      await send('RPUSH', 'list', KEY.subarray(1))
      const requests = [
        ['GET', KEY],
        ['SET', KEY, 'v'],
        ['SET', KEY, 'v', 'EX', '10'],
        ['MSET', 'a', 'v', KEY, 'v'],
        ['DEL', 'a', KEY],
        ['RENAME', 'list', KEY],
        ['OBJECT', 'ENCODING', KEY],
        ['WATCH', KEY],
        ['SORT', 'list', 'ALPHA', 'STORE', KEY],
        ['SORT', 'list', 'ALPHA', 'GET', Buffer.from('\xff*', 'latin1')],
        ['EVAL', "return redis.call('SET', ARGV[1], 'v')", '0', KEY],
      ]
      for (const words of requests) {
        expect([words[0], errorText(await send(...words))]).toEqual([
          words[0],
          expect.stringMatching(RESERVED),
        ])
      }
      expect(await send('SET', 'a', KEY)).toBe('OK')
      expect(await send('HSET', 'hash', KEY, KEY)).toBe(1)
      expect(await send('DBSIZE')).toBe(3)
      await send('MULTI')
      expect(errorText(await send('GET', KEY))).toMatch(RESERVED)

      const path = `/v1/keys/${KEY.toString('hex').replace(/../g, '%$&')}`
      for (const method of ['GET', 'PUT', 'DELETE']) {
        const { status, body } = await ask(cluster, method, path)
        expect([status, body]).toEqual([400, expect.stringMatching(RESERVED)])
      }
      expect(await cluster.run(cells.read(cluster.node(0)))).toEqual(['a=kept'])
    })
  })

  it('colocated keys: the node changes one atomically, and writes a header there', async () => {
    await withCluster({ nodes: 4, seed: 1 }, async (cluster) => {
      const { serial, ports } = cluster.node(0).coordinator.shared
      const next = { bytes: Buffer.from('first'), kind: HEADER_KIND, expiryMs: 0 } as const
      const deadlineMs = ports.time.refresh() + 2_000
      await cluster.run(serial!.run(KEY, () => ({ next, result: null }), deadlineMs))
      await cluster.advance(1_000)
      await cluster.run(Promise.all([0, 1, 2, 3].map((i) => cluster.restart(i))))
      await cluster.advance(1_000)
      const cells = new PartitionCells(PARTITION, BITS)
      expect(await cluster.run(cells.read(cluster.node(3), ConsistencyLevel.ALL))).toEqual([
        'a=first',
      ])
    })
  })
})
