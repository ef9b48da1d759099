/** The order that a client promises among its own calls on one key. */
import type { ProgramCall } from './program-model'

/** A call waits this long for earlier calls that need other replicas. */
const OTHER_NEED_MS = 250
/** A transaction holds later calls for this long. */
const CLAIM_MS = 1_000

/**
 * Whether `earlier`, if it takes effect at all, must do so before `later`. A limited wait counts
 * only if all of `earlier` fits into it, because the callers cannot see when the wait began.
 * @param earlier Was called before `later`.
 */
export function keepsOrder(earlier: ProgramCall, later: ProgramCall): boolean {
  if (earlier.client !== later.client) return false
  if (earlier.outcome === 'unknown' && (earlier.isTransaction || later.verb === 'read'))
    return false
  if (earlier.end < later.begin) return true
  if (earlier.verb === 'read' && later.verb === 'read') return false
  const tookMs = earlier.end - earlier.begin
  if (earlier.isTransaction && (later.isTransaction || tookMs >= CLAIM_MS)) return false
  return earlier.level === later.level || tookMs < OTHER_NEED_MS
}

export function isAnswered({ outcome }: ProgramCall): boolean {
  return outcome === 'ok' || outcome === 'refused'
}
