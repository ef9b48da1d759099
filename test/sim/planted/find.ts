import { MEMBER_KINDS, SITE_CHANGES } from '../faults'
import {
  ATOMIC_SEEDS,
  AUTOPILOT_SEEDS,
  DATACENTER_SEEDS,
  hasWorkload,
  INDEX_SEEDS,
  LANE_SEEDS,
  MEMBER_SEEDS,
  makePlan,
  type Plan,
  PROGRAM_SEEDS,
  PROTOCOL_SEEDS,
  REDIS_ORDER_SEEDS,
  ROW_WATCH_SEEDS,
  TABLE_SEEDS,
  TRANSACTION_SEEDS,
} from '../plan'
import { PLANTED_BUGS } from '../planted-bugs'
import { workloadsOf } from '../protocols/draw-protocols'
import { runPlan } from '../run'
import { tableWorkloadsOf } from '../tables/draw-tables'
import { PLANTED_VARIABLE, runSuite } from './jest'
import { type ClusterBug, isClusterBug, type PlantedBug, type TestedBug } from './planted-bug'

const FIRST_SEEDS = {
  atomic: ATOMIC_SEEDS,
  transactions: TRANSACTION_SEEDS,
  tables: TABLE_SEEDS,
  indexes: INDEX_SEEDS,
  rowWatches: ROW_WATCH_SEEDS,
  lanes: LANE_SEEDS,
  autopilot: AUTOPILOT_SEEDS,
  programs: PROGRAM_SEEDS,
  redisOrder: REDIS_ORDER_SEEDS,
}
/** Not the seeds of the swarm. */
export const FIRST_SEED = 500_000

/** Whether and how a planted bug was found. */
export interface PlantedFinding {
  readonly name: string
  readonly found: boolean
  /** Runs that it took: of seeds with the faults it needs, or of the suites. */
  readonly runs: number
  readonly runsMax: number
  /** Where: a seed, or what the failing test says of it. */
  readonly where: string
  /** The rule that was broken, or the test that failed. */
  readonly by: string
}

export interface FindOptions {
  readonly firstSeed: number
  /** Instead of the bug's own bound. */
  readonly seedsMax?: number | undefined
}

export function plantedBug(name: string): PlantedBug {
  const bug = PLANTED_BUGS.find((each) => each.name === name)
  if (bug === undefined) throw new Error(`there is no planted bug '${name}'`)
  return bug
}

/** Plants the bug that the environment names, for as long as this process lives. */
export function plantFromEnvironment(): void {
  const name = process.env[PLANTED_VARIABLE]
  if (name !== undefined) plantedBug(name).plant()
}

export function findPlanted(name: string, options: FindOptions): Promise<PlantedFinding> {
  const bug = plantedBug(name)
  return isClusterBug(bug) ? findInClusters(bug, options) : findByTests(bug)
}

/**
 * The seeds from `firstSeed` on whose plans have what it takes to show the bug; where it needs members that change,
 * those of such runs, and where it is about atomic operations or transactions, runs with those.
 */
export function* plansFor(bug: ClusterBug, firstSeed: number): Generator<Plan> {
  const { needs, kind, nodes, workload, tableWorkload, hasDatacenters = false, fits } = bug
  const isOfMembers = needs.some((kind) =>
    [...MEMBER_KINDS, ...SITE_CHANGES].some((each) => each === kind),
  )
  const usual = isOfMembers ? MEMBER_SEEDS : 0
  const from =
    workload !== undefined ? PROTOCOL_SEEDS : kind === undefined ? usual : FIRST_SEEDS[kind]
  for (let seed = firstSeed + from + (hasDatacenters ? DATACENTER_SEEDS : 0); ; seed += 1) {
    const canSkipEarly = workload !== undefined && !hasDatacenters
    if (canSkipEarly && !workloadsOf(seed).names.includes(workload)) continue
    if (tableWorkload !== undefined && tableWorkloadsOf(seed).join() !== tableWorkload) continue
    const plan = makePlan(seed)
    if (nodes !== undefined && plan.nodes !== nodes) continue
    const isTooCalm = plan.mood === 'calm' && !hasDatacenters
    if (workload === undefined ? isTooCalm : !hasWorkload(plan, workload)) continue
    if (fits?.(plan) === false) continue
    if (needs.every((kind) => plan.kinds.includes(kind))) yield plan
  }
}

export async function findInClusters(
  bug: ClusterBug,
  { firstSeed, seedsMax = bug.seedsMax }: FindOptions,
): Promise<PlantedFinding> {
  const { name, rules } = bug
  let runs = 0
  let note = ''
  for (const plan of plansFor(bug, firstSeed)) {
    if (runs === seedsMax) break
    runs += 1
    const rule = await ruleBrokenBy(bug, plan)
    if (rule === undefined) continue
    const where = `seed ${plan.seed}`
    if (!rules.includes(rule)) {
      note ||= `${where} breaks ${rule}, which is not among the bug's rules`
      continue
    }
    const without = (await runPlan(plan)).violations
    if (without.length === 0) return { name, found: true, runs, runsMax: seedsMax, where, by: rule }
    note = `${where} breaks ${without[0]!.rule} without the bug, too`
  }
  return { name, found: false, runs, runsMax: seedsMax, where: '', by: note }
}

/** The first of the bug's rules that a run breaks with the bug in; else any other; else undefined. */
async function ruleBrokenBy(bug: ClusterBug, plan: Plan): Promise<string | undefined> {
  const takeOut = bug.plant()
  try {
    const broken = (await runPlan(plan)).violations.map(({ rule }) => rule)
    return broken.find((rule) => bug.rules.includes(rule)) ?? broken[0]
  } finally {
    takeOut()
  }
}

/** Runs the tests that must notice the bug, with the bug in each of their worlds, until one fails. */
async function findByTests(bug: TestedBug): Promise<PlantedFinding> {
  const once = { name: bug.name, runs: 1, runsMax: 1 }
  let note = ''
  let passed = 0
  for (const suite of bug.suites) {
    const tests = await runSuite(suite, { ...bug, planted: bug.name })
    const failed = tests.find(({ status }) => status === 'failed')
    passed += tests.filter(({ status }) => status === 'passed').length
    if (failed === undefined) continue
    const by = failed.fullName
    const [without] = await runSuite(suite, { ...bug, tests: patternOf(by) })
    if (without?.status === 'passed') {
      const seed = /(call \d+ of \d+, )?seed \d+/.exec(failed.failureMessages.join('\n'))
      return { ...once, found: true, where: seed?.[0] ?? '', by }
    }
    note = `'${by}' fails without the bug, too`
  }
  // Else a test that has been renamed would let the bug pass for one that is not noticed.
  if (passed === 0 && note === '') throw new Error(`no test of '${bug.name}' has run`)
  return { ...once, found: false, where: '', by: note }
}

/** For a test of this very name. */
function patternOf(name: string): string {
  return `^${name.replace(/[.*+?^${}()|[\]\\]/g, '\\$&')}$`
}
