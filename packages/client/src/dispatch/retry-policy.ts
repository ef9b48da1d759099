import { jitteredBackoffMs } from '@cassiopeia/env'
import { type CassioError, type ErrorCode, isOfKind, isUnanswered } from '@cassiopeia/protocol'

/**
 * Decides when a request is sent again, and how often. A hedge is a second copy of a slow read,
 * sent to another node. Pure.
 *
 * A budget keeps retries from feeding an overload: each hedge or retry costs one token, and each
 * call that is sent earns a tenth of a token. Retrying because a node is silent is free.
 */

/**
 * How long to wait after an attempt's deadline before the write may go to another node. The node
 * stops at the deadline; this gives its timers time to fire.
 */
export const ATTEMPT_GRACE_MS = 20
/** With less time left than this, nothing is sent again. */
export const ATTEMPT_MIN_MS = 5
/** The retry budget's initial and largest number of tokens. */
export const RETRY_TOKENS = 100
/** How many nodes may work on one read at the same time. */
export const READ_ATTEMPTS_MAX = 3
/** Multiples of the usual latency after which a read is hedged, or a write's attempt is late. */
const HEDGE_LATENCIES = 4
const ATTEMPT_LATENCIES = 10
/** An atomic operation's attempt is late after both of these multiples. */
const ATOMIC_TIMEOUTS = 3
const ATOMIC_LATENCIES = 100
/** Up to this many bytes get no extra travel time. Further bytes are assumed to move at 1 MB/s. */
const QUICK_BYTES = 64 * 1024
const LINK_BYTES_PER_MS = 1_000
/** Each further attempt assumes a link that is this many times slower. */
const TRAVEL_GROWTH = 4
/** The weight of the newest answer in the moving average of latency. */
const LATENCY_WEIGHT = 0.125
const PAUSE_MIN_MS = 10
const PAUSE_MAX_MS = 500

/**
 * The length of a single pause when every node refuses a call because the node's clock may be
 * wrong. Nodes that share a machine all refuse after the machine's clock was set or the machine was
 * suspended, until they have compared their clocks.
 */
export const CLOCKS_SETTLE_MS = 500

/** A cluster that has answered nothing for this long is stalled, not overloaded. */
export const STALL_MS = 250
/** Calls of a burst (`BurstDetector`) retry for free if any call succeeded within this time. */
export const SERVING_MS = 1_000
/** A call may queue for this share of its timeout, but for at least `QUEUE_WAIT_MIN_MS`. */
const QUEUE_WAIT_SHARE = 1 / 10
const QUEUE_WAIT_MIN_MS = 250

/** What to do after a node's refusal. */
export type FaultAction =
  /** Reject the call. */
  | 'fail'
  /** Ask a node that has not refused the call yet; reject the call when all nodes have. */
  | 'askAnother'
  /** Wait a little, then ask again, preferably another node. */
  | 'pause'
  /** Like `pause`, if the budget allows it. */
  | 'pauseIfBudget'
  /** Send the request again: the attempt's time was too short, or its replicas too slow. */
  | 'repeat'
  /** Fetch the cluster map first. */
  | 'refreshMap'

/**
 * Whether a call failed only because replicas did not answer, so that it is worth repeating until
 * its deadline. An error without `causes`, such as the refusal by a read-only node, does not count:
 * repeating the call would not help.
 */
export function lacksReplicas({ code, causes }: Pick<CassioError, 'code' | 'causes'>): boolean {
  const isShort = isOfKind(code, 'replicas')
  return isShort && causes.length > 0 && causes.every((cause) => isUnanswered(cause.code))
}

/** @param isOnce Whether the call must not be sent again once it may have been carried out. */
export function actionAfter(code: ErrorCode, isOnce = false): FaultAction {
  switch (code) {
    case 'CASSIO_UNAVAILABLE':
    // Another node's clock may be right.
    case 'CASSIO_STAMP_AHEAD':
      return 'askAnother'
    case 'CASSIO_OVERLOADED':
      return 'pauseIfBudget'
    case 'CASSIO_CLOSED':
      return 'pause'
    case 'CASSIO_TIMEOUT':
      return isOnce ? 'fail' : 'repeat'
    case 'CASSIO_STALE_MAP':
      // An `isOnce` call was made for the earlier map, so its caller must learn of the change.
      return isOnce ? 'fail' : 'refreshMap'
    default:
      return 'fail'
  }
}

/** Adds a measurement to the moving average of latency. A `usualMs` of 0 means none so far. */
export function usualLatency(usualMs: number, measuredMs: number): number {
  return usualMs === 0 ? measuredMs : usualMs + LATENCY_WEIGHT * (measuredMs - usualMs)
}

/** How long a read may stay unanswered before it is also sent to a second node. */
export function hedgeDelay(hedgeAfterMs: number, usualMs: number): number {
  return Math.max(hedgeAfterMs, HEDGE_LATENCIES * usualMs)
}

/** How many milliseconds this many bytes may take to reach a node. */
export function travelTime(bytes: number): number {
  return Math.max(0, bytes - QUICK_BYTES) / LINK_BYTES_PER_MS
}

/**
 * How long one attempt of a write may take. This doubles with each attempt, so that a slow cluster
 * gets its chance. The last attempt gets all the time that is left, since no other could follow it.
 * @param earlier How many attempts of this write came before.
 * @param travelMs The result of `travelTime`, which is added. It grows faster, because an attempt
 * that arrives too late wastes a whole transfer.
 */
export function attemptLife(
  leftMs: number,
  attemptTimeoutMs: number,
  usualMs: number,
  earlier: number,
  travelMs = 0,
): number {
  const workMs = Math.max(attemptTimeoutMs, ATTEMPT_LATENCIES * usualMs)
  // Powers are slow, and almost all attempts are the first.
  const life =
    earlier === 0 ? workMs + travelMs : workMs * 2 ** earlier + travelMs * TRAVEL_GROWTH ** earlier
  return leftMs < life + 2 * ATTEMPT_GRACE_MS ? leftMs : life
}

/**
 * Replaces `attemptTimeoutMs` for an atomic operation. If such an operation is repeated late, a node
 * may be unable to tell whether it was already done, so it gets fewer, longer attempts. But later
 * calls on its key wait behind it, so a node that is usually quick is left within a second.
 * @param usualMs How long the node's calls take; `leftMs` if there is no other node to go to.
 */
export function atomicAttemptMs(leftMs: number, attemptTimeoutMs: number, usualMs: number): number {
  const patienceMs = Math.max(ATOMIC_TIMEOUTS * attemptTimeoutMs, ATOMIC_LATENCIES * usualMs)
  return Math.max(attemptTimeoutMs, Math.min(leftMs / 4, patienceMs))
}

/**
 * How long to pause before the next request.
 * @param earlier How many pauses of the call came before.
 * @param unit A random number in [0, 1).
 */
export function pauseLength(earlier: number, unit: number): number {
  return jitteredBackoffMs(earlier, PAUSE_MIN_MS, PAUSE_MAX_MS, unit)
}

/** How long a call may queue behind a backlog in `Admission` before it is refused. */
export function windowWaitMsMax(timeoutMs: number): number {
  return Math.max(QUEUE_WAIT_MIN_MS, timeoutMs * QUEUE_WAIT_SHARE)
}

/** The tokens that hedges and retries cost. */
export class RetryBudget {
  private tokens: number

  /**
   * @param burst The most tokens that can be saved; the budget begins with them.
   * @param share How much of a token each call earns.
   */
  constructor(
    private readonly burst: number = RETRY_TOKENS,
    private readonly share = 0.1,
  ) {
    this.tokens = burst
  }

  earn(): void {
    this.tokens = Math.min(this.burst, this.tokens + this.share)
  }

  /** Takes a token, and returns whether there was one. */
  spend(): boolean {
    if (this.tokens < 1) return false
    this.tokens -= 1
    return true
  }
}
