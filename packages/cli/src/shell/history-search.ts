import type { Interface, Key } from 'node:readline'
import type { Io } from '../process/io'

interface Search {
  /** The prompt and the line from before the search. */
  readonly prompt: string
  readonly typed: string
  text: string
  /** The index of the line that is shown; -1 before the first match. */
  index: number
}

/**
 * Adds Ctrl-R, which readline lacks. Typing narrows the search, Ctrl-R finds an older line, and
 * Ctrl-G cancels. Any other key takes the line, and then has its usual effect.
 * @param lines Readline's history, newest first.
 */
export function addHistorySearch(
  readline: Interface,
  { input, environment }: Io,
  lines: readonly string[],
  isAtPrompt: () => boolean,
): void {
  // Readline cannot redraw a line on such a terminal.
  if (environment.TERM === 'dumb') return
  // Readline must not see the keys of a search, so its listener, the newest, is replaced.
  const edit = input.listeners('keypress').at(-1) as (typed: string | undefined, key: Key) => void
  let search: Search | undefined

  const show = (prompt: string, line: string): void => {
    readline.setPrompt(prompt)
    readline.write(null, { ctrl: true, name: 'e' })
    readline.write(null, { ctrl: true, name: 'u' })
    readline.write(line)
  }
  const find = (current: Search, text: string, from: number): void => {
    const index = text === '' ? -1 : lines.findIndex((line, i) => i >= from && line.includes(text))
    const hasFailed = index === -1 && text !== ''
    current.text = text
    if (!hasFailed) current.index = index
    const prompt = `(${hasFailed ? 'failed ' : ''}reverse-i-search)'${text}': `
    show(prompt, lines[current.index] ?? current.typed)
  }
  const onKey = (typed: string | undefined, key: Key): void => {
    const control = key.ctrl ? key.name : undefined
    if (control === 'r' && isAtPrompt()) {
      search ??= { prompt: readline.getPrompt(), typed: readline.line, text: '', index: -1 }
      find(search, search.text, search.index + 1)
    } else if (search === undefined) edit(typed, key)
    else if (key.name === 'backspace') find(search, [...search.text].slice(0, -1).join(''), 0)
    else if (typed && !/\p{Cc}/u.test(typed)) find(search, search.text + typed, search.index)
    else {
      show(search.prompt, control === 'g' ? search.typed : readline.line)
      search = undefined
      edit(typed, key)
    }
  }
  input.off('keypress', edit).on('keypress', onKey)
  readline.once('close', () => input.off('keypress', onKey))
}
