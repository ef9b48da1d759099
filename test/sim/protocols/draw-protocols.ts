import { KeyedRandom } from '@cassiopeia/env'
import type { PlannedSites } from '../datacenters/layout'
import type { FaultKind } from '../faults'
import type { Plan } from '../plan'
import type { ProgramStyle } from '../programs/programs'
import { BYTE_FAULTS, IN_DEFAULT_KEYSPACE } from './scene'
import { DATACENTER_WORKLOADS, LONE_WORKLOADS, WORKLOADS } from './workloads'

/** The workloads of a run. Each draws the rest from the plan's seed. */
export interface PlannedWorkloads {
  readonly names: readonly string[]
  /** Concurrent workers of each workload. */
  readonly workers: number
  /** The mean pause of a worker between two calls. */
  readonly pauseMs: number
  /** Only in runs of programs. */
  readonly style?: ProgramStyle
}

/**
 * Faults that these runs leave out, except those of backups. The other workloads use Redis and HTTP
 * throughout, judge expiry by the world's time, and expect every key to be readable.
 */
export const LEFT_OUT: readonly FaultKind[] = [
  ...BYTE_FAULTS,
  ...(['jump', 'strobe', 'unset', 'rot', 'diskFull', 'farClocks'] as const),
]
/** The share of runs without faults: most wrong answers have needed none. */
const CALM_SHARE = 0.4
/** The share of runs with two workloads instead of one. */
const PAIR_SHARE = 0.3
/** The share of runs in which collections become large with their first element, or after a few. */
const LARGE_SHARE = 0.5
/** The share of runs with backups, which have no other workload, and keep all faults. */
const BACKUP_SHARE = 0.08
/** In them, proofs move on several times. */
const BACKUP_REPAIR = { antiEntropy: true, repairIntervalMs: 2_000, repairLagMs: 300 }
/** The share of runs without datacenters that have the workload `minorities`. */
const MINORITY_SHARE = 0.05
/** Its promise needs the hints, so its runs have only faults and limits that lose none. */
const MINORITY_FAULTS: readonly FaultKind[] = [
  'delay',
  'split',
  'reset',
  'skew',
  'drift',
  'slowDisk',
]
const MINORITY_HINTS = { hintBytesMax: 16 * 1024 * 1024, hintAgeMaxMs: 600_000 }
/** The shares of the runs with datacenters that have these workloads, and no other. */
const LONE_SHARES = { keyspaces: 0.25, traffic: 0.04, neighbours: 0.15 }
export const SMALL_COLLECTION_BYTES = 24
const WORKERS = [2, 6] as const
const PAUSE_MS = { min: 10, max: 200 }
const CHAOS_MS_MAX = 8_000
const PLAIN_CALLS_MAX = 10
const MIB = 1024 * 1024

/** The plan's cluster and faults, under the workloads of all protocols. */
export function withProtocols(plan: Plan): Plan {
  const random = new KeyedRandom(plan.seed, 'plan:protocols')
  const alone = drawLoneWorkload(plan)
  const hasBackups = alone === 'backups'
  const workloads = drawWorkloads(random, alone)
  const { names } = workloads
  if (alone === 'minorities') return withMinorities(plan, workloads)
  const mayBeCalm = plan.mood !== 'members' && !hasBackups
  const mustBeCalm = plan.mood === 'calm' || alone === 'traffic'
  const isCalm = mustBeCalm || (mayBeCalm && random.chance(CALM_SHARE))
  const isLarge = random.chance(LARGE_SHARE) || names.includes('collections') || hasBackups
  const smallCollectionBytesMax = random.below(2) * SMALL_COLLECTION_BYTES
  const isKept = (kind: FaultKind) => !isCalm && (hasBackups || !LEFT_OUT.includes(kind))
  const { staysDead, ...rest } = forWorkloads(plan, isKept)
  return {
    ...rest,
    ...(isCalm || staysDead === undefined ? {} : { staysDead }),
    mood: isCalm ? 'calm' : plan.mood,
    buggify: plan.buggify && !isCalm,
    // With lowered thresholds, writes are sent again as hints.
    ...(alone === 'traffic' && { isTuned: false }),
    ...(plan.sites && { sites: sitesFor(names, plan.sites) }),
    node: {
      ...rest.node,
      ...(hasBackups && BACKUP_REPAIR),
      ...(alone === 'traffic' && { repairIntervalMs: 600_000, repairLagMs: 10_000 }),
      ...(isLarge && { smallCollectionBytesMax }),
    },
    client: isCalm ? { ...plan.client, timeoutMs: 5_000 } : plan.client,
    keys: plan.keys.slice(0, 1),
    operations: plan.operations.map((calls) =>
      calls.filter(({ key }) => key === plan.keys[0]).slice(0, PLAIN_CALLS_MAX),
    ),
    workloads,
  }
}

/** The workload cuts links itself, so the run has no other calls. Its members do not change. */
function withMinorities(plan: Plan, workloads: PlannedWorkloads): Plan {
  const { staysDead: _, ...rest } = forWorkloads(plan, (kind) => MINORITY_FAULTS.includes(kind))
  return {
    ...rest,
    mood: plan.mood === 'members' ? 'mixed' : plan.mood,
    node: { ...rest.node, ...MINORITY_HINTS },
    keys: plan.keys.slice(0, 1),
    operations: plan.operations.map(() => []),
    workloads,
  }
}

/** Returns the workloads of a seed without datacenters, far faster than its whole plan is drawn. */
export function workloadsOf(seed: number): PlannedWorkloads {
  return drawWorkloads(new KeyedRandom(seed, 'plan:protocols'), drawLoneWorkload({ seed }))
}

function drawWorkloads(random: KeyedRandom, alone: string | undefined): PlannedWorkloads {
  const all = Object.keys(WORKLOADS).filter(
    (name) => !LONE_WORKLOADS.includes(name) && !DATACENTER_WORKLOADS.includes(name),
  )
  const draw = () => all[random.below(all.length)]!
  const drawn = [...new Set(random.chance(PAIR_SHARE) ? [draw(), draw()] : [draw()])]
  const names = alone === undefined ? drawn : [alone]
  const workers = Math.round(random.between(...WORKERS))
  const pauseMs = Math.round(PAUSE_MS.min * (PAUSE_MS.max / PAUSE_MS.min) ** random.unit())
  return { names, workers, pauseMs }
}

/** Shortens a plan, leaves some of its faults out, and gives its nodes room for workloads. */
export function forWorkloads(plan: Plan, isKept: (kind: FaultKind) => boolean): Plan {
  const chaosMs = Math.min(plan.chaosMs, CHAOS_MS_MAX)
  return {
    ...plan,
    kinds: plan.kinds.filter(isKept),
    faults: plan.faults.filter(({ kind, atMs }) => isKept(kind) && atMs <= chaosMs),
    chaosMs,
    quietMs: 0,
    node: { ...plan.node, memtableBytes: 256 * 1024, memoryBytesMax: 16 * MIB },
  }
}

/** Draws whether a run has one of the workloads that need it for themselves. */
function drawLoneWorkload({ seed, sites }: Pick<Plan, 'seed' | 'sites'>): string | undefined {
  if (new KeyedRandom(seed, 'plan:backups').chance(BACKUP_SHARE)) return 'backups'
  let draw = new KeyedRandom(seed, 'plan:lone').unit()
  if (sites === undefined) return draw < MINORITY_SHARE ? 'minorities' : undefined
  if (sites.hasNoScheme) return undefined
  for (const [name, share] of Object.entries(LONE_SHARES)) {
    if (draw < share) return name
    draw -= share
  }
  return undefined
}

/** Where the default keyspace is used, it is the only one: the operator spares only its home. */
function sitesFor(names: readonly string[], sites: PlannedSites): PlannedSites {
  const { keyspace: _, ...rest } = sites
  return names.some((name) => IN_DEFAULT_KEYSPACE.includes(name)) ? rest : sites
}
