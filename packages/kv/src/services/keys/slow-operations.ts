import {
  HEADER_KIND,
  type Moment,
  NEVER,
  NO_STAMP,
  type StampText,
  type StoredValue,
} from '@cassiopeia/protocol'
import type { KeyState, Task } from '../../replication/paxos/operations/advance'
import type { TransactionCoordinator } from '../../replication/transactions/transaction-coordinator'
import type { FoundKey, TransactionView } from '../../replication/transactions/transaction-view'

/**
 * Keeps operations on large collections from starving. A Paxos round that reads elements is slow,
 * and only this node's own changes wait for it. So another node that keeps changing the key could
 * overtake every such round. An operation that is overtaken becomes a transaction that locks the
 * key before it reads.
 */

/** The result of an operation that was overtaken, has changed nothing, and now needs a lock. */
const NEEDS_LOCK: unique symbol = Symbol('needs a lock')

export interface SlowOperation {
  readonly key: Buffer
  /** The operation may use only `next` and `result` of its `Effect`. */
  readonly operation: Task['run']
  readonly deadlineMs: number
}

/**
 * Runs an operation in Paxos rounds, or with a lock once those rounds are overtaken.
 * @param inRounds Runs an operation in the key's queue.
 * @returns the operation's result. @throws its errors; CassioError.
 */
export function runInRoundsOrLocked(
  transactions: TransactionCoordinator,
  slow: SlowOperation,
  inRounds: (operation: Task['run']) => Promise<unknown>,
): Promise<unknown> {
  // This is not called again if an overtaken round has taken effect: its stored result is used.
  const unlessOvertaken: Task['run'] = (keyState, stamp, elements) =>
    elements!.isOvertaken && keyState.value?.kind === HEADER_KIND
      ? { result: NEEDS_LOCK }
      : slow.operation(keyState, stamp, elements)
  return inRounds(unlessOvertaken).then((result) =>
    result === NEEDS_LOCK ? runLocked(transactions, slow) : result,
  )
}

/** @returns the operation's result. @throws its errors; CassioError. */
export function runLocked(
  transactions: TransactionCoordinator,
  slow: SlowOperation,
): Promise<unknown> {
  return runInTransaction(transactions, slow, true)
}

/** @returns the operation's result. @throws its errors; CassioError. */
export function runInTransaction(
  transactions: TransactionCoordinator,
  { key, operation, deadlineMs }: SlowOperation,
  locksFirst = false,
): Promise<unknown> {
  const program = (view: TransactionView): unknown => {
    const { next, result } = operation(new StateInView(view.find(key)), NO_STAMP, view.elements)
    if (next !== undefined) view.change(key, next)
    return result
  }
  return transactions.run(program, [key], deadlineMs, { locksFirst })
}

/** A key's state in a transaction. `changed` is lazy, as reading it may end the whole batch. */
class StateInView implements KeyState {
  readonly value: StoredValue | undefined
  readonly fence: Moment = NEVER

  constructor(private readonly found: FoundKey) {
    this.value = found.value
  }

  get changed(): StampText {
    return this.found.changed
  }
}
