import { copyBytes, copyOf, readUint32 } from '@cassiopeia/protocol'
import { BufferView } from '../common/bytes'
import type { CqlError } from '../common/errors'
import { FRAME_BODY_BYTES_MAX } from '../common/limits'
import {
  type CqlFrame,
  type CqlVersion,
  HEADER_BYTES,
  protocolError,
  RESPONSE_BIT,
  tooBigError,
  versionError,
} from './frame'

/** A frame that was not read. `version` and `stream` are those that the ERROR frame must have. */
export interface FrameRefusal {
  readonly version: CqlVersion
  readonly stream: number
  readonly error: CqlError
  /** If true, the reader ignores all further bytes, and the caller ends the connection. */
  readonly isFatal: boolean
}

export interface FrameHandlers {
  onFrame(frame: CqlFrame): void
  onRefusal(refusal: FrameRefusal): void
}

const NO_BYTES = Buffer.alloc(0)
/** Versions 1 and 2 have one byte for the stream. Their shortest request has only this header. */
const OLD_HEADER_BYTES = 8
/** Short bodies share a copy of up to this many bytes. A small `Buffer` keeps as many alive. */
const SHARED_COPY_BYTES = 8 * 1024
const SHORT_BODY_BYTES = 1024

/**
 * Cuts a connection's bytes into frames. The buffer of an unfinished body grows by doubling, so a
 * header that announces a large body allocates nothing, and many small chunks cost linear time. A
 * body beyond the limit is refused at its header and then skipped, as in Cassandra.
 */
export class CqlFrameReader {
  /** The limit on a body, for later frames. A node keeps it low until the client has logged in. */
  bodyBytesMax: number
  private readonly direction: number
  private readonly header = Buffer.alloc(HEADER_BYTES)
  private headerFilled = 0
  private bodySize = 0
  private body: Buffer = NO_BYTES
  private bodyFilled = 0
  private bytesToSkip = 0

  constructor(
    private readonly handlers: FrameHandlers,
    options: { readonly bodyBytesMax?: number; readonly readsResponses?: boolean } = {},
  ) {
    this.bodyBytesMax = options.bodyBytesMax ?? FRAME_BODY_BYTES_MAX
    this.direction = options.readsResponses ? RESPONSE_BIT : 0
  }

  /** The memory that the unfinished frame holds. */
  get bufferedBytes(): number {
    return this.body.length
  }

  /** Whether a frame has begun, and is not complete yet. */
  get isWithinFrame(): boolean {
    return this.headerFilled > 0
  }

  /** Whether the next byte begins a frame. */
  get isBetweenFrames(): boolean {
    return this.headerFilled === 0 && this.bytesToSkip === 0
  }

  get isClosed(): boolean {
    return this.bytesToSkip === Number.POSITIVE_INFINITY
  }

  /** Calls the handlers for all that `chunk` completes. The reader keeps no view of `chunk`. */
  push(chunk: Buffer): void {
    // The latest copy ends at `chunk[copyTo]`, and has `chunk[at]` at `at + copyShift`.
    let copy: ArrayBufferLike | undefined
    let copyShift = 0
    let copyTo = 0
    for (let at = 0; at < chunk.length; ) {
      if (this.bytesToSkip > 0) {
        const skipped = Math.min(this.bytesToSkip, chunk.length - at)
        this.bytesToSkip -= skipped
        at += skipped
        continue
      }
      if (this.headerFilled < HEADER_BYTES) {
        while (this.headerFilled < HEADER_BYTES && at < chunk.length) {
          this.header[this.headerFilled++] = chunk[at++] as number
        }
        if (!this.acceptHeader()) continue
      }
      const { bodySize } = this
      if (this.bodyFilled > 0 || bodySize > SHORT_BODY_BYTES || at + bodySize > chunk.length) {
        at = this.fillBody(chunk, at)
        if (this.bodyFilled === bodySize) this.deliver()
        continue
      }
      if (copy === undefined || at + bodySize > copyTo) {
        copyTo = Math.min(chunk.length, at + SHARED_COPY_BYTES)
        const copied = copyOf(chunk, at, copyTo)
        copy = copied.buffer
        copyShift = copied.byteOffset - at
      }
      this.body = new BufferView(copy, at + copyShift, bodySize)
      at += bodySize
      this.deliver()
    }
  }

  /** Ignores all further bytes, also the rest of the present chunk. May be called twice. */
  close(): void {
    this.bytesToSkip = Number.POSITIVE_INFINITY
    this.headerFilled = 0
    this.body = NO_BYTES
  }

  /** Closes the reader with a fatal refusal. */
  refuseAll(version: CqlVersion, stream: number, error: CqlError): false {
    this.close()
    this.handlers.onRefusal({ version, stream, error, isFatal: true })
    return false
  }

  /** Returns whether the header is complete, and its body is to be read. */
  private acceptHeader(): boolean {
    const { header } = this
    const first = header[0] as number
    const version = first & ~RESPONSE_BIT
    if (this.headerFilled < (version < 3 ? OLD_HEADER_BYTES : HEADER_BYTES)) return false
    const stream = version < 3 ? header.readInt8(2) : streamOf(header)
    if (version < 3 || version > 5) return this.refuseAll(4, stream, versionError(version, 5))
    const known = version as CqlVersion
    if ((first & RESPONSE_BIT) !== this.direction) {
      const error = protocolError('Wrong protocol direction in the header of a frame')
      return this.refuseAll(known, stream, error)
    }
    this.bodySize = readUint32(header, 5)
    if (this.bodySize <= this.bodyBytesMax) return true
    this.headerFilled = 0
    this.bytesToSkip = this.bodySize
    const error = tooBigError(this.bodySize, this.bodyBytesMax)
    this.handlers.onRefusal({ version: known, stream, error, isFatal: false })
    return false
  }

  /** Returns the offset in `chunk` behind the bytes that were taken. */
  private fillBody(chunk: Buffer, at: number): number {
    const count = Math.min(this.bodySize - this.bodyFilled, chunk.length - at)
    if (count === 0) return at
    const filled = this.bodyFilled + count
    if (filled > this.body.length) {
      const larger = Buffer.allocUnsafe(Math.min(this.bodySize, 2 * filled))
      if (this.bodyFilled > 0) this.body.copy(larger, 0, 0, this.bodyFilled)
      this.body = larger
    }
    copyBytes(chunk, at, at + count, this.body, this.bodyFilled)
    this.bodyFilled = filled
    return at + count
  }

  private deliver(): void {
    const { header, body } = this
    this.headerFilled = 0
    this.bodyFilled = 0
    this.body = NO_BYTES
    this.handlers.onFrame({
      version: ((header[0] as number) & ~RESPONSE_BIT) as CqlVersion,
      flags: header[1] as number,
      stream: streamOf(header),
      opcode: header[4] as number,
      body,
    })
  }
}

function streamOf(header: Buffer): number {
  return (((header[2] as number) << 24) >> 16) | (header[3] as number)
}
