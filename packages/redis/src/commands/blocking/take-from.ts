/** The pop of a blocking command, which is undone if the client has gone: see `blocking.ts`. */
import { sleep } from '@cassiopeia/env'
import {
  type AtomicKeys,
  type Elsewhere,
  type FoundValue,
  type KeyOperation,
  TRANSACTION_KEYS_MAX,
} from '@cassiopeia/kv'
import { type ParsedReply, withoutKeyspace } from '@cassiopeia/protocol'
import { changeKey, type Words } from '../../forwarding'
import { Encoded, encodeReply, type Reply } from '../../protocol/reply'
import type { RespSession } from '../../resp-session'
import { wideOptions } from '../../wide-transaction'
import { attemptForwarder } from './attempt-forwarder'
import type { PopOperation } from './pop-operations'
import { putBack } from './put-back'

/** Long enough for a TCP reset to come back from a client that has closed its connection. */
const RESET_WAIT_MS = 50
const PEXPIRETIME = Buffer.from('pexpiretime')

/** An attempt to take something, after a key has seemed to hold it. */
export interface Attempt {
  /** That key is the last one. The others precede it in the command, and have seemed empty. */
  readonly keys: readonly Buffer[]
  /** Whether the command may use a key's value. */
  readonly mayUse: (key: Buffer, found: FoundValue | undefined) => boolean
  readonly isGone: () => boolean
}

interface Popped {
  readonly key: Buffer
  readonly taken: readonly Reply[]
  /** The key's expiry time before the pop. */
  readonly expiryMs: number
}

/** A command that pops. */
export interface Pop extends PopOperation {
  /** Returns the command's words, with these keys in place of its own. */
  readonly wordsFor: (keys: readonly Buffer[]) => Words
}

/** Forwards a pop, behind reads of the keys' expiry times, which are needed to undo it. */
function popForwarder(
  session: RespSession,
  { wordsFor, fromParsed }: Pop,
  attempt: Attempt,
): Elsewhere<Popped | undefined> {
  const { keys } = attempt
  const commandsOf = () => [...keys.map((key) => [PEXPIRETIME, key]), wordsFor(keys)]
  const pass = attemptForwarder(session, attempt, commandsOf)
  return (deadlineMs, known) =>
    pass(deadlineMs, known)?.then((replies) => {
      const [name, ...taken] = (replies.at(-1) ?? []) as readonly ParsedReply[]
      if (name === undefined) return undefined
      const at = keys.findIndex((key) => withoutKeyspace(key).equals(name as Buffer))
      const expiryMs = Math.max(0, Number(replies[at] ?? 0))
      return { key: keys[at]!, taken: fromParsed(taken), expiryMs }
    })
}

/**
 * Pops from the first key that is not empty. Several keys need a transaction, since an earlier key
 * may have got an element after it was read. Programs rely on the order of keys for priorities.
 */
function popAtomically(
  session: RespSession,
  pop: Pop,
  attempt: Attempt,
): Promise<Popped | undefined> {
  const {
    gateway: { keyService },
    level,
  } = session
  const { keys, mayUse, isGone } = attempt
  const elsewhere = popForwarder(session, pop, attempt)
  const popping =
    (key: Buffer): KeyOperation<Popped | undefined> =>
    (found) => {
      if (isGone() || !mayUse(key, found)) return { reply: undefined }
      const effect = pop.take()(found)
      const taken = effect.reply as readonly Reply[] | null
      const reply = taken === null ? undefined : { key, taken, expiryMs: found!.expiryMs }
      return { ...effect, reply }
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

/** @returns the key and the items taken; undefined if there were none or the client is gone. */
export async function takeFrom(session: RespSession, pop: Pop, attempt: Attempt): Promise<Reply> {
  const { gateway } = session
  gateway.popsInFlight += 1
  try {
    const popped = await popAtomically(session, pop, attempt)
    if (popped === undefined) return undefined
    const { key, taken, expiryMs } = popped
    if (!attempt.isGone()) {
      const answer = [withoutKeyspace(key), ...taken]
      if (!session.isInputEnded || session.executing) return answer
      const rest = await beginAnswer(session, answer)
      if (rest !== undefined) return rest
    }
    await putBack(session, key, expiryMs, pop.toPutBack(taken))
    return undefined
  } finally {
    gateway.popsInFlight -= 1
  }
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
