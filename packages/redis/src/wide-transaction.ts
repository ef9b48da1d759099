/** The limits of a transaction that names more keys than a script may use. */
import type { RespSession } from './resp-session'

/** The transaction gets `respTimeoutMs` once more for each of this many keys. */
const KEYS_PER_TIMEOUT = 2_000
/** Keeps the deadline within the range of timers. */
const EXTRA_MS_MAX = 86_400_000

/** @param keyCount The keys of the transaction. The limits of requests have bounded them. */
export function wideOptions(
  { gateway }: RespSession,
  keyCount: number,
): { readonly extraKeys: number; readonly deadlineMs: number } {
  const timeouts = Math.round(keyCount / KEYS_PER_TIMEOUT)
  const extraMs = Math.min(timeouts * gateway.node.settings.respTimeoutMs, EXTRA_MS_MAX)
  return { extraKeys: keyCount, deadlineMs: gateway.keyService.deadlineMs() + extraMs }
}
