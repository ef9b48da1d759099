/**
 * What must hold of every history. `values` judges single answers, `order` reads against the writes and
 * reads before them, `session` the same for one client alone, `deletes` that what was deleted stays so,
 * `expiry` values that expire, `stamps` the writes among themselves, `progress` that calls end and
 * succeed when they must, `atomic` that calls of which nothing may come in the middle are linearizable, `transactions` those on several keys, `final` what replicas hold at the end, `bounds` what nodes hold on the way.
 * Each is a function of the history alone; `promises` says which level promises what, and
 * `datacenter-promises` does so for several datacenters; `local-progress` judges calls during a cut.
 */
import type { History, OperationRecord } from '../history'
import { checkAtomic } from './atomic'
import { checkBounds } from './bounds'
import { checkDeletes } from './deletes'
import { checkExpiry } from './expiry'
import { checkFinal } from './final'
import { checkLocalProgress } from './local-progress'
import { checkOrder } from './order'
import { checkProgress } from './progress'
import { checkSession } from './session'
import { checkStamps } from './stamps'
import { checkTransactions } from './transactions'
import { checkValues } from './values'

export interface Violation {
  readonly rule: string
  readonly message: string
  readonly key?: string
  /** The calls that show it. */
  readonly witnesses: readonly OperationRecord[]
}

const CHECKERS = [
  checkValues,
  checkOrder,
  checkSession,
  checkDeletes,
  checkExpiry,
  checkStamps,
  checkProgress,
  checkLocalProgress,
  checkFinal,
]

export function check(history: History): Violation[] {
  const incidents = history.incidents.map((incident) => ({ ...incident, witnesses: [] }))
  const usual = {
    ...history,
    records: history.records.filter(({ atomic, transaction }) => !atomic && !transaction),
  }
  return [
    ...incidents,
    ...CHECKERS.flatMap((checker) => checker(usual)),
    // Atomic calls and transactions also wait for admission at a node (seed 30936553750).
    ...checkBounds(history),
    ...checkAtomic(history),
    ...checkTransactions(history),
  ]
}
