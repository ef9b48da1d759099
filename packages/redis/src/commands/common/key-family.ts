import { KEY } from '../../arguments/command-arguments'
import type { CommandSpec, KeyPlan } from '../../command'
import { runOnKey } from '../../key-command'
import {
  findSubcommand,
  help,
  runSubcommand,
  type Subcommand,
  type Subcommands,
} from '../../subcommands'

/** A subcommand that concerns one key, such as `XGROUP CREATE`. */
export interface KeySubcommand extends Omit<Subcommand, 'run'> {
  /** Parses the arguments after the key, and returns the operation to run on the key. */
  readonly plan: KeyPlan
}

export interface KeyFamilySpec
  extends Omit<CommandSpec, 'run' | 'keys' | 'multiKey' | 'subcommands'> {
  readonly subcommands: Readonly<Record<string, KeySubcommand>>
}

/** Defines a command whose subcommands each take one key. It also works in MULTI and scripts. */
export function keyFamily(spec: KeyFamilySpec): CommandSpec {
  const { name, subcommands } = spec
  const runnable = Object.entries(subcommands).map(([word, each]): [string, Subcommand] => {
    const args = [KEY, ...(each.arguments ?? [])]
    const run: Subcommand['run'] = (session, [key, ...rest]) => {
      const operation = each.plan(rest, session.gateway.planContext, key!)
      return runOnKey(session, command, [Buffer.from(word), key!, ...rest], key!, operation)
    }
    return [word, { ...each, arguments: args, run }]
  })
  const family: Subcommands = Object.fromEntries(runnable)
  const command: CommandSpec = {
    ...spec,
    keys: { first: 2, last: 2, step: 1 },
    subcommands: family,
    run: runSubcommand(name, family),
    multiKey: ({ gateway }, args) => {
      if (findSubcommand(name, family, args) === undefined) return () => help(name, family)
      const [word, key, ...rest] = args
      const { plan } = subcommands[word!.toString('latin1').toLowerCase()]!
      const operation = plan(rest, gateway.planContext, key!)
      return (keys) => keys.update(key!, operation)
    },
  }
  return command
}
