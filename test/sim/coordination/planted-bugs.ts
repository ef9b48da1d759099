import { OpenCalls } from '../../../packages/client/src/connection/open-calls'
import { Session } from '../../../packages/client/src/connection/session'
import { Gate } from '../../../packages/client/src/coordination/gate'
import { LineMembership } from '../../../packages/client/src/coordination/membership'
import { Wait } from '../../../packages/client/src/coordination/waiting'
import { LineSweeper } from '../../../packages/kv/src/services/keys/dead-entries'
import { LineCodec } from '../../../packages/kv/src/services/keys/line-codec'
import type { LockLine } from '../../../packages/protocol/src'
import { all, around } from '../planted/planted-bug'
import type { FaultName } from './faults'
import type { Plan } from './plan'
import type { RuleName } from './rules'

export interface CoordinationBug {
  readonly name: string
  readonly rule: RuleName
  /** Only plans that pass this test can show it. */
  fits(plan: Plan): boolean
  plant(): () => void
}

/** Whether the plan has one of these faults for longer than a request and a `ttlMs`. */
function hasLong({ faults, ttlMs }: Plan, ...names: FaultName[]): boolean {
  return faults.some(([name, lastsMs]) => names.includes(name) && lastsMs > 5_000 + ttlMs)
}

const hasOutage = (plan: Plan) => hasLong(plan, 'kill all nodes', 'pause all nodes')
const disconnectsOften = ({ disconnectChance }: Plan) => disconnectChance > 0.1

export const PLANTED_BUGS: readonly CoordinationBug[] = [
  {
    name: 'each edit of a line renews its dead entries',
    rule: 'dead-holder',
    fits: (plan) => !plan.patience.includes('endless') && hasLong(plan, 'kill a holder'),
    plant: () =>
      all(
        around(LineSweeper, 'note', () => {})(),
        around(LineCodec, 'encode', (_, encode, line: LockLine, expiryMs) =>
          encode({ ...line, entries: line.entries.map(({ seen: _, ...rest }) => rest) }, expiryMs),
        )(),
      ),
  },
  {
    name: 'a release does not wait for writes',
    rule: 'write-after-handover',
    fits: ({ activities }) => activities.includes('lock'),
    plant: around(Session, 'writesEnded', async () => {}),
  },
  {
    name: 'disconnect refuses the later requests of open calls',
    rule: 'cut-short',
    fits: (plan) => disconnectsOften(plan) && plan.activities.includes('writes'),
    plant: around(OpenCalls, 'resume', (_, __, step) => step()),
  },
  {
    name: 'a waiter stays in its line at disconnect',
    rule: 'dead-holder',
    fits: (plan) => disconnectsOften(plan) && plan.patience.includes('try'),
    plant: around(LineMembership, 'leave', async (member, leave) =>
      member.ports.ending.aborted && !member.isHolding ? undefined : leave(),
    ),
  },
  {
    name: 'a holder that has left keeps its timers',
    rule: 'left-behind',
    fits: disconnectsOften,
    plant: around(LineMembership, 'stopHolding', (member, stopHolding) => {
      member.lossTimer = undefined
      stopHolding()
    }),
  },
  {
    name: 'a wait ends with its first failed poll',
    rule: 'gave-up',
    fits: (plan) => hasOutage(plan) && plan.patience.includes('endless'),
    plant: around(Wait, 'until', (_, until, poll, pauseMs) => {
      const fail = ({ message }: Error) => Promise.reject(new Error(message))
      return until(() => poll().catch(fail), pauseMs)
    }),
  },
  {
    name: 'a wait obeys its limits only between polls',
    rule: 'late-end',
    fits: (plan) => hasOutage(plan) && plan.patience.includes('signal'),
    plant: around(Wait, 'onTime', (_, __, work) => work),
  },
  {
    name: "only a timer fires a lock's signal",
    rule: 'exclusion',
    fits: (plan) => hasLong(plan, 'pause a holder'),
    plant: around(LineMembership, 'checkTime', () => {}),
  },
  {
    name: 'a gate forgets its openings',
    rule: 'missed-wake-up',
    fits: ({ activities, patience }) => activities.includes('gate') && patience.includes('endless'),
    plant: around(Gate, 'lastOpening', async () => undefined),
  },
]
