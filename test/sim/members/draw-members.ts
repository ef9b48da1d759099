import { KeyedRandom } from '@cassiopeia/env'
import { drawFaults } from '../draw-faults'
import { drawOperations } from '../draw-operations'
import { drawClientOptions, drawNodeOptions } from '../draw-options'
import {
  type FaultKind,
  MEMBER_KINDS,
  type MemberKind,
  type PlannedFault,
  POWER_KINDS,
} from '../faults'
import type { Plan } from '../plan'

/** What may befall a cluster besides. None of it damages what nodes keep, or sets clocks far off. */
export const OTHER_KINDS: readonly FaultKind[] = Object.freeze([
  'lose',
  'duplicate',
  'reorder',
  'delay',
  'slowLink',
  'reset',
  'partition',
  'oneWay',
  'isolate',
  'skew',
  'drift',
  'kill',
  'powerCut',
  'pause',
  'restartStorm',
  'slowDisk',
  'diskFull',
])
/** Of the runs, those in which nothing else is wrong. */
const UNDISTURBED_SHARE = 0.35
const FOUNDERS = [1, 2, 3, 3, 3, 3, 3, 3, 4, 4, 5, 5, 5, 6] as const
const FACTOR_MAX = 5
const RACKS_MAX = 3
const CHANGES_MAX = 6
const CHAOS_MS = [4_000, 14_000] as const
const CLIENTS_MAX = 6
const KEYS_MAX = 60
/** How often each change is drawn, beside the others. */
const WEIGHTS: Readonly<Record<MemberKind, number>> = Object.freeze({
  join: 1,
  add: 5,
  fullNewcomer: 1,
  drain: 4,
  remove: 3,
  replace: 3,
  wipe: 2,
  factor: 2,
  cancel: 3,
  leaderKill: 3,
  voterCut: 2,
  longPause: 2,
})
/** Kinds that change nothing themselves. */
const HINDRANCES: readonly MemberKind[] = ['cancel', 'leaderKill', 'voterCut', 'longPause']

/** A run in which members come and go. */
export function makeMembersPlan(seed: number): Plan {
  const random = new KeyedRandom(seed, 'plan:shape')
  const nodes = FOUNDERS[random.below(FOUNDERS.length)]!
  const replicationFactor = drawFactor(random, nodes)
  const chaosMs = Math.round(random.between(...CHAOS_MS))
  const share = random.chance(UNDISTURBED_SHARE) ? 0 : random.between(0.05, 0.35)
  const others = OTHER_KINDS.filter(() => random.chance(share))
  const changes = drawChanges(seed, chaosMs)
  const clients = 1 + Math.floor(CLIENTS_MAX * random.unit() ** 1.5)
  const keyCount = Math.ceil(KEYS_MAX ** (random.unit() ** 0.5))
  const keys = Array.from({ length: keyCount }, (_, index) => `key-${index}`)
  const faults = [...changes, ...drawFaults(seed, others, { nodes, clients }, chaosMs)]
  return {
    seed,
    mood: 'members',
    kinds: [...MEMBER_KINDS.filter((each) => changes.some(({ kind }) => kind === each)), ...others],
    nodes,
    racks: 1 + random.below(RACKS_MAX),
    chaosMs,
    quietMs: 0,
    buggify: random.chance(0.5),
    node: {
      ...drawNodeOptions(new KeyedRandom(seed, 'plan:node'), {
        isPowerSafe: !POWER_KINDS.some((kind) => others.includes(kind)),
        isFullAtTimes: others.includes('diskFull'),
        hasLull: true,
      }),
      replicationFactor,
    },
    client: drawClientOptions(new KeyedRandom(seed, 'plan:client'), {
      isCalm: false,
      neverRepeats: false,
    }),
    keys,
    operations: drawOperations(seed, clients, keys, {
      chaosMs,
      lull: { atMs: Number.POSITIVE_INFINITY, forMs: 0 },
    }),
    faults: faults.sort((a, b) => a.atMs - b.atMs),
  }
}

function drawFactor(random: KeyedRandom, nodes: number): number {
  const usual = Math.min(3, nodes)
  return random.chance(0.6) ? usual : 1 + random.below(Math.min(FACTOR_MAX, nodes))
}

/** At least one that moves data, and what comes in its way. */
function drawChanges(seed: number, chaosMs: number): PlannedFault[] {
  const random = new KeyedRandom(seed, 'plan:members')
  const kinds = MEMBER_KINDS.flatMap((kind) => new Array<MemberKind>(WEIGHTS[kind]).fill(kind))
  const moving = kinds.filter((kind) => !HINDRANCES.includes(kind))
  const count = 1 + random.below(CHANGES_MAX)
  return Array.from({ length: count }, (_, index) => {
    const from = index === 0 ? moving : kinds
    const kind = from[random.below(from.length)]!
    const atMs = Math.round(random.between(0, chaosMs * (index === 0 ? 0.5 : 0.9)))
    const forMs = Math.round(10 ** random.between(1.5, kind === 'longPause' ? 4.3 : 3.9))
    const draws = Array.from({ length: 4 }, () => random.unit())
    return { kind, atMs, forMs, action: { type: 'members', change: kind, draws } }
  })
}
