import { KeyedRandom } from '@cassiopeia/env'
import type { Level, Plan, PlannedOperation } from '../plan'
import { factorIn, layoutOf } from './layout'

/** An atomic call that is judged by its stamps, together with the plain calls on its key. */
export type Condition = 'ifAbsent' | 'ifPresent' | 'ifSame'

/** The levels of a run are drawn from one of these lists. */
const MIXES: readonly (readonly Level[])[] = [
  ['LOCAL_QUORUM'],
  ['LOCAL_QUORUM', 'LOCAL_QUORUM', 'QUORUM'],
  ['LOCAL_QUORUM', 'LOCAL_QUORUM', 'EACH_QUORUM'],
  ['LOCAL_QUORUM', 'LOCAL_QUORUM', 'QUORUM', 'EACH_QUORUM'],
  ['LOCAL_QUORUM', 'LOCAL_QUORUM', 'LOCAL_QUORUM', 'LOCAL_ONE', 'QUORUM', 'EACH_QUORUM', 'ALL'],
  ['LOCAL_QUORUM', 'LOCAL_ONE', 'QUORUM', 'EACH_QUORUM', 'ALL', 'ONE', 'TWO', 'THREE'],
]
/** The share of runs with atomic calls on the keys of the plain ones. */
const MIXED_SHARE = 0.5
const CONDITIONS: readonly Condition[] = ['ifAbsent', 'ifAbsent', 'ifPresent', 'ifSame']

/** Gives the planned calls levels of a cluster with datacenters, and makes some of them atomic. */
export function withLevels(plan: Plan): Plan {
  const replicas = factorIn(layoutOf(plan.sites!))
  const random = new KeyedRandom(plan.seed, 'plan:levels')
  const levels = MIXES[random.below(MIXES.length)]!.filter(
    (level) => (level !== 'TWO' || replicas >= 2) && (level !== 'THREE' || replicas >= 3),
  )
  const atomicShare = random.chance(MIXED_SHARE) ? random.between(0.1, 0.6) : 0
  // Every third key stays plain, so that calls on it need no home.
  const plainKeys = plan.keys.filter((_, index) => index % 3 === 2)
  const change = (call: PlannedOperation): PlannedOperation => {
    const level = levels[random.below(levels.length)]!
    if (!random.chance(atomicShare) || plainKeys.includes(call.key)) return { ...call, level }
    const condition = CONDITIONS[random.below(CONDITIONS.length)]!
    const verb = call.verb === 'del' && condition === 'ifSame' ? 'del' : 'set'
    return { ...call, verb, level: level === 'LOCAL_QUORUM' ? level : 'QUORUM', condition }
  }
  return { ...plan, operations: plan.operations.map((calls) => calls.map(change)) }
}
