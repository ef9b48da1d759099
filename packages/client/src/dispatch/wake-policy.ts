import { MessageType } from '@cassiopeia/protocol'
import type { Attempt, Operation } from './operation'
import { ATTEMPT_GRACE_MS, hedgeDelay } from './retry-policy'

/** Decides when to check a call that has had no answer. Pure. */

/** How long this attempt may stay unanswered before the dispatcher checks it. */
export function answerWaitMs({ operation, connection }: Attempt, hedgeAfterMs: number): number {
  const isRead = operation.body.type === MessageType.GET
  return isRead ? hedgeDelay(hedgeAfterMs, connection.readLatencyMs) : connection.usualSilenceMs
}

/**
 * When to check a call next. Every call is checked at its deadline, and before that:
 * - a call without a request in flight, when it may be sent again;
 * - a read, each time that the node that was asked last has been slow;
 * - a write, when its node has been slow, and at each timer tick after its attempt's deadline.
 */
export function nextWakeMs(operation: Operation, hedgeAfterMs: number, nowMs: number): number {
  const { newest, deadlineMs, resumeMs, hasOneAttempt } = operation
  if (newest === undefined) return Math.min(resumeMs, deadlineMs)
  const endMs = deadlineMs + ATTEMPT_GRACE_MS
  if (!newest.isSent) return endMs
  const waitMs = answerWaitMs(newest, hedgeAfterMs)
  const slowAtMs = newest.sentMs + waitMs
  // A long poll is checked once, by a ping. More checks would wake the node 20 times a second.
  if (operation.isLongPoll && slowAtMs <= nowMs) return endMs
  if (!hasOneAttempt) return Math.min(endMs, slowAtMs > nowMs ? slowAtMs : nowMs + waitMs)
  const attemptEndMs = Math.max(newest.deadlineMs + ATTEMPT_GRACE_MS, nowMs + 1)
  return Math.min(endMs, slowAtMs > nowMs ? Math.min(slowAtMs, attemptEndMs) : attemptEndMs)
}
