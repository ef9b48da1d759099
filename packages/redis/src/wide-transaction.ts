/** The limits of a prepared MULTI and of a blocking pop, which may use more keys than others. */
import type { CassioError } from '@cassiopeia/protocol'
import type { RespSession } from './resp-session'

/** The transaction gets `respTimeoutMs` once more for each of this many keys. */
const KEYS_PER_TIMEOUT = 2_000
/** Keeps the deadline within the range of timers. */
const EXTRA_MS_MAX = 86_400_000

/**
 * @param keyCount The keys of the transaction. The connection's `account` has bounded them.
 * @param sweptCount Other keys, which are deleted before the commit.
 */
export function wideOptions(
  { gateway }: RespSession,
  keyCount: number,
  sweptCount = 0,
): { readonly extraKeys: number; readonly deadlineMs: number } {
  const timeouts = Math.round((keyCount + sweptCount) / KEYS_PER_TIMEOUT)
  const extraMs = Math.min(timeouts * gateway.node.settings.respTimeoutMs, EXTRA_MS_MAX)
  return { extraKeys: keyCount, deadlineMs: gateway.keyService.deadlineMs() + extraMs }
}

/** The gateways that have logged the warning. */
const warned = new WeakSet<object>()

/** Logs a warning, once for each node. */
export function warnNotAtomic({ gateway, remote }: RespSession): void {
  if (warned.has(gateway)) return
  warned.add(gateway)
  const fields = { remote, advice: 'Split the transaction.' }
  gateway.repeatedLines.warn('a MULTI is not atomic: it exceeds a limit of transactions', fields)
}

/** Whether a transaction has changed nothing because of a fixed limit, so that no retry helps. */
export function exceedsLimit(error: unknown): boolean {
  const { code, applied } = error as Partial<CassioError>
  return applied !== 'unknown' && (code === 'CASSIO_VALUE_TOO_LARGE' || code === 'CASSIO_INVALID')
}
