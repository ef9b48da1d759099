import { Simulation } from '@cassiopeia/env'
import { ask } from '../../../../server/test/protocols/http/http-client'
import { RequestBudget } from '../../../src/services/keys/request-budget'
import { withCluster } from '../../node/support'

describe('request budget', () => {
  test('request budget: a request does not fit: it waits until it does, or times out', async () => {
    const simulation = new Simulation({ seed: 'request budget' })
    const { timers, clock } = simulation.process('node').ports
    const budget = new RequestBudget(1_000, timers, () => clock.monotonicMs())
    const ends: string[] = []
    const enter = (name: string, bytes: number, untilMs?: number) =>
      budget.enter(bytes, untilMs).then(
        () => ends.push(name),
        ({ code }) => ends.push(`${name} ${code}`),
      )
    // One that is alone may be larger than the budget.
    await enter('large', 5_000)
    void enter('patient', 100)
    void enter('hasty', 100, clock.monotonicMs() + 50)
    await simulation.advance(60)
    expect(ends).toEqual(['large', 'hasty CASSIO_OVERLOADED'])
    budget.give(5_000)
    await simulation.advance(1)
    expect(ends).toEqual(['large', 'hasty CASSIO_OVERLOADED', 'patient'])
  })

  // It waited for budget without end, and its time only began then.
  test.each([
    ['without a condition', {}],
    ['with one', { 'If-None-Match': '*' }],
  ])(
    'request budget: a PUT by HTTP, %s, while it is used up: refused within its timeout',
    async (_, headers) => {
      await withCluster({ nodes: 1, seed: 'full budget' }, async (cluster) => {
        const node = cluster.node(0)
        const { budget } = node.context.keyService
        await budget.enter(64 * 1024 * 1024)
        const beganMs = node.wallMs()
        const put = () => ask(cluster, 'PUT', '/v1/keys/k?timeout=500ms', { headers, body: 'v' })
        const { status, body } = await put()
        expect([status, JSON.parse(body)]).toMatchObject([
          503,
          { code: 'CASSIO_OVERLOADED', applied: 'none' },
        ])
        expect(node.wallMs() - beganMs).toBeLessThan(1_000)
        budget.give(64 * 1024 * 1024)
        expect((await put()).status).toBe(204)
      })
    },
  )
})
