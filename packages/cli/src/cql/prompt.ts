import { createInterface } from 'node:readline'
import { CqlLevel } from '@cassiopeia/cql'
import { mayHaveCqlPassword } from '@cassiopeia/protocol'
import { errorToJson, renderError } from '../output/error'
import { renderMessage } from '../output/value'
import { type Io, say } from '../process/io'
import { HISTORY_LINES_MAX, History, historyPath } from '../shell/history'
import { addHistorySearch } from '../shell/history-search'
import { dropLine, mendReadline } from '../shell/mend-readline'
import type { VerbCall } from '../verbs/verb'
import { type CqlShell, nameOfLevel, StatementLines } from './cql-shell'
import { explained } from './open-session'

/** At a prompt these need no semicolon either. In a file they may go on in the next line. */
const ONE_LINE = /^\s*(use|desc|describe)\s[^;]*\w"?\s*$/i

/**
 * Reads statements from a terminal until `EXIT` or Ctrl-D. Ctrl-C cancels what is being typed or
 * run. An error drops the statements that were pasted behind the failed one.
 */
export async function runPrompt(shell: CqlShell, call: VerbCall, io: Io): Promise<void> {
  const path = historyPath(io.environment)
  const history = new History(path && `${path}_cql`)
  const recalled = history.load()
  const readline = createInterface({
    input: io.input,
    output: io.output,
    terminal: true,
    history: recalled,
    historySize: HISTORY_LINES_MAX,
    removeHistoryDuplicates: true,
  })
  let lines = new StatementLines()
  let running: AbortController | undefined
  let isClosed = false
  const waiting: string[] = []
  addHistorySearch(readline, io, recalled, () => running === undefined)

  const prompt = (): void => {
    const { keyspace } = shell.session
    const level = shell.level === CqlLevel.LOCAL_QUORUM ? '' : ` ${nameOfLevel(shell.level)}`
    const name = renderMessage(`cql${keyspace === undefined ? '' : `:${keyspace}`}${level}`)
    readline.setPrompt(`${lines.isOpen ? '...'.padStart(name.length) : name}> `)
    // The next line may be half typed or half pasted, so the cursor must stay where it is.
    if (!isClosed) readline.prompt(true)
  }
  const runWaiting = async (): Promise<void> => {
    running = new AbortController()
    const signal = AbortSignal.any([running.signal, call.request.signal])
    try {
      while (waiting.length > 0 && !shell.hasEnded) {
        const line = waiting.shift()!
        for (const { text } of lines.push(
          !lines.isOpen && ONE_LINE.test(line) ? `${line};` : line,
        )) {
          if (!shell.hasEnded) await shell.run(text, signal)
        }
      }
    } catch (thrown) {
      const error = explained(thrown)
      say(io, call.input.flag('json') ? errorToJson(error) : renderError(error, io.errorStyle))
      waiting.length = 0
      lines = new StatementLines()
    }
    running = undefined
    if (shell.hasEnded) readline.close()
    else prompt()
  }

  let work = Promise.resolve()
  let previous = ''
  let hasPassword = false
  readline.on('line', (line) => {
    // A password may be on any later line of its statement.
    hasPassword ||= mayHaveCqlPassword(`${previous}\n${line}`)
    history.add(line, hasPassword)
    const isLast = line.trimEnd().endsWith(';')
    previous = isLast ? '' : line.trim() || previous
    hasPassword &&= !isLast
    waiting.push(line)
    if (running === undefined) work = runWaiting()
  })
  readline.on('SIGINT', () => {
    dropLine(readline, io.output)
    if (running !== undefined) return running.abort()
    lines = new StatementLines()
    io.output.write('\n')
    prompt()
  })
  mendReadline(readline, io.input)
  // Reading fails if the terminal has been closed.
  readline.on('error', () => readline.close())
  const close = () => readline.close()
  call.request.signal.addEventListener('abort', close, { once: true })
  say(io, 'End each statement with a semicolon. Type HELP for the commands, and EXIT to leave.')
  prompt()
  await new Promise((resolve) => readline.once('close', resolve))
  isClosed = true
  call.request.signal.removeEventListener('abort', close)
  await work
  if (!shell.hasEnded) io.output.write('\n')
}
