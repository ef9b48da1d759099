import { spawn } from 'node:child_process'
import type { Readable } from 'node:stream'
import { HAS_PROCESS_GROUPS, type KillOptions, ProgramStopper } from '@cassiopeia/env'
import { exitCodeOf, StoppedBySignal } from './signals'

export interface ProgramOptions extends KillOptions {
  /** Environment variables to add to those of this process. */
  readonly environment: Readonly<Record<string, string>>
  /** Aborting this sends the program the signal that stopped us, or SIGTERM if there was none. */
  readonly stop: AbortSignal
}

/**
 * Runs a command line in the system's shell, sharing this process's standard streams.
 * @returns the exit code as a shell reports it, once the program and its descendants have exited.
 */
export async function runProgram(commandLine: string, options: ProgramOptions): Promise<number> {
  // These signals would end this process, and the program would continue without its lock.
  // SIGHUP is not forwarded here, because Node.js hides whether it runs under `nohup`.
  const quit = new AbortController()
  const onHangUp = () => {}
  const onQuit = () => quit.abort()
  process.on('SIGHUP', onHangUp).on('SIGQUIT', onQuit)
  try {
    return await runToEnd(commandLine, options, quit.signal)
  } finally {
    process.off('SIGHUP', onHangUp).off('SIGQUIT', onQuit)
  }
}

async function runToEnd(
  commandLine: string,
  options: ProgramOptions,
  quit: AbortSignal,
): Promise<number> {
  const { environment, stop } = options
  // On a terminal the program must stay in our process group, so that it can read from the terminal
  // and so that Ctrl-C reaches both the program and this process.
  const hasOwnGroup = process.stdin.isTTY !== true && HAS_PROCESS_GROUPS
  const child = spawn(commandLine, {
    shell: true,
    detached: hasOwnGroup,
    // Descendants inherit the extra pipe. It closes when all have exited, so we can wait for them.
    stdio: ['inherit', 'inherit', 'inherit', 'pipe'],
    env: { ...process.env, ...environment },
  })
  const stopper = new ProgramStopper(child, hasOwnGroup, options)
  const end = () => {
    const signal = stop.reason instanceof StoppedBySignal ? stop.reason.signal : 'SIGTERM'
    // If the program is in our process group, the terminal has already sent it SIGINT.
    stopper.stop(hasOwnGroup || signal === 'SIGTERM' ? signal : undefined)
  }
  const inherited = child.stdio?.[3] as Readable | undefined
  inherited?.on('error', () => {}).resume()
  if (stop.aborted) end()
  stop.addEventListener('abort', end)
  quit.addEventListener('abort', () => stopper.stop(hasOwnGroup ? 'SIGQUIT' : undefined))
  try {
    return await new Promise((resolve, reject) => {
      child.on('error', reject)
      child.once('close', (code, signal) => resolve(code ?? exitCodeOf(signal!)))
    })
  } finally {
    stop.removeEventListener('abort', end)
    await stopper.finish()
  }
}
