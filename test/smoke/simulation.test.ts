/** One simulated run with faults of each kind. test/sim runs many more. */
import {
  ATOMIC_SEEDS,
  MEMBER_SEEDS,
  makePlan,
  type Plan,
  PROTOCOL_SEEDS,
  TRANSACTION_SEEDS,
} from '../sim/plan'
import { formatFailure } from '../sim/report'
import { runPlan } from '../sim/run'
import { IS_DEEP } from '../tiers'

const isShort = ({ quietMs, chaosMs, operations, workloads }: Plan) =>
  quietMs === 0 && chaosMs < 7_000 && operations.length <= 4 && (workloads?.pauseMs ?? 100) >= 80

test.each([
  ['plain reads and writes', 1],
  ['members that change', MEMBER_SEEDS],
  ['atomic operations', ATOMIC_SEEDS],
  ['transactions', TRANSACTION_SEEDS],
  ['clients of every protocol', PROTOCOL_SEEDS],
])('smoke: a simulated cluster with faults and %s: no rule is broken', async (_, firstSeed) => {
  let plan = makePlan(firstSeed)
  while (plan.nodes !== 3 || plan.kinds.length < 3 || !(IS_DEEP || isShort(plan))) {
    plan = makePlan(plan.seed + 1)
  }
  const result = await runPlan(plan)
  if (result.violations.length > 0) throw new Error(formatFailure(result))
  const { records, calls, faults } = result.history
  expect([...records, ...calls].some(({ outcome }) => outcome === 'ok')).toBe(true)
  expect(faults).not.toEqual([])
})
