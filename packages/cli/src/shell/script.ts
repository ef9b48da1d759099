import type { Io } from '../process/io'
import { readLines } from '../text-input/read-lines'
import type { Session } from './session'

const INPUT = { what: 'the input', otherwise: 'write bytes that are not text as "\\xNN"' }

/**
 * Runs the lines of standard input until it ends, or until `quit`. Only answers go to standard
 * output. The script continues after a failed line, but stops if standard output fails.
 *
 * @param stop Interrupts the running line, and skips the rest.
 * @returns the number of lines that failed.
 * @throws CassioError CASSIO_INVALID if the input is not text.
 */
export async function runScript(session: Session, io: Io, stop: AbortSignal): Promise<number> {
  let failed = 0
  const end = AbortSignal.any([stop, io.outputLost])
  if (end.aborted) return failed
  const onAbort = () => io.input.destroy()
  end.addEventListener('abort', onAbort, { once: true })
  try {
    for await (const line of readLines(io.input, INPUT)) {
      const outcome = await session.runLine(line.text, stop, { line: line.number, end })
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
