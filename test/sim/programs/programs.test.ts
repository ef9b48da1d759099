import { testSeeds } from '../../seed'
import { PROGRAM_SEEDS } from '../plan'
import { formatFailure } from '../report'
import { runSeed } from '../run'

/**
 * The usual seeds have healthy runs and runs with stalls, aborts, and several calls in flight. The
 * first three mix consistency levels.
 */
const OFFSETS = [2, 5, 6, 8, 15]

for (const offset of OFFSETS) {
  testSeeds(`simulation: programs, seeds above ${offset}: all rules hold`, 1, async (seed) => {
    const result = await runSeed(PROGRAM_SEEDS + offset + seed)
    if (result.violations.length > 0) throw new Error(formatFailure(result))
    expect(result.counters.programKeys).toBeGreaterThan(0)
  })
}
