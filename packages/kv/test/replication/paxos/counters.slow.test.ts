import { amount, chooseSeed } from '../../../../../test/seed'
import { counterFault } from './counter-run'

const SEEDS = amount(10)
const FIRST_SEED = chooseSeed()

test('increments by several coordinators: each counts once, through crashes and lost answers', async () => {
  for (let seed = FIRST_SEED; seed < FIRST_SEED + SEEDS; seed += 1) {
    expect([seed, await counterFault(seed)]).toEqual([seed, undefined])
  }
}, 3_600_000)
