import { HEADER_KIND, ITEMS_TYPE_AT, stampMs, ValueKind } from '@cassiopeia/protocol'
import type { FoundValue } from '../../../services/keys/key-operation'
import { KEY } from '../arguments/command-arguments'
import type { CommandSpec } from '../command'
import { itemsEncoding, largeEncoding, textEncoding } from '../data-types/any-form/encoding'
import type { DataType } from '../data-types/items'
import { textOf } from '../key-command'
import { refusal } from '../protocol/refusals'
import type { Reply } from '../protocol/reply'
import type { RespSession } from '../resp-session'
import { runSubcommand, type Subcommand, type Subcommands } from '../subcommands'

const SUBCOMMANDS: Subcommands = {
  encoding: describing('Returns the encoding that Redis would use for the value.', encodingOf),
  freq: describing('Always fails, because reads are not counted for each key.', () => {
    throw refusal(
      'An LFU maxmemory policy is not selected, access frequency not tracked. Please note that when ' +
        'switching between policies at runtime LRU and LFU data will take some time to adjust.',
    )
  }),
  idletime: describing(
    'Returns the seconds since the value was written. Reads do not count.',
    (found, wallMs) => Math.max(0, Math.floor((wallMs - stampMs(found.stamp, 0)) / 1000)),
  ),
  refcount: describing('Returns 1, because values are never shared.', () => 1),
}

export const OBJECT_COMMANDS: readonly CommandSpec[] = [
  {
    name: 'object',
    arity: -2,
    flags: [],
    keysIn: ([, key]) => (key === undefined ? [] : [key]),
    group: 'generic',
    since: '2.2.3',
    subcommands: SUBCOMMANDS,
    summary: 'Returns information about how a value is stored.',
    run: runSubcommand('object', SUBCOMMANDS),
  },
]

function describing(
  summary: string,
  describe: (found: FoundValue, wallMs: number) => Reply,
): Subcommand {
  return {
    arity: 3,
    arguments: [KEY],
    summary,
    run: ({ gateway, level }: RespSession, [key]) =>
      gateway.keyService.readInPlace(
        key!,
        level,
        (found) => found && describe(found, gateway.node.wallMs()),
      ),
  }
}

function encodingOf(found: FoundValue): string {
  if (found.kind === HEADER_KIND) return largeEncoding(found.open!())
  if (found.kind !== ValueKind.dataType) return textEncoding(textOf(found)!)
  return itemsEncoding(found.bytes[ITEMS_TYPE_AT] as DataType, found.bytes)
}
