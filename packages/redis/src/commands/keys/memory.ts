import {
  COLOCATED_REST_AT,
  cellBytes,
  collectionSizeOf,
  DataType,
  HEADER_KIND,
  parseInteger,
  STAMP_BYTES,
  type StoredValue,
  syntaxError,
} from '@cassiopeia/protocol'
import { argument, optional } from '../../arguments/command-arguments'
import type { CommandSpec } from '../../command'
import { type KeySubcommand, keyFamily } from '../common/key-family'

/** The overhead per element of a large collection. Its key has a stamp, a kind and 8 more bytes. */
const ELEMENT_BYTES = cellBytes(COLOCATED_REST_AT + STAMP_BYTES + 9, 0)

const SUBCOMMANDS: Readonly<Record<string, KeySubcommand>> = {
  usage: {
    arity: -3,
    arguments: [optional(argument('count', 'integer', 'SAMPLES'))],
    summary: 'Returns how many bytes a key and its value need on each replica.',
    plan: (options, _context, key) => {
      checkUsageOptions(options)
      return (found) => ({ reply: found && usageOf(key, found) })
    },
  },
}

export const MEMORY_COMMANDS: readonly CommandSpec[] = [
  keyFamily({
    name: 'memory',
    arity: -2,
    flags: [],
    group: 'server',
    since: '4.0.0',
    subcommands: SUBCOMMANDS,
    summary: 'Returns how much memory a key needs.',
  }),
]

/** Returns the size of a key's cells. For a large collection's elements it is an estimate. */
function usageOf(key: Buffer, { kind, bytes }: StoredValue): number {
  const own = cellBytes(key.length, bytes.length)
  if (kind !== HEADER_KIND) return own
  const size = collectionSizeOf(bytes)
  // A sorted set has each member twice: by its name, and by its score.
  const copies = size.type === DataType.sortedSet ? 2 : 1
  return own + copies * (size.bytes + size.count * ELEMENT_BYTES)
}

/** Validates the option SAMPLES, which has no effect here. @throws ReplyError. */
function checkUsageOptions(options: readonly Buffer[]): void {
  for (let i = 0; i < options.length; i += 2) {
    const isSamples = options[i]!.toString('latin1').toLowerCase() === 'samples'
    const count = options[i + 1]
    if (!isSamples || count === undefined || parseInteger(count) < 0n) throw syntaxError()
  }
}
