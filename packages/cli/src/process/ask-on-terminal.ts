import { createInterface } from 'node:readline'
import type { Ask } from '../verbs/run'
import type { Io } from './io'

/**
 * Returns a function that asks a question on standard error, since standard output may be
 * redirected. The end of the input counts as an empty answer.
 */
export function askOnTerminal(io: Io): Ask {
  return (question, signal) => {
    // With `terminal: false`, the terminal does the line editing, and Ctrl-C stays a signal.
    const readline = createInterface({ input: io.input, output: io.errors, terminal: false })
    return new Promise<string>((resolve) => {
      signal.addEventListener('abort', () => readline.close(), { once: true })
      // Reading fails if the terminal has been closed.
      readline.on('error', () => readline.close())
      readline.once('close', () => {
        // An interrupted question stays unanswered.
        if (!signal.aborted) resolve('')
      })
      readline.question(question, (answer) => {
        resolve(answer)
        readline.close()
      })
    })
  }
}

/** Returns a function that reads a password without echo. Undefined if there is no terminal. */
export function askHiddenOnTerminal(io: Io): ((question: string) => Promise<string>) | undefined {
  if (!io.input.isTTY || !io.errors.isTTY) return undefined
  return (question) => {
    // Readline turns off the terminal's echo, and has no output stream on which to echo the input
    // itself.
    const readline = createInterface({ input: io.input, terminal: true, historySize: 0 })
    io.errors.write(question)
    return new Promise<string>((resolve) => {
      let answer = ''
      readline.once('line', (line) => {
        answer = line
        readline.close()
      })
      readline.once('SIGINT', () => {
        readline.close()
        process.kill(process.pid, 'SIGINT')
      })
      readline.once('close', () => {
        io.errors.write('\n')
        resolve(answer)
      })
    })
  }
}
