import { deepOnly, IS_DEEP } from '../../tiers'
import type { FaultKind } from '../faults'
import {
  DATACENTER_SEEDS,
  EVERYTHING_SEEDS,
  hasWorkload,
  MEMBER_SEEDS,
  makePlan,
  type Plan,
  PROTOCOL_SEEDS,
} from '../plan'
import { formatFailure } from '../report'
import { runPlan } from '../run'

const TIMEOUT_MS = 600_000
/** Small clusters cost less. `npm run simulate -- --datacenters` runs all sizes. */
const NODES_MAX = 3

const isMixed = ({ operations }: Plan) => operations.flat().some(({ condition }) => condition)
const has = ({ kinds }: Plan, kind: FaultKind) => kinds.includes(kind)
const isNear = ({ sites }: Plan) => sites!.latencyMs < 40
const isShort = ({ chaosMs, node }: Plan) => chaosMs < 8_000 && node.repairIntervalMs >= 5_000

type Case = [title: string, firstSeed: number, isWanted: (plan: Plan) => boolean]

test.each<Case>([
  [
    'a datacenter is lost',
    MEMBER_SEEDS,
    (plan) => isMixed(plan) && has(plan, 'loseSite') && (IS_DEEP || isShort(plan)),
  ],
  ['traffic', PROTOCOL_SEEDS, (plan) => hasWorkload(plan, 'traffic')],
  ...deepOnly<Case>([
    'everything at once, while the home moves',
    EVERYTHING_SEEDS,
    (plan) => isMixed(plan) && isNear(plan) && has(plan, 'home') && plan.kinds.length <= 3,
  ]),
])(
  'simulation: datacenters: %s: all rules hold',
  async (_, kind, isWanted) => {
    let plan = makePlan(DATACENTER_SEEDS + kind)
    while (plan.nodes > NODES_MAX || plan.sites!.spare || !isWanted(plan)) {
      plan = makePlan(plan.seed + 1)
    }
    const result = await runPlan(plan)
    if (result.violations.length > 0) throw new Error(formatFailure(result))
    const { records, calls } = result.history
    expect(records.some(({ outcome }) => outcome === 'ok')).toBe(true)
    const served = calls.filter(({ outcome }) => outcome === 'ok').map(({ workload }) => workload)
    expect(new Set(served)).toEqual(new Set(plan.workloads?.names))
  },
  TIMEOUT_MS,
)
