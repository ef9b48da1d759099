import { KeyedRandom } from '@cassiopeia/env'
import { AUTOPILOT_KINDS, type AutopilotKind, type MemberKind, type PlannedFault } from '../faults'
import type { Plan } from '../plan'

export interface PlannedAutopilot {
  readonly removeDeadAfterMs: number
  /** Whether the operator's faults are the only ones, so that it knows which nodes can be heard. */
  readonly isUndisturbed: boolean
}

type Kind = MemberKind | AutopilotKind

const UNDISTURBED_SHARE = 0.4
const EVENTS_MAX = 4
const LOSSES: readonly Kind[] = ['wipe', 'remove']
const KINDS: readonly Kind[] = [
  ...(['add', 'add', 'fullNewcomer', 'drain', 'cancel', 'leaderKill', 'voterCut'] as const),
  ...LOSSES,
  ...LOSSES,
  ...AUTOPILOT_KINDS,
]

/** Lets the nodes of a usual plan come and go by themselves. Its faults may now remove them. */
export function withAutopilot({ staysDead: _, ...plan }: Plan): Plan {
  const random = new KeyedRandom(plan.seed, 'plan:autopilot')
  const isUndisturbed = plan.mood === 'calm' || random.chance(UNDISTURBED_SHARE)
  const removeDeadAfterMs = Math.round(random.between(3_000, 6_000))
  const others = isUndisturbed ? [] : plan.kinds
  // A loss beside a damaged replica is more than a cluster promises to survive.
  const possible = KINDS.filter((kind) => !others.includes('rot') || !LOSSES.includes(kind))
  const events = Array.from(
    { length: 1 + Math.floor(EVENTS_MAX * random.unit() ** 2) },
    (): PlannedFault => {
      const kind = possible[random.below(possible.length)]!
      const atMs = Math.round(random.between(0, 4_000))
      const forMs = Math.round(removeDeadAfterMs * random.between(0.8, 3))
      const draws = Array.from({ length: 4 }, () => random.unit())
      return { kind, atMs, forMs, action: { type: 'members', change: kind, draws } }
    },
  )
  // Long enough to suspect a node, and to remove it. A flapping one needs several outages.
  const chaosMs = 8_000 + removeDeadAfterMs * (events.some(({ kind }) => kind === 'flap') ? 4 : 2)
  return {
    ...plan,
    mood: 'members',
    autopilot: { removeDeadAfterMs, isUndisturbed },
    racks: 1 + random.below(3),
    kinds: [...new Set([...events.map(({ kind }) => kind), ...others])],
    faults: [...events, ...(isUndisturbed ? [] : plan.faults)].sort((a, b) => a.atMs - b.atMs),
    buggify: plan.buggify && !isUndisturbed,
    chaosMs: Math.max(plan.chaosMs, chaosMs),
    // With a slow failure detector, most of these faults would end before a node is suspected.
    ...(isUndisturbed && {
      chaosMs,
      quietMs: 0,
      node: { ...plan.node, gossipIntervalMs: 100, phiThreshold: 5 },
    }),
    thresholds: { 'autopilot.dead-ms-min': 1_000, 'autopilot.stable-ms': 2_000 },
  }
}
