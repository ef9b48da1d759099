import { spawn } from 'node:child_process'
import { constants } from 'node:os'
import { config } from '../commands/secret'
import { ExitCode } from '../exit-codes'

export interface Child {
  /**
   * Resolves to the exit code as a shell reports it.
   * @throws CassioError CASSIO_CONFIG if the program cannot be started.
   */
  readonly ended: Promise<number>
  /** @param withGroup Also signals the processes that it has started. */
  signal(name: NodeJS.Signals, withGroup: boolean): void
}

/** Starts a program in a process group of its own, so that Ctrl-C does not reach it at once. */
export function startChild([program, ...args]: readonly string[], env: NodeJS.ProcessEnv): Child {
  const hasGroup = process.platform !== 'win32'
  const child = spawn(program!, args, { detached: hasGroup, stdio: 'inherit', env })
  const ended = new Promise<number>((resolve, reject) => {
    child.once('exit', (code, name) => resolve(code ?? ExitCode.signal + constants.signals[name!]))
    child.on('error', ({ code }: NodeJS.ErrnoException) => {
      const advice = "Give the program and each argument as a word of its own, or use: sh -c '...'"
      reject(config(`${JSON.stringify(program)} cannot be started (${code})`, advice))
    })
  })
  return {
    ended,
    signal(name, withGroup) {
      if (child.pid === undefined || child.exitCode !== null || child.signalCode !== null) return
      try {
        process.kill(withGroup && hasGroup ? -child.pid : child.pid, name)
      } catch {
        // It has ended by itself.
      }
    },
  }
}
