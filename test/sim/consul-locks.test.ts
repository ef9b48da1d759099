import { LockRule } from '../../packages/agent/src/locks/lock-rule'
import { Sessions } from '../../packages/agent/src/locks/sessions'
import { testSeeds } from '../seed'
import { byTier, deepTest, deepTestSeeds } from '../tiers'
import type { CheckerName } from './consul-locks/checkers'
import { LOCK } from './consul-locks/program'
import { type Plan, runLocks } from './consul-locks/world'
import { replace } from './leases/planted-bugs'

const { decide } = LockRule
const LOCKERS = { keys: [LOCK, LOCK, LOCK], rounds: 1 } as const
/** Without a lock delay, only the agent's own clock warns the holder in time. */
const CUT_OFF: Partial<Plan> = {
  ...LOCKERS,
  faults: ['cut off an agent'],
  lockDelay: '0s',
  ttlMs: 1_000,
  faultMsMax: 12_000,
  holdMsMax: 30_000,
  mishaps: 0,
}

deepTestSeeds("consul's locks: agents and nodes fail: no two holders", 1, async (seed) => {
  const { violations, tenures } = await runLocks(seed, byTier({ rounds: 1 }, {}))
  expect(violations).toEqual([])
  expect(tenures.length).toBeGreaterThan(2)
})

testSeeds("consul's locks: an agent is cut off: its holder learns first", 1, async (seed) => {
  expect((await runLocks(seed, CUT_OFF)).violations).toEqual([])
})

testSeeds("consul's locks: one node fails: no holder loses its lock", 1, async (seed) => {
  const faults = ['kill a node', 'cut the power of a node', 'pause a node'] as const
  const plan = { faults, rounds: 1, faultMsMax: 20_000, ttlMs: 15_000, mishaps: 0 }
  const { violations, tenures } = await runLocks(seed, { ...plan, ...byTier<object>(LOCKERS, {}) })
  expect([violations, tenures.filter(({ wasLost }) => wasLost)]).toEqual([[], []])
})

const BUGS: readonly [string, CheckerName, Partial<Plan>, () => () => void][] = [
  [
    'an acquire overlooks the holder',
    'mutual exclusion',
    { ...LOCKERS, faults: ['pause a node'], faultMsMax: 1_000 },
    () =>
      replace(LockRule, 'decide', (state, change) => {
        const record = state.record && { ...state.record, holder: undefined }
        return decide(change.do === 'acquire' ? { ...state, record } : state, change)
      }),
  ],
  [
    'the loss of the lease is not reported',
    'the holder learns first',
    CUT_OFF,
    () => replace(Sessions.prototype, 'onLoss', () => () => {}),
  ],
]

deepTest.each(BUGS)(
  "consul's locks: planted bug: %s: found by %s",
  async (_, name, plan, plant) => {
    const remove = plant()
    try {
      for (let seed = 1; seed <= 20; seed += 1) {
        const { violations } = await runLocks(seed, plan)
        if (violations.some(({ checker }) => checker === name)) return
      }
    } finally {
      remove()
    }
    throw new Error('no seed has shown the bug')
  },
)
