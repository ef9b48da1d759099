import { COMMIT } from '@cassiopeia/env'
import { Command, CommanderError } from 'commander'
import { readLicenses, readVersion } from '../installation'
import { renderMessage } from '../output/value'
import { ExitCode } from '../process/exit-codes'
import type { Io } from '../process/io'
import { hideLogins } from './hide-logins'

/** Receives the command's exit code. */
export type Finish = (exitCode: number) => void

/** Creates the `cassio` program with its global options. The caller adds the commands. */
export function beginProgram(args: readonly string[], io: Io): Command {
  // With --json, commander (the argument parser) must not print errors: `runCommandLine` does.
  const asJson = args.includes('--json')
  return (
    new Command('cassio')
      .description('Cassiopeia: a Cassandra-style key-value database with tunable consistency.')
      .option('-V, --version', 'print the version, and the commit on standard error')
      .on('option:version', () => {
        // Scripts read standard output as the version, so the commit goes to standard error.
        io.output.write(`${readVersion()}\n`)
        if (COMMIT !== undefined) io.errors.write(`commit ${COMMIT}\n`)
        throw new CommanderError(ExitCode.ok, 'commander.version', '')
      })
      .option('--licenses', 'print the licenses of all software in cassio')
      .on('option:licenses', () => {
        io.output.write(readLicenses())
        throw new CommanderError(ExitCode.ok, 'cassio.licenses', '')
      })
      .helpOption('-h, --help', 'print help')
      .helpCommand('help [command]', 'print help on a command')
      // Commands inherit the next three settings, so these must be made before any command is
      // added.
      .exitOverride()
      .configureOutput({
        writeOut: (text) => io.output.write(text),
        writeErr: (text) => io.errors.write(text),
        outputError: (text, write) =>
          asJson ? undefined : write(renderMessage(hideLogins(text, args))),
        getOutHelpWidth: () => Math.min(io.outputStyle.width, 100),
        getErrHelpWidth: () => Math.min(io.errorStyle.width, 100),
      })
      .showHelpAfterError(asJson ? false : '(see --help)')
      .configureHelp({
        subcommandTerm: (command) => {
          const operands = command.registeredArguments.map((each) => {
            const name = each.variadic ? `${each.name()}...` : each.name()
            return each.required ? ` ${name}` : ` [${name}]`
          })
          return command.name() + operands.join('')
        },
      })
  )
}
