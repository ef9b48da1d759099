const NEWLINE = 0x0a
const RETURN = 0x0d
const NOTHING = Buffer.alloc(0)

/**
 * Splits chunks of text into lines, keeping their line ends. A line ends with \n or \r\n, or with
 * \r if the text has no \n at all, as on old Macs. Pure.
 */
export class LineSplitter {
  private newline = NEWLINE
  /** Whether the kind of line end is known. Until it is, a \r does not end a line. */
  private isSettled = false
  private parts: Buffer[] = []
  private length = 0

  /** @param lineBytesMax `push` throws a RangeError for a longer line. */
  constructor(private readonly lineBytesMax: number) {}

  *push(chunk: Buffer): Generator<Buffer> {
    let from = 0
    for (let at = chunk.indexOf(this.newline); at !== -1; at = chunk.indexOf(this.newline, from)) {
      this.isSettled = true
      yield this.take(chunk.subarray(from, at + 1))
      from = at + 1
    }
    if (from === chunk.length) return
    this.parts.push(chunk.subarray(from))
    this.length += chunk.length - from
    if (this.length <= this.lineBytesMax) return
    if (this.isSettled) throw new RangeError(`is longer than ${this.lineBytesMax} bytes`)
    yield* this.splitAtReturns()
  }

  /** Yields the remaining lines once the text has ended. */
  *end(): Generator<Buffer> {
    if (!this.isSettled) yield* this.splitAtReturns()
    if (this.length > 0) yield this.take(NOTHING)
  }

  private *splitAtReturns(): Generator<Buffer> {
    this.newline = RETURN
    this.isSettled = true
    yield* this.push(this.take(NOTHING))
  }

  private take(last: Buffer): Buffer {
    const line = this.parts.length === 0 ? last : Buffer.concat([...this.parts, last])
    this.parts = []
    this.length = 0
    return line
  }
}
