import { KeyedRandom } from '@cassiopeia/env'
import { amount, HAS_USUAL_SEEDS, seeds } from '../seed'
import { byTier } from '../tiers'
import { checkKey } from '.'
import { hasOrder } from './brute-force'
import { formatKeyOperation, type KeyOperation } from './key-operation'
import { randomHistory, type Shape } from './random-history'

const ALL = ['read', 'write', 'delete', 'compareAndSet', 'increment', 'append'] as const
const TINY: Shape = { clients: 3, operations: 6, unknown: 0.3, plain: 0, verbs: ALL, values: 0 }
const LONG: Shape = { clients: 8, operations: 500, unknown: 0.1, plain: 0, verbs: ALL, values: 0 }

/** The same history with one answer that was not given. */
function withOneChanged(history: readonly KeyOperation[], random: KeyedRandom): KeyOperation[] {
  const answered = history.filter(({ answer }) => answer !== undefined)
  const changed = answered[random.below(answered.length)]
  const values = history.flatMap((each) => ('value' in each ? [each.value] : []))
  return history.map((operation) => {
    if (operation !== changed) return operation
    const { answer } = operation
    if (typeof answer === 'number') return { ...operation, answer: answer + 1 }
    const other = values[random.below(values.length)] ?? 'other'
    return { ...operation, answer: other === answer ? null : other }
  })
}

/** The same history with one read of a value that no operations can produce. */
function withOneImpossible(history: readonly KeyOperation[], random: KeyedRandom): KeyOperation[] {
  const reads = history.filter(({ verb, outcome }) => verb === 'read' && outcome === 'ok')
  const changed = reads[random.below(reads.length)]
  return history.map((each) => (each === changed ? { ...each, answer: 'never written' } : each))
}

test.each([
  ['SERIAL operations', 0],
  ['plain writes among them', 0.7],
])('linearizable: tiny random histories, %s: the verdicts of brute force', (_, plain) => {
  let brokenCount = 0
  for (const seed of seeds(300)) {
    const random = new KeyedRandom(seed, 'linearizable')
    const history = randomHistory(random, { ...TINY, plain, values: random.below(4) })
    const changed = withOneChanged(history, random)
    for (const operations of [history, changed]) {
      const isRight = hasOrder(operations)
      const { verdict } = checkKey(operations)
      const shown = [`seed ${seed}`, ...operations.map(formatKeyOperation)]
      expect([...shown, verdict]).toEqual([...shown, isRight ? 'linearizable' : 'broken'])
      if (operations === history) {
        expect([...shown, isRight]).toEqual([...shown, true])
      }
      if (!isRight) brokenCount += 1
    }
  }
  if (HAS_USUAL_SEEDS) expect(brokenCount).toBeGreaterThan(amount(100))
})

test.each<[string, number, Partial<Shape>]>([
  ['registers', 10_000, { verbs: ['read', 'write', 'delete', 'compareAndSet'] }],
  ['counters', 50_000, { verbs: ['read', 'increment', 'increment'] }],
  ['lists', 10_000, { verbs: ['read', 'append', 'append', 'append', 'delete'] }],
  ['all verbs', 50_000, {}],
  ['all verbs, and plain writes', 100_000, { plain: 0.4, unknown: 0.02 }],
])(
  'linearizable: 8 clients, 500 operations, %s: passes within %d steps, one wrong answer does not',
  (_, stepsMax, shape) => {
    for (const seed of seeds(byTier(1, 3))) {
      const random = new KeyedRandom(seed, 'linearizable')
      const history = randomHistory(random, { ...LONG, ...shape })
      const options = { stepsMax }
      const { verdict, steps } = checkKey(history, options)
      expect([seed, steps, verdict]).toEqual([seed, steps, 'linearizable'])
      // Operations with unknown outcomes may explain a changed answer, as with seed 435282434.
      const change = HAS_USUAL_SEEDS ? withOneChanged : withOneImpossible
      const changed = checkKey(change(history, random), options)
      expect([seed, changed.verdict]).not.toEqual([seed, 'linearizable'])
    }
  },
)
