import { sleep } from '@cassiopeia/env'
import {
  type ConsistencyCode,
  ConsistencyLevel,
  isLocalLevel,
  refusal,
  withoutKeyspace,
} from '@cassiopeia/protocol'
import { INPUT_FREE_BYTES } from '../../../../base/transport/input-budget'
import {
  despiteQuota,
  type FoundValue,
  type KeyOperation,
} from '../../../../services/keys/key-operation'
import { argument, KEY, many } from '../../arguments/command-arguments'
import { parseScore } from '../../arguments/data-arguments'
import type { CommandSpec, MultiKeyOperation } from '../../command'
import { typeOf } from '../../key-command'
import { countedKeys } from '../../multi-key-command'
import { Encoded, encodeReply, NO_ARRAY, type Reply } from '../../protocol/reply'
import type { RespSession } from '../../resp-session'
import { MOVE_ARGUMENTS, moving as moveBetween, parseSide, TWO_KEYS } from '../lists/list-moves'
import { multiPopArguments } from './multi-pops'
import {
  FIRST_ELEMENT,
  HIGHEST_SCORE,
  LAST_ELEMENT,
  LOWEST_SCORE,
  type PopOperation,
  type PopRequest,
  parsePopRequest,
  popFirst,
} from './pop-operations'

/** The type name that the TYPE command reports, by command group. */
const TYPES = Object.freeze({ list: 'list', 'sorted-set': 'zset' })
const TIMEOUT = argument('timeout', 'double')
/** How often a waiting command reads again, to find changes made through other nodes. */
const POLL_EVERY_MS = 50
/** Every Nth poll uses the client's consistency level. The other polls ask one replica. */
const QUORUM_POLL_EVERY = 8
/** The memory overhead of each awaited key, besides its name, which is stored twice. */
const KEY_BYTES = 512
const TIMEOUT_MS_MAX = 2 ** 47
/** Long enough for a TCP reset to come back from a client that has closed its connection. */
const RESET_WAIT_MS = 50

/**
 * Commands such as BLPOP, which wait until there is something to take.
 *
 * As in Redis, a client that closes its connection, or only its sending side, has stopped waiting,
 * and its command must take nothing more. The connection is checked for the last time when the pop
 * is applied to the value. If the client disconnects while the replicas commit that pop, the
 * element is put back. So an element is lost only if the client disconnects while the answer is on
 * its way, or if the node stops before it has put the element back.
 *
 * There is one exception. A command's first attempt to pop is made even if the sending side is
 * closed, because a client may send its requests, close that side and then read the answers. To
 * find out whether such a client has closed the whole connection, the node must send it something:
 * see `beginAnswer`.
 */
export const BLOCKING_COMMANDS: readonly CommandSpec[] = [
  popping(
    'blpop',
    '2.0.0',
    'list',
    'Removes and returns the first element of a list. Waits until there is one.',
    FIRST_ELEMENT,
  ),
  popping(
    'brpop',
    '2.0.0',
    'list',
    'Removes and returns the last element of a list. Waits until there is one.',
    LAST_ELEMENT,
  ),
  popping(
    'bzpopmin',
    '5.0.0',
    'sorted-set',
    'Removes and returns the member with the lowest score. Waits until there is one.',
    LOWEST_SCORE,
  ),
  popping(
    'bzpopmax',
    '5.0.0',
    'sorted-set',
    'Removes and returns the member with the highest score. Waits until there is one.',
    HIGHEST_SCORE,
  ),
  multiPopping('blmpop', 'list', 'Like LMPOP, but waits until there is an element.', [
    'LEFT',
    'RIGHT',
  ]),
  multiPopping('bzmpop', 'sorted-set', 'Like ZMPOP, but waits until there is a member.', [
    'MIN',
    'MAX',
  ]),
  moving('blmove', 6, '6.2.0', 'Like LMOVE, but waits until there is an element.', MOVE_ARGUMENTS),
  moving('brpoplpush', 4, '2.2.0', 'Like RPOPLPUSH, but waits until there is an element.', [
    ...MOVE_ARGUMENTS.slice(0, 2),
    TIMEOUT,
  ]),
]

function popping(
  name: string,
  since: string,
  group: 'list' | 'sorted-set',
  summary: string,
  pop: PopOperation,
): CommandSpec {
  return {
    name,
    arity: -3,
    flags: ['write', 'noscript', 'blocking', ...(group === 'list' ? [] : ['fast'])],
    keys: { first: 1, last: -2, step: 1 },
    alone: true,
    group,
    since,
    arguments: [many(KEY), TIMEOUT],
    summary,
    ...taking(group, (args) => ({ keys: args.slice(0, -1), pop, timeout: args.at(-1)! })),
  }
}

/** The blocking form of LMPOP or ZMPOP. */
function multiPopping(
  name: string,
  group: 'list' | 'sorted-set',
  summary: string,
  sides: readonly string[],
): CommandSpec {
  const read = ([timeout, ...rest]: readonly Buffer[]) => {
    return { ...parsePopRequest(group, rest), timeout: timeout! }
  }
  return {
    name,
    arity: -5,
    flags: ['write', 'blocking', 'movablekeys'],
    keysIn: (args) => countedKeys(args, 1),
    alone: true,
    group,
    since: '7.0.0',
    arguments: [TIMEOUT, ...multiPopArguments(sides)],
    summary,
    ...taking(group, read),
  }
}

/** The implementation of commands that take something from the first key that is not empty. */
function taking(
  group: 'list' | 'sorted-set',
  read: (args: readonly Buffer[]) => PopRequest & { readonly timeout: Buffer },
): Pick<CommandSpec, 'multiKey' | 'run'> {
  return {
    multiKey: (_session, args) => {
      const request = read(args)
      parseTimeoutMs(request.timeout)
      return popFirst(request)
    },
    run: (session, args) => {
      const { keys, pop, timeout } = read(args)
      return waitFor(session, group, keys, timeout, (key, isGone) =>
        takeFrom(session, key, pop, isGone),
      )
    },
  }
}

function moving(
  name: string,
  arity: number,
  since: string,
  summary: string,
  args: NonNullable<CommandSpec['arguments']>,
): CommandSpec {
  return {
    name,
    arity,
    flags: ['write', 'denyoom', 'noscript', 'blocking'],
    keys: TWO_KEYS,
    alone: true,
    group: 'list',
    since,
    arguments: args,
    summary,
    multiKey: (_session, given) => {
      parseTimeoutMs(given.at(-1)!)
      return moveOf(given)
    },
    run: (session, given) => {
      const move = moveOf(given)
      const keys = given.slice(0, 2)
      return waitFor(session, 'list', keys.slice(0, 1), given.at(-1)!, async (_key, isGone) => {
        // A disconnect during the move loses nothing: the element is in the other list.
        const moveUnlessGone: MultiKeyOperation = (at) => (isGone() ? null : move(at))
        const { gateway, level } = session
        return (await gateway.keyService.transact(moveUnlessGone, keys, { level })) ?? undefined
      })
    },
  }
}

/** Parses the arguments of BLMOVE, which names two sides, or BRPOPLPUSH. */
function moveOf(args: readonly Buffer[]): MultiKeyOperation {
  const [source, destination, ...sides] = args.slice(0, -1)
  const [from = 'right', to = 'left'] = sides.map(parseSide)
  return moveBetween(source!, destination!, from, to)
}

/**
 * Pops from one key.
 * @returns the key and the items taken; undefined if there were none or the client is gone.
 */
async function takeFrom(
  session: RespSession,
  key: Buffer,
  { take, putBack }: PopOperation,
  isGone: () => boolean,
): Promise<Reply> {
  const { keyService, waiters, repeatedLines } = session.gateway
  const operation = take()
  let expiryMs = 0
  const takeUnlessGone: KeyOperation<Reply> = (found) => {
    expiryMs = found?.expiryMs ?? 0
    return isGone() ? { reply: null } : operation(found)
  }
  const { level } = session
  const taken = (await keyService.update(key, takeUnlessGone, { level })) as readonly Reply[] | null
  if (taken === null) return undefined
  if (!isGone()) {
    const answer = [withoutKeyspace(key), ...taken]
    if (!session.isInputEnded || session.executing) return answer
    const rest = await beginAnswer(session, answer)
    if (rest !== undefined) return rest
  }
  const restore = putBack(taken)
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

/**
 * Tries to pop from the first key that is not empty, until that succeeds or the timeout passes.
 * Within EXEC it tries only once.
 * @param take Resolves to undefined if another client was faster.
 */
async function waitFor(
  session: RespSession,
  group: 'list' | 'sorted-set',
  keys: readonly Buffer[],
  timeout: Buffer,
  take: (key: Buffer, isGone: () => boolean) => Promise<Reply>,
): Promise<Reply> {
  return waitUntil(session, keys, parseTimeoutMs(timeout), async (attempt, level) => {
    const isGone = () => session.closed || (attempt > 0 && session.isInputEnded)
    // A key of the wrong type is an error on the first attempt, and counts as empty later.
    const isThere = (found: FoundValue | undefined) =>
      found !== undefined && (attempt === 0 || typeOf(found) === TYPES[group])
    for (const key of keys) {
      if (!(await seemsToHold(session, key, level, isThere))) continue
      const reply = await take(key, isGone)
      if (reply !== undefined) return reply
    }
    return undefined
  })
}

/**
 * Whether a key seems to have something for a waiting command. A yes from the nearest replica is
 * enough, because the command then reads the key again itself. A no is checked again at `level`.
 */
export async function seemsToHold(
  session: RespSession,
  key: Buffer,
  level: ConsistencyCode,
  isThere: (borrowed: FoundValue | undefined) => boolean,
): Promise<boolean> {
  const { keyService } = session.gateway
  const nearest = nearestLevel(session)
  if (await keyService.readInPlace(key, nearest, isThere)) return true
  return level !== nearest && keyService.readInPlace(key, level, isThere)
}

/** The consistency level that asks one replica. It is local if the client's level is local. */
function nearestLevel({ level }: RespSession): ConsistencyCode {
  return isLocalLevel(level) ? ConsistencyLevel.LOCAL_ONE : ConsistencyLevel.ONE
}

/**
 * Polls with `find` until it finds something or the timeout passes. A poll is made at regular
 * intervals, and immediately when one of the keys is changed through this node. Polling stops when
 * the client has closed its sending side. Polling fails when the client loses a permission that the
 * command needs, or when TLS becomes required and the connection is unencrypted.
 *
 * @param find Gets the consistency level to read at. Most polls ask only the nearest replica. The
 * first poll uses the client's level. So does a poll after a change, because the nearest replica
 * may not have the change yet.
 */
export async function waitUntil(
  session: RespSession,
  keys: readonly Buffer[],
  timeoutMs: number,
  find: (attempt: number, level: ConsistencyCode) => Promise<Reply>,
): Promise<Reply> {
  const { node, waiters } = session.gateway
  const untilMs = node.nowMs() + timeoutMs
  // A blocking command is its connection's only request, so `order.bytes` is its size.
  const bytes = session.executing ? 0 : 2 * session.writer.order.bytes + keys.length * KEY_BYTES
  session.account.take(bytes, 'wait for fewer keys')
  const waiter = waiters.add(keys)
  let checked = session.login.permissions
  try {
    const first = await find(0, session.level)
    if (first !== undefined || session.executing) return first ?? NO_ARRAY
    session.isBlocked = true
    waiters.clients += 1
    // `account` now pays for this command, so let the connection recount its input budget.
    if (bytes > INPUT_FREE_BYTES) session.goOn()
    for (let attempt = 1; ; attempt += 1) {
      // No attempt is in progress here, so the client can rely on nothing having been taken.
      const { tlsRefusal } = session
      if (tlsRefusal !== undefined) throw tlsRefusal
      const leftMs = untilMs - session.gateway.time.refresh()
      if (session.isInputEnded || leftMs <= 0) break
      // A stopping node disconnects, as Redis does. The client then waits on another node.
      if (node.isStopping) session.drop()
      const hasChanged = !node.isStopping && (await waiter.wait(Math.min(leftMs, POLL_EVERY_MS)))
      session.keyspace.check()
      if (session.login.permissions !== checked) session.auth.checkBlocked?.()
      checked = session.login.permissions
      const asksQuorum = hasChanged || attempt % QUORUM_POLL_EVERY === 0
      const level = asksQuorum ? session.level : nearestLevel(session)
      const reply = session.isInputEnded ? undefined : await find(attempt, level)
      if (reply !== undefined) return reply
    }
    return NO_ARRAY
  } finally {
    if (session.isBlocked) waiters.clients -= 1
    session.isBlocked = false
    session.account.give(bytes)
    waiters.remove(waiter)
  }
}

/** Parses a timeout in seconds. 0 means no timeout. */
function parseTimeoutMs(text: Buffer): number {
  const seconds = parseScore(text, 'timeout is not a float or out of range')
  if (seconds < 0) throw refusal('timeout is negative')
  if (seconds * 1000 > TIMEOUT_MS_MAX) throw refusal('timeout is out of range')
  return seconds === 0 ? Number.POSITIVE_INFINITY : Math.ceil(seconds * 1000)
}
