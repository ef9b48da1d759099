import type { Random } from '@cassiopeia/env'
import { CassioError, formatDuration, invariant, isStaleEdit } from '@cassiopeia/protocol'
import { failsEarly } from '../connection/request'
import { abortedError, heldBackError, withoutStack } from '../failures'
import { CallKinds } from './call-kind'
import type { Attempt, CallState, Operation } from './operation'
import {
  ATTEMPT_GRACE_MS,
  ATTEMPT_MIN_MS,
  actionAfter,
  CLOCKS_SETTLE_MS,
  type FaultAction,
  lacksReplicas,
  pauseLength,
  type RetryBudget,
  SERVING_MS,
  STALL_MS,
} from './retry-policy'

/**
 * The state machine of a call. Each method takes an event, updates the `Operation`, and returns the
 * step that the dispatcher must take. Pure.
 *
 *     queued → admitting → routing → sent → done
 *                           ↑  ↓       ├→ backingOff ───────┐
 *       awaitingNode, awaitingMap      └→ awaitingDeadline ─┤
 *                           ↑                               │
 *                           └───────────────────────────────┘
 *
 * Before `admitting`, a call may also be `merged` into another, or wait `behindBarrier`.
 *
 * A write has at most one live attempt. It is sent again only after the node has refused it or
 * answered CASSIO_TIMEOUT, or after the attempt's own deadline, when a node would drop the attempt.
 * So `awaitingDeadline` must last its whole time, while `backingOff` merely spares the nodes. Two
 * attempts at a time would be faster, but the older one could then overwrite a later write.
 */

/** A `CassioError` ends the call. */
export type Step =
  | CassioError
  /** Nothing to do: a request is still in flight, or the call has waited too briefly. */
  | 'stay'
  /** Set the alarm. The call has a new `state` and `resumeMs`. */
  | 'wait'
  /** Like 'wait', but give up the place in the window meanwhile. */
  | 'suspend'
  /** Enter the window again. */
  | 'admit'
  /** Choose a node, and send the request. */
  | 'route'
  /** Return to the key's queue as a plain call: see `chained-calls`. */
  | 'unchain'
  /** Ping the node of the request in flight, and maybe hedge. */
  | 'check'

/** What the core reads of the client's state. */
export interface CallFacts {
  /** The epoch of the cluster map in use. */
  readonly epoch: number
  /** Whether the next connection may have new credentials. */
  readonly isLoginRenewable: boolean
  /** See `Admission.isCrowded`. */
  isCrowded(operation: Operation): boolean
  /** See `overdue-policy`. */
  givesUp(attempt: Attempt, nowMs: number): boolean
  expiredError(operation: Operation): CassioError
}

export class CallCore {
  /** Set when a node has a newer cluster map. The dispatcher fetches the map, and resets this. */
  wantsMap = false
  /** When a call last succeeded. */
  answeredAtMs = Number.NEGATIVE_INFINITY

  constructor(
    private readonly facts: CallFacts,
    readonly budget: RetryBudget,
    private readonly random: Pick<Random, 'unit'>,
  ) {}

  /** The call is about to be routed. @returns an error if it must not be sent. */
  onRouting(operation: Operation, nowMs: number): CassioError | undefined {
    const { newest, state, resumeMs, deadlineMs, sentCount, signal } = operation
    invariant(newest === undefined, 'a call is routed with no request in flight')
    invariant(state !== 'awaitingDeadline' || nowMs >= resumeMs, 'an attempt is waited out')
    if (deadlineMs - nowMs < (sentCount > 0 ? ATTEMPT_MIN_MS : 0))
      return this.facts.expiredError(operation)
    // A commit goes on after an abort only while it may have been applied: see `Withdrawal`.
    if (signal?.aborted) return abortedError(operation.outcome, signal)
    operation.state = 'routing'
    return undefined
  }

  /** No node can take the call. @param error Undefined if a node may yet connect. */
  onUnroutable(operation: Operation, error: CassioError | undefined, nowMs: number): Step {
    const { deadlineMs } = operation
    if (error === undefined) return this.wait(operation, 'awaitingNode', deadlineMs)
    const maySettle =
      error.code === 'CASSIO_STAMP_AHEAD' && deadlineMs - nowMs > 2 * CLOCKS_SETTLE_MS
    if (maySettle && operation.forgetRefusalsOnce())
      return this.wait(operation, 'backingOff', nowMs + CLOCKS_SETTLE_MS)
    if (!operation.isShortOfReplicas || failsEarly(operation.body)) return error
    operation.askAllAgain()
    this.backOff(operation, 'backingOff', nowMs)
    // No answer is on its way, and calls on other keys may have their replicas.
    return 'suspend'
  }

  /** All nodes are at their capacity. */
  onHeldBack(operation: Operation, nowMs: number): Step {
    // Pause before refusing: a caller that retries immediately would starve the event loop.
    if (operation.pauses > 0) return heldBackError(operation)
    operation.isHeldBack = true
    return this.backOff(operation, 'backingOff', nowMs)
  }

  /** A node has refused the attempt, or has failed to carry it out. */
  onFault(attempt: Attempt, error: CassioError, nowMs: number): Step {
    const { operation, node } = attempt
    if (operation.plain && error.code === 'CASSIO_FORBIDDEN' && !operation.mayBeApplied)
      return 'unchain'
    const action = this.actionFor(operation, error)
    const isUnknown = operation.hasOneAttempt && error.applied === 'unknown'
    operation.end(attempt)
    operation.cutShort(attempt, error, nowMs)
    operation.note(node.address, error)
    if (lacksReplicas(error)) operation.shortages += 1
    if (isUnknown && operation.isWrite && !operation.mayBeApplied)
      operation.nodeName = error.operation
    if (operation.mayChange && error.applied === 'unknown') operation.mayBeApplied = true
    // The answer to the hedged request tells whether the outcome is 'none'.
    if (operation.newest !== undefined && !operation.mayBeApplied && isStaleEdit(error)) {
      operation.refuse(node, error)
      return 'stay'
    }
    if (action === 'fail' || error.isFinal || (operation.isOnce && error.applied === 'unknown'))
      return operation.failureFrom(error)
    if (action === 'askAnother') operation.refuse(node, error)
    else if (lacksKeyspace(operation, error)) {
      operation.refusal = error
      operation.binding?.doubt()
    }
    if (action === 'pauseIfBudget' && operation.kind.isKeyRequest && error.causes.length === 0)
      attempt.connection.capacity.onRefused(attempt.connection.load, nowMs)
    const hasNewerMap = attempt.epoch !== this.facts.epoch
    if (action === 'refreshMap' && !hasNewerMap) this.wantsMap = true
    if (action === 'repeat') operation.timeout = error
    if (operation.newest !== undefined) return 'stay'
    if (action === 'repeat') return this.repeat(operation, false, nowMs)
    if (isUnknown) return this.waitOut(attempt)
    if (action === 'askAnother' || (action === 'refreshMap' && hasNewerMap)) return 'route'
    if (action === 'pauseIfBudget' && !this.mayAskAgain(operation, nowMs))
      return withoutStack(() => operation.failureFrom(error))
    return this.backOff(operation, action === 'refreshMap' ? 'awaitingMap' : 'backingOff', nowMs)
  }

  /** The attempt's connection was lost. */
  onLost(attempt: Attempt, error: CassioError): Step {
    const { operation, node, isSent } = attempt
    operation.end(attempt)
    if (isSent) {
      operation.note(node.address, error)
      if (operation.mayChange) operation.mayBeApplied = true
      if (operation.hasOneAttempt) return this.waitOut(attempt)
      if (operation.isOnce) return operation.failureFrom(error)
    }
    return operation.newest === undefined ? 'route' : 'stay'
  }

  /** The call's alarm has rung: see `wake-policy`. */
  onWake(operation: Operation, nowMs: number): Step {
    const { newest, deadlineMs, resumeMs, carrier } = operation
    if (nowMs >= deadlineMs + (newest === undefined ? 0 : ATTEMPT_GRACE_MS))
      return this.facts.expiredError(carrier ?? operation)
    if (newest === undefined) return nowMs < resumeMs ? 'stay' : this.resume(operation, nowMs)
    if (!newest.isSent) return 'stay'
    const isLate = operation.hasOneAttempt && nowMs >= newest.deadlineMs + ATTEMPT_GRACE_MS
    return isLate && this.facts.givesUp(newest, nowMs) ? this.giveUp(newest, nowMs) : 'check'
  }

  wait(operation: Operation, state: CallState, untilMs: number): 'wait' {
    operation.state = state
    operation.resumeMs = untilMs
    return 'wait'
  }

  backOff(operation: Operation, state: 'backingOff' | 'awaitingMap', nowMs: number): 'wait' {
    const lengthMs = pauseLength(operation.pauses, this.random.unit())
    operation.pauses += 1
    return this.wait(operation, state, nowMs + lengthMs)
  }

  private actionFor(operation: Operation, error: CassioError): FaultAction {
    if (error.code === 'CASSIO_UNAUTHORIZED' && this.facts.isLoginRenewable) return 'pause'
    // Either the node's map or the client's is old. A call with a `binding` looks its keyspace up
    // again. Transactions have no binding, so they ask another node.
    if (lacksKeyspace(operation, error)) return operation.binding ? 'pause' : 'askAnother'
    if (lacksReplicas(error)) return 'askAnother'
    // A CQL statement's error tells whether it may have run.
    const { kind, isOnce } = operation
    const isStatement = kind === CallKinds.cqlRead || kind === CallKinds.cqlWrite
    return actionAfter(error.code, isOnce && !isStatement)
  }

  /**
   * Ends a wait. A call that still waits behind a long backlog in its window is refused instead.
   * Otherwise this call and all later ones would be sent only when their time is nearly up.
   */
  private resume(operation: Operation, nowMs: number): Step {
    if (operation.window !== undefined && operation.weight === 0) return 'admit'
    if (operation.state !== 'admitting') return 'route'
    const isPatient = operation.isInBurst || operation.isShortOfReplicas
    if (!isPatient && nowMs - this.answeredAtMs <= STALL_MS && this.facts.isCrowded(operation))
      return heldBackError(operation)
    operation.resumeMs = isPatient ? operation.deadlineMs : nowMs + STALL_MS
    return 'stay'
  }

  private giveUp(attempt: Attempt, nowMs: number): Step {
    const { operation, connection, node, sentMs, deadlineMs } = attempt
    invariant(nowMs > deadlineMs, 'a write is repeated only after the deadline of its attempt')
    operation.mayBeApplied = true
    if (!attempt.isOverdue) {
      const message = `no answer within ${formatDuration(deadlineMs - sentMs)}`
      operation.note(node.address, new CassioError('CASSIO_TIMEOUT', message))
    }
    operation.end(attempt)
    connection.forget(attempt)
    return this.repeat(operation, !connection.isResponsive(nowMs), nowMs)
  }

  /** Until the attempt's deadline, its node may still be writing to replicas. */
  private waitOut({ operation, deadlineMs }: Attempt): Step {
    operation.mayBeApplied = true
    return this.wait(operation, 'awaitingDeadline', deadlineMs + ATTEMPT_GRACE_MS)
  }

  private repeat(operation: Operation, isFree: boolean, nowMs: number): Step {
    return isFree || this.budget.spend() ? 'route' : this.backOff(operation, 'backingOff', nowMs)
  }

  /** Whether a call that was refused as overloaded is sent again. */
  private mayAskAgain({ isInBurst, deadlineMs, timeoutMs }: Operation, nowMs: number): boolean {
    const isServing = this.answeredAtMs > Math.max(deadlineMs - timeoutMs, nowMs - SERVING_MS)
    return (isInBurst && isServing) || this.budget.spend()
  }
}

function lacksKeyspace(operation: Operation, { code }: CassioError): boolean {
  return code === 'CASSIO_NO_KEYSPACE' && operation.namesKeyspace
}
