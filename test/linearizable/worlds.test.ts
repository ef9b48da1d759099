import { amount, chooseSeed } from '../seed'
import { byTier } from '../tiers'
import { checkHistories, formatSummary } from '.'
import { historiesOf } from './worlds'

test.each([
  ['', false, amount(byTier(1, 5))],
  [', and replicas that are replaced', true, amount(byTier(3, 20))],
])(
  'linearizable: operations on single keys by several nodes, through crashes and lost messages%s',
  async (_, isMoving, worlds) => {
    let keys = 0
    for (let seed = chooseSeed(); seed < chooseSeed() + worlds; seed += 1) {
      const summary = checkHistories([await historiesOf(seed, isMoving)])
      keys += summary.keys
      if (summary.linearizable < summary.keys)
        throw new Error(`seed ${seed}: ${formatSummary(summary)}`)
      if (seed % 100 === 0)
        console.log(`${keys} histories of single keys, up to seed ${seed}: all linearizable`)
    }
    expect(keys).toBe(worlds * (isMoving ? 8 : 40))
  },
  7_200_000,
)
