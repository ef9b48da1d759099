import { CassioError, invalid } from '@cassiopeia/protocol'

/** The most lines that an error lists, so that it fits on a screen. */
const LISTED_MAX = 20
/** Reading stops at this many bad lines. The cause is then a flag or the format. */
const FOUND_MAX = 1_000

/** Collects the lines that a dry run refuses, and reports them in one error. */
export class BadLines {
  private readonly found: CassioError[] = []

  /** Records the refusal of one line. Throws the error if reading cannot go on. */
  add(error: unknown): void {
    if (!isRefusal(error) || this.found.length === FOUND_MAX) throw error
    this.found.push(error)
  }

  /**
   * Waits until the file is read.
   * @throws CassioError CASSIO_INVALID with the recorded lines, if there are any.
   */
  async report<T>(reading: Promise<T>): Promise<T> {
    const { found } = this
    let last: CassioError[] = []
    try {
      const result = await reading
      if (found.length === 0) return result
    } catch (error) {
      if (found.length === 0 || !isRefusal(error)) throw error
      last = [error]
    }
    if (found.length + last.length === 1) throw found[0]
    // Each step of an import checks a whole batch, so the lines are not found in order.
    found.sort((a, b) => a.message.localeCompare(b.message, 'en', { numeric: true }))
    const listed = found.slice(0, LISTED_MAX)
    const count = (found.length + last.length).toLocaleString('en')
    const lines = [
      `${last.length > 0 ? 'at least ' : ''}${count} rows cannot be imported:`,
      ...listed.map(({ message }) => message),
      ...(found.length > LISTED_MAX ? [`and ${found.length - LISTED_MAX} more`] : []),
      ...last.map(({ message }) => `reading stopped at: ${message}`),
    ]
    const advice = new Set([...listed, ...last].map((each) => each.advice))
    advice.delete(invalid('').advice)
    throw invalid(lines.join('\n  '), [...advice].join(' ') || undefined)
  }
}

/** Returns the result for one line in an array, which is empty if a dry run refuses the line. */
export function unlessBad<T>(badLines: BadLines | undefined, read: () => T): T[] {
  try {
    return [read()]
  } catch (error) {
    if (badLines === undefined) throw error
    badLines.add(error)
    return []
  }
}

function isRefusal(error: unknown): error is CassioError {
  return error instanceof CassioError && /^CASSIO_(?:INVALID|\w+_TOO_LARGE)$/.test(error.code)
}
