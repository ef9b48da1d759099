import type { SimulatedCluster } from '@cassiopeia/server'
import { withCluster } from '../../kv/test/node/support'
import type { Answer } from './reply-parser'
import { encodeRequest, expectAnswers, RespClient } from './resp-client'

const WRONG_TYPE = 'WRONGTYPE Operation against a key holding the wrong kind of value'

/** Writes all requests in one piece. @returns the answers; errors by their text. */
async function pipeline(
  cluster: SimulatedCluster,
  client: RespClient,
  requests: readonly string[],
): Promise<Answer[]> {
  client.write(Buffer.concat(requests.map((request) => encodeRequest(request.split(' ')))))
  const answers = await cluster.run(Promise.all(requests.map(() => client.next())))
  return answers.map((answer) => (answer instanceof Error ? answer.message : answer))
}

describe('resp transactions', () => {
  test('resp: transactions: ordered, atomic on one key, and aborted if a watched key has changed', async () => {
    await withCluster({ nodes: 3, seed: 2 }, async (cluster) => {
      const client = await RespClient.dial(cluster)
      const other = await RespClient.dial(cluster)
      await expectAnswers(cluster, client, [
        ['MULTI', 'OK'],
        ['INCR n', 'QUEUED'],
        ['SET t a', 'QUEUED'],
        ['INCR t', 'QUEUED'],
        ['GET n', 'QUEUED'],
        ['EXEC', [1, 'OK', new Error('ERR value is not an integer or out of range'), '1']],
        ['MULTI', 'OK'],
        ['INCR n', 'QUEUED'],
        ['LPUSH n a', 'QUEUED'],
        ['INCRBY n 5', 'QUEUED'],
        ['EXEC', [2, new Error(WRONG_TYPE), 7]],
        ['MULTI', 'OK'],
        ['NOPE', "ERR unknown command 'NOPE', with args beginning with: "],
        ['SET n 0', 'QUEUED'],
        ['EXEC', 'EXECABORT Transaction discarded because of previous errors.'],
        ['GET n', '7'],
        ['WATCH n', 'OK'],
      ])
      await expectAnswers(cluster, other, [['SET n 8', 'OK']])
      await expectAnswers(cluster, client, [
        ['MULTI', 'OK'],
        ['SET n 0', 'QUEUED'],
        ['EXEC', null],
        ['GET n', '8'],
        ['WATCH n t', 'OK'],
        ['MULTI', 'OK'],
        ['SET n 0', 'QUEUED'],
        ['EXEC', ['OK']],
        ['MULTI', 'OK'],
        ['MULTI', 'ERR MULTI calls can not be nested'],
        ['DISCARD', 'OK'],
        ['EXEC', 'ERR EXEC without MULTI'],
      ])
    })
  })

  test.each([1, 3])('resp: MULTI in one pipeline with its commands, %d nodes', async (nodes) => {
    await withCluster({ nodes, seed: 3 }, async (cluster) => {
      const client = await RespClient.dial(cluster)
      const other = await RespClient.dial(cluster)
      const script = ['SET t 0', 'MULTI', 'GET t', 'SET t 1', 'GET t', 'EXEC', 'GET t']
      const queued = new Array(3).fill('QUEUED')
      expect(await pipeline(cluster, client, script)).toEqual([
        ...['OK', 'OK', ...queued],
        ['0', 'OK', '1'],
        '1',
      ])
      const forgotten = ['MULTI', 'SET t 2', 'RESET', 'GET t', 'MULTI', 'EXEC now', 'GET t']
      expect(await pipeline(cluster, client, forgotten)).toEqual([
        ...['OK', 'QUEUED', 'RESET', '1', 'OK'],
        "EXECABORT Transaction discarded because of: wrong number of arguments for 'exec' command",
        '1',
      ])
      const left = await pipeline(cluster, client, ['MULTI', 'SET t 2', 'QUIT', 'SET t 3'])
      expect(left).toEqual(['OK', 'QUEUED', 'OK', 'closed'])
      expect(await cluster.run(other.ask('GET', 't'))).toBe('1')
    })
  })

  test('resp: counters in transactions of several clients: each counts', async () => {
    await withCluster({ nodes: 3, seed: 4 }, async (cluster) => {
      const clients = await Promise.all([0, 1, 2].map((node) => RespClient.dial(cluster, node)))
      const script = ['MULTI', 'INCR n', 'RPUSH log x', 'EXEC', 'MULTI', 'INCR n', 'INCR n', 'EXEC']
      await Promise.all(
        clients.map((client) =>
          pipeline(cluster, client, Array.from({ length: 5 }, () => script).flat()),
        ),
      )
      expect(await cluster.run(clients[0]!.ask('GET', 'n'))).toBe('45')
      expect(await cluster.run(clients[1]!.ask('LLEN', 'log'))).toBe(15)
    })
  })
})
