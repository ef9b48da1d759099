import { withCluster } from '../../../kv/test/node/support'
import { expectAnswers, RespClient } from '../../../redis/test/resp-client'
import type { SimulatedCluster } from '../../src'

const OPTIONS = { nodes: 3, seed: 1, node: { partitionBits: 10 } }
const http = (method: string, body = '') =>
  `${method} /v1/keys/k HTTP/1.1\r\nHost: localhost\r\nContent-Length: ${body.length}\r\n\r\n${body}`

/** Sends requests to a node that is cut off, and closes. Then writes `new` through another node. */
async function valueAfter(
  cluster: SimulatedCluster,
  requests: string,
  close: (client: RespClient) => unknown,
) {
  await cluster.advance(2_000)
  const [first, second] = [await RespClient.dial(cluster, 0), await RespClient.dial(cluster, 1)]
  await expectAnswers(cluster, second, [['SET k 0', 'OK']])
  cluster.partition([[0], [1, 2]])
  first.pause()
  first.write(requests)
  await close(first)
  await cluster.advance(10)
  await expectAnswers(cluster, second, [['SET k new', 'OK']])
  await cluster.advance(300)
  cluster.heal()
  await cluster.advance(3_000)
  return cluster.run(second.ask('GET', 'k'))
}

test.each<[string, 'end' | 'destroy']>([
  ['SET k old\r\n', 'destroy'],
  ['SET k old\r\nSET k older\r\n', 'end'],
  ['MSET j old k old\r\n', 'end'],
  ['DEL k\r\n', 'end'],
  ['APPEND k old\r\n', 'end'],
  ['MULTI\r\nSET k old\r\nSET j old\r\nEXEC\r\n', 'end'],
  [http('PUT', 'old'), 'end'],
  [http('DELETE'), 'destroy'],
])('closed connections: a client gives up %j by %s: its next write stays', (requests, close) =>
  withCluster(OPTIONS, async (cluster) => {
    const value = await valueAfter(cluster, requests, async (client) => {
      await cluster.advance(300)
      client[close]()
    })
    expect(value).toBe('new')
  }),
)

test('closed connections: a client closes without waiting: all its commands run', () =>
  withCluster(OPTIONS, async (cluster) => {
    cluster.skewClock(0, -100)
    const requests = 'SET k a\r\nSET k b\r\nAPPEND k c\r\n'
    expect(await valueAfter(cluster, requests, (client) => client.end())).toBe('bc')
  }))
