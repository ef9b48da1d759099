import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { byTier } from '../tiers'
import type { Plan } from './plan'
import { FIRST_SEED, findInClusters } from './planted/find'
import { testFileOf } from './planted/jest'
import { type ClusterBug, isClusterBug } from './planted/planted-bug'
import { PLANTED_BUGS } from './planted-bugs'
import { isSmallPlan } from './small-plan'

const TIMEOUT_MS = 600_000
/** What takes more seeds, and what other tests must find, is for `npm run simulate:sensitivity`. */
const QUICK_SEEDS_MAX = 10

/** These bugs take long runs or several to find, so the gate leaves them to the search. */
const COSTLY = [
  'a cluster map is used before it is durable',
  'what a node held of a partition stays when it leaves and joins',
  'writes with the same timestamp share their stamp',
  'a script that fails within a transaction keeps its messages',
  'the end of a lease deletes keys that others have created anew',
  'tables: an old timestamp overwrites its shape under a new stamp',
]

/** Limits the search for a bug to small plans with at most one workload, under a light load. */
function inSmallPlans(bug: ClusterBug): ClusterBug {
  const isLight = ({ workloads: load }: Plan) =>
    load === undefined || (load.names.length === 1 && load.workers <= 3 && load.pauseMs >= 50)
  const fits = (plan: Plan) => isSmallPlan(plan) && isLight(plan) && bug.fits?.(plan) !== false
  return { ...bug, fits }
}

describe('simulation: planted bugs are found', () => {
  const quick = PLANTED_BUGS.filter(isClusterBug).filter((bug) => bug.seedsMax <= QUICK_SEEDS_MAX)
  const ofGate = quick.filter(({ name }) => !COSTLY.includes(name)).map(inSmallPlans)
  const table = byTier(ofGate, quick).map((bug) => [bug.name, bug] as const)

  async function isFound(name: string, bug: ClusterBug): Promise<void> {
    const { found, runs, by, where } = await findInClusters(bug, { firstSeed: FIRST_SEED })
    const how = found ? `after ${runs} runs, by ${by}, ${where}` : `not in ${runs} runs ${by}`
    process.stderr.write(`planted: ${name}: found ${how}\n`)
    expect(found).toBe(true)
  }

  test.each(table)('%s', isFound, TIMEOUT_MS)

  test('simulation: planted bugs have names of their own', () => {
    expect(new Set(PLANTED_BUGS.map(({ name }) => name)).size).toBe(PLANTED_BUGS.length)
  })

  test('simulation: the test files that must find planted bugs exist', () => {
    const suites = PLANTED_BUGS.flatMap((bug) => (isClusterBug(bug) ? [] : bug.suites))
    const exists = (suite: string) => existsSync(join(__dirname, '../..', testFileOf(suite)))
    expect(suites.filter((suite) => !exists(suite))).toEqual([])
  })

  test('simulation: every planted bug can be planted, and taken out again', () => {
    for (const bug of PLANTED_BUGS) bug.plant()()
  })
})
