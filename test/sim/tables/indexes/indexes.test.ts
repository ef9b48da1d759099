import { deepOnly } from '../../../tiers'
import { INDEX_SEEDS, makePlan, type Plan } from '../../plan'
import { formatFailure } from '../../report'
import { runPlan } from '../../run'
import { isSmallPlan } from '../../small-plan'

const TIMEOUT_MS = 300_000

const KINDS: (readonly [name: string, probe: string, fits: (plan: Plan) => boolean])[] = [
  [
    'postings are damaged',
    'index damages',
    (plan) => isSmallPlan(plan) && plan.kinds.includes('indexDamage'),
  ],
  ...deepOnly<(typeof KINDS)[number]>(
    [
      'a backup is restored',
      'restores',
      ({ mood, tables }) => mood === 'calm' && tables!.backupAtMs !== undefined,
    ],
    ['members change', 'index postingsChecked', ({ mood }) => mood === 'members'],
  ),
]

test.each(KINDS)(
  'simulation: indexes: %s: all rules hold, and postings are read and cleaned',
  async (_name, probe, fits) => {
    let plan = makePlan(INDEX_SEEDS)
    // A tuned run may switch the indexes off, and reads at ALL need all nodes.
    while (plan.isTuned || plan.staysDead !== undefined || !fits(plan))
      plan = makePlan(plan.seed + 1)
    const result = await runPlan(plan)
    if (result.violations.length > 0) throw new Error(formatFailure(result))
    const usual = ['lookUps', 'cleaned', 'rowsCompared', 'viewRows'].map((name) => `index ${name}`)
    expect([probe, ...usual].filter((name) => !result.counters[`cql ${name}`])).toEqual([])
  },
  TIMEOUT_MS,
)
