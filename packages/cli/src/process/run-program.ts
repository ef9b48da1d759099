import { spawn } from 'node:child_process'
import type { Readable } from 'node:stream'
import { HAS_PROCESS_GROUPS, type KillOptions, ProgramStopper } from '@cassiopeia/env'
import { exitCodeOf, StoppedBySignal } from './signals'

export interface ProgramOptions extends KillOptions {
  /** Variables besides those of this process. */
  readonly environment: Readonly<Record<string, string>>
  /** When aborted, the program gets the signal that this process got, or else SIGTERM. */
  readonly stop: AbortSignal
}

/**
 * Runs a command line with the system's shell, with the standard streams of this process.
 * @returns its exit code as a shell reports it, once it and all that it has started have ended.
 */
export async function runProgram(commandLine: string, options: ProgramOptions): Promise<number> {
  const { environment, stop } = options
  // On a terminal the program must stay in this process group. Only then can it read from the
  // terminal, and Ctrl-C reaches both.
  const hasOwnGroup = process.stdin.isTTY !== true && HAS_PROCESS_GROUPS
  const child = spawn(commandLine, {
    shell: true,
    detached: hasOwnGroup,
    // The fourth pipe closes when all processes that inherited it have ended.
    stdio: ['inherit', 'inherit', 'inherit', 'pipe'],
    env: { ...process.env, ...environment },
  })
  const stopper = new ProgramStopper(child, hasOwnGroup, options)
  const end = () => {
    const signal = stop.reason instanceof StoppedBySignal ? stop.reason.signal : 'SIGTERM'
    // The terminal has already sent SIGINT to the whole group.
    stopper.stop(hasOwnGroup || signal === 'SIGTERM' ? signal : undefined)
  }
  const inherited = child.stdio?.[3] as Readable | undefined
  inherited?.on('error', () => {}).resume()
  if (stop.aborted) end()
  stop.addEventListener('abort', end)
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
