import { KeyedRandom } from '@cassiopeia/env'
import { ACTIVITIES, type ActivityName } from './activities'
import { FAULTS, type FaultName } from './faults'

/** How a caller limits its wait: not at all, by `waitMs: 0`, by a longer `waitMs`, or a signal. */
export type Patience = 'endless' | 'try' | 'limit' | 'signal'

export interface Plan {
  readonly seed: number
  readonly nodes: number
  readonly programs: number
  /** Each program runs all of these side by side, on one client. A name may occur twice. */
  readonly activities: readonly ActivityName[]
  /** Each wait draws one of these. */
  readonly patience: readonly Patience[]
  readonly ttlMs: number
  /** The seats of the semaphore, and the parties of the barrier. */
  readonly seats: number
  /** The longest pause between two calls of an activity. */
  readonly restMsMax: number
  /** The chance that a program disconnects in the middle of what it does. */
  readonly disconnectChance: number
  /** One after the other: what, for how long, and the calm time after it. */
  readonly faults: readonly (readonly [FaultName, lastsMs: number, calmMs: number])[]
}

/** Some faults show only if no caller waits for long, because a long wait removes dead entries. */
const PATIENCES: readonly (readonly Patience[])[] = [
  ['endless', 'endless', 'try', 'limit', 'signal'],
  ['endless', 'try', 'limit', 'signal'],
  ['endless'],
  ['try'],
  ['try', 'limit', 'signal'],
]

export function drawPlan(seed: number): Plan {
  const random = new KeyedRandom(seed, 'coordination plan')
  const pick = <T>(items: readonly T[]) => items[random.below(items.length)]!
  const some = <T>(count: number, draw: () => T) => Array.from({ length: count }, draw)
  const activities = Object.keys(ACTIVITIES) as ActivityName[]
  const faults = Object.keys(FAULTS) as FaultName[]
  return {
    seed,
    nodes: pick([3, 3, 3, 5]),
    programs: pick([2, 3, 3, 5]),
    activities: [
      pick(['lock', 'readers and writers', 'semaphore', 'lead'] as const),
      ...some(pick([1, 2, 4]), () => pick(activities)),
    ],
    patience: pick(PATIENCES),
    ttlMs: pick([2_000, 4_000, 8_000]),
    seats: pick([2, 3]),
    restMsMax: pick([1_000, 3_000]),
    disconnectChance: pick([0, 0.05, 0.2]),
    faults: some(pick([0, 1, 2, 3, 3]), () => {
      const what = random.chance(0.25) ? 'kill a holder' : pick(faults)
      return [what, 500 + random.below(14_000), random.below(6_000)] as const
    }),
  }
}
