/** The pop of a blocking command. */
import {
  type AtomicKeys,
  type FoundValue,
  type KeyOperation,
  NotForwarded,
  TRANSACTION_KEYS_MAX,
} from '@cassiopeia/kv'
import { withoutKeyspace } from '@cassiopeia/protocol'
import type { CommandSpec } from '../../command'
import { changeKey, type Forwarder, forwarderFor, type Words } from '../../forwarding'
import { type Encoded, type Reply, ReplyError } from '../../protocol/reply'
import type { RespSession } from '../../resp-session'
import { wideOptions } from '../../wide-transaction'
import type { PopOperation } from './pop-operations'

/** An attempt to take something, after a key has seemed to hold it. */
export interface Attempt {
  /** That key is the last one. The others precede it in the command, and have seemed empty. */
  readonly keys: readonly Buffer[]
  /** Whether the command may use a key's value. */
  readonly mayUse: (key: Buffer, found: FoundValue | undefined) => boolean
  readonly isGone: () => boolean
}

/** An absent array or string in RESP 2, and the null of RESP 3. */
const NOTHING = /^(?:[*$]-1|_)\r\n/

/**
 * Forwards an attempt. The other node does not wait, and the reply is undefined if it finds
 * nothing. This node runs the attempt itself if the client has gone, or if the command fails, since
 * only this node knows what an error means for the attempt.
 */
export function attemptForwarder(
  session: RespSession,
  { isGone }: Attempt,
  spec: CommandSpec,
  args: Words,
): Forwarder {
  const pass = forwarderFor(session, spec, args)
  return (deadlineMs, keys) => {
    if (isGone()) return undefined
    return pass(deadlineMs, keys)?.then(
      (reply) =>
        NOTHING.test((reply as Encoded).bytes.toString('latin1', 0, 5)) ? undefined : reply,
      (error) => {
        throw error instanceof ReplyError ? new NotForwarded() : error
      },
    )
  }
}

/**
 * Pops from the first key that is not empty. Several keys need a transaction, since an earlier key
 * may have got an element after it was read. Programs rely on the order of keys for priorities.
 * @returns the key and the items taken; undefined if there were none or the client is gone.
 */
export function takeFrom(
  session: RespSession,
  pop: PopOperation,
  { keys, mayUse, isGone }: Attempt,
  elsewhere: Forwarder,
): Promise<Reply> {
  const { keyService } = session.gateway
  const { level } = session
  const popping =
    (key: Buffer): KeyOperation<Reply> =>
    (found) => {
      if (isGone() || !mayUse(key, found)) return { reply: undefined }
      const effect = pop(found)
      const taken = effect.reply as readonly Reply[] | null
      return { ...effect, reply: taken === null ? undefined : [withoutKeyspace(key), ...taken] }
    }
  if (keys.length === 1) {
    const key = keys[0]!
    return changeKey(session, key, elsewhere, () => keyService.update(key, popping(key), { level }))
  }
  const popFromFirst = (at: AtomicKeys) => {
    for (const key of keys) {
      const popped = at.update(key, popping(key))
      if (popped !== undefined) return popped
    }
    return undefined
  }
  const isWide = keys.length > TRANSACTION_KEYS_MAX
  const options = isWide ? wideOptions(session, keys.length) : { elsewhere }
  return keyService.transact(popFromFirst, keys, { level, ...options })
}
