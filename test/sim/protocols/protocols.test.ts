import { byTier, deepOnly, deepTest, IS_DEEP } from '../../tiers'
import { hasWorkload, makePlan, type Plan, PROTOCOL_SEEDS } from '../plan'
import { formatFailure } from '../report'
import { runPlan } from '../run'
import { isSmallPlan } from '../small-plan'
import { type PlannedWorkloads, workloadsOf } from './draw-protocols'
import { DATACENTER_WORKLOADS, LONE_WORKLOADS, WORKLOADS } from './workloads'

/** A run has several workloads, so one run serves the tests of all of them. */
const runs = new Map<Plan, ReturnType<typeof runPlan>>()

/** The gate takes light loads, and pairs of workloads that no run has had yet if possible. */
function suitsGate({ names, workers, pauseMs }: PlannedWorkloads): boolean {
  if (workers !== 3 || pauseMs < 80) return false
  const left = NAMES.filter((name) => ![...runs.keys()].some((each) => hasWorkload(each, name)))
  const pairable = left.filter((name) => !LONE_WORKLOADS.includes(name))
  if (pairable.length < 2) return names.length === 1
  return names.length === 2 && names.every((name) => left.includes(name))
}

function firstPlan(name: string, mood: string): Plan {
  for (let seed = PROTOCOL_SEEDS; ; seed += 1) {
    const workloads = workloadsOf(seed)
    if (!workloads.names.includes(name) || !(IS_DEEP || suitsGate(workloads))) continue
    const plan = makePlan(seed)
    const isOfTier = byTier(isSmallPlan(plan) && plan.kinds.length >= 2, plan.nodes >= 3)
    if (isOfTier && plan.mood === mood) return plan
  }
}

function runWith(name: string, mood: string): ReturnType<typeof runPlan> {
  const isWanted = (plan: Plan) => plan.mood === mood && hasWorkload(plan, name)
  const plan = [...runs.keys()].find(isWanted) ?? firstPlan(name, mood)
  if (!runs.has(plan)) runs.set(plan, runPlan(plan))
  return runs.get(plan)!
}

const NAMES = Object.keys(WORKLOADS).filter((name) => !DATACENTER_WORKLOADS.includes(name))

describe.each(NAMES)('simulation: workload %s', (name) => {
  // A run with such a workload costs as much as two others.
  const testInTier = LONE_WORKLOADS.includes(name) ? deepTest : test
  testInTier.each([...deepOnly('calm'), 'mixed'])('a %s run: all rules hold', async (mood) => {
    const result = await runWith(name, mood)
    if (result.violations.length > 0) throw new Error(formatFailure(result))
    const calls = result.history.calls.filter(({ workload }) => workload === name)
    expect(calls.filter(({ outcome }) => mood !== 'calm' || outcome === 'ok')).not.toEqual([])
  })
})
