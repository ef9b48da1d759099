import { Avoidance, chooseNode, type Routable } from '../../src/dispatch/routing-policy'

interface TestNode extends Routable {
  readonly name: string
}

function node(name: string, change: Partial<Record<keyof Routable, unknown>> = {}): TestNode {
  return {
    name,
    isReady: true,
    inFlight: 0,
    delay: { ms: 1 },
    isResponsive: () => true,
    canBuffer: () => true,
    ...change,
  } as TestNode
}

const slow = { delay: { ms: 10 } }
const silent = { isResponsive: () => false }

describe('routing policy', () => {
  const request = (reluctances: Record<string, Avoidance> = {}) => ({
    bytes: 100,
    reluctance: ({ name }: TestNode) => reluctances[name] ?? Avoidance.none,
  })
  const choose = (
    replicas: TestNode[],
    others: TestNode[],
    reluctances: Record<string, Avoidance> = {},
    turn = 0,
  ) => chooseNode(replicas, [...replicas, ...others], request(reluctances), turn, 0)?.name

  it.each<[string, TestNode[], TestNode[], Record<string, Avoidance>, string | undefined]>([
    ['nobody', [], [], {}, undefined],
    ['nobody ready', [node('a', { isReady: false })], [], {}, undefined],
    ['no room', [node('a', { canBuffer: () => false })], [node('b')], {}, 'b'],
    ['the least loaded', [node('a', { inFlight: 2 }), node('b', { inFlight: 1 })], [], {}, 'b'],
    ['a busy node before a slow one', [node('a', slow), node('b', { inFlight: 99 })], [], {}, 'b'],
    [
      'a slow node before a swamped one',
      [node('a', slow), node('b', { inFlight: 999 })],
      [],
      {},
      'a',
    ],
    ['a slow replica before a stranger', [node('a', slow)], [node('b')], {}, 'a'],
    [
      'an unmeasured node is not the measure',
      [node('a', slow), node('b', { delay: { ms: 0 } })],
      [],
      {},
      'a',
    ],
    ['a busy replica before an idle stranger', [node('a', { inFlight: 9 })], [node('b')], {}, 'a'],
    ['a stranger before a silent replica', [node('a', silent)], [node('b')], {}, 'b'],
    ['a silent replica before nothing', [node('a', silent)], [node('b', silent)], {}, 'a'],
    ['a fresh stranger before one that failed', [node('a')], [node('b')], { a: 1 }, 'b'],
    ['one that failed before a silent one', [node('a'), node('b', silent)], [], { a: 1 }, 'a'],
    ['one that failed before nothing', [node('a')], [], { a: 1 }, 'a'],
    ['never one that refused', [node('a')], [], { a: 2 }, undefined],
    ['never one that refused, a stranger', [node('a')], [node('b')], { a: 2, b: 2 }, undefined],
  ])('routing policy: %s', (_, replicas, others, reluctances, expected) => {
    expect(choose(replicas, others, reluctances)).toBe(expected)
  })

  it('routing policy: equally good nodes: take turns', () => {
    const nodes = [node('a'), node('b'), node('c')]
    const chosen = [0, 1, 2, 3, 65_535].map((turn) => choose(nodes, [], {}, turn))
    expect(chosen).toEqual(['a', 'b', 'c', 'a', 'a'])
  })
})
