import { clearLine, cursorTo, type Interface, type Key } from 'node:readline'
import type { Io } from '../process/io'

/** Works around readline's handling of Ctrl-Z and of pasted text. */
export function mendReadline(readline: Interface, input: Io['input']): void {
  // Readline pauses its input when the process returns from Ctrl-Z.
  readline.on('SIGCONT', () => readline.resume())
  // Readline turns completion off during a paste. Some versions of Node.js then append the text to
  // the line, wherever the cursor is.
  const state = readline as Interface & { isCompletionEnabled: boolean }
  let isPasted = false
  const beforeKey = (_: unknown, key: Key): void => {
    isPasted = !state.isCompletionEnabled
    if (!isPasted || readline.cursor === readline.line.length) return
    state.isCompletionEnabled = true
    // Without its name, a tab is inserted like any other character.
    if (key.name === 'tab') key.name = ''
  }
  const afterKey = (): void => {
    if (isPasted) state.isCompletionEnabled = false
  }
  input.prependListener('keypress', beforeKey).on('keypress', afterKey)
  readline.once('close', () => input.off('keypress', beforeKey).off('keypress', afterKey))
}

/** Deletes the unfinished line, and erases it from the screen together with its prompt. */
export function dropLine(readline: Interface, output: Io['output']): void {
  if (readline.line === '') return
  // Moves to the end of the line, then deletes everything before it.
  readline.write(null, { ctrl: true, name: 'e' })
  readline.write(null, { ctrl: true, name: 'u' })
  cursorTo(output, 0)
  clearLine(output, 0)
}
