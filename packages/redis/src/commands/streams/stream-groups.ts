import type { Change, StreamEntry, StreamValue } from '@cassiopeia/collections'
import {
  type Claim,
  consumersByName,
  createGroup,
  findGroup,
  formatId,
  ID_MIN,
  idleMs,
  type StreamGroup,
  type StreamId,
  UNKNOWN,
} from '@cassiopeia/collections'
import type { KeyOperation } from '@cassiopeia/kv'
import { parseInteger, refusal, shown, syntaxError, wrongUse } from '@cassiopeia/protocol'
import { argument, many, optional, word } from '../../arguments/command-arguments'
import { parseIndex } from '../../arguments/data-arguments'
import {
  COUNT,
  entryReply,
  ID,
  noGroup,
  noGroupFor,
  parseBound,
  parseId,
  parseIdArgument,
  wordOf,
} from '../../arguments/stream-arguments'
import type { CommandSpec, KeyPlan } from '../../command'
import { timedAtRun } from '../../key-command'
import { NO_ARRAY, OK, type Reply, ReplyError, same } from '../../protocol/reply'
import { type KeySubcommand, keyFamily } from '../common/key-family'
import { changingStream, readingStream, recordingTime, streamCommand } from './stream-operations'

const GROUP = argument('group')
const CONSUMER = argument('consumer')
const ENTRIES_READ = optional(argument('entries-read', 'integer', 'ENTRIESREAD'))
const JUST_ID = optional(word('JUSTID'))
const AUTOCLAIM_COUNT_DEFAULT = 100
const BAD_COUNT_TEXT = 'COUNT must be > 0'
/** Redis refuses larger counts because it could not allocate memory for them. */
const AUTOCLAIM_COUNT_MAX = (2n ** 63n - 1n) / 16n

const SUBCOMMANDS: Readonly<Record<string, KeySubcommand>> = {
  create: {
    arity: -5,
    arguments: [GROUP, ID, optional(word('MKSTREAM')), ENTRIES_READ],
    summary: 'Creates a group that begins after an entry; $: after the last one.',
    plan: ([name, id, ...options]) => {
      const { makesStream, entriesRead } = parseOptions(options, 'CREATE')
      return changingStream(
        (present) => {
          if (present === undefined && !makesStream) throw noStream()
          return createGroup(present, name!, startOf(id!), entriesRead)
        },
        (isNew) => {
          if (isNew) return OK
          throw new ReplyError('BUSYGROUP Consumer Group name already exists')
        },
      )
    },
  },
  setid: {
    arity: -5,
    arguments: [GROUP, ID, ENTRIES_READ],
    summary: 'Lets a group continue after another entry.',
    plan: ([name, id, ...options], _context, key) => {
      const { entriesRead } = parseOptions(options, 'SETID')
      return inGroup(
        name!,
        (present) => missingError(present, key, name!),
        // As in Redis, `-` and `+` are accepted as ids here.
        (group) => group.moveTo(isEnd(id!) ? parseBound(id!, true) : startOf(id!), entriesRead),
        () => OK,
      )
    },
  },
  destroy: {
    arity: 4,
    arguments: [GROUP],
    summary: 'Deletes a group and its pending entries.',
    plan: ([name]) =>
      changingStream((present) => {
        if (present === undefined) throw noStream()
        return findGroup(present, name!)?.destroy() ?? { next: undefined, reply: 0 }
      }, same),
  },
  createconsumer: {
    arity: 5,
    arguments: [GROUP, CONSUMER],
    summary: 'Creates a consumer.',
    plan: ([name, consumer], { clock }, key) =>
      recordingTime(
        inGroup(
          name!,
          (present) => missingError(present, key, name!),
          (group) => group.createConsumer(consumer!, clock.wallMs()),
          same,
        ),
      ),
  },
  delconsumer: {
    arity: 5,
    arguments: [GROUP, CONSUMER],
    summary: 'Deletes a consumer. Returns how many entries were pending for it.',
    plan: ([name, consumer], _context, key) =>
      inGroup(
        name!,
        (present) => missingError(present, key, name!),
        (group) => group.deleteConsumer(consumer!),
        same,
      ),
  },
}

export const STREAM_GROUP_COMMANDS: readonly CommandSpec[] = [
  keyFamily({
    name: 'xgroup',
    arity: -2,
    flags: ['write', 'denyoom'],
    group: 'stream',
    since: '5.0.0',
    subcommands: SUBCOMMANDS,
    summary: 'Creates and deletes consumer groups and their consumers.',
  }),
  command('xack', -4, '5.0.0', ['write', 'fast'], [GROUP, many(ID)], {
    summary: 'Acknowledges entries, which are then no longer pending.',
    plan: ([name, ...ids]) =>
      changingStream((present) => {
        const group = present && findGroup(present, name!)
        if (group === undefined) return { next: undefined, reply: 0 }
        return group.acknowledge(ids.map((id) => parseIdArgument(id)))
      }, same),
  }),
  command(
    'xpending',
    -3,
    '5.0.0',
    ['readonly'],
    [
      GROUP,
      optional(argument('min-idle-time', 'integer', 'IDLE')),
      optional(argument('start')),
      optional(argument('end')),
      optional(argument('count', 'integer')),
      optional(CONSUMER),
    ],
    {
      summary: 'Returns the entries that consumers have received and not acknowledged.',
      plan: ([name, ...options], { wallMs }, key) => {
        const range = options.length === 0 ? undefined : parseRange(options)
        return readingStream((present) => {
          const found = findGroup(present, name!)
          if (found === undefined) throw noGroup(key, name!)
          return range === undefined ? pendingSummary(found) : pendingIn(found, range, wallMs)
        })
      },
    },
  ),
  command(
    'xclaim',
    -6,
    '5.0.0',
    ['write', 'fast'],
    [
      GROUP,
      CONSUMER,
      argument('min-idle-time'),
      many(ID),
      optional(argument('ms', 'integer', 'IDLE')),
      optional(argument('unix-time-milliseconds', 'unix-time', 'TIME')),
      optional(argument('count', 'integer', 'RETRYCOUNT')),
      optional(word('FORCE')),
      JUST_ID,
      optional(argument('lastid', 'string', 'LASTID')),
    ],
    {
      summary: 'Transfers pending entries to another consumer.',
      plan: timedAtRun(([name, consumer, idle, ...rest], { wallMs }, key) =>
        recordingTime(
          changingStream((present) => {
            const group = findGroup(present, name!)
            if (group === undefined) throw noGroup(key, name!)
            const { ids, how } = parseClaim(idle!, rest, Math.floor(wallMs))
            const { next, reply } = group.claim(consumer!, ids, how, wallMs)
            return { next, reply: claimed(reply, how) }
          }, same),
        ),
      ),
    },
  ),
  command(
    'xautoclaim',
    -6,
    '6.2.0',
    ['write', 'fast'],
    [GROUP, CONSUMER, argument('min-idle-time'), argument('start'), COUNT, JUST_ID],
    {
      summary: 'Transfers entries that have been pending for a long time to another consumer.',
      plan: timedAtRun(([name, consumer, idle, start, ...options], { wallMs }, key) => {
        const minIdleMs = parseIdle(idle!, 'XAUTOCLAIM')
        const from = parseBound(start!, true)
        const { count, isJustId } = parseAutoClaim(options)
        const how: Claim = { minIdleMs, isJustId, deliveredMs: wallMs }
        const claim = inGroup(
          name!,
          () => noGroup(key, name!),
          (group) => group.autoClaim(consumer!, from, count, how, wallMs),
          ({ next, entries, deleted }) => [
            formatId(next),
            claimed(entries, how),
            deleted.map(formatId),
          ],
        )
        return recordingTime(claim)
      }),
    },
  ),
]

function command(
  name: string,
  arity: number,
  since: string,
  flags: readonly string[],
  args: NonNullable<CommandSpec['arguments']>,
  { summary, plan }: { readonly summary: string; readonly plan: KeyPlan },
): CommandSpec {
  return streamCommand({ name, arity, since, flags, arguments: args, summary, plan })
}

/**
 * Changes a group of a stream.
 * @param missing Returns the error if there is no such group or no stream.
 */
function inGroup<Result>(
  name: Buffer,
  missing: (present: StreamValue) => ReplyError,
  operation: (group: StreamGroup) => Change<Result>,
  replyOf: (result: Result) => Reply,
): KeyOperation<Reply> {
  return changingStream((present) => {
    const group = findGroup(present, name)
    if (group === undefined) throw missing(present)
    return operation(group)
  }, replyOf)
}

function missingError(present: StreamValue, key: Buffer, name: Buffer): ReplyError {
  return present === undefined ? noStream() : noGroupFor(key, name)
}

const noStream = () =>
  refusal(
    'The XGROUP subcommand requires the key to exist. Note that for CREATE you may want to use the MKSTREAM ' +
      'option to create an empty stream automatically.',
  )

const isEnd = (id: Buffer) => /^[-+]$/.test(id.toString('latin1'))

/**
 * Parses the entry after which a group begins.
 * @returns undefined for `$`, the last entry.
 */
function startOf(id: Buffer): StreamId | undefined {
  return id.length === 1 && id.toString('latin1') === '$' ? undefined : parseIdArgument(id)
}

function parseOptions(options: readonly Buffer[], subcommand: 'CREATE' | 'SETID') {
  const isCreate = subcommand === 'CREATE'
  let makesStream = false
  let entriesRead = UNKNOWN
  for (let i = 0; i < options.length; i += 1) {
    const option = wordOf(options[i])
    if (option === 'MKSTREAM' && isCreate) makesStream = true
    else if (option === 'ENTRIESREAD' && options[i + 1] !== undefined) {
      i += 1
      entriesRead = parseInteger(options[i]!)
      if (entriesRead < UNKNOWN) throw refusal('value for ENTRIESREAD must be positive or -1')
    } else throw wrongUse('XGROUP', subcommand)
  }
  if (options.length > (isCreate ? 3 : 2)) throw wrongUse('XGROUP', subcommand)
  return { makesStream, entriesRead }
}

function pendingSummary({ group }: StreamGroup): Reply {
  if (group.pendingCount === 0) return [0, null, null, NO_ARRAY]
  const [first] = group.pendingIn({ from: ID_MIN, count: 1 })
  const holders = consumersByName(group).filter(({ pendingCount }) => pendingCount > 0)
  return [
    group.pendingCount,
    formatId(first!.id),
    formatId(group.lastPending()!.id),
    holders.map(({ name, pendingCount }) => [name, String(pendingCount)]),
  ]
}

interface PendingRange {
  readonly from: StreamId
  readonly to: StreamId
  readonly count: number
  readonly minIdleMs: number
  readonly consumer: Buffer | undefined
}

function pendingIn({ group }: StreamGroup, range: PendingRange, wallMs: number): Reply {
  const { from, to, count, minIdleMs, consumer } = range
  const owner = consumer && group.consumer(consumer)?.number
  if (consumer !== undefined && owner === undefined) return []
  const deliveredMsMax = minIdleMs > 0 ? Math.floor(wallMs) - minIdleMs : undefined
  const pending = group.pendingIn({ from, to, count, owner, deliveredMsMax })
  const owners = group.ownersOf(pending)
  return pending.map((each) => {
    return [formatId(each.id), owners.get(each.owner)!.name, idleMs(each, wallMs), each.times]
  })
}

/** Parses the arguments of XPENDING: `[IDLE ms] start end count [consumer]`. */
function parseRange(options: readonly Buffer[]): PendingRange {
  const hasIdle = wordOf(options[0]) === 'IDLE'
  if (options.length < 3 || options.length > 6) throw syntaxError()
  const minIdleMs = hasIdle ? Number(parseInteger(options[1]!)) : 0
  const [start, end, countText, consumer] = hasIdle ? options.slice(2) : options
  if (countText === undefined) throw syntaxError()
  const count = Math.max(0, parseIndex(countText))
  const [from, to] = [parseBound(start!, true), parseBound(end!, false)]
  return { from, to, count, minIdleMs, consumer }
}

/** Parses XCLAIM's ids and options. The options begin at the first word that is not an id. */
function parseClaim(idle: Buffer, args: readonly Buffer[], nowMs: number) {
  const minIdleMs = parseIdle(idle, 'XCLAIM')
  const parsed = args.map((arg) => parseId(arg))
  const end = parsed.indexOf(undefined)
  const ids = parsed.slice(0, end < 0 ? undefined : end) as StreamId[]
  const how: { -readonly [Name in keyof Claim]: Claim[Name] } = {
    minIdleMs,
    isJustId: false,
    deliveredMs: nowMs,
  }
  for (let i = ids.length; i < args.length; i += 1) {
    const option = wordOf(args[i])
    const value = args[i + 1]
    if (option === 'FORCE') how.isForced = true
    else if (option === 'JUSTID') how.isJustId = true
    else if (value !== undefined && OPTIONS_WITH_VALUE.has(option!)) {
      i += 1
      if (option === 'LASTID') how.lastId = parseIdArgument(value)
      else {
        const number = parseInteger(value, `Invalid ${option} option argument for XCLAIM`)
        if (option === 'RETRYCOUNT') how.times = number < 0n ? undefined : number
        else
          how.deliveredMs = deliveredAt(option === 'IDLE' ? nowMs - Number(number) : number, nowMs)
      }
    } else throw refusal(`Unrecognized XCLAIM option '${shown(args[i]!)}'`)
  }
  return { ids, how }
}

const OPTIONS_WITH_VALUE: ReadonlySet<string> = new Set(['IDLE', 'TIME', 'RETRYCOUNT', 'LASTID'])

/** Replaces a negative or future time by the present: the client's clock may be ahead. */
function deliveredAt(ms: number | bigint, nowMs: number): number {
  return ms < 0 || ms > nowMs ? nowMs : Number(ms)
}

function parseIdle(text: Buffer, command: string): number {
  const idle = parseInteger(text, `Invalid min-idle-time argument for ${command}`)
  return Math.max(0, Number(idle))
}

function parseAutoClaim(options: readonly Buffer[]) {
  let count = AUTOCLAIM_COUNT_DEFAULT
  let isJustId = false
  for (let i = 0; i < options.length; i += 1) {
    const option = wordOf(options[i])
    const value = options[i + 1]
    if (option === 'JUSTID') isJustId = true
    else if (option === 'COUNT' && value !== undefined) {
      i += 1
      const given = parseInteger(value, BAD_COUNT_TEXT)
      if (given < 1n || given > AUTOCLAIM_COUNT_MAX) throw refusal(BAD_COUNT_TEXT)
      count = parseIndex(value)
    } else throw syntaxError()
  }
  return { count, isJustId }
}

function claimed(entries: readonly StreamEntry[], { isJustId }: Claim): Reply {
  return entries.map((entry) => (isJustId ? formatId(entry.id) : entryReply(entry)))
}
