import { Simulation } from '@cassiopeia/env'
import { InputBudget, InputShare } from '../../../src/base/transport/input-budget'

const MIB = 1024 * 1024

function world() {
  const simulation = new Simulation({ seed: 'input budget' })
  const budget = new InputBudget(4 * MIB, simulation.process('node').ports.timers)
  const events: string[] = []
  const share = (name: string) =>
    new InputShare(budget, {
      onInputAllowed: () => events.push(`${name} reads`),
      onInputRefused: ({ code }) => events.push(`${name} ${code}`),
    })
  return { simulation, budget, events, shares: [share('a'), share('b'), share('c')] as const }
}

describe('input budget', () => {
  test('input budget: full of parts of requests: one at a time finishes', () => {
    const { budget, events, shares } = world()
    const [a, b, c] = shares
    for (const share of shares) share.count(3 * MIB, 0)
    a.count(4 * MIB, 0)
    expect(shares.map(({ isWaiting }) => isWaiting)).toEqual([true, false, true])
    b.count(0, 4 * MIB)
    expect(events).toEqual(['c reads'])
    // The complete requests alone exceed the limit now.
    c.count(0, 4 * MIB)
    expect(a.isWaiting).toBe(true)
    b.count(0, 0)
    expect(events).toEqual(['c reads', 'a reads'])
    for (const share of shares) share.count(0, 0)
    expect(budget.bytes).toBe(0)
  })

  test('input budget: full: small requests go on, and a large one is refused after 5 s', async () => {
    const { simulation, events, shares } = world()
    const [a, b, c] = shares
    a.count(0, 5 * MIB)
    b.count(1_000, 1_000)
    c.count(MIB, 0)
    expect([b.isWaiting, c.isWaiting]).toEqual([false, true])
    await simulation.advance(5_100)
    expect(events).toEqual(['c CASSIO_OVERLOADED'])
  })
})
