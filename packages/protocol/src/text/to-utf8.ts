/** The encoding of an input, which its first bytes show. */
export type TextEncoding = 'UTF-8' | 'UTF-16'

/** The byte-order mark, U+FEFF, in each encoding. @see The Unicode Standard, 23.8 */
const MARKS = Object.freeze([
  { bytes: Buffer.from([0xef, 0xbb, 0xbf]), encoding: 'UTF-8', isSwapped: false },
  { bytes: Buffer.from([0xff, 0xfe]), encoding: 'UTF-16', isSwapped: false },
  { bytes: Buffer.from([0xfe, 0xff]), encoding: 'UTF-16', isSwapped: true },
] as const)

const MARK_BYTES_MAX = 3

/** The byte that replaces damaged UTF-16. It is invalid in UTF-8, so `checkedText` reports it. */
const DAMAGE = Buffer.from([0xff])

/**
 * Converts text to UTF-8 piece by piece, and drops the byte-order mark that editors and PowerShell
 * add. Without such a mark the bytes are passed on unchanged. Pure.
 */
export class ToUtf8 {
  encoding: TextEncoding = 'UTF-8'
  private isBegun = false
  private isSwapped = false
  /** The end of the last piece, which can only be decoded with the next one. */
  private rest: Buffer = Buffer.alloc(0)

  /** @param isLast Whether `chunk`, which may be empty, is the last piece. */
  push(chunk: Buffer, isLast: boolean): Buffer {
    const bytes = this.rest.length === 0 ? chunk : Buffer.concat([this.rest, chunk])
    this.rest = Buffer.alloc(0)
    if (!this.isBegun && bytes.length < MARK_BYTES_MAX && !isLast) return this.holdBack(bytes, 0)
    const text = this.isBegun ? bytes : this.withoutMark(bytes)
    return this.encoding === 'UTF-8' ? text : this.fromUtf16(text, isLast)
  }

  private withoutMark(bytes: Buffer): Buffer {
    this.isBegun = true
    const mark = MARKS.find((each) => bytes.subarray(0, each.bytes.length).equals(each.bytes))
    if (mark === undefined) return bytes
    this.encoding = mark.encoding
    this.isSwapped = mark.isSwapped
    return bytes.subarray(mark.bytes.length)
  }

  private fromUtf16(bytes: Buffer, isLast: boolean): Buffer {
    let end = bytes.length - (bytes.length % 2)
    const lastUnit = end === 0 ? 0 : bytes[end - (this.isSwapped ? 2 : 1)]! << 8
    // A surrogate pair must not be split.
    if (!isLast && isHighSurrogate(lastUnit)) end -= 2
    const units = Buffer.from(bytes.subarray(0, end))
    if (this.isSwapped) units.swap16()
    const text = utf8OrDamage(units.toString('utf16le'))
    if (!isLast) this.holdBack(bytes, end)
    return isLast && end < bytes.length ? Buffer.concat([text, DAMAGE]) : text
  }

  private holdBack(bytes: Buffer, from: number): Buffer {
    this.rest = bytes.subarray(from)
    return bytes.subarray(0, 0)
  }
}

function isHighSurrogate(unit: number): boolean {
  return unit >= 0xd800 && unit < 0xdc00
}

/** Encodes text as UTF-8. A lone surrogate has no encoding, and becomes `DAMAGE`. */
function utf8OrDamage(text: string): Buffer {
  const pieces = text.split(/\p{Surrogate}/u)
  if (pieces.length === 1) return Buffer.from(text, 'utf8')
  return Buffer.concat(
    pieces.flatMap((piece, i) => [...(i === 0 ? [] : [DAMAGE]), Buffer.from(piece, 'utf8')]),
  )
}
