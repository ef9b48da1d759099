import { type Combination, CombinedSets } from '@cassiopeia/collections'
import type { AtomicKeys } from '@cassiopeia/kv'
import { DataType, refusal } from '@cassiopeia/protocol'
import { argument, KEY, many, optional } from '../../arguments/command-arguments'
import type { CommandSpec } from '../../command'
import { dataOf, largeOf } from '../../key-command'
import { countedKeys } from '../../multi-key-command'
import { parsePositive } from '../blocking/pop-operations'
import { readingCommand } from '../common/reading-command'
import { storingCommand } from '../common/storing-command'
import { parseLimit } from '../sorted-sets/sorted-set-algebra'

export const SET_ALGEBRA_COMMANDS: readonly CommandSpec[] = [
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
      return (keys) => combined('sinter', keys, names).count(limit)
    },
  }),
]

/**
 * Parses the argument `numkeys` and the keys that follow it.
 * @throws ReplyError if fewer keys follow than it says.
 */
function parseSources([countText, ...rest]: readonly Buffer[]) {
  const count = parsePositive(countText!, 'numkeys should be greater than 0')
  if (count > rest.length) throw refusal("Number of keys can't be greater than number of args")
  return { names: rest.slice(0, count), rest: rest.slice(count) }
}

/**
 * Defines a pair of commands, such as SUNION and SUNIONSTORE. The first returns the result, and
 * the second stores it.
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
      multiKey: (_session, names) => (keys) =>
        combined(name, keys, names).members('read the sets in pages with SSCAN'),
    }),
    storingCommand(
      {
        name: `${name}store`,
        arity: -3,
        flags: ['write', 'denyoom'],
        keys: { first: 1, last: -1, step: 1 },
        group: 'set',
        since: '1.0.0',
        arguments: [{ name: 'destination', type: 'key' }, many(KEY)],
        summary: `Like ${name.toUpperCase()}, but stores the result under a key. Returns the number of members.`,
      },
      ([to, ...sources]) => ({ to: to!, sources, open: (keys) => combined(name, keys, sources) }),
    ),
  ]
}

function combined(how: Combination, keys: AtomicKeys, names: readonly Buffer[]): CombinedSets {
  const sources = names.map((key) => {
    const found = keys.find(key)
    return largeOf(found, DataType.set) ?? dataOf(found)
  })
  return new CombinedSets(how, sources)
}
