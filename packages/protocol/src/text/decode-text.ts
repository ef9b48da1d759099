/**
 * Turns files and pipes into text, with `@exodus/bytes`. A byte-order mark selects UTF-8
 * or UTF-16, and is dropped. Bytes that are invalid in the encoding are refused, never replaced.
 */
import { type CassioError, invalid } from '../common/errors'

type Library = typeof import('@exodus/bytes/encoding-lite.js')
type Decoder = InstanceType<Library['TextDecoder']>

export interface TextSource {
  /** Names the text in errors, such as `the value`. */
  readonly what: string
  /** Added to the advice of errors: what the user can do instead of saving the text as UTF-8. */
  readonly otherwise?: string | undefined
  /** Whether the text may have zero bytes after its first two characters, as a value may. */
  readonly mayHaveZeros?: boolean | undefined
  /** The encoding of a text without a mark, by its WHATWG name. Default: UTF-8. */
  readonly encoding?: string | undefined
}

const MARK_BYTES_MAX = 3

/** Loads the library at its first use, because most processes never decode a file. */
function loadLibrary(): Library {
  return require('@exodus/bytes/encoding-lite.js') as Library
}

/** Returns the encoding that the byte-order mark at the start of `bytes` selects, if any. */
export function encodingByMark(bytes: Uint8Array): string | undefined {
  return loadLibrary().getBOMEncoding(bytes) ?? undefined
}

/** @throws CassioError CASSIO_INVALID if the bytes are not text. */
export function decodeText(bytes: Uint8Array, source: TextSource): string {
  return new ChunkDecoder(source).end(bytes)
}

/**
 * Decodes a stream chunk by chunk, so the text need not fit into memory. Its methods throw
 * CassioError CASSIO_INVALID for an unknown encoding, and for a chunk that is not text.
 */
export class ChunkDecoder {
  /** Whether the text began with a byte-order mark. */
  hasMark = false
  private decoder: Decoder | undefined
  /** The first bytes, while they are too few to tell whether they are a mark. */
  private head: Uint8Array | undefined
  private characters = 0

  constructor(private readonly source: TextSource) {}

  /** @returns the characters that are complete. */
  push(chunk: Uint8Array): string {
    return this.decode(chunk, false)
  }

  end(lastChunk: Uint8Array = Buffer.alloc(0)): string {
    return this.decode(lastChunk, true)
  }

  private decode(chunk: Uint8Array, isLast: boolean): string {
    const bytes = this.head === undefined ? chunk : Buffer.concat([this.head, chunk])
    const isTooShort = this.decoder === undefined && bytes.length < MARK_BYTES_MAX && !isLast
    this.head = isTooShort ? bytes : undefined
    if (isTooShort) return ''
    this.decoder ??= this.decoderFor(bytes)
    let text: string
    try {
      text = this.decoder.decode(bytes, { stream: !isLast })
    } catch (error) {
      if ((error as Error).name !== 'TypeError') throw error
      throw this.notText(`is not ${loadLibrary().labelToName(this.decoder.encoding)} text`)
    }
    // UTF-16 without a mark can be valid UTF-8, with a zero byte beside each Latin letter.
    const zeroAt = text.indexOf('\0')
    if (zeroAt !== -1 && (!this.source.mayHaveZeros || this.characters + zeroAt < 2)) {
      throw this.notText('has a zero byte: it is not text, or UTF-16 without a byte-order mark')
    }
    this.characters += text.length
    return text
  }

  private decoderFor(head: Uint8Array): Decoder {
    const { TextDecoder, getBOMEncoding } = loadLibrary()
    const marked = getBOMEncoding(head)
    this.hasMark = marked !== null
    try {
      return new TextDecoder(marked ?? this.source.encoding, { fatal: true })
    } catch {
      throw invalid(
        `unknown encoding ${JSON.stringify(this.source.encoding)}`,
        'Examples are utf-8, utf-16le, windows-1252, iso-8859-15 and shift_jis.',
      )
    }
  }

  private notText(problem: string): CassioError {
    const { what, otherwise } = this.source
    const advice = `Save it as UTF-8${otherwise === undefined ? '' : `, or ${otherwise}`}.`
    return invalid(`${what} ${problem}`, advice)
  }
}
