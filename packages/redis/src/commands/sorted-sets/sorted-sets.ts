import {
  LargeSortedSet,
  type Present,
  sortedSetRanges as ranges,
  type ScoredMember,
  smallSortedSet as sorted,
} from '@cassiopeia/collections'
import type { KeyOperation } from '@cassiopeia/kv'
import { DataType, refusal, syntaxError } from '@cassiopeia/protocol'
import { argument, block, many, oneOf, optional, word } from '../../arguments/command-arguments'
import {
  parseCountFrom,
  parseIndex,
  parseLexRange,
  parseScore,
  parseScoreRange,
} from '../../arguments/data-arguments'
import type { CommandSpec, KeyPlan } from '../../command'
import { inForms } from '../../form-operations'
import { keyCommandsOf } from '../../key-command'
import { Double, Pairs, type Reply, same } from '../../protocol/reply'
import { changingSorted, readingSorted } from './sorted-set-operations'
import { RANGE_COMMANDS } from './sorted-set-ranges'

const MEMBER = argument('member')
const SCORE = argument('score', 'double')
const BOUNDS = [argument('min'), argument('max')]
const READ_FLAGS = ['readonly', 'fast'] as const

const SINCE: Readonly<Record<string, string>> = Object.freeze({
  zcount: '2.0.0',
  zlexcount: '2.8.9',
  zmscore: '6.2.0',
  zpopmax: '5.0.0',
  zpopmin: '5.0.0',
  zrank: '2.0.0',
  zremrangebylex: '2.8.9',
  zremrangebyrank: '2.0.0',
  zrevrank: '2.0.0',
  zscan: '2.8.0',
})

export const SORTED_SET_COMMANDS: readonly CommandSpec[] = [
  command(
    'zadd',
    -4,
    ['write', 'denyoom', 'fast'],
    [
      optional(oneOf('condition', word('NX'), word('XX'))),
      optional(oneOf('comparison', word('GT'), word('LT'))),
      optional(word('CH')),
      optional(word('INCR')),
      many(block('data', SCORE, MEMBER)),
    ],
    'Adds members, or changes their scores.',
    add,
  ),
  command(
    'zincrby',
    4,
    ['write', 'denyoom', 'fast'],
    [argument('increment', 'double'), MEMBER],
    "Adds a number to a member's score.",
    ([by, member]) => {
      const increment = parseScore(by!)
      return changingSorted((present) => sorted.zincrby(present, increment, member!), score)
    },
  ),
  command('zrem', -3, ['write', 'fast'], [many(MEMBER)], 'Removes members.', (members) =>
    changingSorted((present) => sorted.zrem(present, members), same),
  ),
  command('zscore', 3, READ_FLAGS, [MEMBER], "Returns a member's score.", ([member]) =>
    readingSorted((present) => score(sorted.zscore(present, member!))),
  ),
  command('zmscore', -3, READ_FLAGS, [many(MEMBER)], 'Returns the scores of members.', (members) =>
    readingSorted((present) => sorted.zmscore(present, members).map(score)),
  ),
  command('zcard', 2, READ_FLAGS, [], 'Returns the number of members.', () =>
    readingSorted(sorted.zcard),
  ),
  command(
    'zrank',
    3,
    READ_FLAGS,
    [MEMBER],
    'Returns the index of a member, counted from the lowest score.',
    ([member]) => readingSorted((present) => sorted.zrank(present, member!)),
  ),
  command(
    'zrevrank',
    3,
    READ_FLAGS,
    [MEMBER],
    'Returns the index of a member, counted from the highest score.',
    ([member]) => readingSorted((present) => sorted.zrevrank(present, member!)),
  ),
  command(
    'zcount',
    4,
    READ_FLAGS,
    BOUNDS,
    'Counts the members with scores in a range.',
    ([min, max]) => {
      const range = parseScoreRange(min!, max!)
      return readingSorted((present) => ranges.zcount(present, range))
    },
  ),
  command(
    'zlexcount',
    4,
    READ_FLAGS,
    BOUNDS,
    'Counts the members in a lexicographical range.',
    ([min, max]) => {
      const range = parseLexRange(min!, max!)
      return readingSorted((present) => ranges.zlexcount(present, range))
    },
  ),
  popping('zpopmin', ranges.zpopmin, 'Removes and returns the members with the lowest scores.'),
  popping('zpopmax', ranges.zpopmax, 'Removes and returns the members with the highest scores.'),
  removing('zremrangebyrank', 'Removes the members in a range of indexes.', ([first, last]) => {
    const [from, to] = [parseIndex(first!), parseIndex(last!)]
    return (present) => ranges.zremrangebyrank(present, from, to)
  }),
  removing('zremrangebyscore', 'Removes the members with scores in a range.', ([min, max]) => {
    const range = parseScoreRange(min!, max!)
    return (present) => ranges.zremrangebyscore(present, range)
  }),
  removing('zremrangebylex', 'Removes the members in a lexicographical range.', ([min, max]) => {
    const range = parseLexRange(min!, max!)
    return (present) => ranges.zremrangebylex(present, range)
  }),
  command(
    'zscan',
    -3,
    ['readonly'],
    [
      argument('cursor', 'integer'),
      optional(argument('pattern', 'pattern', 'MATCH')),
      optional(argument('count', 'integer', 'COUNT')),
    ],
    'Returns some members and their scores, and the cursor for the next call.',
    (args) =>
      inForms(DataType.sortedSet).scanning(args, sorted.zscan, (collection, request) =>
        new LargeSortedSet(collection).scan(request, args),
      ),
  ),
  ...RANGE_COMMANDS,
]

function command(
  name: string,
  arity: number,
  flags: readonly string[],
  args: NonNullable<CommandSpec['arguments']>,
  summary: string,
  plan: KeyPlan,
): CommandSpec {
  const since = SINCE[name] ?? '1.2.0'
  return keyCommandsOf('sorted-set', /rem|pop/)(name, arity, flags, since, args, summary, plan)
}

function score(value: number | null): Reply {
  return value === null ? null : new Double(value)
}

function popping(name: string, pop: typeof ranges.zpopmin, summary: string): CommandSpec {
  const args = [optional(argument('count', 'integer'))]
  return command(name, -2, ['write', 'fast'], args, summary, ([text, ...more]) => {
    if (more.length > 0) throw syntaxError()
    const count = parseCountFrom(text)
    return changingSorted(
      (present) => pop(present, count),
      (found) => {
        const pairs = found.map((each) => [each.member, new Double(each.score)] as const)
        return count === undefined ? pairs.flat() : new Pairs(pairs)
      },
    )
  })
}

type Removal = (present: Present) => ReturnType<typeof ranges.zremrangebyrank>

function removing(
  name: string,
  summary: string,
  plan: (args: readonly Buffer[]) => Removal,
): CommandSpec {
  return command(name, 4, ['write'], BOUNDS, summary, (args) => changingSorted(plan(args), same))
}

const ADD_FLAGS: ReadonlySet<string> = new Set(['NX', 'XX', 'GT', 'LT', 'CH', 'INCR'])

function add(args: readonly Buffer[]): KeyOperation<Reply> {
  const given = new Set<string>()
  let at = 0
  for (; at < args.length; at += 1) {
    const flag = args[at]!.toString('latin1').toUpperCase()
    if (!ADD_FLAGS.has(flag)) break
    given.add(flag)
  }
  const rest = args.slice(at)
  if (rest.length === 0 || rest.length % 2 !== 0) throw syntaxError()
  const options = {
    nx: given.has('NX'),
    xx: given.has('XX'),
    gt: given.has('GT'),
    lt: given.has('LT'),
  }
  sorted.checkOptions(options)
  const isIncrement = given.has('INCR')
  if (isIncrement && rest.length > 2) {
    throw refusal('INCR option supports a single increment-element pair')
  }
  const entries: ScoredMember[] = []
  for (let i = 0; i < rest.length; i += 2) {
    entries.push({ score: parseScore(rest[i]!), member: rest[i + 1]! })
  }
  if (isIncrement)
    return changingSorted((present) => sorted.zaddincr(present, entries[0]!, options), score)
  return changingSorted((present) => sorted.zadd(present, entries, options, given.has('CH')), same)
}
