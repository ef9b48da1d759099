import { largeSet as large, scanMembers, seedOnce, smallSet as sets } from '@cassiopeia/collections'
import type { KeyOperation } from '@cassiopeia/kv'
import { DataType, syntaxError } from '@cassiopeia/protocol'
import { argument, many, optional } from '../../arguments/command-arguments'
import { parseCountFrom, parseIndex } from '../../arguments/data-arguments'
import type { CommandSpec } from '../../command'
import { inForms } from '../../form-operations'
import { keyCommandsOf } from '../../key-command'
import { multiKeyCommand } from '../../multi-key-command'
import type { Reply } from '../../protocol/reply'
import { TWO_KEYS } from '../lists/list-moves'
import { SET_ALGEBRA_COMMANDS } from './set-algebra'

const command = keyCommandsOf('set', /./)

const MEMBER = argument('member')
const COUNT = argument('count', 'integer')
const READ_FLAGS = ['readonly', 'fast'] as const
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
    READ_FLAGS,
    '1.0.0',
    [MEMBER],
    'Returns whether the set contains a member.',
    ([member]) => containing(member!),
  ),
  command(
    'smismember',
    -3,
    READ_FLAGS,
    '6.2.0',
    [many(MEMBER)],
    'Returns which of the given members the set contains.',
    (members) =>
      reading(
        (present) => sets.smismember(present, members),
        (set) => large.smismember(set, members),
      ),
  ),
  command('scard', 2, READ_FLAGS, '1.0.0', [], 'Returns the number of members.', () => COUNTING),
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
  ...SET_ALGEBRA_COMMANDS,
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
        // Throws, before anything has changed, if the destination is not a set.
        keys.update(destination!, COUNTING)
        if (source!.equals(destination!)) return keys.update(source!, containing(member!))
        if (keys.update(source!, removing([member!])) === 0) return 0
        keys.update(destination!, adding([member!]))
        return 1
      },
  }),
]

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
