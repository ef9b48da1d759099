/**
 * Turns files and request bodies into text, with `@exodus/bytes`. A byte-order mark selects UTF-8
 * or UTF-16, and is dropped. Bytes that are invalid in the encoding are refused, never replaced.
 */
import { type CassioError, invalid } from '../common/errors'

type Library = typeof import('@exodus/bytes/encoding-lite.js')

export interface TextSource {
  /** Names the text in errors, such as `the value`. */
  readonly what: string
  /** Added to the advice of errors: what the user can do instead of saving the text as UTF-8. */
  readonly otherwise?: string | undefined
  /** Whether the text may have zero bytes after its first two characters, as a value may. */
  readonly mayHaveZeros?: boolean | undefined
}

export interface ChunkSource extends TextSource {
  /** The encoding of a text without a mark, by its WHATWG name. Default: UTF-8. */
  readonly encoding?: string | undefined
  /** Called before the first piece, if the text has a byte-order mark. */
  readonly onMark?: (() => void) | undefined
}

const MARK_BYTES_MAX = 3

let loaded: Library | undefined

/** Loads the library at its first use, because most processes never decode a file. */
function library(): Library {
  loaded ??= require('@exodus/bytes/encoding-lite.js') as Library
  return loaded
}

/** Returns the encoding that the byte-order mark at the start of `bytes` selects, if any. */
export function encodingByMark(bytes: Uint8Array): string | undefined {
  return library().getBOMEncoding(bytes) ?? undefined
}

/** @throws CassioError CASSIO_INVALID if the bytes are not text. */
export function decodeText(bytes: Uint8Array, source: TextSource): string {
  return decoderOf(encodingByMark(bytes), source)(bytes, true)
}

/**
 * Decodes a stream piece by piece, so the text need not fit into memory.
 * @throws CassioError CASSIO_INVALID for an unknown encoding, or at a chunk that is not text.
 */
export async function* decodeChunks(
  chunks: AsyncIterable<Uint8Array>,
  source: ChunkSource,
): AsyncGenerator<string> {
  // This module adds the large tables of Chinese, Japanese and Korean encodings to the library.
  if (source.encoding !== undefined) require('@exodus/bytes/encoding.js')
  const begin = (head: Uint8Array) => {
    const marked = encodingByMark(head)
    if (marked !== undefined) source.onMark?.()
    return decoderOf(marked ?? source.encoding, source)
  }
  let decode: ReturnType<typeof decoderOf> | undefined
  let pending: Uint8Array = Buffer.alloc(0)
  for await (const chunk of chunks) {
    pending = pending.length === 0 ? chunk : Buffer.concat([pending, chunk])
    if (decode === undefined && pending.length < MARK_BYTES_MAX) continue
    decode ??= begin(pending)
    yield decode(pending, false)
    pending = Buffer.alloc(0)
  }
  yield (decode ?? begin(pending))(pending, true)
}

function decoderOf(encoding: string | undefined, source: TextSource) {
  const { TextDecoder, labelToName } = library()
  const name = labelToName(encoding ?? 'utf-8')
  if (name === null || name === 'replacement') {
    throw invalid(
      `unknown encoding ${JSON.stringify(encoding)}`,
      'Examples are utf-8, utf-16le, windows-1252, iso-8859-15 and shift_jis.',
    )
  }
  const decoder = new TextDecoder(name, { fatal: true })
  let characters = 0
  return (bytes: Uint8Array, isLast: boolean): string => {
    let text: string
    try {
      text = decoder.decode(bytes, { stream: !isLast })
    } catch (error) {
      if (!(error instanceof TypeError)) throw error
      throw notText(`is not ${name} text`, source)
    }
    // UTF-16 without a mark can be valid UTF-8, with a zero byte beside each Latin letter.
    const zeroAt = text.indexOf('\0')
    if (zeroAt !== -1 && (!source.mayHaveZeros || characters + zeroAt < 2)) {
      throw notText('has a zero byte: it is not text, or UTF-16 without a byte-order mark', source)
    }
    characters += text.length
    return text
  }
}

function notText(problem: string, { what, otherwise }: TextSource): CassioError {
  const advice = `Save it as UTF-8${otherwise === undefined ? '' : `, or ${otherwise}`}.`
  return invalid(`${what} ${problem}`, advice)
}
