import { largeList as large, smallList as list } from '@cassiopeia/collections'
import { refusal, syntaxError, wrongCount } from '@cassiopeia/protocol'
import { argument, many, oneOf, optional, word } from '../../arguments/command-arguments'
import { parseCountFrom, parseIndex } from '../../arguments/data-arguments'
import type { CommandSpec } from '../../command'
import { keyCommandsOf } from '../../key-command'
import { NO_ARRAY, OK } from '../../protocol/reply'
import { LISTS, popping, pushing } from './list-operations'

const command = keyCommandsOf('list', /pop|pushx|lrem|ltrim/)

const ELEMENT = argument('element')
const INDEX = argument('index', 'integer')
const COUNT = argument('count', 'integer')
const RANGE = [argument('start', 'integer'), argument('stop', 'integer')]

export const LIST_COMMANDS: readonly CommandSpec[] = [
  pushCommand('lpush', 'left', '1.0.0', 'Adds elements at the left end of a list.'),
  pushCommand('rpush', 'right', '1.0.0', 'Adds elements at the right end of a list.'),
  pushCommand('lpushx', 'left', '2.2.0', 'Like LPUSH, but only if the list exists.'),
  pushCommand('rpushx', 'right', '2.2.0', 'Like RPUSH, but only if the list exists.'),
  popCommand('lpop', 'left', 'Removes and returns elements from the left end.'),
  popCommand('rpop', 'right', 'Removes and returns elements from the right end.'),
  command(
    'lrange',
    4,
    ['readonly'],
    '1.0.0',
    RANGE,
    'Returns the elements between two indexes.',
    (args) => {
      const [first, last] = [parseIndex(args[0]!), parseIndex(args[1]!)]
      return LISTS.reading(
        (present) => list.lrange(present, first, last),
        (collection) => large.lrange(collection, first, last),
      )
    },
  ),
  command('llen', 2, ['readonly', 'fast'], '1.0.0', [], 'Returns the number of elements.', () =>
    LISTS.reading(list.llen, ({ count }) => count),
  ),
  command(
    'lindex',
    3,
    ['readonly'],
    '1.0.0',
    [INDEX],
    'Returns the element at an index.',
    ([index]) => {
      return LISTS.reading(
        (present) => (present === undefined ? null : list.lindex(present, parseIndex(index!))),
        (collection) => large.lindex(collection, parseIndex(index!)),
      )
    },
  ),
  command(
    'lset',
    4,
    ['write', 'denyoom'],
    '1.0.0',
    [INDEX, ELEMENT],
    'Replaces the element at an index.',
    ([index, element]) => {
      return LISTS.changing(
        (present) => list.lset(present, present === undefined ? 0 : parseIndex(index!), element!),
        (collection) => large.lset(collection, parseIndex(index!), element!),
        () => OK,
      )
    },
  ),
  command(
    'lrem',
    4,
    ['write'],
    '1.0.0',
    [COUNT, ELEMENT],
    'Removes the elements that equal the given one.',
    ([count, element]) => {
      const limit = parseIndex(count!)
      return LISTS.changing(
        (present) => list.lrem(present, limit, element!),
        (collection) => large.lrem(collection, limit, element!),
      )
    },
  ),
  command(
    'ltrim',
    4,
    ['write'],
    '1.0.0',
    RANGE,
    'Removes all elements except those between two indexes.',
    (args) => {
      const [first, last] = [parseIndex(args[0]!), parseIndex(args[1]!)]
      return LISTS.changing(
        (present) => list.ltrim(present, first, last),
        (collection) => large.ltrim(collection, first, last),
        () => OK,
      )
    },
  ),
  command(
    'linsert',
    5,
    ['write', 'denyoom'],
    '2.2.0',
    [oneOf('where', word('BEFORE'), word('AFTER')), argument('pivot'), ELEMENT],
    'Inserts an element before or after another one.',
    ([where, pivot, element]) => {
      const side = where!.toString('latin1').toLowerCase()
      if (side !== 'before' && side !== 'after') throw syntaxError()
      return LISTS.changing(
        (present) => list.linsert(present, side, pivot!, element!),
        (collection) => large.linsert(collection, side, pivot!, element!),
      )
    },
  ),
  command(
    'lpos',
    -3,
    ['readonly'],
    '6.0.6',
    [
      ELEMENT,
      optional(argument('rank', 'integer', 'RANK')),
      optional(argument('num-matches', 'integer', 'COUNT')),
      optional(argument('len', 'integer', 'MAXLEN')),
    ],
    'Returns the indexes of the elements that equal the given one.',
    ([element, ...options]) => {
      const wanted = parsePositionOptions(options)
      return LISTS.reading(
        (present) => list.lpos(present, element!, wanted),
        (collection) => large.lpos(collection, element!, wanted),
      )
    },
  ),
]

function pushCommand(name: string, side: list.Side, since: string, summary: string): CommandSpec {
  const flags = ['write', 'denyoom', 'fast']
  const mustExist = name.endsWith('x')
  return command(name, -3, flags, since, [many(ELEMENT)], summary, (elements) =>
    pushing(side, elements, mustExist),
  )
}

function popCommand(name: string, side: list.Side, summary: string): CommandSpec {
  const flags = ['write', 'fast']
  return command(name, -2, flags, '1.0.0', [optional(COUNT)], summary, ([text, ...more]) => {
    if (more.length > 0) throw wrongCount(name)
    const count = parseCountFrom(text)
    return popping(side, count, (taken) => taken ?? (count === undefined ? null : NO_ARRAY))
  })
}

const POSITION_OPTIONS: Readonly<Record<string, keyof list.PositionOptions>> = Object.freeze({
  RANK: 'rank',
  COUNT: 'count',
  MAXLEN: 'maxLength',
})

const NAMES_SHOWN = Object.freeze({ count: 'COUNT', maxLength: 'MAXLEN' })

function parsePositionOptions(args: readonly Buffer[]): list.PositionOptions {
  const options: { -readonly [Name in keyof list.PositionOptions]: list.PositionOptions[Name] } = {}
  for (let i = 0; i < args.length; i += 2) {
    const name = POSITION_OPTIONS[args[i]!.toString('latin1').toUpperCase()]
    const value = args[i + 1]
    if (name === undefined || value === undefined) throw syntaxError()
    const message = name === 'rank' ? undefined : `${NAMES_SHOWN[name]} can't be negative`
    options[name] = parseIndex(value, message)
    if (message !== undefined && options[name]! < 0) throw refusal(message)
    list.checkRank(options.rank)
  }
  return options
}
