import { KeyedRandom } from '@cassiopeia/env'
import { testSeeds } from '../seed'
import { byTier, deepTest } from '../tiers'

/** A planted bug counts as missed after this many seeds. */
const SEARCHED_SEEDS_MAX = 20

/** Plays one seed. Returns the broken rule with its evidence, if there is one. */
export type Workload = (seed: number) => Promise<string | undefined>

export interface WorkloadBug {
  readonly name: string
  /** The name of the workload that must find it. */
  readonly workload: string
  plant(): () => void
}

/** Defines the tests of the workloads' seeds, and those that they find the planted bugs. */
export function testWorkloads(
  area: string,
  workloads: Record<string, Workload>,
  bugs: readonly WorkloadBug[],
): void {
  for (const [name, play] of Object.entries(workloads)) {
    testSeeds(`${area}: ${name}: no rule is broken`, byTier(1, 12), async (seed) => {
      expect(await play(seed)).toBeUndefined()
    })
  }
  deepTest.each(bugs)(`${area}: planted: $name: is found`, async ({ workload, plant }) => {
    const play = workloads[workload]!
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
}

export function picker(seed: number, name: string): <Item>(items: readonly Item[]) => Item {
  const random = new KeyedRandom(seed, name)
  return (items) => items[random.below(items.length)]!
}

export function namesOf<Table extends object>(table: Table): (keyof Table & string)[] {
  return Object.keys(table) as (keyof Table & string)[]
}
