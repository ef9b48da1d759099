import { clearLine, createInterface, cursorTo, type Interface } from 'node:readline'
import { DEFAULT_KEYSPACE, mayHaveCqlPassword } from '@cassiopeia/protocol'
import { type Io, say } from '../process/io'
import { type Completion, complete } from './complete'
import { HISTORY_LINES_MAX, type History } from './history'
import { addHistorySearch } from './history-search'
import { dropLine, mendReadline } from './mend-readline'
import type { Notices } from './notices'
import { openQuote } from './parse'
import type { Session } from './session'

/**
 * The interactive shell: prompt, line editing, history and completion. Ctrl-C interrupts the
 * running command and drops what has been typed. On an empty line it explains how to leave.
 */
export class Repl {
  private readonly readline: Interface
  /** Commands that were typed or pasted while a command was running. */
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
      completer: (line: string) => this.onTab(line),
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

  private onTab(line: string): Completion {
    // Inside quotes a tab is data. Readline cannot tell it from a key if a paste pauses there.
    if (openQuote(this.begun + line) !== undefined) return [['\t'], '']
    return complete(line, [DEFAULT_KEYSPACE, ...this.session.keyspaces.map(({ name }) => name)])
  }

  private onLine(line: string): void {
    const command = this.begun + line
    this.history.add(line, mayHaveCqlPassword(command))
    this.begun = openQuote(command) === undefined ? '' : `${command}\n`
    if (this.begun === '') this.waiting.push(command)
    if (this.running === undefined) this.work = this.runWaiting()
  }

  private async runWaiting(): Promise<void> {
    while (this.waiting.length > 0) {
      const line = this.waiting.shift()!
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
    const wasEmpty = this.readline.line === '' && this.begun === ''
    const wasBegun = this.begun !== ''
    this.begun = ''
    this.waiting.length = 0
    this.running?.abort()
    dropLine(this.readline, this.io.output)
    if (this.running !== undefined) return
    if (wasEmpty)
      this.showNotice('type quit or press Ctrl-D to leave; type help for a list of verbs')
    if (wasBegun) this.io.output.write('\n')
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
