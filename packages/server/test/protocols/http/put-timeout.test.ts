import { OutputShare } from '../../../../kv/src/base/transport/output-budget'
import type { RequestBudget } from '../../../../kv/src/services/keys/request-budget'
import { withCluster } from '../../../../kv/test/node/support'
import { WireClient } from '../../../../kv/test/node/wire-client'
import type { SimulatedCluster } from '../../../src'
import { BodyBudget } from '../../../src/protocols/http/exchange/body-budget'
import { ask, parseAnswers } from './http-client'

const TIMEOUT_MS = 5_000
/** Enough for a request and its answer to cross the simulated network. */
const TRAVEL_MS = 100
const ALL_BYTES = 1024 * 1024 * 1024
/** Smaller bodies never wait for memory. */
const VALUE = 'v'.repeat(70_000)
const CONDITION = 'If-None-Match: *\r\n'

/** The limits that a PUT may wait for. Each function uses one up, and returns what frees it. */
async function limitsOf(cluster: SimulatedCluster) {
  const { keyService, transport } = cluster.node(0).context
  const grow = jest.spyOn(BodyBudget.prototype, 'grow')
  await ask(cluster, 'PUT', '/v1/keys/other', { body: 'v' })
  const bodyBudget = grow.mock.contexts[0] as BodyBudget
  grow.mockRestore()
  const bodies = () => {
    const bytesMax = 1024 * 1024
    const held = Array.from({ length: 128 }, () => ({ bytesMax, heldBytes: 0 }))
    for (const body of held) bodyBudget.grow(body, bytesMax, () => {})
    return () => {
      for (const body of held) bodyBudget.release(body)
    }
  }
  const useUp = (budget: RequestBudget) => () => {
    expect(budget.take(ALL_BYTES, { goOn() {} })).toBe(true)
    return () => budget.give(ALL_BYTES)
  }
  const answers = () => {
    // A client that has not read its answers yet, and values that are too large to be free.
    const connection = { bufferedBytes: 0, sentBytes: 0 }
    const holder = { connection, trim() {}, goOn() {}, onStalled() {} }
    const share = new OutputShare(transport.outputBudget, holder, ALL_BYTES)
    expect(share.admits(ALL_BYTES, 0)).toBe(true)
    keyService.values.observe(1024 * 1024)
    return () => share.close()
  }
  return { bodies, changes: useUp(keyService.budget), answers }
}

describe('http: the timeout of a PUT', () => {
  test.each([
    [['bodies'], ''],
    [['bodies', 'changes'], ''],
    [['bodies', 'changes'], CONDITION],
    [['bodies', 'changes', 'answers'], CONDITION],
  ] as const)(
    'http: a PUT queues behind %j (%j): it ends within its timeout',
    async (names, header) => {
      await withCluster({ nodes: 1, seed: 'put timeout' }, async (cluster) => {
        const limits = await limitsOf(cluster)
        const frees = names.map((name) => limits[name]())
        const wire = await WireClient.dial(cluster.simulation, cluster.contactPoints[0]!)
        const first = `PUT /v1/keys/k?timeout=${TIMEOUT_MS}ms HTTP/1.1\r\nHost: localhost\r\n`
        wire.write(Buffer.from(`${first}${header}Content-Length: ${VALUE.length}\r\n\r\n${VALUE}`))
        // Each limit takes an equal part of the time, and the last one stays used up.
        for (const free of frees.slice(0, -1)) {
          await cluster.advance(TIMEOUT_MS / names.length)
          free()
        }
        await cluster.advance(TIMEOUT_MS / names.length - TRAVEL_MS)
        expect(wire.text).toBe('')
        await cluster.advance(2 * TRAVEL_MS)
        const inTime = wire.text
        frees.at(-1)!()
        await cluster.advance(TIMEOUT_MS)
        expect(JSON.parse(parseAnswers(inTime)[0]?.body ?? '{}')).toMatchObject({
          code: names.at(-1) === 'answers' ? 'CASSIO_TIMEOUT' : 'CASSIO_OVERLOADED',
          applied: 'none',
        })
        expect((await ask(cluster, 'GET', '/v1/keys/k')).status).toBe(404)
      })
    },
  )
})
