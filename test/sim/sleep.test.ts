import { KeyedRandom } from '@cassiopeia/env'
import { byTier, deepTestSeeds } from '../tiers'
import type { PlannedFault } from './faults'
import { ATOMIC_SEEDS, makePlan, type Plan } from './plan'
import { formatFailure } from './report'
import { runPlan } from './run'

/** Adds a sleep of all machines to the faults of a run, which lasts that much longer. */
function withSleep(plan: Plan): Plan {
  const random = new KeyedRandom(plan.seed, 'plan:sleep')
  // The faults end with the last call, and clients of atomic calls can be done within a second.
  const workMs = plan.operations[0]!.reduce((sum, { waitMs }) => sum + waitMs, 0)
  const atMs = Math.min(Math.round(random.between(200, 2_500)), workMs - 1)
  // The rig keeps sampling during the sleep, so an hour would cost much and show no more.
  const forMs = Math.round(random.between(2_000, 60_000))
  const clocks = plan.seed % 2 === 0 ? 'both' : 'wall'
  const sleep: PlannedFault = { kind: 'sleep', atMs, forMs, action: { type: 'sleep', clocks } }
  const moved = plan.faults.map((fault) => {
    if (fault.atMs >= atMs) return { ...fault, atMs: fault.atMs + forMs }
    return fault.atMs + fault.forMs > atMs ? { ...fault, forMs: fault.forMs + forMs } : fault
  })
  return {
    ...plan,
    mood: 'mixed',
    kinds: [...plan.kinds, 'sleep'],
    chaosMs: plan.chaosMs + forMs,
    faults: [...moved, sleep].sort((a, b) => a.atMs - b.atMs),
  }
}

async function check(seed: number): Promise<void> {
  const result = await runPlan(withSleep(makePlan(seed)))
  if (result.violations.length > 0) throw new Error(formatFailure(result))
  expect(result.history.faults.map(({ kind }) => kind)).toContain('sleep')
}

deepTestSeeds(
  'simulation: all machines sleep among other faults: the promises hold',
  byTier(1, 20),
  (seed) => check(seed % 4 < 2 ? seed : ATOMIC_SEEDS + seed),
)
