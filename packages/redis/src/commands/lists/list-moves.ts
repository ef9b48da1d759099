import type { Side } from '@cassiopeia/collections'
import { syntaxError } from '@cassiopeia/protocol'
import { argument, oneOf, word } from '../../arguments/command-arguments'
import type { CommandSpec, MultiKeyOperation } from '../../command'
import { multiKeyCommand } from '../../multi-key-command'
import { popping, pushing, rotating } from './list-operations'

const SOURCE = { name: 'source', type: 'key' } as const
const DESTINATION = { name: 'destination', type: 'key' } as const

export const SIDES = ['wherefrom', 'whereto'].map((name) =>
  oneOf(name, word('LEFT'), word('RIGHT')),
)
export const TWO_KEYS = Object.freeze({ first: 1, last: 2, step: 1 })

export const LIST_MOVE_COMMANDS: readonly CommandSpec[] = [
  multiKeyCommand({
    name: 'lmove',
    arity: 5,
    flags: ['write', 'denyoom'],
    keys: TWO_KEYS,
    group: 'list',
    since: '6.2.0',
    arguments: [SOURCE, DESTINATION, ...SIDES],
    summary: 'Moves an element from one list to another.',
    multiKey: (_session, [source, destination, from, to]) =>
      moving(source!, destination!, parseSide(from!), parseSide(to!)),
  }),
  multiKeyCommand({
    name: 'rpoplpush',
    arity: 3,
    flags: ['write', 'denyoom'],
    keys: TWO_KEYS,
    group: 'list',
    since: '1.2.0',
    arguments: [SOURCE, DESTINATION],
    summary: 'The same as LMOVE with RIGHT LEFT.',
    multiKey: (_session, [source, destination]) => moving(source!, destination!, 'right', 'left'),
  }),
]

export const MOVE_ARGUMENTS = [SOURCE, DESTINATION, ...SIDES, argument('timeout', 'double')]

/** @throws ReplyError if the argument is neither LEFT nor RIGHT. */
export function parseSide(text: Buffer): Side {
  const side = text.toString('latin1').toLowerCase()
  if (side === 'left' || side === 'right') return side
  throw syntaxError()
}

/** The reply is the element; null if the source is empty. */
export function moving(
  source: Buffer,
  destination: Buffer,
  from: Side,
  to: Side,
): MultiKeyOperation {
  if (source.equals(destination)) return (keys) => keys.update(source, rotating(from, to))
  return (keys) => {
    const element = keys.update(source, popping(from))
    if (element !== null) keys.update(destination, pushing(to, [element as Buffer]))
    return element
  }
}
