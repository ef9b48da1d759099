import { clearLine, createInterface, cursorTo, type Interface } from 'node:readline'
import { DEFAULT_KEYSPACE } from '@cassiopeia/protocol'
import { type Io, say } from '../process/io'
import { complete } from './complete'
import { HISTORY_LINES_MAX, type History } from './history'
import { addHistorySearch } from './history-search'
import { mendReadline } from './mend-readline'
import type { Notices } from './notices'
import { openQuote } from './parse'
import type { Session } from './session'

/**
 * The interactive shell: prompt, line editing, history and completion. Ctrl-C interrupts the
 * running command. At the prompt, Ctrl-C clears the line, or explains how to leave.
 */
export class Repl {
  private readonly readline: Interface
  /** Lines that were typed or pasted while a command was running. */
  private readonly waiting: string[] = []
  /** The earlier lines of a command whose quote is still open. The next line is appended. */
  private begun = ''
  private running: AbortController | undefined
  /** Answers the latest question. The end of the input counts as an empty answer. */
  private answer: ((text: string) => void) | undefined
  private work = Promise.resolve()
  private isClosed = false

  constructor(
    private readonly session: Session,
    private readonly io: Io,
    private readonly history: History,
    private readonly notices: Notices,
  ) {
    const recalled = history.load()
    this.readline = createInterface({
      input: io.input,
      output: io.output,
      terminal: true,
      history: recalled,
      historySize: HISTORY_LINES_MAX,
      removeHistoryDuplicates: true,
      completer: (line: string) =>
        complete(line, [DEFAULT_KEYSPACE, ...session.keyspaces.map(({ name }) => name)]),
    })
    addHistorySearch(this.readline, io, recalled, () => this.running === undefined)
    session.ask = (question, signal) => this.ask(question, signal)
    this.readline.on('line', (line) => this.onLine(line))
    this.readline.on('SIGINT', () => this.onInterrupt())
    mendReadline(this.readline, io.input)
    // Reading fails if the terminal has been closed.
    this.readline.on('error', () => this.stop())
  }

  /** Resolves when the user leaves with `quit` or Ctrl-D, or when `signal` is aborted. */
  async run(signal: AbortSignal): Promise<void> {
    const stop = () => this.stop()
    signal.addEventListener('abort', stop, { once: true })
    const restorePrinter = this.notices.takeOver((text) => this.showNotice(text))
    await new Promise<void>((resolve) => {
      this.readline.on('close', () => {
        // After Ctrl-D the cursor is still on the prompt's line.
        if (!this.isClosed) this.io.output.write('\n')
        this.isClosed = true
        this.answer?.('')
        restorePrinter()
        resolve()
      })
      this.prompt()
    })
    // The lines that came before Ctrl-D are still run.
    await this.work
    signal.removeEventListener('abort', stop)
  }

  private stop(): void {
    this.waiting.length = 0
    this.running?.abort()
    this.readline.close()
  }

  private ask(question: string, signal: AbortSignal): Promise<string> {
    if (this.isClosed) return Promise.resolve('')
    return new Promise((resolve) => {
      this.answer = resolve
      this.readline.question(question, { signal }, resolve)
    })
  }

  private onLine(line: string): void {
    this.history.add(line)
    this.waiting.push(line)
    if (this.running === undefined) this.work = this.runWaiting()
  }

  private async runWaiting(): Promise<void> {
    while (this.waiting.length > 0) {
      const line = this.begun + this.waiting.shift()!
      this.begun = openQuote(line) === undefined ? '' : `${line}\n`
      if (this.begun !== '') continue
      this.running = new AbortController()
      const outcome = await this.session.runLine(line, this.running.signal)
      this.running = undefined
      if (outcome === 'quit') {
        this.isClosed = true
        this.stop()
      }
    }
    if (!this.isClosed) this.prompt()
  }

  private onInterrupt(): void {
    if (this.running !== undefined) {
      this.waiting.length = 0
      this.running.abort()
      return
    }
    const wasEmpty = this.readline.line === '' && this.begun === ''
    const wasBegun = this.begun !== ''
    this.begun = ''
    // Moves to the end of the line, then deletes everything before it.
    this.readline.write(null, { ctrl: true, name: 'e' })
    this.readline.write(null, { ctrl: true, name: 'u' })
    if (wasEmpty)
      this.showNotice('type quit or press Ctrl-D to leave; type help for a list of verbs')
    if (!wasBegun) return
    this.io.output.write('\n')
    this.prompt()
  }

  private prompt(): void {
    const quote = openQuote(this.begun)
    if (quote !== undefined) {
      this.readline.setPrompt(`${quote} is not closed, Ctrl-C cancels> `)
      this.readline.prompt(true)
      return
    }
    const { keyspace, consistency } = this.session
    const name = keyspace === undefined ? 'cassio' : `cassio:${keyspace}`
    this.readline.setPrompt(consistency === undefined ? `${name}> ` : `${name} ${consistency}> `)
    // The next line may be half typed or half pasted, so the cursor must stay where it is.
    this.readline.prompt(true)
  }

  private showNotice(text: string): void {
    cursorTo(this.io.output, 0)
    clearLine(this.io.output, 0)
    say(this.io, text)
    // Shows the unfinished line again.
    if (this.running === undefined) this.readline.prompt(true)
  }
}
