import { compileWhenBusy, dedicateProcess } from '@cassiopeia/env'
import type { Io } from './process/io'
import { type CommandLine, runCommandLine, runThisProcess, usageHint } from './program/command-line'
import { makeNodeProgram } from './program/node-command'

/**
 * The entry point for `cassio node`, without the other commands. It has a smaller bundle of its
 * own, because Node.js keeps the source text of a whole bundle in memory while the node runs.
 */
const COMMAND_LINE: CommandLine = { makeProgram: makeNodeProgram, hintFor: usageHint }

export function main(given: readonly string[], io: Io): Promise<number> {
  return runCommandLine(COMMAND_LINE, given, io)
}

export function runProcess(): Promise<void> {
  dedicateProcess()
  compileWhenBusy()
  return runThisProcess(COMMAND_LINE)
}

/** Other commands' bundles load the server package through this, so it is shipped only once. */
export function loadServer(): typeof import('@cassiopeia/server') {
  return require('@cassiopeia/server')
}

export { makeIo } from './process/io'
