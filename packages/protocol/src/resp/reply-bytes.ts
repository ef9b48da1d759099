import { copyBytes } from '../common/bytes'

/** Most replies fit in this many bytes, and then need one allocation. */
const SCRATCH_BYTES = 32 * 1024
/** A larger value bypasses the scratch buffer: it is copied only into the finished reply. */
const COPIED_BYTES_MAX = 4 * 1024
/** The longest line with a safe integer: its type, a sign, 16 digits and the line's end. */
const LINE_BYTES_MAX = 20
const CR = 13
const LF = 10
const DOLLAR = 36
const MINUS = 45
const ZERO = 48

/**
 * Collects the bytes of one reply at a time, without an allocation for each of its parts. Once a
 * reply exceeds the `bytesMax` given to `begin`, further bytes are only counted.
 */
class ReplyBytes {
  private readonly scratch = Buffer.allocUnsafeSlow(SCRATCH_BYTES)
  private at = 0
  /** The bytes that come before those in `scratch`. */
  private parts: Buffer[] = []
  private partsBytes = 0
  private bytesMax = 0

  get length(): number {
    return this.partsBytes + this.at
  }

  begin(bytesMax: number): void {
    if (this.parts.length > 0) this.parts = []
    this.at = 0
    this.partsBytes = 0
    this.bytesMax = bytesMax
  }

  /** Adds a line that consists of a type's character and a safe integer. */
  line(type: number, number: number): void {
    if (this.at + LINE_BYTES_MAX > SCRATCH_BYTES) this.spill()
    const { scratch } = this
    let { at } = this
    scratch[at] = type
    if (number < 0) {
      at += 1
      scratch[at] = MINUS
    }
    let rest = Math.abs(number)
    let last = at + 1
    for (let power = 10; power <= rest; power *= 10) last += 1
    for (let i = last; i > at; i -= 1) {
      const digit = rest % 10
      scratch[i] = ZERO + digit
      rest = (rest - digit) / 10
    }
    this.endLine(last + 1)
  }

  bulk(bytes: Buffer): void {
    this.line(DOLLAR, bytes.length)
    this.add(bytes)
    this.endLine(this.at)
  }

  text(text: string): void {
    this.add(Buffer.from(text))
  }

  /** Adds bytes, which must not change until `take`. Leaves space in `scratch` for a CRLF. */
  add(bytes: Buffer): void {
    const isCopied = bytes.length <= COPIED_BYTES_MAX && this.partsBytes <= this.bytesMax
    if (!isCopied || this.at + bytes.length + 2 > SCRATCH_BYTES) this.spill()
    if (isCopied) {
      this.scratch.set(bytes, this.at)
      this.at += bytes.length
    } else this.keep(bytes)
  }

  /** Returns the reply, which belongs to the caller. Undefined if it exceeds the limit. */
  take(): Buffer | undefined {
    const { parts, length } = this
    if (parts.length > 0) this.parts = []
    if (length > this.bytesMax) return undefined
    const reply = Buffer.allocUnsafe(length)
    let at = 0
    for (const part of parts) {
      reply.set(part, at)
      at += part.length
    }
    copyBytes(this.scratch, 0, this.at, reply, at)
    return reply
  }

  private endLine(at: number): void {
    this.scratch[at] = CR
    this.scratch[at + 1] = LF
    this.at = at + 2
  }

  private spill(): void {
    if (this.length > this.bytesMax) this.partsBytes += this.at
    else if (this.at > 0) this.keep(Buffer.from(this.scratch.subarray(0, this.at)))
    this.at = 0
  }

  private keep(bytes: Buffer): void {
    this.partsBytes += bytes.length
    if (this.partsBytes <= this.bytesMax) this.parts.push(bytes)
  }
}

/** Encoding a reply is synchronous, so all encoders of a thread share this buffer. */
export const replyBytes: ReplyBytes = /* @__PURE__ */ new ReplyBytes()
