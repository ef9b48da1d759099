import { itemsEncoding, largeEncoding, textEncoding } from '@cassiopeia/collections'
import type { FoundValue } from '@cassiopeia/kv'
import type { DataType } from '@cassiopeia/protocol'
import {
  HEADER_KIND,
  ITEMS_TYPE_AT,
  refusal,
  STAMP_BYTES,
  stampMs,
  ValueKind,
} from '@cassiopeia/protocol'
import type { CommandSpec } from '../../command'
import { textOf } from '../../key-command'
import type { Reply } from '../../protocol/reply'
import { type KeySubcommand, keyFamily } from '../common/key-family'

const SUBCOMMANDS: Readonly<Record<string, KeySubcommand>> = {
  encoding: describing('Returns the encoding that Redis would use for the value.', encodingOf),
  freq: describing('Always fails, because reads are not counted for each key.', () => {
    throw refusal(
      'An LFU maxmemory policy is not selected, access frequency not tracked. Please note that when ' +
        'switching between policies at runtime LRU and LFU data will take some time to adjust.',
    )
  }),
  idletime: describing(
    'Returns the seconds since the value was written. Reads do not count.',
    idleSecondsOf,
  ),
  refcount: describing('Returns 1, because values are never shared.', () => 1),
}

export const OBJECT_COMMANDS: readonly CommandSpec[] = [
  keyFamily({
    name: 'object',
    arity: -2,
    flags: [],
    group: 'generic',
    since: '2.2.3',
    subcommands: SUBCOMMANDS,
    summary: 'Returns information about how a value is stored.',
  }),
]

function describing(
  summary: string,
  describe: (found: FoundValue, wallMs: number) => Reply,
): KeySubcommand {
  return {
    arity: 3,
    summary,
    plan:
      (_args, { wallMs }) =>
      (found) => ({ reply: found && describe(found, wallMs) }),
  }
}

function idleSecondsOf({ stamp }: FoundValue, wallMs: number): number {
  // A value that the running transaction has written has no stamp yet.
  if (stamp.length < STAMP_BYTES) return 0
  return Math.max(0, Math.floor((wallMs - stampMs(stamp, 0)) / 1000))
}

function encodingOf(found: FoundValue): string {
  if (found.kind === HEADER_KIND) return largeEncoding(found.open!())
  if (found.kind !== ValueKind.dataType) return textEncoding(textOf(found)!)
  return itemsEncoding(found.bytes[ITEMS_TYPE_AT] as DataType, found.bytes)
}
