import { CassioError, ChunkDecoder, invalid, type TextSource } from '@cassiopeia/protocol'
import { LineSplitter } from './line-splitter'

/** Limits a line's length. There is room for a command with a 16 MiB value written as \xNN. */
const LINE_BYTES_MAX = 80 * 1024 * 1024

export interface LineOptions extends TextSource {
  readonly lineBytesMax?: number
}

export interface TextLine {
  /** The first line is 1. */
  readonly number: number
  /** The line without its end. */
  readonly text: string
}

/**
 * Reads the lines of a file or a pipe, with any line ends. The text is streamed, so it may be
 * larger than memory.
 *
 * @throws CassioError CASSIO_INVALID for a line longer than `lineBytesMax`, or for bytes that are
 * not text. The message then tells how many lines were returned before.
 */
export async function* readLines(
  stream: AsyncIterable<Buffer | string>,
  { lineBytesMax = LINE_BYTES_MAX, ...source }: LineOptions,
): AsyncGenerator<TextLine> {
  const decoder = new ChunkDecoder(source)
  const splitter = new LineSplitter(lineBytesMax)
  let number = 0
  const toLine = (bytes: Buffer): TextLine => {
    number += 1
    return { number, text: bytes.toString().replace(/\r?\n$|\r$/, '') }
  }
  try {
    for await (const part of stream) {
      const text = decoder.push(typeof part === 'string' ? Buffer.from(part) : part)
      for (const line of splitter.push(Buffer.from(text))) yield toLine(line)
    }
    for (const line of splitter.push(Buffer.from(decoder.end()))) yield toLine(line)
    for (const line of splitter.end()) yield toLine(line)
  } catch (error) {
    if (error instanceof RangeError) throw invalid(`line ${number + 1} ${error.message}`)
    if (!(error instanceof CassioError) || number === 0) throw error
    throw invalid(`${error.message}; it was read up to line ${number}`, error.advice)
  }
}
