import { renderError } from '../output/error'
import { type Io, say } from '../process/io'
import { readLines, type TextLine } from '../text-input/text-input'
import type { Session } from './session'

const NOT_UTF8_ADVICE = 'write bytes that are not text as "\\xNN"'

/**
 * Runs the lines of standard input until it ends, or until `quit`. Only answers go to standard
 * output. The script continues after a failed line, but stops if standard output fails.
 *
 * @param stop Interrupts the running line, and skips the rest.
 * @returns the number of lines that failed.
 */
export async function runScript(session: Session, io: Io, stop: AbortSignal): Promise<number> {
  let failed = 0
  const end = AbortSignal.any([stop, io.outputLost])
  if (end.aborted) return failed
  const onAbort = () => io.input.destroy()
  end.addEventListener('abort', onAbort, { once: true })
  try {
    for await (const line of readLines(io.input, { otherwise: NOT_UTF8_ADVICE })) {
      const text = textOf(line, io)
      const script = { line: line.number, end }
      const outcome = text === undefined ? 'failed' : await session.runLine(text, stop, script)
      if (outcome === 'failed') failed += 1
      if (outcome === 'quit' || end.aborted) break
    }
  } catch (error) {
    // `onAbort` destroys the input stream, which makes the read fail. That error is expected.
    if (!end.aborted) throw error
  } finally {
    end.removeEventListener('abort', onAbort)
  }
  return failed
}

function textOf(line: TextLine, io: Io): string | undefined {
  try {
    return line.text()
  } catch (error) {
    say(io, renderError(error, io.errorStyle))
    return undefined
  }
}
