/** Examines the characters of a JSON file before it is parsed. Pure. */
import { ELEMENTS_MAX, invalid } from '@cassiopeia/protocol'

const QUOTE = 0x22
const BACKSLASH = 0x5c
const SLASH = 0x2f
const STAR = 0x2a
const HASH = 0x23
const NEWLINE = 0x0a
const RETURN = 0x0d
const SPACE = 0x20

type CommentState = 'json' | 'text' | 'escape' | 'slash' | 'line' | 'block' | 'star'

/**
 * Replaces comments in JSON by spaces: from // or # to the end of the line, and from slash-star to
 * star-slash. Strings are left alone, so valid JSON passes through unchanged.
 */
export class CommentFilter {
  private state: CommentState = 'json'

  /** @returns the same number of bytes, in a new buffer. */
  push(chunk: Buffer): Buffer {
    const bytes = Buffer.from(chunk)
    let { state } = this
    for (let i = 0; i < bytes.length; i += 1) {
      const byte = bytes[i]!
      if (state === 'text') {
        if (byte === QUOTE) state = 'json'
        else if (byte === BACKSLASH) state = 'escape'
      } else if (state === 'escape') state = 'text'
      else if (state === 'json') {
        if (byte === QUOTE) state = 'text'
        else if (byte === SLASH || byte === HASH) {
          state = byte === HASH ? 'line' : 'slash'
          bytes[i] = SPACE
        }
      } else if (state === 'line' && (byte === NEWLINE || byte === RETURN)) state = 'json'
      else {
        const isStray = state === 'slash' && byte !== SLASH && byte !== STAR
        state = isStray ? 'json' : nextInComment(state, byte)
        // A slash that begins no comment stays, so that the parser reports it.
        bytes[i] = isStray ? SLASH : SPACE
      }
    }
    this.state = state
    return bytes
  }
}

function nextInComment(state: CommentState, byte: number): CommentState {
  if (state === 'slash') return byte === SLASH ? 'line' : 'block'
  if (state === 'line') return 'line'
  if (state === 'star' && byte === SLASH) return 'json'
  return byte === STAR ? 'star' : 'block'
}

const OPENING: ReadonlySet<number> = new Set([0x7b, 0x5b])
const CLOSING: ReadonlySet<number> = new Set([0x7d, 0x5d])
const COMMA = 0x2c

/** How many field names to collect: one more than `LINE_FIELDS`, the fields of an export line. */
const NAMES_MAX = 5

/** Scans a file's first object: collects its first field names, and notes if anything follows. */
class ObjectScanner {
  /** Names as written in the file, with escapes. */
  readonly names: string[] = []
  /** Whether anything except spaces follows the object. */
  hasMore = false
  private depth = 0
  private isText = false
  private isEscaped = false
  /** Bytes of the name that is being read. */
  private name: number[] | undefined
  /** Whether the next string is a field name of the top-level object. */
  private isName = false
  private isClosed = false

  /** @returns true once text follows the object, so that the scan can stop. */
  push(chunk: Buffer): boolean {
    // An indexed loop, because an iterator is several times slower.
    for (let i = 0; i < chunk.length; i += 1) {
      const byte = chunk[i]!
      if (this.isText) this.readText(byte)
      else if (byte > SPACE) {
        if (this.isClosed) {
          this.hasMore = true
          return true
        }
        this.readJson(byte)
      }
    }
    return false
  }

  private readText(byte: number): void {
    if (this.isEscaped) this.isEscaped = false
    else if (byte === BACKSLASH) this.isEscaped = true
    else if (byte === QUOTE) {
      this.isText = false
      if (this.name !== undefined) this.names.push(Buffer.from(this.name).toString())
      this.name = undefined
      return
    }
    this.name?.push(byte)
  }

  private readJson(byte: number): void {
    if (byte === QUOTE) {
      this.isText = true
      if (this.isName && this.names.length < NAMES_MAX) this.name = []
      this.isName = false
    } else if (OPENING.has(byte)) {
      this.depth += 1
      this.isName = this.depth === 1
    } else if (CLOSING.has(byte)) {
      this.depth -= 1
      this.isClosed = this.depth === 0
    } else if (byte === COMMA) this.isName = this.depth === 1
  }
}

/** The largest JSON element: a fully escaped value of 16 MiB, plus space for the other fields. */
export const ELEMENT_BYTES_MAX = 112 * 1024 * 1024

export type JsonKind = 'array' | 'object' | 'lines'

/** The fields that a line of an export may have. */
const LINE_FIELDS: ReadonlySet<string> = new Set(['key', 'value', 'expiresatms', 'stamp'])

/**
 * Finds out whether a file that begins with `{` is a sequence of objects, or a single object whose
 * field names are the keys. Only the text after the first object shows which it is, so the file is
 * read that far, up to `ELEMENT_BYTES_MAX`.
 *
 * @returns the kind; `hasKey`, whether `key` is among the first field names; and `chunks`, the
 * whole text including the part that was read.
 */
export async function kindOfObjects(
  chunks: AsyncGenerator<Buffer>,
): Promise<{ kind: JsonKind; hasKey: boolean; chunks: AsyncGenerator<Buffer> }> {
  const scanner = new ObjectScanner()
  const read: Buffer[] = []
  let length = 0
  let isKnown = false
  while (!isKnown && length <= ELEMENT_BYTES_MAX) {
    const next = await chunks.next()
    if (next.done) break
    read.push(next.value)
    length += next.value.length
    isKnown = scanner.push(next.value)
  }
  const names = scanner.names.map((name) => name.toLowerCase())
  const isLine =
    names.includes('key') && names.length > 1 && names.every((name) => LINE_FIELDS.has(name))
  const whole = async function* (): AsyncGenerator<Buffer> {
    while (read.length > 0) yield read.shift()!
    yield* chunks
  }
  return {
    kind: scanner.hasMore || isLine ? 'lines' : 'object',
    hasKey: names.includes('key'),
    chunks: whole(),
  }
}

/** More JSON values than a storable value needs, even in the notation of exports. */
export const JSON_VALUES_MAX = 3 * ELEMENTS_MAX
export const TOO_MANY_ELEMENTS = `the value has more than ${ELEMENTS_MAX} elements`

/** Refuses JSON with too many elements to store, before parsing it takes their memory. */
export function checkJsonElements(text: string): void {
  if (text.length <= ELEMENTS_MAX) return
  let [commas, isInString] = [0, false]
  for (let at = 0; at < text.length; at++) {
    if (text[at] === '\\') at++
    else if (text[at] === '"') isInString = !isInString
    else if (text[at] === ',' && !isInString && ++commas > ELEMENTS_MAX) {
      throw invalid(TOO_MANY_ELEMENTS)
    }
  }
}
