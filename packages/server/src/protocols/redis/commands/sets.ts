import type { KeyOperation } from '../../../services/keys/key-operation'
import type { AtomicKeys } from '../../../services/keys/transaction-keys'
import { argument, KEY, many, optional } from '../arguments/command-arguments'
import { parseCountFrom, parseIndex } from '../arguments/data-arguments'
import type { CommandSpec } from '../command'
import { DataType } from '../data-types/items'
import { scanMembers } from '../data-types/large/member-pages'
import * as large from '../data-types/large/set'
import { seedOnce } from '../data-types/picks'
import * as sets from '../data-types/set'
import {
  type Combination,
  combine,
  combineToValue,
  type SetSource,
  sintercard,
} from '../data-types/set-algebra'
import { inForms } from '../in-forms'
import { dataOf, dataValue, type KeyPlan, keyCommand, largeOf } from '../key-command'
import { countedKeys, multiKeyCommand } from '../multi-key-command'
import { refusal, syntaxError } from '../protocol/refusals'
import type { Reply } from '../protocol/reply'
import { TWO_KEYS } from './list-moves'
import { parsePositive } from './pop-operations'
import { readingCommand } from './reading-command'
import { parseLimit } from './sorted-set-algebra'

const MEMBER = argument('member')
const COUNT = argument('count', 'integer')
const LOOK = ['readonly', 'fast'] as const
const { changing, reading, scanning } = inForms(DataType.set)
const COUNTING = reading(sets.scard, ({ count }) => count)

export const SET_COMMANDS: readonly CommandSpec[] = [
  command(
    'sadd',
    -3,
    ['write', 'denyoom', 'fast'],
    '1.0.0',
    [many(MEMBER)],
    'Adds members. Returns the number of new ones.',
    adding,
  ),
  command('srem', -3, ['write', 'fast'], '1.0.0', [many(MEMBER)], 'Removes members.', removing),
  command('smembers', 2, ['readonly'], '1.0.0', [], 'Returns all members.', () =>
    reading((present) => new Set(sets.smembers(present)), large.smembers),
  ),
  command(
    'sismember',
    3,
    LOOK,
    '1.0.0',
    [MEMBER],
    'Returns whether the set contains a member.',
    ([member]) => containing(member!),
  ),
  command(
    'smismember',
    -3,
    LOOK,
    '6.2.0',
    [many(MEMBER)],
    'Returns which of the given members the set contains.',
    (members) =>
      reading(
        (present) => sets.smismember(present, members),
        (set) => large.smismember(set, members),
      ),
  ),
  command('scard', 2, LOOK, '1.0.0', [], 'Returns the number of members.', () => COUNTING),
  command(
    'spop',
    -2,
    ['write', 'fast'],
    '1.0.0',
    [optional(COUNT)],
    'Removes and returns random members.',
    ([text, ...more], { unit }) => {
      if (more.length > 0) throw syntaxError()
      const count = parseCountFrom(text)
      const seed = seedOnce(unit)
      return changing(
        (present) => sets.spop(present, unit, count),
        (set) => large.spop(set, seed(), count),
        (reply) => (Array.isArray(reply) ? new Set(reply) : reply),
      )
    },
  ),
  command(
    'srandmember',
    -2,
    ['readonly'],
    '1.0.0',
    [optional(COUNT)],
    'Returns random members.',
    ([text, ...more], { unit }) => {
      if (more.length > 0) throw syntaxError()
      const count = text && parseIndex(text)
      const seed = seedOnce(unit)
      return reading(
        (present) => sets.srandmember(present, unit, count),
        (set) => large.srandmember(set, seed(), count),
      )
    },
  ),
  command(
    'sscan',
    -3,
    ['readonly'],
    '2.8.0',
    [
      argument('cursor', 'integer'),
      optional(argument('pattern', 'pattern', 'MATCH')),
      optional(argument('count', 'integer', 'COUNT')),
    ],
    'Returns some members, and the cursor for the next call.',
    (args) => scanning(args, sets.sscan, scanMembers),
  ),
  ...combining('sinter', 'Returns the members that all sets contain.'),
  ...combining('sunion', 'Returns the members that at least one set contains.'),
  ...combining('sdiff', 'Returns the members that only the first set contains.'),
  readingCommand({
    name: 'sintercard',
    arity: -3,
    flags: ['readonly', 'movablekeys'],
    keysIn: (args) => countedKeys(args, 0),
    alone: true,
    group: 'set',
    since: '7.0.0',
    arguments: [
      argument('numkeys', 'integer'),
      many(KEY),
      optional(argument('limit', 'integer', 'LIMIT')),
    ],
    summary: 'Returns how many members all sets contain, at most the limit.',
    multiKey: (_session, args) => {
      const { names, rest } = parseSources(args)
      const limit = parseLimit(rest)
      return (keys) => sintercard(readAll(keys, names), limit)
    },
  }),
  multiKeyCommand({
    name: 'smove',
    arity: 4,
    flags: ['write', 'fast'],
    keys: TWO_KEYS,
    group: 'set',
    since: '1.0.0',
    arguments: [{ name: 'source', type: 'key' }, { name: 'destination', type: 'key' }, MEMBER],
    summary: 'Moves a member from one set to another.',
    multiKey:
      (_session, [source, destination, member]) =>
      (keys) => {
        if (keys.find(source!) === undefined) return 0
        // If one of them is not a set, this throws before anything is changed.
        keys.update(destination!, COUNTING)
        if (source!.equals(destination!)) return keys.update(source!, containing(member!))
        if (keys.update(source!, removing([member!])) === 0) return 0
        keys.update(destination!, adding([member!]))
        return 1
      },
  }),
]

function command(
  name: string,
  arity: number,
  flags: readonly string[],
  since: string,
  args: NonNullable<CommandSpec['arguments']>,
  summary: string,
  plan: KeyPlan,
): CommandSpec {
  const spec = { name, arity, flags, since, arguments: args, summary, plan, mayBeIdle: true }
  return keyCommand({ ...spec, group: 'set' })
}

function adding(members: readonly Buffer[]): KeyOperation<Reply> {
  return changing(
    (present) => sets.sadd(present, members),
    (set) => large.sadd(set, members),
  )
}

function removing(members: readonly Buffer[]): KeyOperation<Reply> {
  return changing(
    (present) => sets.srem(present, members),
    (set) => large.removeMembers(set, members),
  )
}

function containing(member: Buffer): KeyOperation<Reply> {
  return reading(
    (present) => sets.sismember(present, member),
    (set) => large.isMember(set, member),
  )
}

/**
 * Parses the number of keys and the keys.
 * @throws ReplyError if there are fewer keys.
 */
function parseSources([countText, ...rest]: readonly Buffer[]) {
  const count = parsePositive(countText!, 'numkeys should be greater than 0')
  if (count > rest.length) throw refusal("Number of keys can't be greater than number of args")
  return { names: rest.slice(0, count), rest: rest.slice(count) }
}

/**
 * Defines two commands: one returns a combination of sets, and reads each of them separately. The
 * other one stores it, atomically.
 */
function combining(name: Combination, summary: string): readonly CommandSpec[] {
  return [
    readingCommand({
      name,
      arity: -2,
      flags: ['readonly'],
      keys: { first: 1, last: -1, step: 1 },
      group: 'set',
      since: '1.0.0',
      arguments: [many(KEY)],
      summary,
      multiKey: (_session, names) => (keys) => combine(name, readAll(keys, names)),
    }),
    multiKeyCommand({
      name: `${name}store`,
      arity: -3,
      flags: ['write', 'denyoom'],
      keys: { first: 1, last: -1, step: 1 },
      group: 'set',
      since: '1.0.0',
      arguments: [{ name: 'destination', type: 'key' }, many(KEY)],
      summary: `Like ${name.toUpperCase()}, but stores the result under a key. Returns the number of members.`,
      multiKey:
        (_session, [destination, ...names]) =>
        (keys) => {
          const value = combineToValue(name, readAll(keys, names))
          const next = value === undefined ? null : dataValue(value)
          return keys.update(destination!, () => ({ next, reply: sets.scard(value) }))
        },
    }),
  ]
}

function readAll(keys: AtomicKeys, names: readonly Buffer[]): SetSource[] {
  return names.map((key) => {
    const found = keys.find(key)
    return largeOf(found, DataType.set) ?? dataOf(found)
  })
}
