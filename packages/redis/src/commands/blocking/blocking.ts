import { type FoundValue, sizeOfSmall } from '@cassiopeia/kv'
import { type ConsistencyCode, collectionSizeOf, HEADER_KIND, refusal } from '@cassiopeia/protocol'
import { argument, KEY, many } from '../../arguments/command-arguments'
import { parseScore } from '../../arguments/data-arguments'
import type { CommandSpec, MultiKeyOperation } from '../../command'
import type { Words } from '../../forwarding'
import { typeOf } from '../../key-command'
import { countedKeys } from '../../multi-key-command'
import type { Reply } from '../../protocol/reply'
import type { RespSession } from '../../resp-session'
import type { Demand, KeyWaiter } from '../../watching/key-waiters'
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
import { type Attempt, attemptForwarder, takeFrom } from './take-from'
import { seemsToHold, waitUntil } from './wait-until'

/** The type name that the TYPE command reports, by command group. */
const TYPES = Object.freeze({ list: 'list', 'sorted-set': 'zset' })
const TIMEOUT = argument('timeout', 'double')
const TIMEOUT_MS_MAX = 2 ** 47

/**
 * Commands such as BLPOP, which wait until there is something to take.
 *
 * As in Redis, a client that closes its connection, or only its sending side, has stopped waiting,
 * and its command must take nothing more. The connection is checked for the last time when the pop
 * is applied to the value. If the client disconnects after that, the element is lost, as in Redis.
 * Adding it again was rejected: it would return out of order, or after a DEL.
 *
 * A command's first attempt to pop is made even if the sending side is closed, because a client may
 * send its requests, close that side and then read the answers.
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
  const read = (args: readonly Buffer[]): BlockingPop => {
    const timeout = args.at(-1)!
    return { keys: args.slice(0, -1), pop, timeout, argsFor: (keys) => [...keys, timeout] }
  }
  return taking(read, {
    name,
    arity: -3,
    flags: ['write', 'noscript', 'blocking', ...(group === 'list' ? [] : ['fast'])],
    keys: { first: 1, last: -2, step: 1 },
    alone: true,
    group,
    since,
    arguments: [many(KEY), TIMEOUT],
    summary,
  })
}

/** The blocking form of LMPOP or ZMPOP. */
function multiPopping(
  name: string,
  group: 'list' | 'sorted-set',
  summary: string,
  sides: readonly string[],
): CommandSpec {
  const read = ([timeout, ...rest]: readonly Buffer[]): BlockingPop => {
    const request = parsePopRequest(group, rest)
    const options = rest.slice(1 + request.keys.length)
    const argsFor = (keys: Words) => [timeout!, Buffer.from(`${keys.length}`), ...keys, ...options]
    return { ...request, timeout: timeout!, argsFor }
  }
  return taking(read, {
    name,
    arity: -5,
    flags: ['write', 'blocking', 'movablekeys'],
    keysIn: (args) => countedKeys(args, 1),
    alone: true,
    group,
    since: '7.0.0',
    arguments: [TIMEOUT, ...multiPopArguments(sides)],
    summary,
  })
}

interface BlockingPop extends PopRequest {
  readonly timeout: Buffer
  /** Returns the command's arguments, with these keys in place of its own. */
  readonly argsFor: (keys: Words) => Words
}

/** Defines a command that takes something from the first key that is not empty. */
function taking(
  read: (args: readonly Buffer[]) => BlockingPop,
  spec: Omit<CommandSpec, 'run'> & { readonly group: keyof typeof TYPES },
): CommandSpec {
  const command: CommandSpec = {
    ...spec,
    multiKey: (_session, args) => {
      const request = read(args)
      parseTimeoutMs(request.timeout)
      return popFirst(request)
    },
    run: (session, args) => {
      const { keys, pop, count = 1, timeout, argsFor } = read(args)
      return waitFor(session, { line: TYPES[spec.group], count }, keys, timeout, (attempt) => {
        const elsewhere = attemptForwarder(session, attempt, command, argsFor(attempt.keys))
        return takeFrom(session, pop, attempt, elsewhere)
      })
    },
  }
  return command
}

function moving(
  name: string,
  arity: number,
  since: string,
  summary: string,
  args: NonNullable<CommandSpec['arguments']>,
): CommandSpec {
  const command: CommandSpec = {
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
      const demand = { line: TYPES.list, count: 1, isMove: true }
      return waitFor(session, demand, keys.slice(0, 1), given.at(-1)!, async (attempt) => {
        // A disconnect during the move loses nothing: the element is in the other list.
        const moveUnlessGone: MultiKeyOperation = (at) =>
          attempt.isGone() || !attempt.mayUse(keys[0]!, at.find(keys[0]!)) ? null : move(at)
        const { gateway, level } = session
        const elsewhere = attemptForwarder(session, attempt, command, given)
        const moved = await gateway.keyService.transact(moveUnlessGone, keys, { level, elsewhere })
        return moved ?? undefined
      })
    },
  }
  return command
}

/** Parses the arguments of BLMOVE, which names two sides, or BRPOPLPUSH. */
function moveOf(args: readonly Buffer[]): MultiKeyOperation {
  const [source, destination, ...sides] = args.slice(0, -1)
  const [from = 'right', to = 'left'] = sides.map(parseSide)
  return moveBetween(source!, destination!, from, to)
}

/**
 * Tries to pop from the first key that is not empty, until that succeeds or the timeout passes.
 * Within EXEC it tries only once.
 * @param demand Its `line` is the name of the type that the command takes from.
 * @param take Resolves to undefined if another client was faster.
 */
async function waitFor(
  session: RespSession,
  demand: Demand & { readonly isMove?: boolean },
  keys: readonly Buffer[],
  timeout: Buffer,
  take: (attempt: Attempt) => Promise<Reply>,
): Promise<Reply> {
  const { waiters } = session.gateway
  const find = async (attempt: number, level: ConsistencyCode, waiter: KeyWaiter) => {
    const isGone = () => session.closed || (attempt > 0 && session.isInputEnded)
    const mayUse = (key: Buffer, found: FoundValue | undefined) => {
      waiter.hasTaken = false
      if (found === undefined) return false
      // A key of the wrong type is an error on the first attempt, and counts as empty later.
      if (typeOf(found) !== demand.line) return attempt === 0
      return session.executing !== undefined || waiters.mayTake(waiter, key, lengthOf(found))
    }
    for (const [i, key] of keys.entries()) {
      if (!(await seemsToHold(session, key, level, (found) => mayUse(key, found)))) continue
      const pop = () => take({ keys: keys.slice(0, i + 1), mayUse, isGone })
      const way = demand.isMove ? 'move' : i > 0 ? 'transaction' : 'change'
      const reply = await (session.executing ? pop() : waiters.popInTurn(waiter, key, way, pop))
      if (reply !== undefined) return reply
    }
    return undefined
  }
  return waitUntil(session, keys, parseTimeoutMs(timeout), find, demand)
}

function lengthOf({ kind, bytes }: FoundValue): number {
  return (kind === HEADER_KIND ? collectionSizeOf(bytes) : sizeOfSmall(bytes)).count
}

/** Parses a timeout in seconds. 0 means no timeout. */
function parseTimeoutMs(text: Buffer): number {
  const seconds = parseScore(text, 'timeout is not a float or out of range')
  if (seconds < 0) throw refusal('timeout is negative')
  if (seconds * 1000 > TIMEOUT_MS_MAX) throw refusal('timeout is out of range')
  return seconds === 0 ? Number.POSITIVE_INFINITY : Math.ceil(seconds * 1000)
}
