/** Lets a prepared MULTI or a blocking pop use more keys than other transactions may. */
import { ownRefusal } from '@cassiopeia/protocol'
import type { RespSession } from './resp-session'

/** Bounds the memory of such a transaction, and how long it keeps its node from other work. */
export const WIDE_KEYS_MAX = 20_000
/** The transaction gets `respTimeoutMs` once more for each of this many keys. */
const KEYS_PER_TIMEOUT = 2_000

/** @throws ReplyError if there are too many keys. */
export function wideOptions(
  { gateway }: RespSession,
  keyCount: number,
): { readonly extraKeys: number; readonly deadlineMs: number } {
  if (keyCount > WIDE_KEYS_MAX) {
    throw ownRefusal(`one atomic step can use ${WIDE_KEYS_MAX} keys`)
  }
  const extraMs = Math.floor(keyCount / KEYS_PER_TIMEOUT) * gateway.node.settings.respTimeoutMs
  return { extraKeys: keyCount, deadlineMs: gateway.keyService.deadlineMs() + extraMs }
}
