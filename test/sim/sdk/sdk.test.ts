import { testSeeds } from '../../seed'
import { byTier, deepTest } from '../../tiers'
import { SDK_BUGS } from '../planted/sdk'
import { playCrowd } from './crowds'
import { playHandover } from './handovers'
import { playSchemas } from './schemas'
import { playStranger } from './strangers'

const WORKLOADS = {
  crowds: playCrowd,
  handovers: playHandover,
  schemas: playSchemas,
  strangers: playStranger,
}
/** A planted bug counts as missed after this many seeds. */
const SEARCHED_SEEDS_MAX = 20

for (const [name, play] of Object.entries(WORKLOADS)) {
  testSeeds(`sdk: ${name}: no rule is broken`, byTier(1, 12), async (seed) => {
    expect(await play(seed)).toBeUndefined()
  })
}

deepTest.each(SDK_BUGS)('sdk: planted: $name: is found', async ({ workload, plant }) => {
  const play = WORKLOADS[workload]
  const takeOut = plant()
  let seed = 1
  try {
    while (seed <= SEARCHED_SEEDS_MAX && (await play(seed)) === undefined) seed += 1
  } finally {
    takeOut()
  }
  expect(seed).toBeLessThanOrEqual(SEARCHED_SEEDS_MAX)
  expect(await play(seed)).toBeUndefined()
})
