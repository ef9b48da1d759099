import { CassioError } from '@cassiopeia/protocol'
import { withCluster } from '../../kv/test/node/support'
import { RespClient } from './resp-client'

const OPTIONS = { nodes: 3, seed: 1, node: { partitionBits: 10 } }

async function exec(client: RespClient, ...commands: string[]) {
  const asked = ['MULTI', ...commands, 'EXEC'].map((each) => client.ask(...each.split(' ')))
  return (await Promise.all(asked)).at(-1)
}

test('resp: a MULTI begins with HELLO: its commands on keys are atomic', () =>
  withCluster(OPTIONS, async (cluster) => {
    const clients = [await RespClient.dial(cluster), await RespClient.dial(cluster)]
    const asked = clients.map((client) => exec(client, 'HELLO 2', 'INCR n', 'DECR n'))
    for (const replies of await cluster.run(Promise.all(asked))) {
      expect(replies).toEqual([expect.any(Array), 1, 0])
    }
  }))

test.each(['HELLO 2', 'AUTH default pw', 'ACL WHOAMI', 'CASSIO.EXPLAIN other', 'CASSIO.EXPLAIN n'])(
  'resp: %s amid a MULTI: the commands on keys are atomic',
  (command) =>
    withCluster(OPTIONS, async (cluster) => {
      const clients = [await RespClient.dial(cluster), await RespClient.dial(cluster)]
      const asked = clients.map((client) => exec(client, 'INCR n', command, 'DECR n'))
      for (const replies of await cluster.run(Promise.all(asked))) {
        expect(replies).toEqual([1, expect.anything(), 0])
      }
    }),
)

test.each(['FLUSHDB', 'FLUSHALL'])('resp: %s amid a MULTI: is part of the transaction', (flush) =>
  withCluster(OPTIONS, async (cluster) => {
    const clients = [await RespClient.dial(cluster), await RespClient.dial(cluster)]
    await cluster.run(clients[0]!.ask('HSET', 'old', 'f', 1))
    const asked = clients.map((client) => exec(client, 'INCR a', flush, 'INCR n', 'KEYS *'))
    for (const replies of await cluster.run(Promise.all(asked))) {
      expect(replies).toEqual([1, 'OK', 1, ['n']])
    }
  }),
)

test.each([
  [1, 'FLUSHDB,INCR n'],
  [1, 'INCR n,FLUSHDB'],
  [1, `${'FLUSHDB,'.repeat(20)}INCR n`],
  [1, 'HELLO 3 SETNAME x,INCR n,CASSIO.EXPLAIN n,INCR m'],
  [1_000, 'INCR n,FLUSHDB,INCR n'],
])(
  'resp: %d keys, and a watched one changes just before the commit: %s does nothing',
  (count, lines) =>
    withCluster({ ...OPTIONS, nodes: 1 }, async (cluster) => {
      const [client, other] = [await RespClient.dial(cluster), await RespClient.dial(cluster)]
      const ask = (...words: (string | number)[]) => cluster.run(client.ask(...words))
      for (let from = 0; from < count; from += 500) {
        const keys = Array.from({ length: Math.min(count, 500) }, (_, i) => from + i)
        await ask('MSET', ...keys.flatMap((key) => [key, 1]))
      }
      await ask('WATCH', 0)
      const { keyService } = cluster.node(0).context
      const transact = keyService.transact.bind(keyService)
      const commits = jest
        .spyOn(keyService, 'transact')
        .mockImplementationOnce(async (...given) => {
          await other.ask('SET', 0, 2)
          return transact(...given)
        })
      expect(await cluster.run(exec(client, ...lines.split(',')))).toBeNull()
      expect([await ask('DBSIZE'), await ask('CLIENT', 'GETNAME')]).toEqual([count, null])
      commits.mockClear()
      expect(await cluster.run(exec(client, ...lines.split(',')))).toContain(1)
      expect(commits).toHaveBeenCalledTimes(1)
      expect(await ask('EXISTS', 0)).toBe(Number(!lines.includes('FLUSH')))
    }),
)

/** The arguments of an MSET that sets the keys from 0 on to 7. */
const sevens = (count: number) => Array.from({ length: count }, (_, i) => [i, 7]).flat()

test.each([1, 3])(
  'resp: a flush amid a MULTI on %d nodes: scans and scripts see it at its place',
  (nodes) =>
    withCluster({ ...OPTIONS, nodes }, async (cluster) => {
      const client = await RespClient.dial(cluster)
      await cluster.run(client.ask('MSET', ...sevens(10)))
      const get = (key: number) => `EVAL return(redis.call('get','${key}')) 0`
      const scans = ['DBSIZE', 'KEYS *', 'RANDOMKEY', 'SCAN 0 COUNT 5000']
      const asked = exec(client, 'DBSIZE', get(1), 'FLUSHDB', get(2), 'INCR 3', ...scans, 'GET 4')
      const scanned = [1, ['3'], '3', ['0', ['3']]]
      expect(await cluster.run(asked)).toEqual([10, '7', 'OK', null, 1, ...scanned, null])
      expect(await cluster.run(client.ask('KEYS', '*'))).toEqual(['3'])
    }),
)

test.each([
  [1_001, 'INCR 0,FLUSHDB,INCR n', /EXECABORT .* can flush 1000 keys; flush before MULTI/],
  [2, `FLUSHDB,SET 0 ${'x'.repeat(1_500_000)},INCR n`, /EXECABORT .*VALUE_TOO_LARGE/],
])('resp: a MULTI that flushes %d keys cannot be atomic: nothing changes', (count, lines, error) =>
  withCluster({ ...OPTIONS, nodes: 1 }, async (cluster) => {
    const client = await RespClient.dial(cluster)
    await cluster.run(client.ask('MSET', ...sevens(count)))
    expect(String(await cluster.run(exec(client, ...lines.split(','))))).toMatch(error)
    expect(await cluster.run(client.ask('MGET', 0, 1, 'n'))).toEqual(['7', '7', null])
    expect(await cluster.run(client.ask('DBSIZE'))).toBe(count)
  }),
)

test('resp: a MULTI with HELLO writes more than 20,000 keys: it is atomic', () =>
  withCluster({ ...OPTIONS, nodes: 1 }, async (cluster) => {
    const client = await RespClient.dial(cluster)
    const commits = jest.spyOn(cluster.node(0).context.keyService, 'transact')
    const asked = exec(client, 'INCR n', 'HELLO 2', `MSET ${sevens(20_001).join(' ')}`)
    expect(await cluster.run(asked)).toEqual([1, expect.anything(), 'OK'])
    expect(commits.mock.calls.map(([, keys]) => keys.length)).toEqual([20_002])
  }))

test.each([
  ['FLUSHDB,INCR n', 'CASSIO_QUOTA', 'none', /^Error: OOM/, ['old']],
  ['FLUSHDB,INCR n', 'CASSIO_OVERLOADED', 'none', /^Error: TRYAGAIN/, ['old']],
  ['FLUSHDB,INCR n', 'CASSIO_TIMEOUT', 'none', /^Error: ERR CASSIO_TIMEOUT/, ['old']],
  ['FLUSHDB,INCR n', 'CASSIO_VALUE_TOO_LARGE', 'none', /^Error: ERR/, ['old']],
  ['INCR n,FLUSHDB', 'CASSIO_VALUE_TOO_LARGE', 'none', /^Error: ERR/, ['old']],
  ['FLUSHDB,INCR n', 'CASSIO_TIMEOUT', 'unknown', /^Error: .*may have been/, ['old']],
  ['FLUSHDB,INCR n', 'CASSIO_UNAVAILABLE', 'none', /^Error: CLUSTERDOWN/, ['old']],
] as const)(
  'resp: the commits of %s fail with %s, applied %s: EXEC answers %p',
  (lines, code, applied, reply, keys) =>
    withCluster({ ...OPTIONS, nodes: 1 }, async (cluster) => {
      const client = await RespClient.dial(cluster)
      await cluster.run(client.ask('SET', 'old', 1))
      const error = new CassioError(code, 'failed', { applied })
      jest.spyOn(cluster.node(0).context.keyService, 'transact').mockRejectedValue(error)
      expect(String(await cluster.run(exec(client, ...lines.split(','))))).toMatch(reply)
      expect(await cluster.run(client.ask('KEYS', '*'))).toEqual(keys)
    }),
)
