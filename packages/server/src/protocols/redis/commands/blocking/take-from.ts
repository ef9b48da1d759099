/** The pop of a blocking command, which is undone if the client has gone: see `blocking.ts`. */
import { sleep } from '@cassiopeia/env'
import { withoutKeyspace } from '@cassiopeia/protocol'
import {
  despiteQuota,
  type FoundValue,
  type KeyOperation,
} from '../../../../services/keys/key-operation'
import type { AtomicKeys } from '../../../../services/keys/transaction-keys'
import { Encoded, encodeReply, type Reply } from '../../protocol/reply'
import type { RespSession } from '../../resp-session'
import type { PopOperation } from './pop-operations'

/** Long enough for a TCP reset to come back from a client that has closed its connection. */
const RESET_WAIT_MS = 50

/** An attempt to take something, after a key has seemed to hold it. */
export interface Attempt {
  /** That key is the last one. The others precede it in the command, and have seemed empty. */
  readonly keys: readonly Buffer[]
  /** Whether the command may use a value. */
  readonly isThere: (found: FoundValue | undefined) => boolean
  readonly isGone: () => boolean
}

interface Popped {
  readonly key: Buffer
  readonly taken: readonly Reply[]
  /** The key's expiry time before the pop. */
  readonly expiryMs: number
}

/**
 * Pops from the first key that is not empty. Several keys need a transaction, since an earlier key
 * may have got an element after it was read. Programs rely on the order of keys for priorities.
 */
function popAtomically(
  { gateway: { keyService }, level }: RespSession,
  { take }: PopOperation,
  { keys, isThere, isGone }: Attempt,
): Promise<Popped | undefined> {
  const popping =
    (key: Buffer): KeyOperation<Popped | undefined> =>
    (found) => {
      if (isGone() || !isThere(found)) return { reply: undefined }
      const effect = take()(found)
      const taken = effect.reply as readonly Reply[] | null
      const reply = taken === null ? undefined : { key, taken, expiryMs: found!.expiryMs }
      return { ...effect, reply }
    }
  if (keys.length === 1) return keyService.update(keys[0]!, popping(keys[0]!), { level })
  const popFromFirst = (at: AtomicKeys) => {
    for (const key of keys) {
      const popped = at.update(key, popping(key))
      if (popped !== undefined) return popped
    }
    return undefined
  }
  return keyService.transact(popFromFirst, keys, { level })
}

/** @returns the key and the items taken; undefined if there were none or the client is gone. */
export async function takeFrom(
  session: RespSession,
  pop: PopOperation,
  attempt: Attempt,
): Promise<Reply> {
  const { keyService, waiters, repeatedLines } = session.gateway
  const popped = await popAtomically(session, pop, attempt)
  if (popped === undefined) return undefined
  const { key, taken, expiryMs } = popped
  const { level } = session
  if (!attempt.isGone()) {
    const answer = [withoutKeyspace(key), ...taken]
    if (!session.isInputEnded || session.executing) return answer
    const rest = await beginAnswer(session, answer)
    if (rest !== undefined) return rest
  }
  const restore = pop.putBack(taken)
  const restoreWithExpiry: KeyOperation<Reply> = (found) => {
    const effect = restore(found)
    // If the pop took the last element, it deleted the key. Then restore the expiry time too.
    if (found !== undefined || !effect.next) return effect
    return { ...effect, next: { ...effect.next, expiryMs } }
  }
  try {
    await keyService.update(key, despiteQuota(restoreWithExpiry), { level })
    waiters.wake(key)
  } catch (error) {
    const event = 'an element may be lost: its client has gone, and it could not be put back'
    repeatedLines.warn(event, { key: key.toString(), error })
  }
  return undefined
}

/**
 * Sends the first two bytes of an answer to a client that has closed its sending side. If the
 * client has closed the whole connection, the first byte causes a TCP reset, and sending the second
 * byte fails.
 * @returns the rest of the answer; undefined if the client is gone.
 */
async function beginAnswer(session: RespSession, answer: Reply): Promise<Reply> {
  const bytes = encodeReply(answer, session.version)
  for (const at of [0, 1]) {
    session.push(new Encoded(bytes.subarray(at, at + 1)))
    await sleep(session.gateway.timers, RESET_WAIT_MS)
  }
  return session.closed ? undefined : new Encoded(bytes.subarray(2))
}
