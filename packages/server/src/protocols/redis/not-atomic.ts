/** Decides when a command that cannot be atomic runs in several steps, and reports it. */
import { CassioError, isOfKind } from '@cassiopeia/protocol'
import { ReplyError } from './protocol/reply'
import type { RespSession } from './resp-session'

const ADVICE = Object.freeze({
  MULTI: 'Send FLUSHDB, FLUSHALL, AUTH, HELLO, ACL and CASSIO.EXPLAIN outside MULTI.',
  'blocking pop': 'Name fewer keys.',
})
/** The warnings that each gateway has logged. */
const warned = new WeakMap<object, Set<string>>()

/** Logs a warning, once for each node and kind of command. */
export function warnNotAtomic({ gateway, remote }: RespSession, kind: keyof typeof ADVICE): void {
  const kinds = warned.get(gateway) ?? new Set<string>()
  if (kinds.has(kind)) return
  warned.set(gateway, kinds.add(kind))
  const fields = { remote, advice: ADVICE[kind] }
  gateway.repeatedLines.warn(`a ${kind} is not atomic: it runs in several steps`, fields)
}

/**
 * Whether a transaction that this node ran has changed nothing, and smaller steps may succeed.
 * @param hasFlush A flush conflicts with every writer, so it can time out in a healthy cluster.
 */
export function maySplitAfter(error: unknown, hasFlush: boolean): boolean {
  const isUnapplied =
    error instanceof ReplyError || (error instanceof CassioError && error.applied === 'none')
  if (!isUnapplied) return false
  // Smaller steps would fail in the same way, and leave the transaction half done.
  if (error.code === 'CASSIO_UNAVAILABLE' || isOfKind(error.code, 'stopping', 'bug')) return false
  return hasFlush || error.code !== 'CASSIO_TIMEOUT'
}
