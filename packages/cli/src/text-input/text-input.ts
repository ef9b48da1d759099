import { CassioError, checkedText, ToUtf8 } from '@cassiopeia/protocol'
import { LineSplitter } from './line-splitter'

/** Limits a line's length. There is room for a command with a 16 MiB value written as \xNN. */
const LINE_BYTES_MAX = 80 * 1024 * 1024

export interface TextOptions {
  /** Added to the advice for bad encoding: what the user can do instead of saving as UTF-8. */
  readonly otherwise?: string | undefined
  readonly lineBytesMax?: number
}

export interface TextLine {
  /** The first line is 1. */
  readonly number: number
  /** How the line ends; empty for a last line without a line end. */
  readonly end: '\n' | '\r\n' | '\r' | ''
  /**
   * The line without its end.
   * @throws CassioError CASSIO_INVALID naming the line when it is not text.
   */
  text(): string
}

/**
 * Reads the lines of a file or a pipe, in the formats that editors and PowerShell write: UTF-8 with
 * or without a byte-order mark, UTF-16 with that mark, and any line ends. The text is streamed, so
 * it may be larger than memory.
 *
 * A line in another encoding is never changed silently: its `text()` throws, and the lines after it
 * can still be read.
 *
 * @throws CassioError CASSIO_INVALID for a line longer than `lineBytesMax`.
 */
export async function* readLines(
  stream: AsyncIterable<Buffer | string>,
  { lineBytesMax = LINE_BYTES_MAX, otherwise }: TextOptions = {},
): AsyncGenerator<TextLine> {
  const toUtf8 = new ToUtf8()
  const splitter = new LineSplitter(lineBytesMax)
  let number = 0
  const toLine = (bytes: Buffer): TextLine => {
    number += 1
    const end = endOf(bytes)
    const what = `line ${number}`
    return {
      number,
      end,
      text: () => {
        const line = bytes.subarray(0, bytes.length - end.length)
        const { encoding } = toUtf8
        return checkedText(line, { what, encoding, otherwise, mayHaveZeros: false })
      },
    }
  }
  try {
    for await (const part of stream) {
      const bytes = typeof part === 'string' ? Buffer.from(part, 'utf8') : part
      for (const line of splitter.push(toUtf8.push(bytes, false))) yield toLine(line)
    }
    for (const line of splitter.push(toUtf8.push(Buffer.alloc(0), true))) yield toLine(line)
    for (const line of splitter.end()) yield toLine(line)
  } catch (error) {
    if (!(error instanceof RangeError)) throw error
    throw new CassioError('CASSIO_INVALID', `line ${number + 1} ${error.message}`)
  }
}

/**
 * Decodes a whole text in memory, such as a value from a file. Line ends are kept.
 *
 * @param what Names the text in errors, such as `the value`.
 * @throws CassioError CASSIO_INVALID when it is not text.
 */
export function readText(bytes: Buffer, what: string, otherwise?: string): string {
  const toUtf8 = new ToUtf8()
  const text = toUtf8.push(bytes, true)
  return checkedText(text, { what, encoding: toUtf8.encoding, otherwise, mayHaveZeros: true })
}

function endOf(line: Buffer): TextLine['end'] {
  const [beforeLast, last] = [line.at(-2), line.at(-1)]
  if (last === 0x0a) return beforeLast === 0x0d ? '\r\n' : '\n'
  return last === 0x0d ? '\r' : ''
}
