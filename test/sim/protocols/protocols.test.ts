import { hasWorkload, makePlan, type Plan, PROTOCOL_SEEDS } from '../plan'
import { formatFailure } from '../report'
import { runPlan } from '../run'
import { DATACENTER_WORKLOADS, WORKLOADS } from './workloads'

function firstPlan(isWanted: (plan: Plan) => boolean): Plan {
  for (let seed = PROTOCOL_SEEDS; ; seed += 1) {
    const plan = makePlan(seed)
    if (plan.nodes >= 3 && isWanted(plan)) return plan
  }
}

/** A run has several workloads, so one run serves the tests of all of them. */
const runs = new Map<Plan, ReturnType<typeof runPlan>>()

function runWith(isWanted: (plan: Plan) => boolean): ReturnType<typeof runPlan> {
  const plan = [...runs.keys()].find(isWanted) ?? firstPlan(isWanted)
  if (!runs.has(plan)) runs.set(plan, runPlan(plan))
  return runs.get(plan)!
}

const NAMES = Object.keys(WORKLOADS).filter((name) => !DATACENTER_WORKLOADS.includes(name))

describe.each(NAMES)('simulation: workload %s', (name) => {
  test.each(['calm', 'mixed'])('a %s run: all rules hold', async (mood) => {
    const result = await runWith((plan) => plan.mood === mood && hasWorkload(plan, name))
    if (result.violations.length > 0) throw new Error(formatFailure(result))
    const calls = result.history.calls.filter(({ workload }) => workload === name)
    expect(calls.filter(({ outcome }) => mood !== 'calm' || outcome === 'ok')).not.toEqual([])
  })
})
