import { connectClient, withCluster } from '../../node/support'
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

test('resp: a watched key changes just before the commit: FLUSHDB deletes nothing', () =>
  withCluster(OPTIONS, async (cluster) => {
    const [client, other] = [await RespClient.dial(cluster), await RespClient.dial(cluster)]
    await cluster.run(Promise.all([client.ask('SET', 'w', 1), client.ask('WATCH', 'w')]))
    const { keyService } = cluster.node(0).context
    const transact = keyService.transact.bind(keyService)
    jest.spyOn(keyService, 'transact').mockImplementationOnce(async (...given) => {
      await other.ask('SET', 'w', 2)
      return transact(...given)
    })
    expect(await cluster.run(exec(client, 'FLUSHDB', 'INCR n'))).toBeNull()
    expect(await cluster.run(client.ask('KEYS', '*'))).toEqual(['w'])
  }))

test('resp: FLUSHDB of many keys amid a MULTI: the commands run, and the node warns once', () =>
  withCluster({ ...OPTIONS, nodes: 1 }, async (cluster) => {
    const client = await RespClient.dial(cluster)
    const warn = jest.spyOn(cluster.node(0).context.transport.repeatedLines, 'warn')
    const pairs = Array.from({ length: 2_002 }, (_, i) => i)
    for (let i = 0; i < 2; i += 1) {
      await cluster.run(client.ask('MSET', ...pairs))
      const replies = await cluster.run(exec(client, 'INCR a', 'FLUSHDB', 'INCR n', 'DBSIZE'))
      expect(replies).toEqual([1, 'OK', 1, 1])
    }
    expect(warn.mock.calls.filter(([event]) => event.includes('not atomic'))).toHaveLength(1)
  }))

test.each([1e30, '5', 1e9])(
  'resp: a lock record has the delay %p: FLUSHDB limits it',
  (lockDelayMs) =>
    withCluster({ ...OPTIONS, nodes: 1 }, async (cluster) => {
      const [sdk, client] = [await connectClient(cluster), await RespClient.dial(cluster)]
      await cluster.run(sdk.set('_consul/keys/k', { holder: { session: 's', lockDelayMs } }))
      expect(await cluster.run(client.ask('FLUSHDB'))).toBe('OK')
      await cluster.advance(61_000)
      expect(await cluster.run(client.ask('KEYS', '*'))).toEqual([])
    }),
)
