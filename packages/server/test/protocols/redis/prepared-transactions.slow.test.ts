import { CassioError } from '@cassiopeia/protocol'
import { withCluster } from '../../node/support'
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

test.each(['HELLO 2', 'AUTH default pw', 'ACL WHOAMI', 'CASSIO.EXPLAIN other'])(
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

test('resp: a MULTI flushes too many keys: it runs in steps, and the node warns once', () =>
  withCluster({ ...OPTIONS, nodes: 1 }, async (cluster) => {
    const client = await RespClient.dial(cluster)
    const { transport, keyService } = cluster.node(0).context
    const warn = jest.spyOn(transport.repeatedLines, 'warn')
    const commits = jest.spyOn(keyService, 'transact')
    for (const [lines, replies] of [
      ['FLUSHDB,INCR a,INCR n,DBSIZE', ['OK', 1, 1, 2]],
      ['INCR a,INCR n,FLUSHDB,DBSIZE', [2, 2, 'OK', 0]],
    ] as const) {
      await cluster.run(client.ask('MSET', ...Array.from({ length: 2_002 }, (_, i) => i)))
      await cluster.run(client.ask('WATCH', 0))
      commits.mockClear()
      expect(await cluster.run(exec(client, ...lines.split(',')))).toEqual(replies)
      expect(commits).toHaveBeenCalledTimes(1)
    }
    expect(warn.mock.calls.filter(([event]) => event.includes('not atomic'))).toHaveLength(1)
  }))

test.each([
  ['FLUSHDB,INCR n', 'CASSIO_QUOTA', 'none', /^OK,1$/, ['n']],
  ['INCR n,FLUSHDB', 'CASSIO_QUOTA', 'none', /^Error: OOM/, ['old']],
  ['FLUSHDB,INCR n,PING', 'CASSIO_TIMEOUT', 'none', /^OK,Error: .*,PONG$/, []],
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
