import { compileWhenBusy, dedicateProcess } from '@cassiopeia/env'
import type { Io } from './process/io'
import { type CommandLine, runCommandLine, runThisProcess, usageHint } from './program/command-line'
import { makeNodeProgram } from './program/node-command'

/**
 * The entry point for `cassio node`, without the other commands. It has a bundle of its own,
 * because Node.js keeps the source text of the whole bundle in memory for as long as the node runs.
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

/** Gives the server package to the other commands' bundles, so that it is shipped only once. */
export function loadServer(): typeof import('@cassiopeia/server') {
  return require('@cassiopeia/server')
}

export { makeIo } from './process/io'
