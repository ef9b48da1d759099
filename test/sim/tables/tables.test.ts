import { deepOnly, deepTest } from '../../tiers'
import { DATACENTER_SEEDS, makePlan, type Plan, ROW_WATCH_SEEDS, TABLE_SEEDS } from '../plan'
import { areSame } from '../reconcile'
import { formatFailure } from '../report'
import { type RunResult, runPlan } from '../run'
import { isSmallPlan } from '../small-plan'
import type { TableWorkloadName } from './draw-tables'

const TIMEOUT_MS = 300_000

function firstPlan(from: number, fits: (plan: Plan) => boolean): Plan {
  for (let seed = from; ; seed += 1) {
    const plan = makePlan(seed)
    if (fits(plan)) return plan
  }
}

/** Returns a small plan with faults, and gives it these workloads. */
function smallPlan(workloads: readonly TableWorkloadName[]): Plan {
  const plan = firstPlan(TABLE_SEEDS, (each) => isSmallPlan(each) && each.mood === 'mixed')
  const { backupAtMs: _, ...tables } = plan.tables!
  return { ...plan, tables: { ...tables, workloads, ambushes: [] } }
}

async function expectRight(plan: Plan): Promise<RunResult> {
  const result = await runPlan(plan)
  if (result.violations.length > 0) throw new Error(formatFailure(result))
  expect(result.counters['cql ok']).toBeGreaterThan(50)
  return result
}

describe('simulation: tables', () => {
  deepTest(
    'rows, turns and changes of the schema: all rules hold, and the sweep works',
    async () => {
      const { counters } = await expectRight(smallPlan(['rows', 'turns', 'schemas']))
      expect(counters.rowCellsRemoved).toBeGreaterThan(0)
    },
    TIMEOUT_MS,
  )

  deepTest(
    'coordinators are lost within their steps: all rules hold',
    async () => {
      const base = smallPlan(['conditions', 'counters', 'batches'])
      const ambushes = (['cells', 'mutations'] as const).map((step, i) => {
        return { step, atMs: 2_000 * i, forMs: 500, how: 'within' } as const
      })
      const tables = { ...base.tables!, ambushes, backupAtMs: 2_500 }
      const plan: Plan = { ...base, kinds: ['ambush'], faults: [], tables }
      const result = await expectRight(plan)
      for (const probe of ['lostAt cells', 'lostAt mutations', 'restores']) {
        expect([probe, result.counters[`cql ${probe}`]]).toEqual([probe, 1])
      }
      expect(areSame(result, await runPlan(plan))).toBe(true)
    },
    TIMEOUT_MS,
  )

  deepTest(
    "the replicas' cutoffs are ahead of a node's clock: a restore through that node waits",
    async () => {
      const { counters } = await expectRight(makePlan(TABLE_SEEDS + 515))
      expect(counters['cql restores']).toBe(1)
    },
    TIMEOUT_MS,
  )

  test(
    'watches of tables under faults: no write is missed',
    async () => {
      const fits = (plan: Plan) => isSmallPlan(plan) && plan.mood === 'mixed'
      const { counters } = await expectRight(firstPlan(ROW_WATCH_SEEDS, fits))
      expect(counters['cql watch writesShown']).toBeGreaterThan(50)
    },
    TIMEOUT_MS,
  )

  const kinds = deepOnly(
    ['members change', TABLE_SEEDS, 'members'],
    ['several datacenters', TABLE_SEEDS + DATACENTER_SEEDS, 'mixed'],
  )
  for (const [name, from, mood] of kinds) {
    test(
      `${name}: all rules hold, and no cell stays`,
      async () => {
        const fits = (plan: Plan) => plan.mood === mood && plan.tables!.isEmptied
        const { counters } = await expectRight(firstPlan(from, fits))
        expect(counters['cql no cells-left']).toBe(1)
      },
      TIMEOUT_MS,
    )
  }
})
