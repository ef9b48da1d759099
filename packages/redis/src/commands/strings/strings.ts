import type { FoundValue } from '@cassiopeia/kv'
import { KeyMap, parseInteger, type StoredValue, wrongCount } from '@cassiopeia/protocol'
import {
  argument,
  block,
  KEY,
  many,
  oneOf,
  optional,
  VALUE,
  word,
} from '../../arguments/command-arguments'
import { parsePositiveExpiryMs } from '../../arguments/expiry-time'
import { givenExpiryMs, parseSetOptions, type SetOptions } from '../../arguments/set-options'
import type { CommandSpec } from '../../command'
import { forEach, partlyDone } from '../../key-batch'
import {
  type KeyCommandSpec,
  keyCommand,
  textOf,
  textValue,
  timedAtRun,
  typeOf,
} from '../../key-command'
import { multiKeyCommand, writeAtomically } from '../../multi-key-command'
import { OK, type Reply } from '../../protocol/reply'
import type { RespSession } from '../../resp-session'
import { readEach } from '../common/reading-command'

const TIMES = [
  argument('seconds', 'integer', 'EX'),
  argument('milliseconds', 'integer', 'PX'),
  argument('unix-time-seconds', 'unix-time', 'EXAT'),
  argument('unix-time-milliseconds', 'unix-time', 'PXAT'),
]

const MSET: CommandSpec = {
  name: 'mset',
  arity: -3,
  flags: ['write', 'denyoom'],
  keys: { first: 1, last: -1, step: 2 },
  group: 'string',
  since: '1.0.1',
  arguments: [many(block('key_value', KEY, VALUE))],
  summary: 'Sets several keys.',
  multiKey: (_session, args) => {
    const pairs = pairsOf(args, 'mset')
    return (keys) => {
      for (const [key, value] of pairs)
        keys.update(key, () => ({ next: textValue(value), reply: 1 }))
      return OK
    }
  },
  joinsBatches: true,
  run: (session, args) =>
    session.strength === 'less' || args.length === 2
      ? setEach(session, args)
      : writeAtomically(session, MSET, args),
}

/**
 * Most GETs, SETs and SETEXs take the fast path, `KeyRequests`, and never get here. The
 * commands here handle the rest, such as conditional writes and requests that must be refused.
 */
export const STRING_COMMANDS: readonly CommandSpec[] = [
  keyCommand({
    name: 'get',
    arity: 2,
    flags: ['readonly', 'fast'],
    group: 'string',
    since: '1.0.0',
    summary: 'Returns the value of a key.',
    plan: () => (found) => ({ reply: textOf(found) }),
  }),
  withPlainWrite({
    name: 'set',
    arity: -3,
    flags: ['write', 'denyoom'],
    group: 'string',
    since: '1.0.0',
    arguments: [
      VALUE,
      optional(oneOf('condition', word('NX'), word('XX'), argument('value', 'string', 'IFEQ'))),
      optional(word('GET')),
      optional(oneOf('expiration', ...TIMES, word('KEEPTTL'))),
    ],
    summary:
      'Sets a key, optionally with an expiry time and a condition. With GET, returns the previous value.',
    plan: ([value, ...args], { wallMs }) => {
      const options = parseSetOptions('set', args)
      const expiryMs = givenExpiryMs(options, 'set', wallMs)
      return (found) => set(value!, expiryMs, options, found)
    },
  }),
  withPlainWrite({
    name: 'setex',
    arity: 4,
    flags: ['write', 'denyoom'],
    group: 'string',
    since: '2.0.0',
    arguments: [argument('seconds', 'integer'), VALUE],
    summary: 'Sets a key, with its time to live in seconds.',
    plan: ([seconds, value], { wallMs }) => {
      const expiryMs = parsePositiveExpiryMs(seconds!, 'EX', wallMs, 'setex')
      return () => ({ next: textValue(value!, expiryMs), reply: OK })
    },
  }),
  withPlainWrite({
    name: 'psetex',
    arity: 4,
    flags: ['write', 'denyoom'],
    group: 'string',
    since: '2.6.0',
    arguments: [argument('milliseconds', 'integer'), VALUE],
    summary: 'Sets a key, with its time to live in milliseconds.',
    plan: ([ms, value], { wallMs }) => {
      const expiryMs = parsePositiveExpiryMs(ms!, 'PX', wallMs, 'psetex')
      return () => ({ next: textValue(value!, expiryMs), reply: OK })
    },
  }),
  keyCommand({
    name: 'getset',
    arity: 3,
    flags: ['write', 'denyoom', 'fast'],
    group: 'string',
    since: '1.0.0',
    arguments: [VALUE],
    summary: 'Sets a key and returns its previous value, like SET with GET.',
    plan:
      ([value]) =>
      (found) => ({ next: textValue(value!), reply: textOf(found) }),
  }),
  keyCommand({
    name: 'getdel',
    arity: 2,
    flags: ['write', 'fast'],
    group: 'string',
    since: '6.2.0',
    summary: 'Returns the value of a key and deletes the key.',
    mayBeIdle: true,
    plan: () => (found) => {
      const reply = textOf(found)
      return found === undefined ? { reply } : { next: null, reply }
    },
  }),
  keyCommand({
    name: 'getex',
    arity: -2,
    flags: ['write', 'fast'],
    group: 'string',
    since: '6.2.0',
    arguments: [optional(oneOf('expiration', ...TIMES, word('PERSIST')))],
    summary: 'Returns the value of a key, and sets or removes its expiry time.',
    mayBeIdle: true,
    plan: (options, { clock }) => {
      const given = parseSetOptions('getex', options)
      return (found) => {
        const reply = textOf(found)
        if (found === undefined) return { reply }
        const wallMs = clock.wallMs()
        const expiryMs = givenExpiryMs(given, 'getex', wallMs)
        if (expiryMs !== undefined) {
          return { next: expiryMs <= wallMs ? null : { ...found, expiryMs }, reply }
        }
        const isDropped = given.dropsExpiry && found.expiryMs !== 0
        return isDropped ? { next: { ...found, expiryMs: 0 }, reply } : { reply }
      }
    },
  }),
  range('getrange', '2.4.0', 'Returns a part of a value. Negative offsets count from the end.'),
  range('substr', '1.0.0', 'The same as GETRANGE.'),
  keyCommand({
    name: 'strlen',
    arity: 2,
    flags: ['readonly', 'fast'],
    group: 'string',
    since: '2.2.0',
    summary: 'Returns the length of a value in bytes; 0 without one.',
    plan: () => (found) => ({ reply: textOf(found)?.length ?? 0 }),
  }),
  {
    name: 'mget',
    arity: -2,
    flags: ['readonly', 'fast'],
    keys: { first: 1, last: -1, step: 1 },
    group: 'string',
    since: '1.0.0',
    arguments: [many(KEY)],
    summary: 'Returns the values of several keys; nil for keys without text.',
    multiKey: (_session, args) => (keys) => args.map((key) => textOrNone(keys.find(key))),
    joinsBatches: true,
    run: (session, keys) =>
      readEach(session, keys, (borrowed) => {
        const text = textOrNone(borrowed)
        return text && Buffer.from(text)
      }),
  },
  MSET,
  multiKeyCommand({
    name: 'msetnx',
    arity: -3,
    flags: ['write', 'denyoom'],
    keys: { first: 1, last: -1, step: 2 },
    group: 'string',
    since: '1.0.1',
    arguments: [many(block('key_value', KEY, VALUE))],
    summary: 'Sets several keys atomically, if none of them has a value.',
    multiKey: (_session, args) => {
      const pairs = pairsOf(args, 'msetnx')
      return (keys) => {
        const found = pairs.map(([key]) => keys.find(key))
        if (found.some((each) => each !== undefined)) return 0
        for (const [key, value] of pairs)
          keys.update(key, () => ({ next: textValue(value), reply: 1 }))
        return 1
      }
    },
  }),
]

function textOrNone(found: FoundValue | undefined): Buffer | undefined {
  return found && typeOf(found) === 'string' ? textOf(found) : undefined
}

/** @throws ReplyError if a value is missing. */
function pairsOf(args: readonly Buffer[], command: string): readonly (readonly [Buffer, Buffer])[] {
  if (args.length % 2 !== 0) throw wrongCount(command)
  return args.flatMap((key, i) => (i % 2 === 0 ? [[key, args[i + 1]!] as const] : []))
}

/** Defines a command like SET. It skips reading the old value unless an option needs it. */
function withPlainWrite(spec: KeyCommandSpec): CommandSpec {
  const command = keyCommand({
    ...spec,
    plan: timedAtRun(spec.plan),
    mayBeIdle: true,
  })
  return {
    ...command,
    update: undefined,
    run: (session, args) => {
      const [key, ...rest] = args
      const hasOptions = spec.name === 'set' && rest.length > 1
      const isPlain = !hasOptions || !dependsOnValue(parseSetOptions('set', rest.slice(1)))
      if (!isPlain) return command.run(session, args)
      const { next } = spec.plan(rest, session.gateway.planContext, key!)(undefined)
      return session.gateway.keyService
        .write(key!, next!, session.level, undefined, session)
        .then(() => OK)
    },
  }
}

function range(name: string, since: string, summary: string): CommandSpec {
  return keyCommand({
    name,
    arity: 4,
    flags: ['readonly'],
    group: 'string',
    since,
    arguments: [argument('start', 'integer'), argument('end', 'integer')],
    summary,
    plan: ([first, last]) => {
      const [from, to] = [parseInteger(first!), parseInteger(last!)]
      return (found) => ({ reply: partOf(textOf(found) ?? Buffer.alloc(0), from, to) })
    },
  })
}

/** @param to The last byte's index. As in Redis, an index before the start counts as 0. */
function partOf(text: Buffer, from: bigint, to: bigint): Buffer {
  if (from < 0n && to < 0n && from > to) return text.subarray(0, 0)
  const length = BigInt(text.length)
  const [start, end] = [from, to].map((at) => {
    const fromStart = at < 0n ? at + length : at
    return Number(fromStart < 0n ? 0n : fromStart > length ? length : fromStart)
  })
  return text.subarray(start, Math.max(start!, end! + 1))
}

function dependsOnValue({ getsOld, keepsExpiry, condition }: SetOptions): boolean {
  return getsOld || keepsExpiry || condition !== undefined
}

function set(
  value: Buffer,
  expiryMs: number | undefined,
  { getsOld, keepsExpiry, condition }: SetOptions,
  found: FoundValue | undefined,
): { readonly next?: StoredValue; readonly reply: Reply } {
  const old = getsOld || typeof condition === 'object' ? textOf(found) : undefined
  const isSet =
    condition === undefined ||
    (condition === 'absent' && found === undefined) ||
    (condition === 'present' && found !== undefined) ||
    (typeof condition === 'object' && old?.equals(condition.equals) === true)
  const reply = getsOld ? old : isSet ? OK : undefined
  return isSet
    ? { next: textValue(value, keepsExpiry ? found?.expiryMs : expiryMs), reply }
    : { reply }
}

/** Sets the keys by plain writes, which need no majority. */
async function setEach(session: RespSession, args: Buffer[]): Promise<Reply> {
  // If a key is given twice, only its last value is written, because the two writes would race.
  const values = new KeyMap(
    pairsOf(args, 'mset').map((pair) => [pair[0].toString('latin1'), pair] as const),
  )
  let written = 0
  try {
    await forEach(session, [...values.values()], async ([key, value]) => {
      session.keyspace.check()
      await write(session, key, value)
      written += 1
    })
  } catch (error) {
    if (values.size === 1) throw error
    throw partlyDone(error as Error, written, values.size, 'set')
  }
  return OK
}

async function write(session: RespSession, key: Buffer, bytes: Buffer): Promise<void> {
  await session.gateway.keyService.write(key, textValue(bytes), session.level, undefined, session)
}
