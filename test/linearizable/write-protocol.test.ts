import { deepOnly } from '../tiers'
import { type Answer, type Bug, EMPTY, explore, type Kind, serve, writeOf } from './write-protocol'

type Case = [replicas: number, calls: Kind[], rounds: number]

test.each<Case>([
  [3, ['set', 'set'], 1],
  [3, ['set', 'increment'], 2],
  [3, ['set', 'set', 'get'], 0],
  [2, ['set', 'set', 'increment'], 1],
  [4, ['set', 'set'], 0],
  [5, ['set', 'set'], 0],
  ...deepOnly<Case>(
    [3, ['set', 'set'], 2],
    [3, ['set', 'increment'], 3],
    [3, ['set', 'set', 'get'], 1],
    [3, ['set', 'set', 'increment'], 1],
    [3, ['set', 'get', 'increment'], 1],
    [3, ['set', 'set', 'set'], 0],
    [2, ['set', 'set', 'increment'], 2],
    [4, ['set', 'increment'], 2],
    [4, ['set', 'set', 'get'], 0],
    [5, ['set', 'set'], 1],
  ),
])(
  'write protocol: %i replicas, %j, %i rounds: linearizable, and no outcome is unknown',
  (replicas, calls, rounds) => {
    expect(explore({ replicas, calls, rounds }).schedule).toBeUndefined()
  },
)

test.each<[Bug, ...Case]>([
  ['every dominated write is restamped', 3, ['set', 'set'], 0],
  ['a dominated repair counts as held', 3, ['set', 'set', 'get'], 0],
  ['replicas forget repairs', 3, ['set', 'set', 'get'], 0],
  ['replicas dispute nothing', 3, ['set', 'set', 'increment'], 1],
  ['a forgotten operation runs again', 3, ['set', 'set'], 1],
  ['a forgotten write counts as done', 3, ['set', 'set'], 1],
])('write protocol: %s: the model finds a wrong answer', (bug, replicas, calls, rounds) => {
  expect(explore({ replicas, calls, rounds, bug }).schedule).toBeDefined()
})

test.each<['check' | 'wait', ...Case]>([
  ['check', 3, ['set', 'set'], 1],
  ['check', 3, ['set', 'increment'], 2],
  ['wait', 3, ['set', 'set'], 2],
  ...deepOnly<['check' | 'wait', ...Case]>(
    ['check', 3, ['set', 'set', 'get'], 0],
    ['check', 3, ['set', 'set', 'increment'], 1],
    ['check', 5, ['set', 'set'], 0],
    ['wait', 3, ['set', 'set'], 3],
  ),
])(
  'write protocol: sets %s and need no inquiry, %i replicas, %j, %i rounds: linearizable',
  (instead, replicas, calls, rounds) => {
    expect(explore({ replicas, calls, rounds, instead }).schedule).toBeUndefined()
  },
)

test.each<[Bug, 'check' | 'wait', number]>([
  ['a stamp check ignores the stamps', 'check', 0],
  ['an older write counts as overwriting', 'wait', 2],
])('write protocol: %s: the model finds a wrong answer', (bug, instead, rounds) => {
  const calls: Kind[] = ['set', 'set']
  expect(explore({ replicas: 3, calls, rounds, instead, bug }).schedule).toBeDefined()
})

/** Three replicas, and the sets W and X. X has the higher stamp. W's coordinator never hears C. */
class Schedule {
  private readonly replicas = { A: EMPTY, B: EMPTY, C: EMPTY }
  private readonly answers: Answer[] = []

  deliver(set: 'W' | 'X', ...names: ('A' | 'B' | 'C')[]): this {
    for (const name of names) {
      const [next, answer] = serve(this.replicas[name], set === 'W' ? writeOf(0, 1) : writeOf(1, 2))
      this.replicas[name] = next
      if (set === 'W' && name !== 'C') this.answers.push(answer)
    }
    return this
  }

  /** Returns the set that a get finds on these replicas. They must agree, so it repairs nothing. */
  get(...names: ('A' | 'B' | 'C')[]): 'W' | 'X' {
    const [first, second] = names.map((name) => this.replicas[name].cells.at(-1)!)
    expect(first).toEqual(second)
    return first!.stamp === 1 ? 'W' : 'X'
  }

  /** Everything that W's coordinator can learn. */
  get evidence(): unknown {
    return [this.answers, this.replicas.A, this.replicas.B]
  }
}

test('write protocol: a silent replica: a write that must run again looks like one that must not', () => {
  // X is read before W begins. So once W is acknowledged, a get must return W.
  const demands = new Schedule().deliver('X', 'B', 'C')
  expect(demands.get('B', 'C')).toBe('X')
  demands.deliver('W', 'A', 'B').deliver('X', 'A')
  expect(demands.get('A', 'B')).toBe('X')

  // Gets return W and then X. So no later get may return W.
  const forbids = new Schedule().deliver('W', 'A', 'C')
  expect(forbids.get('A', 'C')).toBe('W')
  forbids.deliver('X', 'B', 'C').deliver('W', 'B').deliver('X', 'A')
  expect(forbids.get('A', 'B')).toBe('X')

  expect(demands.evidence).toEqual(forbids.evidence)
})
