import { type CassioError, invalid } from '@cassiopeia/protocol'
import { type Command, CommanderError } from 'commander'
import { errorToJson, renderError } from '../output/error'
import { ExitCode } from '../process/exit-codes'
import { flushed, type Io, outputFailure, processIo, say } from '../process/io'
import type { Finish } from './begin-program'
import { hideLogins } from './hide-logins'

/** A program's commands: either all commands of `cassio`, or only `cassio node`. */
export interface CommandLine {
  makeProgram(args: readonly string[], io: Io, finish: Finish): Command
  /** Puts the arguments into the order that the program expects. Pure. */
  arrange?(args: readonly string[]): readonly string[]
  /** Returns a hint, if any, for a command line that commander (the parser) rejects. Pure. */
  hintFor(error: CommanderError, args: readonly string[]): string | undefined
}

/**
 * Runs a command line.
 *
 * @param given Arguments without the names of Node.js and the script.
 * @returns the exit code, see `ExitCode`.
 */
export async function runCommandLine(
  { makeProgram, hintFor, arrange }: CommandLine,
  given: readonly string[],
  io: Io,
): Promise<number> {
  const args = asksVersion(given) ? ['--version'] : (arrange?.(given) ?? given)
  const exitCode = await run()
  await flushed(io.output)
  const failure = outputFailure(io)
  if (failure === undefined) return exitCode
  sayError(failure, args, io)
  return ExitCode.error

  async function run(): Promise<number> {
    let exitCode: number = ExitCode.ok
    const program = makeProgram(args, io, (code) => {
      exitCode = code
    })
    try {
      await program.parseAsync(args, { from: 'user' })
      return exitCode
    } catch (error) {
      if (!(error instanceof CommanderError)) sayError(error, args, io)
      else if (error.exitCode === 0) return ExitCode.ok
      else sayUsageError(error, hintFor(error, args), args, io)
      return ExitCode.error
    }
  }
}

/** `cassio version` and `cassio -v` work like --version, as users know them from other tools. */
function asksVersion(args: readonly string[]): boolean {
  return args.length === 1 && (args[0] === 'version' || args[0] === '-v')
}

/** Prints a usage error. Without --json only the hint is printed: commander printed the error. */
function sayUsageError(
  error: CommanderError,
  hint: string | undefined,
  args: readonly string[],
  io: Io,
): void {
  if (args.includes('--json')) sayError(usageError(error, hint), args, io)
  else if (hint !== undefined) say(io, `(${hideLogins(hint, args)})`)
}

function sayError(error: unknown, args: readonly string[], io: Io): void {
  const text = args.includes('--json') ? errorToJson(error) : renderError(error, io.errorStyle)
  say(io, hideLogins(text, args))
  if (io.environment.CASSIO_DEBUG) say(io, hideLogins(String((error as Error).stack), args))
}

/** Runs this process's command line, then exits, even if sockets or timers are still open. */
export async function runThisProcess(commandLine: CommandLine): Promise<void> {
  forgetEmptySettings(process.env)
  // Every user of the machine can read a process's arguments, until the title overwrites them.
  const typed = ['cassio', ...process.argv.slice(2)].join(' ')
  const title = hideLogins(typed, process.argv)
  if (title !== typed) process.title = title
  const exitCode = await runCommandLine(commandLine, process.argv.slice(2), processIo())
  await flushed(process.stderr)
  process.exit(exitCode)
}

/** Unsets empty CASSIO_* variables. An empty CASSIO_HISTORY stays: it turns the history off. */
function forgetEmptySettings(environment: NodeJS.ProcessEnv): void {
  for (const [name, value] of Object.entries(environment)) {
    const isSetting = name.startsWith('CASSIO_') && name !== 'CASSIO_HISTORY'
    if (isSetting && value === '') delete environment[name]
  }
}

/**
 * Returns a hint to add to commander's error about a command line that it cannot parse. Pure.
 *
 * @param surplus The hint for too many arguments.
 */
export function usageHint(
  { code }: CommanderError,
  args: readonly string[],
  surplus = 'Put quotes around words with spaces',
): string | undefined {
  if (code === 'commander.excessArguments') return surplus
  const hasDash = args.some((arg) => /^-[^-]/.test(arg))
  if (code !== 'commander.unknownOption' || !hasDash) return undefined
  return `Put -- before keys and values that begin with -, as in: cassio ${args[0]} -- -5C`
}

function usageError(error: CommanderError, hint: string | undefined): CassioError {
  return invalid(error.message.replace(/^error: /, ''), hint)
}
