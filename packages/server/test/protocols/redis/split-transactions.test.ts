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

test('resp: a key follows FLUSHDB in a MULTI: the commands run, and the node warns once', () =>
  withCluster(OPTIONS, async (cluster) => {
    const client = await RespClient.dial(cluster)
    const warn = jest.spyOn(cluster.node(0).context.transport.repeatedLines, 'warn')
    for (let i = 0; i < 2; i += 1) {
      expect(await cluster.run(exec(client, 'FLUSHDB', 'INCR n'))).toEqual(['OK', 1])
    }
    expect(warn.mock.calls.filter(([event]) => event.includes('not atomic'))).toHaveLength(1)
  }))
