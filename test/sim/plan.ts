import { KeyedRandom } from '@cassiopeia/env'
import type { ConsistencyLevel } from '@cassiopeia/protocol'
import { type AtomicVerb, withAtomicCalls } from './atomic/draw-atomic'
import { type PlannedAutopilot, withAutopilot } from './autopilot/draw-autopilot'
import { type Condition, withLevels } from './datacenters/draw-calls'
import { makeDatacenterPlan } from './datacenters/draw-datacenters'
import type { PlannedSites } from './datacenters/layout'
import { drawFaults, NODES_NEEDED } from './draw-faults'
import { drawOperations } from './draw-operations'
import { drawClientOptions, drawNodeOptions } from './draw-options'
import { FAULT_KINDS, type FaultKind, type PlannedFault, POWER_KINDS } from './faults'
import { type PlannedLanes, withLanes } from './lanes/draw-lanes'
import { makeMembersPlan } from './members/draw-members'
import { withPrograms } from './programs/draw-programs'
import { withEverything } from './protocols/draw-everything'
import { type PlannedWorkloads, withProtocols } from './protocols/draw-protocols'
import { withRedisOrder } from './redis-order/draw-plan'
import { type PlannedTables, withTables, withTableWatches } from './tables/draw-tables'
import { withIndexes } from './tables/indexes/draw-indexes'
import { type PlannedTransaction, withTransactions } from './transactions/draw-transactions'

export type Level = ConsistencyLevel
export type Verb = 'set' | 'get' | 'del'

export interface PlannedOperation {
  /** Milliseconds of the client's own clock between the previous answer and this call. */
  readonly waitMs: number
  readonly verb: Verb
  readonly key: string
  readonly level: Level
  /** Bytes that pad the value of a set. */
  readonly padBytes: number
  /** After which the value of a set expires; absent when it does not. */
  readonly ttlMs?: number
  /** Makes a write conditional. */
  readonly condition?: Condition
  /** Instead of the verb: a call that is judged with all others on its key. */
  readonly atomic?: AtomicVerb
  /** Instead of both: a call on several keys. */
  readonly transaction?: PlannedTransaction
}

/** What every node of a run is started with, besides addresses and ports. */
export interface PlannedNodeOptions {
  readonly sync: 'group' | 'periodic' | 'none'
  readonly syncIntervalMs: number
  readonly segmentBytes: number
  readonly memoryBytesMax: number
  readonly memtableBytes: number
  readonly diskReserveBytes: number
  readonly inlineWriteBytesMax: number
  readonly smallCollectionBytesMax?: number
  readonly valueBytesMax?: number
  readonly readInPlace: boolean
  readonly rewriteLivePercentMax: number
  readonly valueFileBytesMin: number
  readonly partitionBits: number
  /** Absent: three, or fewer where there are fewer nodes. */
  readonly replicationFactor?: number
  readonly hintBytesMax: number
  readonly hintAgeMaxMs: number
  readonly antiEntropy: boolean
  readonly repairIntervalMs: number
  readonly repairLagMs: number
  readonly repairShare: number
  readonly gossipIntervalMs: number
  readonly phiThreshold: number
  readonly hedgeMinMs: number
  readonly hedgeMaxMs: number
  readonly reserveAheadMs: number
  readonly pingIntervalMs: number
  readonly silenceMaxMs: number
  readonly handshakeTimeoutMs: number
  readonly frameTimeoutMs: number
  readonly backoffMinMs: number
  readonly backoffMaxMs: number
}

export interface PlannedClientOptions {
  readonly timeoutMs: number
  readonly attemptTimeoutMs: number
  readonly hedgeAfterMs: number
  readonly backoffMinMs: number
  readonly backoffMaxMs: number
}

/**
 * Everything that a run does, as data: the same plan gives the same run. `makePlan` draws it from a
 * seed; whoever shrinks a failure takes things out of it.
 */
export interface Plan {
  readonly seed: number
  /** 'calm': no fault, so no error is allowed. 'single': one kind of fault. 'members': they change. */
  readonly mood: 'calm' | 'single' | 'mixed' | 'members'
  readonly kinds: readonly FaultKind[]
  /** Those that found the cluster. */
  readonly nodes: number
  /** Nodes are spread over so many, one after the other. Absent: all are in one. */
  readonly racks?: number
  /** Absent: the cluster has one datacenter, and no keyspaces. */
  readonly sites?: PlannedSites
  /** Absent: each machine has one member. */
  readonly lanes?: PlannedLanes
  /** Absent: only the operator changes the members. */
  readonly autopilot?: PlannedAutopilot
  /**
   * Where members change: the founder that holds the previous release's feature level, until it is
   * restarted or has left. Absent: the cluster is founded at the latest level.
   */
  readonly earlierFounder?: number
  /** Until heal. With a lull, calls pause in the middle for longer than hints are kept. */
  readonly chaosMs: number
  /** How long nobody calls after heal, so that repair goes round and tombstones may be forgotten. */
  readonly quietMs: number
  /** The node that is not started again at heal, if any. */
  readonly staysDead?: number
  /** Whether code takes rare paths at random: see docs/internals/simulation.md. */
  readonly buggify: boolean
  /** Whether the seed lowers thresholds and switches shortcuts off. Absent: it does not. */
  readonly isTuned?: boolean
  /** These thresholds are set by name, whether the run is tuned or not. */
  readonly thresholds?: Readonly<Record<string, number>>
  /** Clients of all protocols, besides those of `operations`. */
  readonly workloads?: PlannedWorkloads
  /** Absent: the run has no CQL tables. */
  readonly tables?: PlannedTables
  readonly node: PlannedNodeOptions
  readonly client: PlannedClientOptions
  readonly keys: readonly string[]
  /** By client. A client makes one call at a time. */
  readonly operations: readonly (readonly PlannedOperation[])[]
  readonly faults: readonly PlannedFault[]
}

/** Replicas of each key where there are as many nodes. */
const REPLICATION_FACTOR = 3
const BUSY_MS = [5_000, 12_000] as const
/** Of all seeds, those in which time passes all windows. */
const LULL_SHARE = 0.22
const KEYS_MAX = 60
const CLIENTS_MAX = 12
/** One to seven nodes, three and five most often. */
const NODES = [1, 2, 3, 3, 3, 3, 3, 3, 3, 3, 4, 4, 4, 5, 5, 5, 5, 5, 6, 7] as const
/** Jumps of clocks stop much else, so they are in few of the mixed seeds. */
const JUMP_SHARE = 0.06
/** Of the mixed seeds, those in which nodes start in 1970. */
const UNSET_SHARE = 0.12
/** Of the seeds with several kinds of faults, those in which processors are slow at times. */
const SLOW_SHARE = 0.2
/** The share of the seeds with changing members that begin at feature level 0. */
const UPGRADE_SHARE = 0.5

export function replicationFactorOf({ nodes }: Plan): number {
  return Math.min(REPLICATION_FACTOR, nodes)
}

/** Seeds from here on are of runs in which members change; what they are made of is in `members/`. */
export const MEMBER_SEEDS: number = 10_000_000_000

/** Seeds from here on are of runs with atomic calls; of every other one the members change. */
export const ATOMIC_SEEDS: number = 20_000_000_000

/** Seeds from here on are of runs with transactions on several keys, likewise. */
export const TRANSACTION_SEEDS: number = 30_000_000_000

/** Seeds from here on are of runs with clients of all protocols; in every fifth, members change. */
export const PROTOCOL_SEEDS: number = 40_000_000_000

/** Seeds from here on are of runs with all of these at once; in most of them members change. */
export const EVERYTHING_SEEDS: number = 50_000_000_000

/** Seeds from here on are of runs with CQL tables; in every third, members change. */
export const TABLE_SEEDS: number = 60_000_000_000

/** Seeds from here on are of runs that are judged as programs see them: see `programs/`. */
export const PROGRAM_SEEDS: number = 70_000_000_000

/** Seeds from here on are of runs with indexes and views; in every third, members change. */
export const INDEX_SEEDS: number = 80_000_000_000

/** Seeds from here on are of runs with watches of tables; in every third, members change. */
export const ROW_WATCH_SEEDS: number = 90_000_000_000

/** Added to a seed of any kind, this gives a run of that kind with datacenters and keyspaces. */
export const DATACENTER_SEEDS: number = 100_000_000_000

/** Seeds from here on are of runs with lanes. Their workloads take turns. */
export const LANE_SEEDS: number = 200_000_000_000

/** Seeds from here on are of runs in which nodes come and go by themselves. */
export const AUTOPILOT_SEEDS: number = 300_000_000_000

/** Seeds from here on are of runs judged against one Redis; in every fifth, members change. */
export const REDIS_ORDER_SEEDS: number = 400_000_000_000

/** The share of runs in which thresholds and shortcuts are drawn. */
const TUNED_SHARE = 0.7

export function makePlan(seed: number): Plan {
  const isTuned = new KeyedRandom(seed, 'plan:tuning').chance(TUNED_SHARE)
  return { isTuned, ...makePlanOfKind(seed) }
}

export function hasWorkload({ workloads }: Plan, name: string): boolean {
  return workloads?.names.includes(name) === true
}

function makePlanOfKind(seed: number): Plan {
  if (seed >= REDIS_ORDER_SEEDS) return withRedisOrder(makeBasePlan(seed, seed % 5 === 4))
  if (seed >= AUTOPILOT_SEEDS) return makePlanWithAutopilot(seed)
  if (seed >= LANE_SEEDS) return makePlanWithLanes(seed)
  if (seed >= DATACENTER_SEEDS) return makePlanWithDatacenters(seed)
  if (seed >= ROW_WATCH_SEEDS) return withTableWatches(makeBasePlan(seed, seed % 3 === 2))
  if (seed >= INDEX_SEEDS) return withIndexes(makeBasePlan(seed, seed % 3 === 2))
  if (seed >= PROGRAM_SEEDS) return withPrograms(makeBasePlan(seed, seed % 2 === 1))
  if (seed >= TABLE_SEEDS) return withTables(makeBasePlan(seed, seed % 3 === 2))
  if (seed >= EVERYTHING_SEEDS) return withEverything(makeBasePlan(seed, seed % 4 > 0))
  if (seed >= PROTOCOL_SEEDS) {
    return withProtocols(makeBasePlan(seed, seed % 5 === 4))
  }
  if (seed >= ATOMIC_SEEDS) {
    const plan = makeBasePlan(seed, seed % 2 === 1)
    return seed >= TRANSACTION_SEEDS ? withTransactions(plan) : withAtomicCalls(plan)
  }
  return makeBasePlan(seed, seed >= MEMBER_SEEDS)
}

function makePlanWithAutopilot(seed: number): Plan {
  // Of fewer than four nodes, none is ever removed.
  const plan = withAutopilot(withSlowProcessors(makeUsualPlan(seed, 4)))
  return [withAtomicCalls, withTransactions][seed % 4]?.(plan) ?? plan
}

function makePlanWithLanes(seed: number): Plan {
  const plan = withLanes(makeBasePlan(seed, true))
  const others = [
    withAtomicCalls,
    withTransactions,
    withProtocols,
    withTables,
    withIndexes,
    withTableWatches,
  ]
  // Four in ten keep the plain calls.
  return others[seed % 10]?.(plan) ?? plan
}

function makePlanWithDatacenters(seed: number): Plan {
  const kind = seed - DATACENTER_SEEDS
  if (kind >= TABLE_SEEDS) {
    const hasChanges = kind % 3 === 2
    const plan = makeDatacenterPlan(seed, { hasChanges, loss: 'loseSpareSite' })
    if (kind >= ROW_WATCH_SEEDS) return withTableWatches(plan)
    return kind >= INDEX_SEEDS ? withIndexes(plan) : withTables(plan)
  }
  if (kind >= EVERYTHING_SEEDS) {
    return withEverything(withLevels(makeDatacenterPlan(seed, { hasChanges: seed % 4 > 0 })))
  }
  if (kind < ATOMIC_SEEDS) {
    const hasChanges = kind >= MEMBER_SEEDS
    return withLevels(makeDatacenterPlan(seed, { hasChanges, loss: 'loseSite' }))
  }
  const hasChanges = kind >= PROTOCOL_SEEDS ? seed % 5 === 4 : seed % 2 === 1
  const plan = makeDatacenterPlan(seed, { hasChanges, loss: 'loseSpareSite' })
  if (kind >= PROTOCOL_SEEDS) return withProtocols(plan)
  return kind >= TRANSACTION_SEEDS ? withTransactions(plan) : withAtomicCalls(plan)
}

function makeBasePlan(seed: number, changesMembers: boolean): Plan {
  return withSlowProcessors(
    changesMembers ? withEarlierFounder(makeMembersPlan(seed)) : makeUsualPlan(seed),
  )
}

function withEarlierFounder(plan: Plan): Plan {
  const random = new KeyedRandom(plan.seed, 'plan:level')
  return random.chance(UPGRADE_SHARE) ? { ...plan, earlierFounder: random.below(plan.nodes) } : plan
}

/** Drawn apart from the other kinds, which keep their faults. */
function withSlowProcessors(plan: Plan): Plan {
  const { seed, kinds, nodes, operations, chaosMs } = plan
  if (kinds.length < 2 || !new KeyedRandom(seed, 'plan:processor').chance(SLOW_SHARE)) return plan
  const slow = drawFaults(seed, ['slowProcessor'], { nodes, clients: operations.length }, chaosMs)
  const faults = [...plan.faults, ...slow].sort((a, b) => a.atMs - b.atMs)
  return { ...plan, kinds: [...kinds, 'slowProcessor'], faults }
}

/** Only then does the first attempt of a repeated write lose against all later writes. */
function areMostClocksSteady(faults: Plan['faults'], nodes: number): boolean {
  const jumping = faults.flatMap(({ action }) =>
    action.type === 'clockJump' || action.type === 'strobe' ? [action.node] : [],
  )
  return new Set(jumping).size < nodes / 2
}

function makeUsualPlan(seed: number, nodesMin = 1): Plan {
  const random = new KeyedRandom(seed, 'plan:shape')
  const kinds = withUnsetClocks(seed, drawKinds(random))
  const mood = kinds.length === 0 ? 'calm' : kinds.length === 1 ? 'single' : 'mixed'
  const nodes = Math.max(nodesMin, drawNodes(random, mood === 'single' ? kinds[0] : undefined))
  // A few of them more often than many, and keys likewise.
  const clients = 1 + Math.floor(CLIENTS_MAX * random.unit() ** 1.5)
  const keyCount = Math.ceil(KEYS_MAX ** (random.unit() ** 0.8))
  const keys = Array.from({ length: keyCount }, (_, index) => `key-${index}`)
  const hasLull = random.chance(LULL_SHARE)
  const node = drawNodeOptions(new KeyedRandom(seed, 'plan:node'), {
    // What is not synced is lost with the power, as promised: only group commit is cut off from it.
    isPowerSafe: !POWER_KINDS.some((kind) => kinds.includes(kind)),
    isFullAtTimes: kinds.includes('diskFull'),
    hasLull,
  })
  const busyMs = Math.round(random.between(...BUSY_MS))
  const windowMs = Math.max(node.repairIntervalMs * 3, node.hintAgeMaxMs) + node.repairLagMs
  const lullMs = hasLull ? Math.round(windowMs * random.between(1, 1.5)) : 0
  const chaosMs = busyMs + lullMs
  const staysDead = drawStaysDead(random, nodes, kinds)
  const faults = drawFaults(seed, kinds, { nodes, clients }, chaosMs)
  return {
    seed,
    mood,
    kinds,
    nodes,
    chaosMs,
    quietMs: lullMs,
    ...(staysDead === undefined ? {} : { staysDead }),
    buggify: mood !== 'calm',
    node,
    client: drawClientOptions(new KeyedRandom(seed, 'plan:client'), {
      isCalm: mood === 'calm',
      neverRepeats: !areMostClocksSteady(faults, nodes),
    }),
    keys,
    operations: drawOperations(seed, clients, keys, {
      chaosMs,
      lull: { atMs: Math.round(busyMs * random.between(0.3, 0.7)), forMs: lullMs },
    }),
    faults,
  }
}

/** Drawn apart from the others, so that most seeds remain what they were before there was this kind. */
function withUnsetClocks(seed: number, kinds: readonly FaultKind[]): readonly FaultKind[] {
  const isWanted = kinds.length > 1 && new KeyedRandom(seed, 'plan:start').chance(UNSET_SHARE)
  return isWanted ? [...kinds, 'unset'] : kinds
}

const DRAWN_KINDS = FAULT_KINDS.filter((kind) => kind !== 'unset' && kind !== 'slowProcessor')

/** 10 % calm, 15 % one kind, the rest each kind by chance. */
function drawKinds(random: KeyedRandom): FaultKind[] {
  const draw = random.unit()
  if (draw < 0.1) return []
  if (draw < 0.25) return [DRAWN_KINDS[random.below(DRAWN_KINDS.length)]!]
  const share = random.between(0.1, 0.5)
  const drawn = DRAWN_KINDS.filter((kind) => random.chance(kind === 'jump' ? JUMP_SHARE : share))
  return drawn.length < 2 ? ['partition', 'skew'] : drawn
}

/** @param only The one kind of fault, which there must be nodes enough for. */
function drawNodes(random: KeyedRandom, only: FaultKind | undefined): number {
  const drawn = NODES[random.below(NODES.length)]!
  return only === undefined ? drawn : Math.max(drawn, NODES_NEEDED[only] ?? 1)
}

/** Not where another node's files may be damaged: the two that are left would not be enough. */
function drawStaysDead(
  random: KeyedRandom,
  nodes: number,
  kinds: readonly FaultKind[],
): number | undefined {
  const drawn = random.chance(0.3) ? random.below(nodes) : undefined
  const isPossible = nodes >= REPLICATION_FACTOR && kinds.length > 0 && !kinds.includes('rot')
  return isPossible ? drawn : undefined
}
