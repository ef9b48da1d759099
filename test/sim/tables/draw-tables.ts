import { KeyedRandom } from '@cassiopeia/env'
import type { FaultKind } from '../faults'
import type { Plan } from '../plan'
import { BYTE_FAULTS } from '../protocols/scene'

/** The name under which `TableRun` appears among the workloads of a plan. */
export const CQL_WORKLOAD = 'cql'

export type TableWorkloadName =
  | 'rows'
  | 'conditions'
  | 'turns'
  | 'counters'
  | 'batches'
  | 'schemas'
  | 'sums'
  | 'postings'
  | 'indexes'
  | 'watches'

const INDEX_STEPS = [
  'index-catalogue',
  'index-drop',
  'index-build',
  'index-cleaning',
  'index-ingestion',
  'index-look-up',
] as const

/** The steps at which an ambush stops a node: see `ambushes.ts`. */
export type AmbushStep =
  | 'completion'
  | 'header'
  | 'cells'
  | 'answer'
  | 'record'
  | 'mutations'
  | 'comparison'
  | 'sweep'
  | (typeof INDEX_STEPS)[number]

/** From `atMs` on, the first node that reaches the step is lost for `forMs`. */
export interface PlannedAmbush {
  readonly step: AmbushStep
  readonly atMs: number
  readonly forMs: number
  /**
   * The node dies before the step, or within it, when its messages have reached only some nodes.
   * Or it is paused, and makes the step afterwards, when another node may have taken over.
   * In a `blackout`, all nodes die within the step. A `stranded` node dies when only its own store
   * has the step's cells; it returns for some seconds, and is then replaced.
   * At a step of indexes, the disk may also be `full`, or that step alone is `stalled`.
   */
  readonly how: 'before' | 'within' | 'paused' | 'blackout' | 'stranded' | 'full' | 'stalled'
}

export interface PlannedTables {
  readonly workloads: readonly TableWorkloadName[]
  /** By how much the clock of each worker is off. */
  readonly clockOffsetsMs: readonly number[]
  /** The rows of each partition of `sums`. */
  readonly sumRows?: number
  /** Before the faults, all clocks are this far ahead for a moment. The stamp time stays ahead. */
  readonly stampLeadMs: number
  /** Whether rows are written so long before the faults that their grace period ends among them. */
  readonly isAged: boolean
  /** Whether all rows are deleted in the end, and the run waits until their cells are gone. */
  readonly isEmptied: boolean
  readonly ambushes: readonly PlannedAmbush[]
  /** How often the partitions with rows are marked for a comparison. Absent: never. */
  readonly compareEveryMs?: number
  /** How often one of the stores is merged during the faults. Absent: only when it needs that. */
  readonly mergeEveryMs?: number
  /** When a backup begins, which is restored in the end. Absent: the run has none. */
  readonly backupAtMs?: number
  /** When an SSTable of postings is damaged. Absent: never. */
  readonly damagesAtMs?: readonly number[]
}

/** Some workloads are listed several times, because they have more to find. */
const DRAWN: readonly TableWorkloadName[] = [
  ...(['rows', 'rows', 'rows', 'conditions', 'conditions'] as const),
  ...(['turns', 'counters', 'batches', 'schemas'] as const),
]
const CONDITION_STEPS: readonly AmbushStep[] = ['completion', 'header', 'cells', 'cells', 'answer']
const STEPS: Readonly<Record<TableWorkloadName, readonly AmbushStep[]>> = {
  rows: ['comparison', 'sweep'],
  conditions: [...CONDITION_STEPS, 'comparison'],
  turns: CONDITION_STEPS,
  counters: [...CONDITION_STEPS, 'comparison'],
  batches: ['record', 'mutations', 'mutations'],
  schemas: ['sweep'],
  sums: ['cells', 'mutations', 'comparison', 'sweep'],
  postings: ['cells', 'mutations'],
  watches: ['cells', 'mutations', 'record', 'answer'],
  indexes: [...INDEX_STEPS, 'index-catalogue', 'mutations'],
}
/** This share of the runs checks that statements stay whole, with one of these sets of workloads. */
const WHOLE_SHARE = 0.25
const WHOLE: readonly (readonly TableWorkloadName[])[] = [
  ['sums'],
  ['sums'],
  ['postings'],
  ['postings', 'batches'],
]
/** The largest number is more than the first page of the store under a filter. */
const SUM_ROWS = [2, 6, 12, 270]
/** Longer than the shortest grace period. */
const BLACKOUT_MS = 70_000
const STRANDING_MS = 2_000
/** With these faults a wall clock is minutes or years off. */
export const WILD_CLOCKS: readonly FaultKind[] = ['jump', 'unset']
/** The other workloads have conditions, whose timestamps come from the wall clock, or deadlines. */
const ON_ANY_CLOCK: readonly TableWorkloadName[] = ['rows', 'counters']
const CLOCK_OFFSETS_MS = [0, 0, 4_000, -4_000, 3_600_000, -3_600_000]
const STAMP_LEADS_MS = [12_000, 60_000, 3_600_000]
const SHARES = { ambush: 0.6, clientClocks: 0.4, stampLead: 0.12, aged: 0.2, emptied: 0.3 }
const BACKUP_SHARE = 0.25
const WORKLOADS_MAX = 4
const AMBUSHES_MAX = 5
const WORKERS = [2, 5] as const
const PAUSE_MS = { min: 20, max: 120 }
/**
 * Proofs must move on while the faults last, so that the sweep works among them. But frequent
 * rounds over all partitions are costly. So most runs have rare rounds, and ask for comparisons of
 * the partitions with rows. The others show that the sweep gets its proofs alone.
 */
const REPAIR = { unaidedShare: 0.15, unaidedMs: 15_000, rareMs: 120_000 }
const COMPARE_EVERY_MS = [1_500, 5_000] as const
/** The few rows of a run seldom cause a merge, and only merges drop tombstones and expired cells. */
const MERGES = { share: 0.7, everyMs: [300, 1_500] } as const
/** A conditional write fails if its round takes longer than the lag of repair. */
const CALM_LAG_MS = 3_000
const CHAOS_MS_MAX = 12_000
const MIB = 1024 * 1024

/** The plan's cluster and faults, under clients of CQL and with the faults of tables. */
export function withTables(
  base: Plan,
  workloads: readonly TableWorkloadName[] = tableWorkloadsOf(base.seed),
): Plan {
  const { earlierFounder: _, ...plan } = base
  const random = new KeyedRandom(plan.seed, 'plan:tables')
  const pick = <T>(items: readonly T[]) => items[random.below(items.length)]!
  const workers = Math.round(random.between(...WORKERS))
  const pauseMs = Math.round(PAUSE_MS.min * (PAUSE_MS.max / PAUSE_MS.min) ** random.unit())
  const chaosMs = Math.min(plan.chaosMs, CHAOS_MS_MAX)
  const isCalm = plan.mood === 'calm'
  const added = (['ambush', 'clientClocks', 'stampLead'] as const).filter(
    (kind) => random.chance(SHARES[kind]) && !isCalm,
  )
  const takesWildClocks = workloads.every((name) => ON_ANY_CLOCK.includes(name))
  const isKept = (kind: FaultKind) =>
    kind !== 'rot' &&
    !BYTE_FAULTS.includes(kind) &&
    (takesWildClocks || !WILD_CLOCKS.includes(kind))
  const drawAmbush = (): PlannedAmbush => ({
    step: pick(STEPS[pick(workloads)]),
    atMs: Math.round(random.between(0, chaosMs * 0.9)),
    forMs: Math.round(10 ** random.between(1.5, 3.7)),
    how: pick(['before', 'within', 'within', 'paused'] as const),
  })
  const ambushes = added.includes('ambush') ? 1 + random.below(AMBUSHES_MAX) : 0
  const drawOffset = () => (added.includes('clientClocks') ? pick(CLOCK_OFFSETS_MS) : 0)
  // A restore needs all members. It would also bring a dropped table back.
  const mayRestore = plan.staysDead === undefined && !workloads.includes('schemas')
  const hasBackup = random.chance(BACKUP_SHARE) && mayRestore
  const isUnaided = random.chance(REPAIR.unaidedShare)
  const blows: PlannedAmbush[] = []
  if (ambushes > 0 && workloads.includes('postings')) {
    if (plan.mood === 'members') {
      blows.push({ step: pick(STEPS.postings), atMs: 0, forMs: 100, how: 'stranded' })
    } else if (workloads.includes('batches')) {
      blows.push({ step: 'mutations', atMs: chaosMs, forMs: BLACKOUT_MS, how: 'blackout' })
    }
  }
  // Another fault would often keep the stranded node from returning, or from being replaced.
  const faultsFromMs = blows[0]?.how === 'stranded' ? STRANDING_MS : 0
  return {
    ...plan,
    mood: plan.mood === 'single' && added.length > 0 ? 'mixed' : plan.mood,
    kinds: [...plan.kinds.filter(isKept), ...added],
    faults: plan.faults.filter(
      ({ kind, atMs }) => isKept(kind) && atMs >= faultsFromMs && atMs <= chaosMs,
    ),
    chaosMs: blows[0]?.how === 'blackout' ? chaosMs + BLACKOUT_MS : chaosMs,
    quietMs: 0,
    node: {
      ...plan.node,
      memoryBytesMax: 16 * MIB,
      antiEntropy: true,
      repairIntervalMs: isUnaided ? REPAIR.unaidedMs : REPAIR.rareMs,
      repairLagMs: plan.node.repairLagMs + (isCalm ? CALM_LAG_MS : 0),
    },
    keys: plan.keys.slice(0, 1),
    operations: plan.operations.map(() => []),
    workloads: { names: [CQL_WORKLOAD], workers, pauseMs },
    tables: {
      workloads,
      clockOffsetsMs: Array.from({ length: workers }, drawOffset),
      stampLeadMs: added.includes('stampLead') ? pick(STAMP_LEADS_MS) : 0,
      isAged: random.chance(SHARES.aged),
      isEmptied: random.chance(SHARES.emptied),
      ambushes: [...blows, ...Array.from({ length: ambushes }, drawAmbush)],
      ...(!isUnaided && { compareEveryMs: Math.round(random.between(...COMPARE_EVERY_MS)) }),
      ...(hasBackup && { backupAtMs: Math.round(random.between(0, chaosMs * 0.8)) }),
      ...(random.chance(MERGES.share) && {
        mergeEveryMs: Math.round(random.between(...MERGES.everyMs)),
      }),
      ...(workloads.includes('sums') && { sumRows: pick(SUM_ROWS) }),
    },
  }
}

/** A run in which programs watch tables. It leaves restores and grace periods to the others. */
export function withTableWatches(base: Plan): Plan {
  const plan = withTables(base, ['watches'])
  const { backupAtMs: _, ...tables } = plan.tables!
  return { ...plan, tables: { ...tables, isAged: false, isEmptied: false } }
}

/** Returns the workloads of a seed, far faster than its whole plan is drawn. */
export function tableWorkloadsOf(seed: number): TableWorkloadName[] {
  const whole = new KeyedRandom(seed, 'plan:whole-statements')
  if (whole.chance(WHOLE_SHARE)) return [...WHOLE[whole.below(WHOLE.length)]!]
  const random = new KeyedRandom(seed, 'plan:table-workloads')
  const draw = () => DRAWN[random.below(DRAWN.length)]!
  return [...new Set(Array.from({ length: 1 + random.below(WORKLOADS_MAX) }, draw))]
}
