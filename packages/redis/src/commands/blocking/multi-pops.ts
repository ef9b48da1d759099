import { argument, KEY, many, oneOf, optional, word } from '../../arguments/command-arguments'
import type { CommandSpec } from '../../command'
import { countedKeys, multiKeyCommand } from '../../multi-key-command'
import { parsePopRequest, popFirst } from './pop-operations'

/** Commands that take several elements or members from the first key that is not empty. */
export const MULTI_POP_COMMANDS: readonly CommandSpec[] = [
  command('lmpop', 'list', 'Removes and returns elements of the first list that is not empty.', [
    'LEFT',
    'RIGHT',
  ]),
  command(
    'zmpop',
    'sorted-set',
    'Removes and returns members with the lowest or highest scores of the first sorted set that is not empty.',
    ['MIN', 'MAX'],
  ),
]

export function multiPopArguments(sides: readonly string[]): NonNullable<CommandSpec['arguments']> {
  return [
    argument('numkeys', 'integer'),
    many(KEY),
    oneOf('where', ...sides.map(word)),
    optional(argument('count', 'integer', 'COUNT')),
  ]
}

function command(
  name: string,
  group: 'list' | 'sorted-set',
  summary: string,
  sides: readonly string[],
): CommandSpec {
  return multiKeyCommand({
    name,
    arity: -4,
    flags: ['write', 'movablekeys'],
    keysIn: (args) => countedKeys(args, 0),
    alone: true,
    group,
    since: '7.0.0',
    arguments: multiPopArguments(sides),
    summary,
    multiKey: (_session, args) => popFirst(parsePopRequest(group, args)),
  })
}
