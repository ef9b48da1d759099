import { CassioError, ERROR_CODES, type ErrorCode } from '@cassiopeia/protocol'
import type { SimulatedCluster } from '@cassiopeia/server'
import { byTier, IS_DEEP } from '../../../test/tiers'
import { withCluster } from '../../kv/test/node/support'
import { replyErrorOf, unrepeatable } from '../src/protocol/reply-errors'
import { encodeRequest, errorText, RespClient } from './resp-client'

/** Errors after which clients of Redis repeat a request by themselves; go-redis has the longest list. */
const REPEATED = /^(LOADING|READONLY|MASTERDOWN|CLUSTERDOWN|TRYAGAIN|NOREPLICAS|MOVED|ASK|ERR max)/

/** All others begin with ERR. */
const WORDS: Partial<Record<ErrorCode, string>> = {
  CASSIO_UNAUTHORIZED: 'NOAUTH',
  CASSIO_FORBIDDEN: 'NOPERM',
  CASSIO_OVERLOADED: 'TRYAGAIN',
  CASSIO_STAMP_AHEAD: 'TRYAGAIN',
  CASSIO_UNAVAILABLE: 'CLUSTERDOWN',
  CASSIO_QUOTA: 'OOM',
}

const CODES = Object.keys(ERROR_CODES) as ErrorCode[]

describe('resp: errors', () => {
  test.each(CODES)('resp: %s: clients repeat only what was not done', (code) => {
    const none = replyErrorOf(new CassioError(code, 'why'))
    const unknown = replyErrorOf(new CassioError(code, 'why', { applied: 'unknown' }))
    expect([none, unknown, unrepeatable(none)]).toMatchObject([
      { code, message: `${WORDS[code] ?? 'ERR'} ${code} why` },
      { code, message: `ERR ${code} why; it may have been applied` },
      { code, message: expect.not.stringMatching(REPEATED) },
    ])
  })

  test('resp: a node stops while it carries out a request: the error says if it may have been applied', async () => {
    await withCluster(
      { nodes: 3, seed: 3, node: { partitionBits: byTier(10, 12) } },
      async (cluster) => {
        const other = await RespClient.dial(cluster, 1)
        const isStopping = 'ERR CASSIO_CLOSED the node is stopping'
        const both = [isStopping, `${isStopping}; it may have been applied`]
        const told = new Set<string>()
        let afterMs = 0
        for (let i = 0; i < 20; i += 1) {
          const client = await RespClient.dial(cluster, 0, `client-${i}`)
          const asked = client.ask('INCR', `n${i}`)
          await cluster.advance(afterMs)
          // A node that stops waits a while for what is in flight.
          const setPace = (factor: number) => {
            for (const node of [1, 2]) cluster.machine(node).disk.faults.slowFactor = factor
          }
          setPace(100_000)
          const stopped = cluster.node(0).close()
          const answer = errorText(await cluster.run(asked))
          await cluster.run(stopped)
          setPace(1)
          const isOpen = /^(no error|closed$|.* it may have been applied$)/.test(answer)
          // A disk operation that began at the slow pace takes minutes, and reads time out meanwhile.
          let found: unknown = new Error('not read yet')
          for (let minute = 0; minute < 30 && found instanceof Error; minute += 1) {
            await cluster.advance(60_000)
            found = await cluster.run(other.ask('GET', `n${i}`))
          }
          expect([answer, isOpen || found]).toEqual([answer, isOpen || null])
          told.add(answer)
          if (!IS_DEEP && both.every((each) => told.has(each))) break
          // The outcome is open only for a moment, so approach that time from both sides.
          afterMs += answer === isStopping ? 1 : -0.3
          await cluster.run(cluster.restart(0))
          await cluster.advance(3_000)
        }
        expect([...told]).toEqual(expect.arrayContaining(both))
      },
    )
  })

  test('resp: some keys of a request are unavailable: the client repeats only what was not done', async () => {
    await withCluster({ nodes: 3, seed: 1, node: { replicationFactor: 1 } }, async (cluster) => {
      const client = await RespClient.dial(cluster)
      const [live, lost] = await keysOn(cluster, client, [0, 2])
      cluster.kill(2)
      await cluster.advance(5_000)
      const ask = async (...requests: string[]) => {
        client.write(Buffer.concat(requests.map((request) => encodeRequest(request.split(' ')))))
        const answers = await cluster.run(Promise.all(requests.map(() => client.next())))
        return answers.map((answer) => {
          const [, word, rest = ''] = /^(\w+ \w+) .*?(; \d.*)?$/.exec(errorText(answer)) ?? []
          return answer instanceof Error ? `${word}${rest}` : answer
        })
      }
      const isDown = 'CLUSTERDOWN CASSIO_UNAVAILABLE'
      const isFinal = 'ERR CASSIO_UNAVAILABLE'
      expect(await ask(`INCR ${lost}`)).toEqual([isDown])
      expect(await ask(`SET ${lost} 1`)).toEqual([isDown])
      expect(await ask(`INCR ${lost}`, `INCR ${live}`)).toEqual([isFinal, 1])
      expect(await ask(`SET ${lost} 1`, `INCR ${live}`)).toEqual([isFinal, 2])
      await ask('CASSIO.CONSISTENCY ONE')
      expect(await ask(`MSET ${live} 5 ${lost} 1`)).toEqual([`${isFinal}; 1 of 2 keys are set`])
      expect(await ask(`DEL ${live} ${lost}`)).toEqual([`${isFinal}; 1 of 2 keys are deleted`])
      await ask('CASSIO.CONSISTENCY QUORUM')
      // Nothing of these was done.
      expect(await ask(`MSET ${live} 5 ${lost} 1`)).toEqual([isDown])
      const script = "return{redis.call('incr',KEYS[1]),redis.call('incr',KEYS[2])}"
      expect(await ask(`EVAL ${script} 2 ${live} ${lost}`)).toEqual([isDown])
      await ask('MULTI')
      await ask(`INCR ${live}`)
      await ask(`INCR ${lost}`)
      expect(await ask('EXEC')).toEqual([isDown])
      expect(await ask(`EXISTS ${live}`)).toEqual([0])
    })
  })

  test.each([
    ['INCR', 1, [['INCR', 'n']]],
    ['EVAL', 1, [['EVAL', "return redis.call('incr', KEYS[1])", 1, 'n']]],
    ['EXEC', 5, [['MULTI'], ['INCR', 'n'], ['INCR', 'm'], ['EXEC']]],
  ])(
    'resp: %s while most replicas are lost: a retryable error means that it was not applied',
    async (_, stepMs, requests) => {
      await withCluster(
        { nodes: 3, seed: 2, node: { partitionBits: byTier(10, 12) } },
        async (cluster) => {
          const answers = new Set<string>()
          // The nodes are lost later and later, until the request has ended before. If no loss has
          // hit its middle by then, the search begins again.
          const isCovered = () => answers.has('done') && answers.has('ERR')
          for (let step = 0, afterMs = stepMs; step < (isCovered() ? 6 : 60); step += 1) {
            const client = await RespClient.dial(cluster, 0, `client-${step}`)
            await cluster.run(client.ask('DEL', 'n', 'm'))
            for (const request of requests.slice(0, -1)) await cluster.run(client.ask(...request))
            const asked = client.ask(...requests.at(-1)!)
            await cluster.advance(afterMs)
            cluster.kill(1)
            cluster.kill(2)
            const answer = await cluster.run(asked)
            await Promise.all([1, 2].map((node) => cluster.run(cluster.restart(node))))
            await cluster.advance(5_000)
            const isRepeated = REPEATED.test(errorText(answer))
            const found = await cluster.run(client.ask('GET', 'n'))
            expect([afterMs, isRepeated && found]).toEqual([afterMs, isRepeated && null])
            answers.add(answer instanceof Error ? answer.message.split(' ', 1)[0]! : 'done')
            afterMs = answer instanceof Error || isCovered() ? afterMs + stepMs : stepMs
          }
          expect([...answers]).toEqual(expect.arrayContaining(['ERR', 'done']))
        },
      )
    },
  )
})

/** For each of some nodes a key that only that one has. */
async function keysOn(
  cluster: SimulatedCluster,
  client: RespClient,
  nodes: readonly number[],
): Promise<readonly string[]> {
  const keys = new Map<string, string>()
  for (let i = 0; i < 50; i += 1) {
    const where = JSON.stringify(await cluster.run(client.ask('CASSIO.WHERE', `key-${i}`)))
    for (const address of cluster.contactPoints)
      if (where.includes(address)) keys.set(address, `key-${i}`)
  }
  return nodes.map((node) => keys.get(cluster.contactPoints[node]!)!)
}
