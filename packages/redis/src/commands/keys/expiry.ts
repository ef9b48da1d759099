import { refusal, shown } from '@cassiopeia/protocol'
import {
  argument,
  type CommandArgument,
  oneOf,
  optional,
  word,
} from '../../arguments/command-arguments'
import { parseExpiryMs, type TimeUnit } from '../../arguments/expiry-time'
import type { CommandSpec } from '../../command'
import { keyCommand, timedAtRun } from '../../key-command'

const NO_KEY = -2
const NO_EXPIRY = -1

const TIMES: Readonly<Record<TimeUnit, CommandArgument>> = {
  EX: argument('seconds', 'integer'),
  PX: argument('milliseconds', 'integer'),
  EXAT: argument('unix-time-seconds', 'unix-time'),
  PXAT: argument('unix-time-milliseconds', 'unix-time'),
}
const CONDITION = optional(oneOf('condition', ...['NX', 'XX', 'GT', 'LT'].map(word)))

export const EXPIRY_COMMANDS: readonly CommandSpec[] = [
  expireCommand('expire', 'EX', '1.0.0', "Sets a key's time to live, in seconds."),
  expireCommand('pexpire', 'PX', '2.6.0', "Sets a key's time to live, in milliseconds."),
  expireCommand('expireat', 'EXAT', '1.2.0', "Sets a key's expiry time, in seconds since 1970."),
  expireCommand(
    'pexpireat',
    'PXAT',
    '2.6.0',
    "Sets a key's expiry time, in milliseconds since 1970.",
  ),
  ttlCommand(
    'ttl',
    '1.0.0',
    'Returns the seconds until a key expires; -1: never, -2: no key.',
    secondsLeft,
  ),
  ttlCommand(
    'pttl',
    '2.6.0',
    'Returns the milliseconds until a key expires; -1: never, -2: no key.',
    msLeft,
  ),
  ttlCommand('expiretime', '7.0.0', "Returns a key's expiry time, in seconds since 1970.", (ms) =>
    seconds(ms),
  ),
  ttlCommand(
    'pexpiretime',
    '7.0.0',
    "Returns a key's expiry time, in milliseconds since 1970.",
    (ms) => ms,
  ),
  keyCommand({
    name: 'persist',
    arity: 2,
    flags: ['write', 'fast'],
    group: 'generic',
    since: '2.2.0',
    summary: "Removes a key's expiry time. Returns 1 if it had one.",
    mayBeIdle: true,
    plan: () => (found) =>
      found === undefined || found.expiryMs === 0
        ? { reply: 0 }
        : { next: { ...found, expiryMs: 0 }, reply: 1 },
  }),
]

function expireCommand(name: string, unit: TimeUnit, since: string, summary: string): CommandSpec {
  return keyCommand({
    name,
    arity: -3,
    flags: ['write', 'fast'],
    group: 'generic',
    since,
    arguments: [TIMES[unit], CONDITION],
    summary,
    mayBeIdle: true,
    plan: timedAtRun(([time, ...options], { wallMs }) => {
      const condition = parseCondition(options)
      const expiryMs = parseExpiryMs(time!, unit, wallMs, name)
      return (found) => {
        if (found === undefined || !condition(found.expiryMs, expiryMs)) return { reply: 0 }
        return { next: expiryMs <= wallMs ? null : { ...found, expiryMs }, reply: 1 }
      }
    }),
  })
}

/** Whether a key may get a new expiry time, given its present one. */
type ExpiryCondition = (oldMs: number, newMs: number) => boolean

const CONDITIONS: Readonly<Record<string, ExpiryCondition>> = {
  NX: (oldMs) => oldMs === 0,
  XX: (oldMs) => oldMs !== 0,
  // A key without an expiry time is treated as if it expired infinitely late.
  GT: (oldMs, newMs) => oldMs !== 0 && newMs > oldMs,
  LT: (oldMs, newMs) => oldMs === 0 || newMs < oldMs,
}

/** @throws ReplyError for options that are unknown, or exclude each other. */
function parseCondition(args: readonly Buffer[]): ExpiryCondition {
  const given = new Set<string>()
  for (const arg of args) {
    const option = arg.toString('latin1').toUpperCase()
    if (!Object.hasOwn(CONDITIONS, option)) {
      throw refusal(`Unsupported option ${shown(arg)}`)
    }
    given.add(option)
  }
  if (given.has('NX') && given.size > 1) {
    throw refusal('NX and XX, GT or LT options at the same time are not compatible')
  }
  if (given.has('GT') && given.has('LT')) {
    throw refusal('GT and LT options at the same time are not compatible')
  }
  const conditions = [...given].map((option) => CONDITIONS[option]!)
  return (oldMs, newMs) => conditions.every((condition) => condition(oldMs, newMs))
}

function ttlCommand(
  name: string,
  since: string,
  summary: string,
  answer: (expiryMs: number, wallMs: number) => number,
): CommandSpec {
  return keyCommand({
    name,
    arity: 2,
    flags: ['readonly', 'fast'],
    group: 'generic',
    since,
    summary,
    plan:
      (_args, { clock }) =>
      (found) => {
        if (found === undefined) return { reply: NO_KEY }
        return { reply: found.expiryMs === 0 ? NO_EXPIRY : answer(found.expiryMs, clock.wallMs()) }
      },
  })
}

function msLeft(expiryMs: number, wallMs: number): number {
  return Math.max(0, Math.ceil(expiryMs - wallMs))
}

function secondsLeft(expiryMs: number, wallMs: number): number {
  return seconds(msLeft(expiryMs, wallMs))
}

/** Rounds to the nearest second, as Redis does. */
function seconds(ms: number): number {
  return Math.floor((ms + 500) / 1000)
}
