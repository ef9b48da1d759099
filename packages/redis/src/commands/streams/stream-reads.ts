import type { Change } from '@cassiopeia/collections'
import {
  after,
  compareIds,
  type DeliveredEntry,
  findGroup,
  formatId,
  ID_MAX,
  type StreamId,
  type StreamValue,
  smallStream as stream,
  streamIn,
} from '@cassiopeia/collections'
import {
  type AtomicKeys,
  despiteQuota,
  type FoundValue,
  type KeyOperation,
  NotForwarded,
} from '@cassiopeia/kv'
import {
  type ConsistencyCode,
  HEADER_KIND,
  refusal,
  syntaxError,
  withoutKeyspace,
} from '@cassiopeia/protocol'
import { argument, block, KEY, many, optional, word } from '../../arguments/command-arguments'
import { parseIndex } from '../../arguments/data-arguments'
import {
  COUNT,
  entryReply,
  ID,
  noGroup,
  parseIdArgument,
  wordOf,
} from '../../arguments/stream-arguments'
import type { CommandSpec, MultiKeyOperation } from '../../command'
import { changeKey, type Forwarder, forwarderFor } from '../../forwarding'
import { forEach } from '../../key-batch'
import { typeOf } from '../../key-command'
import { isLong } from '../../protocol/long-reply'
import {
  Encoded,
  isNoArray,
  NO_ARRAY,
  type Reply,
  ReplyError,
  type RespVersion,
} from '../../protocol/reply'
import type { PlanContext } from '../../resp-gateway'
import type { RespSession } from '../../resp-session'
import type { Demand, KeyWaiter } from '../../watching/key-waiters'
import { seemsToHold, waitUntil } from '../blocking/wait-until'
import { readAndRun } from '../common/reading-command'
import { changingStream, recordingTime, streamOf } from './stream-operations'

const BLOCK = optional(argument('milliseconds', 'integer', 'BLOCK'))
const STREAMS = { ...block('streams', many(KEY), many(ID)), token: 'STREAMS' }
/** The default COUNT after a wait, as in Redis, so that a wrong id cannot return everything. */
const COUNT_AFTER_WAITING = 1000

const NO_DOLLAR =
  'The $ ID is meaningless in the context of XREADGROUP: you want to read the history of this consumer by specifying a ' +
  'proper ID, or use the > ID to get new messages. The $ ID would just return an empty result set.'
const IN_XREADGROUP = ' in XREADGROUP with GROUP option'
const NOTHING_NEW: Change<readonly DeliveredEntry[]> = { next: undefined, reply: [] }

interface ReadRequest {
  readonly count: number | undefined
  /** Undefined means that the client does not wait. */
  readonly blockMs: number | undefined
  readonly keys: readonly Buffer[]
  readonly ids: readonly Buffer[]
}

interface GroupRequest extends ReadRequest {
  readonly group: Buffer
  readonly consumer: Buffer
  /** Whether NOACK was given: entries then count as acknowledged when they are delivered. */
  readonly noAck: boolean
}

const XREAD: CommandSpec = {
  name: 'xread',
  arity: -4,
  flags: ['readonly', 'blocking', 'movablekeys'],
  keysIn: keysAmong,
  alone: true,
  group: 'stream',
  since: '5.0.0',
  arguments: [COUNT, BLOCK, STREAMS],
  summary:
    'Returns the entries after the given ids, from several streams. With BLOCK it waits for new ones.',
  multiKey: ({ version }, args) => {
    const { count, keys, ids } = parseRequest(args, false)
    return (at) => readAfter(at, keys, idsIn(at, keys, ids), count, version) ?? NO_ARRAY
  },
  run: (session, args) => {
    const { count, blockMs, keys, ids } = parseRequest(args, false)
    /** The ids after which entries are wanted. The first attempt finds out what `$` stands for. */
    let from: readonly StreamId[] = []
    const find: Find = async (attempt, level) => {
      const hasMore = (i: number) =>
        seemsToHold(
          session,
          keys[i]!,
          level,
          (at) => isStream(at) && hasAfter(streamOf(at), from[i]!),
        )
      if (attempt > 0) {
        const haveMore = await forEach(session, [...keys.keys()], hasMore)
        if (!haveMore.includes(true)) return undefined
      }
      const countMax = attempt === 0 ? count : (count ?? COUNT_AFTER_WAITING)
      const read = (at: FoundKeys): Reply => {
        if (attempt === 0) from = idsIn(at, keys, ids)
        // As in Redis, a client stays blocked if its key changes to another type.
        const streams = { find: (key: Buffer) => [at.find(key)].find(isStream) }
        return readAfter(streams, keys, from, countMax, session.version)
      }
      if (keys.length > 1) return readAndRun(session, read, keys)
      return session.gateway.keyService.readInPlace(keys[0]!, session.level, (borrowed) => {
        const reply = read({ find: () => borrowed })
        // A large stream's elements outlive this call, so a long reply can be encoded later.
        const isLater = borrowed?.kind === HEADER_KIND && isLong(reply)
        return reply === undefined || isLater ? reply : new Encoded(session.writer.encode(reply))
      })
    }
    return findOrBlock(session, keys, blockMs, find)
  },
}

const XREADGROUP: CommandSpec = {
  name: 'xreadgroup',
  arity: -7,
  flags: ['write', 'blocking', 'movablekeys'],
  keysIn: keysAmong,
  alone: true,
  group: 'stream',
  since: '5.0.0',
  arguments: [
    { ...block('group-block', argument('group'), argument('consumer')), token: 'GROUP' },
    COUNT,
    BLOCK,
    optional(word('NOACK')),
    STREAMS,
  ],
  summary: 'Delivers entries to a consumer of a group. With BLOCK it waits for new ones.',
  multiKey: (session, args) => deliverOperation(session, parseRequest(args, true), 0),
  run: (session, args) => {
    const request = parseRequest(args, true)
    const { waiters } = session.gateway
    const demand = session.executing ? undefined : demandOf(request)
    const find: Find = async (attempt, level, waiter) => {
      const isBehind = () => waiter?.demand !== undefined && waiters.hasOlder(waiter)
      if (attempt > 0 || isBehind()) {
        const hasMore = await mayHaveMore(session, request, level)
        // The number of new entries is unknown, so consumers only begin their reads in order.
        if (hasMore && isBehind() && !waiters.mayTake(waiter!, request.keys[0]!, 1))
          return undefined
        if (!hasMore && attempt > 0) return undefined
      }
      if (waiter !== undefined) {
        waiter.isServed = true
        waiters.passTurn(waiter)
      }
      const reply = await deliver(session, request, attempt, args)
      return isNoArray(reply) ? undefined : reply
    }
    return findOrBlock(session, request.keys, request.blockMs, find, demand)
  },
}

/** Commands that read several streams, and can wait for entries. */
export const STREAM_READ_COMMANDS: readonly CommandSpec[] = [XREAD, XREADGROUP]

/** The entries that were found in one stream. */
type Found = readonly [Buffer, Reply]

type FoundKeys = Pick<AtomicKeys, 'find'>

function idsIn(at: FoundKeys, keys: readonly Buffer[], ids: readonly Buffer[]): StreamId[] {
  return keys.map((key, i) => idOf(ids[i]!, streamOf(at.find(key))))
}

/** Returns the answer to XREAD; undefined if no stream has entries after its id. */
function readAfter(
  at: FoundKeys,
  keys: readonly Buffer[],
  from: readonly StreamId[],
  count: number | undefined,
  version: RespVersion,
): Reply {
  const found = keys.flatMap((key, i) => entriesAfter(key, streamOf(at.find(key)), from[i]!, count))
  return answer(found, version)
}

/** Consumers of one group compete if they wait for new entries of the same streams. */
function demandOf({ group, keys, ids, blockMs }: GroupRequest): Demand | undefined {
  if (blockMs === undefined || !ids.every((id) => is(id, '>'))) return undefined
  return { line: JSON.stringify([group, ...keys].map((name) => name.toString('latin1'))), count: 1 }
}

type Find = (attempt: number, level: ConsistencyCode, waiter?: KeyWaiter) => Promise<Reply>

function findOrBlock(
  session: RespSession,
  keys: readonly Buffer[],
  blockMs: number | undefined,
  find: Find,
  demand?: Demand,
): Promise<Reply> {
  if (blockMs === undefined) return find(0, session.level).then((reply) => reply ?? NO_ARRAY)
  return waitUntil(session, keys, blockMs === 0 ? Number.POSITIVE_INFINITY : blockMs, find, demand)
}

function answer(found: readonly Found[], version: RespVersion): Reply {
  if (found.length === 0) return undefined
  const named = found.map(([key, entries]): Found => [withoutKeyspace(key), entries])
  return version === 3 ? new Map(named) : named
}

function entriesAfter(
  key: Buffer,
  value: StreamValue,
  id: StreamId,
  count: number | undefined,
): Found[] {
  if (!hasAfter(value, id)) return []
  const range = { from: after(id), to: ID_MAX, count: count ?? Number.POSITIVE_INFINITY }
  return [[key, streamIn(value).range(range, entryReply)]]
}

function hasAfter(value: StreamValue, id: StreamId): boolean {
  return compareIds(streamIn(value).topId, id) > 0
}

/** Parses an id for XREAD. */
function idOf(text: Buffer, value: StreamValue): StreamId {
  if (is(text, '$')) return stream.lastId(value)
  if (!is(text, '>')) return parseIdArgument(text)
  throw refusal(
    'The > ID can be specified only when calling XREADGROUP using the GROUP <group> <consumer> option.',
  )
}

/** Delivers entries to a consumer, from all streams atomically. */
function deliver(
  session: RespSession,
  request: GroupRequest,
  attempt: number,
  args: readonly Buffer[],
): Promise<Reply> {
  const { keyService, planContext } = session.gateway
  const isGone = () => session.closed || (attempt > 0 && session.isInputEnded)
  const forwarder =
    attempt === 0
      ? forwarderFor(session, XREADGROUP, args)
      : forwarderAfterWait(session, request, args)
  const { keys, ids } = request
  if (keys.length > 1) {
    const operation = deliverOperation(session, request, attempt)
    return keyService.transact((at) => (isGone() ? NO_ARRAY : operation(at)), keys, {
      elsewhere: forwarder,
      level: session.level,
    })
  }
  const key = keys[0]!
  const operation = readGroupOperation(request, key, ids[0]!, attempt, planContext.clock)
  const runUnlessGone: KeyOperation<Reply> = (found) => {
    if (isGone()) return { reply: NO_ARRAY }
    const { reply, ...effect } = operation(found)
    return { ...effect, reply: reply ? answer([[key, reply]], session.version) : NO_ARRAY }
  }
  const here = () =>
    keyService.update(key, runUnlessGone, { mayBeIdle: true, level: session.level })
  return changeKey(session, key, forwarder, here)
}

/** Forwards an XREADGROUP that has waited, adding the COUNT that is the default after a wait. */
function forwarderAfterWait(
  session: RespSession,
  { count, keys }: GroupRequest,
  args: readonly Buffer[],
): Forwarder {
  const limit = ['COUNT', String(count ?? COUNT_AFTER_WAITING)].map((word) => Buffer.from(word))
  const words = args.toSpliced(-2 * keys.length - 1, 0, ...limit)
  const pass = forwarderFor(session, XREADGROUP, words)
  return (deadlineMs, known) => {
    if (session.isInputEnded) return undefined
    // If the stream or group vanished during the wait, run locally to give UNBLOCKED or NOGROUP.
    return pass(deadlineMs, known)?.catch((error) => {
      throw error instanceof ReplyError ? new NotForwarded() : error
    })
  }
}

function deliverOperation(
  { gateway, version }: Pick<RespSession, 'gateway' | 'version'>,
  request: GroupRequest,
  attempt: number,
): MultiKeyOperation {
  const { clock } = gateway.planContext
  const operations = request.keys.map((key, i) =>
    readGroupOperation(request, key, request.ids[i]!, attempt, clock),
  )
  return (at) => {
    const found = operations.flatMap((operation, i): Found[] => {
      const key = request.keys[i]!
      const entries = at.update(key, recordingTime(operation))
      return entries === undefined ? [] : [[key, entries]]
    })
    return answer(found, version) ?? NO_ARRAY
  }
}

/** Returns the operation that delivers entries. Its reply is undefined if no entry is new. */
function readGroupOperation(
  { group, consumer, count, noAck }: GroupRequest,
  key: Buffer,
  idText: Buffer,
  attempt: number,
  clock: PlanContext['clock'],
): KeyOperation<Reply> {
  const countMax = attempt === 0 ? count : (count ?? COUNT_AFTER_WAITING)
  const operation = changingStream(
    (present) => {
      if (is(idText, '>') && streamIn(present).isKnownIdle(group)) return NOTHING_NEW
      const found = findGroup(present, group)
      if (found === undefined)
        throw attempt === 0 ? noGroup(key, group, IN_XREADGROUP) : lostGroup()
      if (is(idText, '$')) throw refusal(NO_DOLLAR)
      // An entry's idle time begins now, however long the command has waited for its turn.
      const wallMs = clock.wallMs()
      if (is(idText, '>')) return found.readNew(consumer, countMax, !noAck, wallMs)
      return found.readAgain(consumer, parseIdArgument(idText), countMax, wallMs)
    },
    (entries: readonly DeliveredEntry[]) => {
      if (entries.length === 0 && is(idText, '>')) return undefined
      return entries.map(({ id, fields }) => [formatId(id), fields ?? NO_ARRAY])
    },
  )
  return despiteQuota((found) => {
    // While the client was waiting, the stream may have been replaced by another value.
    if (attempt > 0 && !isStream(found)) {
      throw new ReplyError('UNBLOCKED the stream key no longer exists')
    }
    return operation(found)
  })
}

/**
 * Checks for new entries without changing anything. Also returns true if a stream or a group seems
 * to be missing, because only a read from a quorum can tell.
 */
async function mayHaveMore(
  session: RespSession,
  { keys, group }: GroupRequest,
  level: ConsistencyCode,
): Promise<boolean> {
  for (const key of keys) {
    const hasMore = (borrowed: FoundValue | undefined) => {
      if (!isStream(borrowed)) return true
      const found = streamIn(streamOf(borrowed))
      return !found.isKnownIdle(group) && findGroup(found, group)?.hasNew !== false
    }
    if (await seemsToHold(session, key, level, hasMore)) return true
  }
  return false
}

function isStream(found: FoundValue | undefined): boolean {
  return found !== undefined && typeOf(found) === 'stream'
}

const lostGroup = () =>
  new ReplyError('NOGROUP the consumer group this client was blocked on no longer exists')

function is(text: Buffer, sign: '$' | '>'): boolean {
  return text.length === 1 && text.toString('latin1') === sign
}

/** Finds the keys among the arguments, which may be incomplete. */
function keysAmong(args: readonly Buffer[]): readonly Buffer[] {
  let at = 0
  // The names of the group and the consumer may be any words, even STREAMS.
  while (at < args.length && wordOf(args[at]) !== 'STREAMS') {
    at += wordOf(args[at]) === 'GROUP' ? 3 : 1
  }
  const from = at + 1
  return from > args.length ? [] : args.slice(from, from + Math.floor((args.length - from) / 2))
}

function parseRequest(args: readonly Buffer[], isGroup: false): ReadRequest
function parseRequest(args: readonly Buffer[], isGroup: true): GroupRequest
function parseRequest(args: readonly Buffer[], isGroup: boolean): ReadRequest | GroupRequest {
  let count: number | undefined
  let blockMs: number | undefined
  let names: readonly Buffer[] = []
  let noAck = false
  let at = 0
  for (; wordOf(args[at]) !== 'STREAMS' || at + 1 === args.length; at += 1) {
    const option = wordOf(args[at])
    const value = args[at + 1]
    if (option === 'NOACK') {
      if (!isGroup) throw onlyInGroup('NOACK')
      noAck = true
    } else if (value === undefined) throw syntaxError()
    else if (option === 'COUNT') {
      const given = parseIndex(value)
      count = given > 0 ? given : undefined
      at += 1
    } else if (option === 'BLOCK') {
      blockMs = parseIndex(value, 'timeout is not an integer or out of range')
      if (blockMs < 0) throw refusal('timeout is negative')
      at += 1
    } else if (option === 'GROUP' && args[at + 2] !== undefined) {
      if (!isGroup) throw onlyInGroup('GROUP')
      names = args.slice(at + 1, at + 3)
      at += 2
    } else throw syntaxError()
  }
  const rest = args.slice(at + 1)
  if (rest.length % 2 !== 0) {
    throw refusal(
      "Unbalanced XREAD list of streams: for each stream key an ID or '$' must be specified.",
    )
  }
  const half = rest.length / 2
  const request = { count, blockMs, keys: rest.slice(0, half), ids: rest.slice(half) }
  if (!isGroup) return request
  const [group, consumer] = names
  if (group === undefined) throw refusal('Missing GROUP option for XREADGROUP')
  return { ...request, group, consumer: consumer!, noAck }
}

function onlyInGroup(option: string): ReplyError {
  return refusal(`The ${option} option is only supported by XREADGROUP. You called XREAD instead.`)
}
