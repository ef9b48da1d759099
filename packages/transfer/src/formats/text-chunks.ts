import { isUtf8 } from 'node:buffer'
import { TextDecoder } from 'node:util'
import { checkedText, invalid, ToUtf8 } from '@cassiopeia/protocol'

const NEWLINE = 0x0a
/** This much of a file is enough to recognise its format, and to find the column names. */
const HEAD_BYTES = 64 * 1024
const ENCODING_ADVICE = 'or name the encoding, such as --encoding windows-1252'

/**
 * Converts a file to UTF-8 without a byte-order mark, in pieces that never split a character. It
 * streams, so neither the file nor one of its lines has to fit into memory.
 *
 * @param encoding A name from the WHATWG Encoding Standard. Default: UTF-16 if the file has that
 * byte-order mark, else UTF-8.
 * @throws CassioError CASSIO_INVALID naming the line when the file is not text in that encoding.
 */
async function* textChunks(
  chunks: AsyncIterable<Buffer>,
  encoding?: string,
  mayHaveZeros = false,
): AsyncGenerator<Buffer> {
  if (encoding !== undefined) {
    yield* decoded(chunks, decoderFor(encoding))
    return
  }
  const toUtf8 = new ToUtf8()
  const checker = new TextChecker(toUtf8, mayHaveZeros)
  for await (const chunk of chunks) yield checker.push(toUtf8.push(chunk, false), false)
  yield checker.push(toUtf8.push(Buffer.alloc(0), true), true)
}

/**
 * Calls `read` with the file's `textChunks`, and with its first 64 KiB as a string.
 * @throws CassioError CASSIO_INVALID if the file is empty or has a zero byte, unless `isAnyText`.
 */
export async function* withHead<Item>(
  chunks: AsyncIterable<Buffer>,
  encoding: string | undefined,
  read: (text: AsyncGenerator<Buffer>, head: string) => AsyncIterable<Item>,
  { isAnyText = false }: { readonly isAnyText?: boolean } = {},
): AsyncGenerator<Item> {
  const text = textChunks(chunks, encoding, isAnyText)
  let begin = Buffer.alloc(0)
  while (begin.length < HEAD_BYTES) {
    const next = await text.next()
    if (next.done) break
    begin = Buffer.concat([begin, next.value])
  }
  const whole = async function* (): AsyncGenerator<Buffer> {
    yield begin
    yield* text
  }
  const head = begin.toString('utf8', 0, HEAD_BYTES)
  try {
    if (head.trim() === '' && !isAnyText) {
      throw invalid('the file is empty', 'Check that it was saved, and that it is the right file.')
    }
    yield* read(whole(), head)
  } finally {
    await text.return(undefined)
  }
}

async function* decoded(
  chunks: AsyncIterable<Buffer>,
  decoder: TextDecoder,
): AsyncGenerator<Buffer> {
  try {
    for await (const chunk of chunks) yield Buffer.from(decoder.decode(chunk, { stream: true }))
    yield Buffer.from(decoder.decode())
  } catch (error) {
    if (!(error instanceof TypeError)) throw error
    throw invalid(`the file is not ${decoder.encoding}`, 'Give its encoding with --encoding.')
  }
}

function decoderFor(encoding: string): TextDecoder {
  try {
    return new TextDecoder(encoding, { fatal: true })
  } catch {
    throw invalid(
      `--encoding: unknown encoding ${JSON.stringify(encoding)}`,
      'Examples are utf-8, utf-16le, windows-1252, iso-8859-15 and shift_jis.',
    )
  }
}

/** Passes valid UTF-8 text through. For other bytes it throws an error that names the line. */
class TextChecker {
  /** The beginning of a character that continues in the next piece. */
  private rest: Buffer = Buffer.alloc(0)
  private line = 1

  constructor(
    private readonly source: ToUtf8,
    private readonly mayHaveZeros: boolean,
  ) {}

  push(chunk: Buffer, isLast: boolean): Buffer {
    const bytes = this.rest.length === 0 ? chunk : Buffer.concat([this.rest, chunk])
    const end = isLast ? bytes.length : wholeCharacters(bytes)
    const text = bytes.subarray(0, end)
    this.rest = bytes.subarray(end)
    if (!isUtf8(text) || text.includes(0)) this.checkLines(text)
    for (let at = text.indexOf(NEWLINE); at !== -1; at = text.indexOf(NEWLINE, at + 1)) {
      this.line += 1
    }
    return text
  }

  private checkLines(text: Buffer): void {
    let from = 0
    for (let { line } = this; from < text.length; line += 1) {
      const newline = text.indexOf(NEWLINE, from)
      const to = newline === -1 ? text.length : newline
      const { encoding } = this.source
      const location = { what: `line ${line}`, encoding, otherwise: ENCODING_ADVICE }
      // A zero at the very start is a sign of UTF-16 without a byte-order mark.
      const mayHaveZeros = this.mayHaveZeros && (line > 1 || !text.subarray(0, 2).includes(0))
      const bytes = text.subarray(from, to)
      if (!mayHaveZeros || !isUtf8(bytes)) checkedText(bytes, { ...location, mayHaveZeros })
      from = to + 1
    }
  }
}

/** @returns the offset of the last character if it is incomplete, else the length. */
function wholeCharacters(bytes: Buffer): number {
  for (let back = 1; back <= Math.min(3, bytes.length); back += 1) {
    const byte = bytes[bytes.length - back]!
    if (byte < 0x80) return bytes.length
    if (byte < 0xc0) continue
    const length = byte >= 0xf0 ? 4 : byte >= 0xe0 ? 3 : 2
    return length > back ? bytes.length - back : bytes.length
  }
  return bytes.length
}
