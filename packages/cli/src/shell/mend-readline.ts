import type { Interface, Key } from 'node:readline'
import type { Io } from '../process/io'

/** Works around readline's handling of Ctrl-Z and of pasted text. */
export function mendReadline(readline: Interface, input: Io['input']): void {
  // Readline pauses its input when the process returns from Ctrl-Z.
  readline.on('SIGCONT', () => readline.resume())
  // Readline turns completion off during a paste. Some versions of Node.js then append the text to
  // the line, wherever the cursor is.
  const onKey = (_: unknown, key: Key): void => {
    if (readline.cursor < readline.line.length && key.name !== 'tab')
      Object.assign(readline, { isCompletionEnabled: true })
  }
  input.prependListener('keypress', onKey)
  readline.once('close', () => input.off('keypress', onKey))
}
