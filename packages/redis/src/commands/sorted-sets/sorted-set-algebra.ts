import type { ScoredMember } from '@cassiopeia/collections'
import { sortedSetAlgebra as algebra } from '@cassiopeia/collections'
import type { AtomicKeys } from '@cassiopeia/kv'
import { HEADER_KIND, parseInteger, refusal, syntaxError } from '@cassiopeia/protocol'
import { argument, KEY, many, oneOf, optional, word } from '../../arguments/command-arguments'
import { parseIndex, parseScore } from '../../arguments/data-arguments'
import type { CommandSpec } from '../../command'
import { dataOf } from '../../key-command'
import { countedKeys, FIRST_KEY } from '../../multi-key-command'
import { Double, Pairs } from '../../protocol/reply'
import { readingCommand } from '../common/reading-command'
import { storingCommand } from '../common/storing-command'
import { storingScored } from './sorted-set-store'

type Combine = (
  sources: readonly algebra.Operand[],
  options: algebra.CombineOptions,
) => readonly ScoredMember[]

const DESTINATION = { name: 'destination', type: 'key' } as const
const SOURCES = [argument('numkeys', 'integer'), many(KEY)]
const WEIGHTING = [
  optional(many(argument('weight', 'double', 'WEIGHTS'))),
  optional({ ...oneOf('aggregate', ...['SUM', 'MIN', 'MAX'].map(word)), token: 'AGGREGATE' }),
]
const WEIGHTING_OPTIONS = new Set(['WEIGHTS', 'AGGREGATE'])
const MOVABLE = 'movablekeys'

export const SORTED_SET_ALGEBRA_COMMANDS: readonly CommandSpec[] = [
  ...combining(
    'zunion',
    '2.0.0',
    'Returns the members that at least one sorted set contains.',
    algebra.zunion,
  ),
  ...combining(
    'zinter',
    '2.0.0',
    'Returns the members that all sorted sets contain.',
    algebra.zinter,
  ),
  ...combining(
    'zdiff',
    '6.2.0',
    'Returns the members that only the first sorted set contains.',
    algebra.zdiff,
  ),
  readingCommand({
    name: 'zintercard',
    arity: -3,
    flags: ['readonly', MOVABLE],
    keysIn: (args) => countedKeys(args, 0),
    alone: true,
    group: 'sorted-set',
    since: '7.0.0',
    arguments: [...SOURCES, optional(argument('limit', 'integer', 'LIMIT'))],
    summary: 'Returns how many members all sorted sets contain, at most the limit.',
    multiKey: (_session, args) => {
      const { names, rest } = parseSources('zintercard', args)
      const limit = parseLimit(rest)
      return (keys) => algebra.zintercard(readAll(keys, names), limit)
    },
  }),
]

/**
 * Parses the option LIMIT of commands that count.
 * @returns infinity if there is no limit.
 * @throws ReplyError
 */
export function parseLimit(options: readonly Buffer[]): number {
  let limit = 0
  for (let i = 0; i < options.length; i += 2) {
    if (options[i]!.toString('latin1').toUpperCase() !== 'LIMIT' || options.length === i + 1) {
      throw syntaxError()
    }
    const message = "LIMIT can't be negative"
    limit = parseIndex(options[i + 1]!, message)
    if (limit < 0) throw refusal(message)
  }
  return limit === 0 ? Number.POSITIVE_INFINITY : limit
}

/** Defines a pair of commands, such as ZUNION and ZUNIONSTORE. The second stores its result. */
function combining(
  name: string,
  since: string,
  summary: string,
  combine: Combine,
): readonly CommandSpec[] {
  const weighting = name === 'zdiff' ? [] : WEIGHTING
  const allowed = name === 'zdiff' ? new Set<string>() : WEIGHTING_OPTIONS
  const store = `${name}store`
  return [
    readingCommand({
      name,
      arity: -3,
      flags: ['readonly', MOVABLE],
      keysIn: (args) => countedKeys(args, 0),
      alone: true,
      group: 'sorted-set',
      since: '6.2.0',
      arguments: [...SOURCES, ...weighting, optional(word('WITHSCORES'))],
      summary,
      multiKey: (_session, args) => {
        const { names, rest } = parseSources(name, args)
        const options = parseOptions(rest, names.length, new Set([...allowed, 'WITHSCORES']))
        return (keys) => {
          const found = combine(readAll(keys, names), options)
          if (!options.withScores) return found.map(({ member }) => member)
          return new Pairs(found.map(({ member, score }) => [member, new Double(score)]))
        }
      },
    }),
    storingCommand(
      {
        name: store,
        arity: -4,
        flags: ['write', 'denyoom', MOVABLE],
        keys: FIRST_KEY,
        keysIn: (args) => [args[0]!, ...countedKeys(args, 1)],
        alone: true,
        group: 'sorted-set',
        since,
        arguments: [DESTINATION, ...SOURCES, ...weighting],
        summary: `Like ${name.toUpperCase()}, but stores the result under a key. Returns the number of members.`,
      },
      ([destination, ...args]) => {
        const { names, rest } = parseSources(store, args)
        const options = parseOptions(rest, names.length, allowed)
        return storingScored(destination!, names, (keys) => combine(readAll(keys, names), options))
      },
    ),
  ]
}

function readAll(keys: AtomicKeys, names: readonly Buffer[]): algebra.Operand[] {
  return names.map((name) => {
    const found = keys.find(name)
    return found?.kind === HEADER_KIND ? found.open!() : dataOf(found)
  })
}

/**
 * Parses the argument `numkeys` and the keys that follow it.
 * @throws ReplyError if fewer keys follow than it says.
 */
function parseSources(
  command: string,
  [countText, ...rest]: readonly Buffer[],
): { readonly names: readonly Buffer[]; readonly rest: readonly Buffer[] } {
  const count = Number(parseInteger(countText!))
  if (count < 1) throw refusal(`at least 1 input key is needed for '${command}' command`)
  if (count > rest.length) throw syntaxError()
  return { names: rest.slice(0, count), rest: rest.slice(count) }
}

function parseOptions(
  args: readonly Buffer[],
  sources: number,
  allowed: ReadonlySet<string>,
): algebra.CombineOptions & { readonly withScores: boolean } {
  let weights: readonly number[] = []
  let aggregate: algebra.Aggregate = 'sum'
  let withScores = false
  for (let i = 0; i < args.length; ) {
    const option = args[i]!.toString('latin1').toUpperCase()
    const words = option === 'WEIGHTS' ? sources : option === 'AGGREGATE' ? 1 : 0
    if (!allowed.has(option) || i + words >= args.length) throw syntaxError()
    const values = args.slice(i + 1, i + 1 + words)
    if (option === 'WITHSCORES') withScores = true
    else if (option === 'AGGREGATE') aggregate = parseAggregate(values[0]!)
    else weights = values.map((value) => parseScore(value, 'weight value is not a float'))
    i += 1 + words
  }
  return { weights, aggregate, withScores }
}

function parseAggregate(text: Buffer): algebra.Aggregate {
  const aggregate = text.toString('latin1').toLowerCase()
  if (aggregate === 'sum' || aggregate === 'min' || aggregate === 'max') return aggregate
  throw syntaxError()
}
