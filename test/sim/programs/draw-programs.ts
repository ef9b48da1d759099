import { KeyedRandom } from '@cassiopeia/env'
import { drawFaults } from '../draw-faults'
import {
  clientName,
  type Direction,
  type FaultAction,
  type FaultKind,
  nodeName,
  type PlannedFault,
} from '../faults'
import type { Plan } from '../plan'
import { forWorkloads } from '../protocols/draw-protocols'
import { drawStyle, withMixedLevels } from './programs'

export const PROGRAM_WORKLOAD = 'programs'

const HEALTHY_SHARE = 0.3
/** The share of runs whose only faults are short stalls. */
const STALLS_ONLY_SHARE = 0.3
/** The length of both kinds of runs. */
const SHORT_CHAOS_MS = 2_500
/** The share of both kinds of runs whose calls have several consistency levels. */
const MIXED_LEVELS_SHARE = 0.4
/** A latency up to this is jitter, and no fault. */
const JITTER_MS_MAX = 5

/** The plan's cluster under programs: healthy, with short stalls, or with the plan's faults. */
export function withPrograms(base: Plan): Plan {
  const random = new KeyedRandom(base.seed, 'plan:programs')
  const draw = random.unit()
  const keepsFaults = draw >= HEALTHY_SHARE + STALLS_ONLY_SHARE
  const hasStalls = keepsFaults ? random.chance(0.5) : draw >= HEALTHY_SHARE
  // The promises are those of the latest feature level.
  const { staysDead, earlierFounder: _, ...plan } = forWorkloads(base, () => keepsFaults)
  const chaosMs = keepsFaults ? plan.chaosMs : SHORT_CHAOS_MS
  const added = [
    ...(keepsFaults ? [] : drawSkewAndJitter(random, plan)),
    ...(hasStalls ? drawStalls(random, plan, chaosMs) : []),
  ]
  const workers = 2 + random.below(4)
  const pauseMs = Math.round((chaosMs / SHORT_CHAOS_MS) * workers * random.between(5, 16))
  const buggify = plan.buggify && keepsFaults && random.chance(0.5)
  const style = drawStyle(random)
  const mixesLevels = !keepsFaults && random.chance(MIXED_LEVELS_SHARE)
  return {
    ...plan,
    ...(keepsFaults && staysDead !== undefined && { staysDead }),
    mood: plan.mood === 'calm' && hasStalls ? 'mixed' : plan.mood,
    kinds: [...new Set([...plan.kinds, ...added.map(({ kind }) => kind)])],
    faults: [...plan.faults, ...added].sort((a, b) => a.atMs - b.atMs),
    chaosMs,
    buggify,
    keys: plan.keys.slice(0, 1),
    operations: plan.operations.map(() => []),
    workloads: {
      names: [PROGRAM_WORKLOAD],
      workers,
      pauseMs,
      style: mixesLevels ? withMixedLevels(style) : style,
    },
  }
}

/** Whether this is only a constant skew or jitter, which healthy clusters have too. */
export function isHarmless({ kind, atMs, action }: PlannedFault): boolean {
  if (kind === 'skew') return atMs === 0
  return kind === 'delay' && action.type === 'links' && action.options.latencyMaxMs! < JITTER_MS_MAX
}

/** Whether this is a skew that the judge of programs counts as no fault. */
export function isConstantSkew({ workloads }: Plan, fault: PlannedFault): boolean {
  return workloads?.style !== undefined && fault.kind === 'skew' && isHarmless(fault)
}

function drawSkewAndJitter(random: KeyedRandom, { seed, nodes, chaosMs }: Plan): PlannedFault[] {
  const kinds: FaultKind[] = random.chance(0.4) ? ['skew'] : []
  const faults = drawFaults(seed, kinds, { nodes, clients: 0 }, chaosMs).filter(isHarmless)
  if (random.chance(0.4)) {
    const options = { latencyMaxMs: random.between(1, JITTER_MS_MAX) }
    faults.push({ kind: 'delay', atMs: 0, forMs: 0, action: { type: 'links', options } })
  }
  return faults
}

/** Faults too short for a node to be suspected. They let other calls overtake a write halfway. */
function drawStalls(
  random: KeyedRandom,
  { nodes, operations }: Plan,
  chaosMs: number,
): PlannedFault[] {
  const faults: PlannedFault[] = []
  const gapMsMax = Math.ceil(chaosMs / 6)
  for (let atMs = random.below(300); atMs < chaosMs; atMs += 100 + random.below(gapMsMax)) {
    const node = random.below(nodes)
    const name = nodeName(node)
    const forMs = 30 + random.below(170)
    const add = (kind: FaultKind, action: FaultAction) => faults.push({ kind, atMs, forMs, action })
    const draw = random.unit()
    if (draw < 0.2) add('pause', { type: 'pause', node })
    else if (draw < 0.3) {
      add('reset', { type: 'reset', between: [clientName(random.below(operations.length)), name] })
    } else {
      const peers = Array.from({ length: nodes }, (_, peer) => nodeName(peer))
      const others = peers.filter((peer) => peer !== name)
      // One link stays, so that a write becomes visible long before it is acknowledged.
      const spared = others[Math.floor(random.unit() * others.length)]
      const late = others.filter((peer) => peer !== spared && random.chance(0.85))
      add('oneWay', { type: 'cuts', pairs: late.map((peer): Direction => [name, peer]) })
      if (random.chance(0.85)) add('slowDisk', { type: 'slowDisk', node, factor: forMs * 5 })
    }
  }
  return faults
}
