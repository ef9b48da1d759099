import { refusal, shown, wrongCount } from '@cassiopeia/protocol'
import type { CommandArgument } from './arguments/command-arguments'
import { syntaxOf } from './arguments/command-arguments'
import { type Reply, Status } from './protocol/reply'
import type { RespSession } from './resp-session'

export interface Subcommand {
  /** The number of words, including command and subcommand. A value of -n means at least n. */
  readonly arity: number
  readonly arguments?: readonly CommandArgument[]
  readonly summary: string
  /** @param args The words after the command and the subcommand. */
  run(session: RespSession, args: Buffer[]): Reply | Promise<Reply>
}

/** Subcommands by name, in lower case. */
export type Subcommands = Readonly<Record<string, Subcommand>>

/**
 * Finds the subcommand that the first argument names.
 * @returns undefined for `HELP`.
 * @throws ReplyError if there is no such subcommand, or if the number of arguments is wrong.
 */
export function findSubcommand(
  family: string,
  subcommands: Subcommands,
  args: readonly Buffer[],
): Subcommand | undefined {
  const name = args[0]!.toString('latin1').toLowerCase()
  const found = Object.hasOwn(subcommands, name) ? subcommands[name] : undefined
  if (found === undefined && name !== 'help') {
    throw refusal(`unknown subcommand '${shown(args[0]!)}'. Try ${family.toUpperCase()} HELP.`)
  }
  const arity = found?.arity ?? 2
  const count = args.length + 1
  if (arity >= 0 ? count !== arity : count < -arity) throw wrongCount(`${family}|${name}`)
  return found
}

/** Returns the `run` function of a command that has subcommands. It implements `HELP` itself. */
export function runSubcommand(family: string, subcommands: Subcommands) {
  return (session: RespSession, args: Buffer[]): Reply | Promise<Reply> => {
    const found = findSubcommand(family, subcommands, args)
    session.lastCommand = `${family}|${args[0]!.toString('latin1').toLowerCase()}`
    return found === undefined ? help(family, subcommands) : found.run(session, args.slice(1))
  }
}

export function help(family: string, subcommands: Subcommands): Reply {
  const title = `${family.toUpperCase()} <subcommand> [<arg> [value] [opt] ...]. Subcommands are:`
  const lines = Object.entries(subcommands).flatMap(([name, { arguments: args = [], summary }]) => [
    `${name.toUpperCase()} ${syntaxOf(args)}`.trimEnd(),
    `    ${summary}`,
  ])
  return [title, ...lines, 'HELP', '    Prints this help.'].map((line) => new Status(line))
}
