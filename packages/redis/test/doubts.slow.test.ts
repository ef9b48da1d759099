import { withCluster } from '../../kv/test/node/support'
import { errorText, RespClient } from './resp-client'

const OPTIONS = { nodes: 3, seed: 1, node: { partitionBits: 10, respTimeoutMs: 300 } }

test.each(['SET data 1', 'INCR data', "EVAL redis.call('set','data',1) 0"])(
  'doubts: %s has an unknown outcome: it does not take effect after a later command',
  (line) =>
    withCluster(OPTIONS, async (cluster) => {
      const [client, other] = [await RespClient.dial(cluster), await RespClient.dial(cluster, 1)]
      const ask = (words: string) => cluster.run(client.ask(...words.split(' ')))
      // A busy key needs no prepare, so the round's accept is sent at once.
      for (let i = 0; i < 4; i += 1) await ask('INCRBY data 0')
      for (const node of [1, 2]) cluster.pause(node)
      expect(errorText(await ask(line))).toMatch(/may have been applied/)
      expect(errorText(await ask('SET flag 1'))).toMatch(/not run, because an earlier write/)
      for (const node of [1, 2]) cluster.resume(node)
      await cluster.advance(2_000)
      const settle = jest.spyOn(cluster.node(0).context.keyService, 'settle')
      expect(await ask('SET flag 2')).toBe('OK')
      expect(settle.mock.calls.map(String)).toEqual(['data'])
      const seen = await cluster.run(other.ask('GET', 'data'))
      await cluster.advance(15_000)
      expect(await ask('GET data')).toBe(seen)
      expect(settle).toHaveBeenCalledTimes(1)
    }),
)

test('doubts: only the undecided key is out of reach: the connection closes', () =>
  withCluster({ ...OPTIONS, nodes: 5 }, async (cluster) => {
    const client = await RespClient.dial(cluster)
    /** Returns a key that has this many replicas among the last two nodes. */
    const keyWith = async (count: number) => {
      for (let key = 0; ; key += 1) {
        const place = String(await cluster.run(client.ask('CASSIO.WHERE', key)))
        const held = cluster.contactPoints.slice(3).filter((address) => place.includes(address))
        if (held.length === count) return key
      }
    }
    const [lost, served] = [await keyWith(2), await keyWith(0)]
    for (const node of [3, 4]) cluster.pause(node)
    expect(errorText(await cluster.run(client.ask('SET', lost, 1)))).toMatch(/may have been/)
    expect(errorText(await cluster.run(client.ask('SET', served, 1)))).toBe('closed')
    const next = await RespClient.dial(cluster)
    expect(await cluster.run(next.ask('SET', served, 2, 'GET'))).toBeNull()
    for (const node of [3, 4]) cluster.resume(node)
  }))
