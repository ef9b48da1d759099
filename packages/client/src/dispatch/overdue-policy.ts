import { ATTEMPT_GRACE_MS } from './retry-policy'

/**
 * Decides whether to keep waiting for a write or an atomic operation whose attempt is past its
 * deadline. Pure.
 *
 * The client may give the attempt up at any time after the deadline. But the outcome is then
 * unknown, so the repeat must run as an atomic operation, which costs the cluster many times as
 * much as a plain write. Giving up pays off only if another node does better. So the client keeps
 * waiting for a node that is merely slow, and for any node while the others are in the same
 * trouble. If the client waits, the node will answer either that the write is done, or that the
 * write was never begun and can be sent like a new one.
 */

/** What a connection has observed about its node. Times are by this process's monotonic clock. */
export interface NodeHealth {
  /** False if the node owes an answer and has sent nothing lately. */
  isResponsive(nowMs: number): boolean
  /** When the node's last bytes arrived. */
  readonly receivedMs: number
  /**
   * The node has read everything sent before this time, and its timers have run since. The client
   * needs two PINGs to know that, because a busy node answers the first before it runs due timers.
   */
  readonly caughtUpMs: number
  /** When the node last acknowledged a write, and when that write had been sent. */
  readonly wroteMs: number
  readonly wroteSentMs: number
  /** How many writes the node has reported as overdue: past their deadline, awaiting replicas. */
  readonly overdue: number
  /** When the node last ended a silence, or answered an overdue write. */
  readonly recoveredMs: number
}

export interface OverdueAttempt {
  readonly sentMs: number
  readonly deadlineMs: number
  /** The node has said that it is still waiting for replicas. */
  readonly isOverdue: boolean
  /** Since when the node has been silent while another one answers. Infinity at first. */
  silentAloneSinceMs: number
}

/**
 * Whether to give the attempt up. Sets its `silentAloneSinceMs`.
 * @param own The node to which the attempt was sent.
 * @param others The other nodes that could get the write.
 * @param steadyMs How long another node must have been healthy to count as better than `own`. After
 * a stall of all nodes, the first to come back is not better: the rest soon follow.
 */
export function givesUp(
  attempt: OverdueAttempt,
  own: NodeHealth,
  others: readonly NodeHealth[],
  steadyMs: number,
  nowMs: number,
): boolean {
  const isHealthy = (node: NodeHealth) =>
    node.isResponsive(nowMs) && node.overdue === 0 && nowMs - node.recoveredMs >= steadyMs
  if (!own.isResponsive(nowMs)) {
    const sinceMs = Math.max(own.receivedMs, attempt.sentMs) + ATTEMPT_GRACE_MS
    const responding = others.filter(
      (node) => node.receivedMs > sinceMs && node.isResponsive(nowMs),
    )
    if (responding.length === 0) return false
    attempt.silentAloneSinceMs = Math.min(attempt.silentAloneSinceMs, nowMs)
    return responding.some(isHealthy) || nowMs - attempt.silentAloneSinceMs >= steadyMs
  }
  // A node answers, or reports the request as overdue, by the deadline. If the node has caught up
  // with the deadline and done neither, the request or its answer was lost.
  if (!attempt.isOverdue) return own.caughtUpMs >= attempt.deadlineMs + ATTEMPT_GRACE_MS
  // A node that is merely slow acknowledges writes in order. If later writes overtake this write,
  // then this write is stuck.
  const isOvertaken = own.wroteSentMs > (attempt.sentMs + attempt.deadlineMs) / 2
  const isSlow = nowMs - own.wroteMs < steadyMs && !isOvertaken
  return !isSlow && others.some(isHealthy)
}
