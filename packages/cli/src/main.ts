import { lowerProcessPriority } from '@cassiopeia/env'
import type { CommanderError } from 'commander'
import { withCommandFirst } from './commands/login-options'
import type { Io } from './process/io'
import { type CommandLine, runCommandLine, runThisProcess, usageHint } from './program/command-line'
import { makeProgram } from './program/program'
import { foreignWord } from './shell/foreign-words'
import { findVerb } from './verbs'
import { adviceOnSurplus } from './verbs/verb'

/**
 * The `cassio` command. Its parts:
 * - `program/` defines the commands and their flags.
 * - `commands/` runs the commands.
 * - `commands/hosts/` handles services, hosts and the agent, with `packages/agent`.
 * - `settings/` reads a node's settings file.
 * - `verbs/` has the *verbs*: commands that send requests to a cluster, such as `get`.
 * - `verbs/transfer/` handles import, export and files, with `packages/transfer`.
 * - `access/` has the verbs for users, tokens and TLS.
 * - `shell/` runs verbs interactively, or from scripts.
 * - `lanes/` runs a node on several cores.
 * - `local-cluster/` runs the processes of a cluster on one machine.
 * - `scaler/` adjusts the number of pods and members in Kubernetes.
 * - `output/` formats output.
 * - `process/` handles standard streams, signals and exit codes.
 *
 * `node-main` is a separate entry point for `cassio node` alone.
 *
 * @param given Arguments without the names of Node.js and the script.
 * @returns the exit code, see `ExitCode`.
 */
export function main(given: readonly string[], io: Io): Promise<number> {
  return runCommandLine(COMMAND_LINE, given, io)
}

const COMMAND_LINE: CommandLine = { makeProgram, hintFor, arrange: withCommandFirst }

/** Called by `bin/cassio.js`. */
export function runProcess(): Promise<void> {
  // A backup often shares its machine with a node.
  if (withCommandFirst(process.argv.slice(2))[0] === 'backup') lowerProcessPriority()
  return runThisProcess(COMMAND_LINE)
}

function hintFor(error: CommanderError, args: readonly string[]): string | undefined {
  const isUnknown = error.code === 'commander.unknownCommand'
  const foreign = isUnknown ? foreignWord(args[0]!) : undefined
  if (foreign !== undefined) return `cassio has this instead: ${foreign}`
  const verb = findVerb(args[0]!)
  return usageHint(error, args, verb && adviceOnSurplus(verb, args.slice(1 + verb.operands.length)))
}
