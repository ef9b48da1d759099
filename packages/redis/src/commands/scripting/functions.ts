import { refusal } from '@cassiopeia/protocol'
import { argument, oneOf, optional, word } from '../../arguments/command-arguments'
import type { CommandSpec } from '../../command'
import { OK } from '../../protocol/reply'
import { runSubcommand, type Subcommands } from '../../subcommands'

/** Stubs for programs that call them at startup or cleanup. Functions are not supported. */
const SUBCOMMANDS: Subcommands = {
  flush: {
    arity: -2,
    arguments: [optional(oneOf('mode', word('ASYNC'), word('SYNC')))],
    summary: 'Does nothing, because functions are not supported.',
    run: (_session, args) => {
      if (args.length > 1) {
        throw refusal(
          "unknown subcommand or wrong number of arguments for 'flush'. Try FUNCTION HELP.",
        )
      }
      if (!/^(a?sync)?$/i.test(args.join())) {
        throw refusal('FUNCTION FLUSH only supports SYNC|ASYNC option')
      }
      return OK
    },
  },
  list: {
    arity: -2,
    arguments: [
      optional(argument('library-name-pattern', 'pattern', 'LIBRARYNAME')),
      optional(word('WITHCODE')),
    ],
    summary: 'Returns an empty list, because functions are not supported.',
    run: () => [],
  },
}

export const FUNCTION_COMMANDS: readonly CommandSpec[] = [
  {
    name: 'function',
    arity: -2,
    flags: [],
    group: 'scripting',
    since: '7.0.0',
    subcommands: SUBCOMMANDS,
    summary: 'Functions are not supported. Use scripts instead.',
    run: runSubcommand('function', SUBCOMMANDS),
  },
]
