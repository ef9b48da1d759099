import type { Io } from './io'

/** The interval between progress lines when standard error goes to a file or pipe. */
const LINE_EVERY_MS = 5_000
/** Used if the terminal does not report its width. */
const COLUMNS_DEFAULT = 80
/** Space that is kept free after the line, because the terminal writes `^C` there at Ctrl-C. */
const ECHO_COLUMNS = 2

/**
 * The progress of a long command, as one line on standard error. On a terminal the line is
 * overwritten. Elsewhere a new line is added every few seconds, and short commands print none.
 */
export class ProgressLine {
  /** The length of the line now shown on the terminal. */
  private shownLength = 0
  /** When the last line was added. Until a line is added, this is when the work began. */
  private lastLineAtMs: number | undefined

  constructor(
    private readonly errors: Io['errors'],
    private readonly monotonicMs: () => number,
  ) {}

  show(text: string): void {
    if (this.errors.isTTY) this.rewrite(text)
    else this.addLine(text)
  }

  /** Erases the line from the terminal, and restarts the `LINE_EVERY_MS` interval. */
  clear(): void {
    if (this.shownLength > 0) this.errors.write(this.blank())
    this.shownLength = 0
    this.lastLineAtMs = undefined
  }

  /** Overwrites the line, using only spaces and carriage returns, which every terminal knows. */
  private rewrite(text: string): void {
    // Keep the line short enough not to wrap: \r returns only to the start of the last row.
    const columns = this.errors.columns || COLUMNS_DEFAULT
    const line = text.slice(0, Math.max(0, columns - 1 - ECHO_COLUMNS))
    const isCovered = line.length >= this.shownLength + ECHO_COLUMNS
    this.errors.write(`${this.shownLength === 0 || isCovered ? '\r' : this.blank()}${line}`)
    this.shownLength = line.length
  }

  private blank(): string {
    return `\r${' '.repeat(this.shownLength + ECHO_COLUMNS)}\r`
  }

  private addLine(text: string): void {
    const nowMs = this.monotonicMs()
    this.lastLineAtMs ??= nowMs
    if (nowMs - this.lastLineAtMs < LINE_EVERY_MS) return
    this.lastLineAtMs = nowMs
    this.errors.write(`${text}\n`)
  }
}
