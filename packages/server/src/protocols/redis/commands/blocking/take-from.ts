/** The pop of a blocking command, which is undone if the client has gone: see `blocking.ts`. */
import { backoffMs, sleep } from '@cassiopeia/env'
import {
  type CassioError,
  isTransient,
  type ParsedReply,
  parseReply,
  withoutKeyspace,
} from '@cassiopeia/protocol'
import { NotForwarded } from '../../../../replication/paxos/forwarder'
import type { Elsewhere } from '../../../../replication/transactions/transaction-job'
import {
  despiteQuota,
  type FoundValue,
  type KeyOperation,
} from '../../../../services/keys/key-operation'
import type { AtomicKeys } from '../../../../services/keys/transaction-keys'
import { type CommandsToForward, changeKey, forward, type Words } from '../../forwarding'
import { Encoded, encodeReply, type Reply, ReplyError } from '../../protocol/reply'
import type { RespSession } from '../../resp-session'
import { EXPIRY_COMMANDS } from '../keys/expiry'
import type { PopOperation } from './pop-operations'

/** Long enough for a TCP reset to come back from a client that has closed its connection. */
const RESET_WAIT_MS = 50
/** Putting an element back is tried for about a minute, which outlasts the restart of a node. */
const PUT_BACK_ATTEMPTS_MAX = 20
const PUT_BACK_WAIT_MS = Object.freeze({ min: 50, max: 4_000 })
/** The depth of the arrays in the reply of BZMPOP, which has the most. */
const REPLY_DEPTH = 3
const EXISTS = Buffer.from('exists')
const PEXPIREAT = EXPIRY_COMMANDS.find(({ name }) => name === 'pexpireat')!
const PEXPIRETIME = Buffer.from('pexpiretime')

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

/** A command that pops. */
export interface Pop extends PopOperation {
  /** Returns the command's words, with these keys in place of its own. */
  readonly wordsFor: (keys: readonly Buffer[]) => Words
}

/**
 * Returns a function that forwards commands for an attempt, and gives their replies in RESP 2. The
 * other node does not wait. This node runs the attempt itself if the client has gone, or if a
 * command fails, since only this node knows what an error means for the attempt.
 */
export function attemptForwarder(
  { gateway, login, keyspace, level }: RespSession,
  { isGone }: Pick<Attempt, 'isGone'>,
  commandsOf: () => readonly Words[],
  options?: Pick<CommandsToForward, 'ignoresQuota'>,
): Elsewhere<readonly ParsedReply[]> {
  const caller = { gateway, login, keyspace, level, version: 2 } as const
  const parse = (reply: Reply) => {
    if (reply instanceof ReplyError) throw new NotForwarded()
    return parseReply((reply as Encoded).bytes, REPLY_DEPTH)
  }
  return (deadlineMs, keys) => {
    if (isGone()) return undefined
    const forwarded = forward(caller, { ...options, commands: commandsOf() }, deadlineMs, keys)
    // Only the last command changes something, so the others' errors must not repeat it.
    return forwarded?.then((replies) =>
      replies!.map((reply, i) =>
        reply instanceof ReplyError && i < replies!.length - 1 ? undefined : parse(reply),
      ),
    )
  }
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
  const { keys, isThere, isGone } = attempt
  const elsewhere = popForwarder(session, pop, attempt)
  const popping =
    (key: Buffer): KeyOperation<Popped | undefined> =>
    (found) => {
      if (isGone() || !isThere(found)) return { reply: undefined }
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
  return keyService.transact(popFromFirst, keys, { level, elsewhere })
}

/** @returns the key and the items taken; undefined if there were none or the client is gone. */
export async function takeFrom(session: RespSession, pop: Pop, attempt: Attempt): Promise<Reply> {
  const { waiters, repeatedLines } = session.gateway
  const popped = await popAtomically(session, pop, attempt)
  if (popped === undefined) return undefined
  const { key, taken } = popped
  if (!attempt.isGone()) {
    const answer = [withoutKeyspace(key), ...taken]
    if (!session.isInputEnded || session.executing) return answer
    const rest = await beginAnswer(session, answer)
    if (rest !== undefined) return rest
  }
  try {
    const lacksExpiry = await repeating(session, () => putBack(session, pop, popped))
    waiters.wake(key)
    if (lacksExpiry) {
      const args = [key, Buffer.from(`${popped.expiryMs}`), Buffer.from('NX')]
      await repeating(session, async () => PEXPIREAT.run(session, args))
    }
  } catch (error) {
    const event = 'an element may be lost: its client has gone, and it could not be put back'
    repeatedLines.warn(event, { key: key.toString(), error })
  }
  return undefined
}

/** Repeats a change while it fails without an effect, and for a reason that may pass. */
async function repeating<Result>(
  { gateway }: RespSession,
  change: () => Promise<Result>,
): Promise<Result> {
  for (let attempt = 1; ; attempt += 1) {
    try {
      return await change()
    } catch (error) {
      const mayRepeat = isTransient(error) && (error as CassioError).applied === 'none'
      if (!mayRepeat || gateway.node.isStopping || attempt === PUT_BACK_ATTEMPTS_MAX) throw error
    }
    await sleep(gateway.timers, backoffMs(attempt, PUT_BACK_WAIT_MS.min, PUT_BACK_WAIT_MS.max))
  }
}

/**
 * Undoes a pop. If the key is gone, as after its last element, its expiry time must return too.
 * @returns whether the caller has to set that time, because another node has created the key.
 */
function putBack(session: RespSession, pop: Pop, popped: Popped): Promise<boolean> {
  const { key, taken, expiryMs } = popped
  const restore = pop.putBack(taken)
  const restoreWithExpiry: KeyOperation<Reply> = (found) => {
    const effect = restore(found)
    if (found !== undefined || !effect.next) return effect
    return { ...effect, next: { ...effect.next, expiryMs } }
  }
  const { gateway, level } = session
  const runHere = async () => {
    await gateway.keyService.update(key, despiteQuota(restoreWithExpiry), { level })
    return false
  }
  const commandsOf = () => [[EXISTS, key], pop.putBackWords(key, taken)]
  const pass = attemptForwarder(session, { isGone: () => false }, commandsOf, {
    ignoresQuota: true,
  })
  const elsewhere: Elsewhere<boolean> = (deadlineMs, keys) =>
    pass(deadlineMs, keys)?.then(([existed]) => expiryMs !== 0 && String(existed) === '0')
  return changeKey(session, key, elsewhere, runHere)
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
