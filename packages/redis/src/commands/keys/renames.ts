import { refusal } from '@cassiopeia/protocol'
import type { CommandSpec, MultiKeyOperation } from '../../command'
import { multiKeyCommand } from '../../multi-key-command'
import { OK } from '../../protocol/reply'
import { TWO_KEYS } from '../lists/list-moves'
import { COPY_COMMAND, MOVE_COMMAND } from './copy'

const KEYS = [
  { name: 'key', type: 'key' },
  { name: 'newkey', type: 'key' },
] as const

/** Commands that move or copy a value to another key. */
export const RENAME_COMMANDS: readonly CommandSpec[] = [
  multiKeyCommand({
    name: 'rename',
    arity: 3,
    flags: ['write'],
    keys: TWO_KEYS,
    group: 'generic',
    since: '1.0.0',
    arguments: KEYS,
    summary: 'Renames a key. Replaces the value of the new key.',
    multiKey: (_session, [from, to]) => {
      const rename = renaming(from!, to!, true)
      return (keys) => {
        rename(keys)
        return OK
      }
    },
  }),
  multiKeyCommand({
    name: 'renamenx',
    arity: 3,
    flags: ['write', 'fast'],
    keys: TWO_KEYS,
    group: 'generic',
    since: '1.0.0',
    arguments: KEYS,
    summary: 'Renames a key if the new key has no value.',
    multiKey: (_session, [from, to]) => renaming(from!, to!, false),
  }),
  COPY_COMMAND,
  MOVE_COMMAND,
]

/** The reply is 1 if the key was renamed. */
function renaming(from: Buffer, to: Buffer, replacing: boolean): MultiKeyOperation {
  return (keys) => {
    const found = keys.find(from)
    if (found === undefined) throw refusal('no such key')
    if (from.equals(to)) return replacing ? 1 : 0
    if (!replacing && keys.find(to) !== undefined) return 0
    keys.move(from, to, found)
    return 1
  }
}
