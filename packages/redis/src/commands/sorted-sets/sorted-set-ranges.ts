import type { ScoredMember, SortedMembers } from '@cassiopeia/collections'
import { sortedSetRanges as ranges, seedOnce } from '@cassiopeia/collections'
import { refusal, syntaxError } from '@cassiopeia/protocol'
import { argument, block, oneOf, optional, word } from '../../arguments/command-arguments'
import { parseIndex, parseLexRange, parseScoreRange } from '../../arguments/data-arguments'
import type { CommandSpec, KeyPlan } from '../../command'
import { keyCommand } from '../../key-command'
import { Double, Pairs, type Reply } from '../../protocol/reply'
import { storingCommand } from '../common/storing-command'
import { TWO_KEYS } from '../lists/list-moves'
import { readingSorted, sortedSetIn } from './sorted-set-operations'
import { storingScored } from './sorted-set-store'

type By = 'rank' | 'score' | 'lex'

interface RangeRequest {
  readonly by: By
  readonly isReverse: boolean
  readonly withScores: boolean
  readonly limit: { readonly offset: number; readonly count: number } | undefined
}

const LIMIT = optional(
  block('limit', argument('offset', 'integer', 'LIMIT'), argument('count', 'integer')),
)
const ORDERING = [
  optional(oneOf('sortby', word('BYSCORE'), word('BYLEX'))),
  optional(word('REV')),
  LIMIT,
]
const WITH_SCORES = optional(word('WITHSCORES'))

export const RANGE_COMMANDS: readonly CommandSpec[] = [
  command(
    'zrange',
    '1.2.0',
    [argument('start'), argument('stop'), ...ORDERING, WITH_SCORES],
    'Returns the members in a range of indexes or scores, or in a lexicographical range.',
    ([first, last, ...options]) => members(first!, last!, parseRequest(options, ALL_OPTIONS)),
  ),
  storingCommand(
    {
      name: 'zrangestore',
      arity: -5,
      flags: ['write', 'denyoom'],
      keys: TWO_KEYS,
      group: 'sorted-set',
      since: '6.2.0',
      arguments: [
        { name: 'dst', type: 'key' },
        { name: 'src', type: 'key' },
        argument('min'),
        argument('max'),
        ...ORDERING,
      ],
      summary: 'Like ZRANGE, but stores the result under a key. Returns the number of members.',
    },
    ([destination, source, first, last, ...options]) => {
      const find = finding(first!, last!, parseRequest(options, STORE_OPTIONS))
      return storingScored(destination!, [source!], (keys) => find(sortedSetIn(keys.find(source!))))
    },
  ),
  olderCommand('zrevrange', 'rank', true, '1.2.0'),
  olderCommand('zrangebyscore', 'score', false, '1.0.5'),
  olderCommand('zrevrangebyscore', 'score', true, '2.2.0'),
  olderCommand('zrangebylex', 'lex', false, '2.8.9'),
  olderCommand('zrevrangebylex', 'lex', true, '2.8.9'),
  command(
    'zrandmember',
    '6.2.0',
    [optional(block('options', argument('count', 'integer'), WITH_SCORES))],
    'Returns random members.',
    randomMembers,
    -2,
  ),
]

function command(
  name: string,
  since: string,
  args: NonNullable<CommandSpec['arguments']>,
  summary: string,
  plan: KeyPlan,
  arity = -4,
): CommandSpec {
  const flags = ['readonly']
  const group = 'sorted-set'
  return keyCommand({ name, arity, flags, group, since, arguments: args, summary, plan })
}

/** Defines a command that ZRANGE has replaced. */
function olderCommand(name: string, by: By, isReverse: boolean, since: string): CommandSpec {
  const args = [argument('from'), argument('to'), ...(by === 'rank' ? [] : [LIMIT])]
  const allowed = new Set(
    by === 'rank' ? ['WITHSCORES'] : by === 'score' ? ['WITHSCORES', 'LIMIT'] : ['LIMIT'],
  )
  const all = by === 'lex' ? args : [...args, WITH_SCORES]
  return command(name, since, all, 'The same as ZRANGE with options.', ([first, last, ...rest]) =>
    members(first!, last!, { ...parseRequest(rest, allowed), by, isReverse }),
  )
}

/** Only one of these options may be given. */
const ORDERS: ReadonlySet<string> = new Set(['BYSCORE', 'BYLEX'])
const STORE_OPTIONS: ReadonlySet<string> = new Set([...ORDERS, 'REV', 'LIMIT'])
const ALL_OPTIONS: ReadonlySet<string> = new Set([...STORE_OPTIONS, 'WITHSCORES'])

function parseRequest(args: readonly Buffer[], allowed: ReadonlySet<string>): RangeRequest {
  const given = new Set<string>()
  let limit: RangeRequest['limit']
  for (let i = 0; i < args.length; i += 1) {
    const option = args[i]!.toString('latin1').toUpperCase()
    const isAgain = ORDERS.has(option)
      ? [...ORDERS].some((each) => given.has(each))
      : option === 'REV' && given.has(option)
    if (!allowed.has(option) || isAgain) throw syntaxError()
    given.add(option)
    if (option !== 'LIMIT') continue
    const [offset, count] = [args[i + 1], args[i + 2]]
    if (offset === undefined || count === undefined) throw syntaxError()
    limit = { offset: parseIndex(offset), count: parseIndex(count) }
    i += 2
  }
  const by = given.has('BYSCORE') ? 'score' : given.has('BYLEX') ? 'lex' : 'rank'
  const withScores = given.has('WITHSCORES')
  // A count of -1 means that there is no limit.
  const isLimited = limit !== undefined && limit.count !== -1
  if (allowed.has('REV') && isLimited && by === 'rank') {
    throw refusal(
      'syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX',
    )
  }
  if (withScores && by === 'lex') {
    throw refusal('syntax error, WITHSCORES not supported in combination with BYLEX')
  }
  return { by, isReverse: given.has('REV'), withScores, limit }
}

function members(first: Buffer, last: Buffer, request: RangeRequest) {
  const find = finding(first, last, request)
  return readingSorted((present) => scored(find(present), request.withScores))
}

/** Parses the bounds of a range, and returns a function that finds the members in it. */
function finding(
  first: Buffer,
  last: Buffer,
  { by, isReverse: reverse, limit }: RangeRequest,
): (present: SortedMembers) => readonly ScoredMember[] {
  if (by === 'rank') {
    const [from, to] = [parseIndex(first), parseIndex(last)]
    return (present) => ranges.zrange(present, from, to, reverse)
  }
  // In reverse order the client gives the higher bound first.
  const [min, max] = reverse ? [last, first] : [first, last]
  if (by === 'score') {
    const range = parseScoreRange(min, max)
    return (present) => ranges.zrangebyscore(present, range, { reverse, ...limit })
  }
  const range = parseLexRange(min, max)
  return (present) => ranges.zrangebylex(present, range, { reverse, ...limit })
}

function scored(found: readonly ScoredMember[], withScores: boolean): Reply {
  if (!withScores) return found.map(({ member }) => member)
  return new Pairs(found.map(({ member, score }) => [member, new Double(score)]))
}

function randomMembers(
  [countText, option, ...more]: readonly Buffer[],
  { unit }: Parameters<KeyPlan>[1],
) {
  const count = countText && parseIndex(countText)
  const withScores = option !== undefined
  if (withScores && option.toString('latin1').toUpperCase() !== 'WITHSCORES') throw syntaxError()
  if (more.length > 0) throw syntaxError()
  const seed = seedOnce(unit)
  return readingSorted((set) => {
    const found = set.random(count ?? 1, seed())
    return count === undefined ? (found[0]?.member ?? null) : scored(found, withScores)
  })
}
