import { byTier, deepOnly, IS_DEEP } from '../../tiers'
import { hasWorkload, makePlan, type Plan, PROTOCOL_SEEDS } from '../plan'
import { formatFailure } from '../report'
import { runPlan } from '../run'
import { DATACENTER_WORKLOADS, WORKLOADS } from './workloads'

/** The gate takes short runs of three nodes under a light load, with two workloads if possible. */
function isOfTier({ nodes, chaosMs, workloads }: Plan): boolean {
  const { names, pauseMs } = workloads!
  const isShared = names.length === 2 || names.includes('backups')
  return byTier(nodes === 3 && chaosMs < 6_500 && pauseMs >= 80 && isShared, nodes >= 3)
}

function firstPlan(isWanted: (plan: Plan) => boolean): Plan {
  for (let seed = PROTOCOL_SEEDS; ; seed += 1) {
    const plan = makePlan(seed)
    if (isOfTier(plan) && isWanted(plan)) return plan
  }
}

/** A run has several workloads, so one run serves the tests of all of them. */
const runs = new Map<Plan, ReturnType<typeof runPlan>>()

/** Whether no run has had one of the plan's workloads yet, or only one workload is left. */
function isNew(plan: Plan): boolean {
  const left = NAMES.filter((name) => ![...runs.keys()].some((each) => hasWorkload(each, name)))
  const { names } = plan.workloads!
  const pairable = left.filter((name) => name !== 'backups')
  return pairable.length < 2 || names.every((name) => left.includes(name))
}

function runWith(isWanted: (plan: Plan) => boolean): ReturnType<typeof runPlan> {
  const plan =
    [...runs.keys()].find(isWanted) ?? firstPlan((it) => isWanted(it) && (IS_DEEP || isNew(it)))
  if (!runs.has(plan)) runs.set(plan, runPlan(plan))
  return runs.get(plan)!
}

const NAMES = Object.keys(WORKLOADS).filter((name) => !DATACENTER_WORKLOADS.includes(name))

describe.each(NAMES)('simulation: workload %s', (name) => {
  test.each([...deepOnly('calm'), 'mixed'])('a %s run: all rules hold', async (mood) => {
    const result = await runWith((plan) => plan.mood === mood && hasWorkload(plan, name))
    if (result.violations.length > 0) throw new Error(formatFailure(result))
    const calls = result.history.calls.filter(({ workload }) => workload === name)
    expect(calls.filter(({ outcome }) => mood !== 'calm' || outcome === 'ok')).not.toEqual([])
  })
})
