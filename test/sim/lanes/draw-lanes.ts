import { KeyedRandom } from '@cassiopeia/env'
import { LANE_KINDS, type LaneKind, type PlannedFault } from '../faults'
import type { Plan } from '../plan'

export interface PlannedLanes {
  /** By founding machine. */
  readonly cores: readonly number[]
  /** Whether the founders' lanes have their shares before the faults begin. */
  readonly isSettled: boolean
}

/** Small numbers are drawn most often, since a run's cost grows with the square of its members. */
export const CORES: readonly number[] = [1, 1, 2, 2, 2, 4]
const FAULTS_MAX = 4

/** Turns the nodes of a plan whose members change into machines with lanes. */
export function withLanes({ earlierFounder: _, ...plan }: Plan): Plan {
  const random = new KeyedRandom(plan.seed, 'plan:lanes')
  const pick = <T>(items: readonly T[]) => items[random.below(items.length)]!
  const cores = Array.from({ length: plan.nodes }, () => pick(CORES))
  const others = Array.from({ length: 1 + random.below(FAULTS_MAX) }, () => pick(LANE_KINDS))
  const kinds: LaneKind[] = ['cores', ...others]
  const added = kinds.map((kind): PlannedFault => {
    const atMs = Math.round(random.between(0, plan.chaosMs * 0.6))
    const forMs = Math.round(10 ** random.between(1.5, 3.7))
    const draws = Array.from({ length: 4 }, () => random.unit())
    return { kind, atMs, forMs, action: { type: 'members', change: kind, draws } }
  })
  return {
    ...plan,
    lanes: { cores, isSettled: random.chance(0.6) },
    kinds: [...plan.kinds, ...new Set(kinds)],
    faults: [...plan.faults, ...added].sort((a, b) => a.atMs - b.atMs),
    node: { ...plan.node, ...(kinds.includes('splitPowerCut') && { sync: 'group' }) },
  }
}
