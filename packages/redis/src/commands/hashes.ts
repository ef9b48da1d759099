import {
  smallHash as hash,
  isMember,
  largeHash as large,
  removeMembers,
  scanMembers,
  seedOnce,
} from '@cassiopeia/collections'
import { DataType, parseInteger, syntaxError, wrongCount } from '@cassiopeia/protocol'
import { argument, block, many, optional, VALUE, word } from '../arguments/command-arguments'
import { parseIndex } from '../arguments/data-arguments'
import type { CommandSpec, KeyPlan } from '../command'
import { inForms } from '../form-operations'
import { keyCommandsOf } from '../key-command'
import { OK, Pairs, type Reply } from '../protocol/reply'

const command = keyCommandsOf('hash', /^(hdel|hsetnx)$/)

const FIELD = argument('field')
const ENTRIES = many(block('data', FIELD, VALUE))
const WRITE_FLAGS = ['write', 'denyoom', 'fast'] as const
const READ_FLAGS = ['readonly', 'fast'] as const
const { changing, reading, scanning } = inForms(DataType.hash)

export const HASH_COMMANDS: readonly CommandSpec[] = [
  setFieldsCommand(
    'hset',
    '2.0.0',
    'Sets fields. Returns the number of new ones.',
    (added) => added,
  ),
  setFieldsCommand('hmset', '2.0.0', 'Sets fields. Returns OK.', () => OK),
  command(
    'hsetnx',
    4,
    WRITE_FLAGS,
    '2.0.0',
    [FIELD, VALUE],
    'Sets a field if it does not exist.',
    (args) =>
      changing(
        (present) => hash.hsetnx(present, args[0]!, args[1]!),
        (found) => large.hsetnx(found, args[0]!, args[1]!),
      ),
  ),
  command('hget', 3, READ_FLAGS, '2.0.0', [FIELD], 'Returns the value of a field.', (args) =>
    reading(
      (present) => hash.hget(present, args[0]!),
      (found) => large.hget(found, args[0]!),
    ),
  ),
  command(
    'hmget',
    -3,
    READ_FLAGS,
    '2.0.0',
    [many(FIELD)],
    'Returns the values of fields.',
    (args) =>
      reading(
        (present) => hash.hmget(present, args),
        (found) => large.hmget(found, args),
      ),
  ),
  command('hgetall', 2, ['readonly'], '2.0.0', [], 'Returns all fields and values.', () =>
    reading((present) => {
      const items = hash.hgetall(present)
      const fields = items.filter((_, i) => i % 2 === 0)
      return new Map(fields.map((field, i) => [field, items[2 * i + 1]!]))
    }, large.hgetall),
  ),
  command('hdel', -3, ['write', 'fast'], '2.0.0', [many(FIELD)], 'Deletes fields.', (args) =>
    changing(
      (present) => hash.hdel(present, args),
      (found) => removeMembers(found, args),
    ),
  ),
  command('hexists', 3, READ_FLAGS, '2.0.0', [FIELD], 'Returns whether a field exists.', (args) =>
    reading(
      (present) => hash.hexists(present, args[0]!),
      (found) => isMember(found, args[0]!),
    ),
  ),
  command('hlen', 2, READ_FLAGS, '2.0.0', [], 'Returns the number of fields.', () =>
    reading(hash.hlen, ({ count }) => count),
  ),
  command('hkeys', 2, ['readonly'], '2.0.0', [], 'Returns all fields.', () =>
    reading(hash.hkeys, large.hkeys),
  ),
  command('hvals', 2, ['readonly'], '2.0.0', [], 'Returns all values.', () =>
    reading(hash.hvals, large.hvals),
  ),
  command(
    'hstrlen',
    3,
    READ_FLAGS,
    '3.2.0',
    [FIELD],
    "Returns the length of a field's value, in bytes.",
    (args) =>
      reading(
        (present) => hash.hstrlen(present, args[0]!),
        (found) => large.hget(found, args[0]!)?.length ?? 0,
      ),
  ),
  command(
    'hincrby',
    4,
    WRITE_FLAGS,
    '2.0.0',
    [FIELD, argument('increment', 'integer')],
    'Adds an integer to the number in a field.',
    ([field, by]) => {
      const increment = parseInteger(by!)
      return changing(
        (present) => hash.hincrby(present, field!, increment),
        (found) => large.hincrby(found, field!, increment),
      )
    },
  ),
  command(
    'hincrbyfloat',
    4,
    WRITE_FLAGS,
    '2.6.0',
    [FIELD, argument('increment', 'double')],
    'Adds a floating-point number to the number in a field.',
    ([field, by]) => {
      // A wrong increment is reported before a wrong type.
      const increment = hash.parseIncrement(by!)
      return changing(
        (present) => hash.hincrbyfloat(present, field!, by!),
        (found) => large.hincrbyfloat(found, field!, increment),
      )
    },
  ),
  command(
    'hrandfield',
    -2,
    ['readonly'],
    '6.2.0',
    [optional(block('options', argument('count', 'integer'), optional(word('WITHVALUES'))))],
    'Returns random fields.',
    randomFields,
  ),
  command(
    'hscan',
    -3,
    ['readonly'],
    '2.8.0',
    [
      argument('cursor', 'integer'),
      optional(argument('pattern', 'pattern', 'MATCH')),
      optional(argument('count', 'integer', 'COUNT')),
    ],
    'Returns some fields and values, and the cursor for the next call.',
    (args) => scanning(args, hash.hscan, scanMembers),
  ),
]

function setFieldsCommand(
  name: string,
  since: string,
  summary: string,
  replyOf: (added: number) => Reply,
): CommandSpec {
  return command(name, -4, WRITE_FLAGS, since, [ENTRIES], summary, (args) => {
    if (args.length % 2 !== 0) throw wrongCount(name)
    return changing(
      (present) => hash.hset(present, args),
      (found) => large.hset(found, args),
      replyOf,
    )
  })
}

function randomFields(
  [countText, option, ...more]: readonly Buffer[],
  { unit }: Parameters<KeyPlan>[1],
) {
  const count = countText && parseIndex(countText)
  const withValues = option !== undefined
  if (withValues && option.toString('latin1').toUpperCase() !== 'WITHVALUES') throw syntaxError()
  if (more.length > 0) throw syntaxError()
  const seed = seedOnce(unit)
  const replyOf = (found: Buffer | null | Buffer[]): Reply => {
    if (!withValues || !Array.isArray(found)) return found
    const fields = found.filter((_, i) => i % 2 === 0)
    return new Pairs(fields.map((field, i) => [field, found[2 * i + 1]!]))
  }
  return reading(
    (present) => replyOf(hash.hrandfield(present, unit, count, withValues)),
    (found) => replyOf(large.hrandfield(found, seed(), count, withValues)),
  )
}
