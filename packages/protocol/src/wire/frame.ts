import { readUint32, writeUint32 } from '../common/bytes'
import { crc32 } from '../common/checksum'

/**
 * A frame contains the messages that one side has written in one turn of its event loop:
 *
 *   0  u32  payload length
 *   4  u32  sequence: 1 for the first frame that a side sends on a connection, then rising
 *   8  u32  CRC-32 of the payload, seeded with the sequence
 *  12  payload: messages, each u32 body length, u8 type, body
 *
 * A reader drops frames whose sequence is not above the last one, because a repeated or overtaken
 * frame must never take effect twice. Big-endian.
 * @see docs/internals/formats/wire.md
 */
export const FRAME_HEADER_BYTES = 12
export const MESSAGE_HEADER_BYTES = 5
/** The first bytes from the side that connects. No RESP or HTTP client begins with 0xCA. */
export const PREAMBLE = Buffer.from([0xca, 0x55, 0x10, 0x01])

/** A writer collects frames in buffers of this size. A larger message gets a buffer of its own. */
const CHUNK_BYTES = 64 * 1024
/** A frame ends once its payload exceeds this, so that the reader can begin early. */
const FRAME_TARGET_BYTES = 256 * 1024
/** A reader allocates at most this many bytes for each byte of a frame that has arrived. */
const GROWTH = 2

/** A pool of buffers that several writers share. Pure. */
export class FrameMemory {
  private readonly free: Buffer[] = []
  private freeBytes = 0

  /** @param bytesMax How much unused memory to keep. The rest is left to the garbage collector. */
  constructor(private readonly bytesMax: number) {}

  take(bytes: number): Buffer {
    // Sizes are rounded to powers of two, or hardly any buffer would fit the next message.
    const size = 2 ** Math.ceil(Math.log2(bytes))
    // Prefer the most recently returned buffer: it is still in the processor's cache.
    const at = this.free.findLastIndex(({ length }) => length === size)
    if (at < 0) return Buffer.allocUnsafeSlow(size)
    this.freeBytes -= size
    return this.free.splice(at, 1)[0]!
  }

  /** Returns a buffer to the pool. */
  give(buffer: Buffer): void {
    if (this.freeBytes + buffer.length > this.bytesMax) return
    this.free.push(buffer)
    this.freeBytes += buffer.length
  }
}

/**
 * Collects messages into frames, which `take` returns. The writer does not overwrite these frames
 * unless `reuse` is called.
 */
export class FrameWriter {
  /** The buffer to which the offset from `begin` refers; valid until the next `begin` or `take`. */
  buffer: Buffer = EMPTY
  private at = 0
  /** The offset in `buffer` of the frame that is being filled, or -1 if there is none. */
  private frameAt = -1
  private sequence = 0
  private sealed: Buffer[] = []
  private sealedBytes = 0
  /** Buffers without free space. Frames in them may still be on their way. */
  private full: Buffer[] = []

  /** @param memory Give a pool only if `reuse` or `abandon` is called after each `take`. */
  constructor(private readonly memory?: FrameMemory) {}

  /** How many bytes are waiting for `take`. */
  get pendingBytes(): number {
    return this.sealedBytes + (this.frameAt < 0 ? 0 : this.at - this.frameAt)
  }

  /**
   * Reserves space for one message.
   * @returns the offset in `buffer` at which its body of `bodyBytes` begins. The caller must fill
   *   all of it.
   */
  begin(type: number, bodyBytes: number): number {
    const messageBytes = MESSAGE_HEADER_BYTES + bodyBytes
    if (this.at + messageBytes > this.buffer.length || this.frameIsFull()) {
      this.seal()
      this.reserve(FRAME_HEADER_BYTES + messageBytes)
    }
    if (this.frameAt < 0) {
      this.reserve(FRAME_HEADER_BYTES + messageBytes)
      this.frameAt = this.at
      this.at += FRAME_HEADER_BYTES
    }
    const body = this.at + MESSAGE_HEADER_BYTES
    writeUint32(this.buffer, this.at, bodyBytes)
    this.buffer[this.at + 4] = type
    this.at = body + bodyBytes
    return body
  }

  /** Adds a message, and copies its body. */
  write(type: number, body: Uint8Array): void {
    const at = this.begin(type, body.length)
    this.buffer.set(body, at)
  }

  /**
   * Ends the current frame.
   * @returns all frames since the last call, in order; an empty list if there are none.
   */
  take(): Buffer[] {
    this.seal()
    const taken = this.sealed
    this.sealed = []
    this.sealedBytes = 0
    return taken
  }

  /** Recycles the memory of the frames from the last `take`, once they are no longer needed. */
  reuse(): void {
    if (this.frameAt >= 0 || this.sealed.length > 0) return
    this.at = 0
    for (const buffer of this.full) this.memory?.give(buffer)
    this.full.length = 0
    // Memory for one large message is not kept for the small ones that follow.
    if (this.buffer.length <= CHUNK_BYTES) return
    this.memory?.give(this.buffer)
    this.buffer = EMPTY
  }

  /**
   * Call this instead of `reuse` when the frames from the last `take` are still needed. Their
   * memory is not used again.
   */
  abandon(): void {
    this.full.length = 0
  }

  private frameIsFull(): boolean {
    return this.frameAt >= 0 && this.at - this.frameAt > FRAME_TARGET_BYTES
  }

  private reserve(bytes: number): void {
    if (this.at + bytes <= this.buffer.length) return
    const size = Math.max(CHUNK_BYTES, bytes)
    if (this.memory !== undefined && this.buffer.length > 0) this.full.push(this.buffer)
    this.buffer = this.memory?.take(size) ?? Buffer.allocUnsafeSlow(size)
    this.at = 0
  }

  private seal(): void {
    if (this.frameAt < 0) return
    const frame = this.buffer.subarray(this.frameAt, this.at)
    this.frameAt = -1
    this.sequence = (this.sequence + 1) >>> 0
    writeUint32(frame, 0, frame.length - FRAME_HEADER_BYTES)
    writeUint32(frame, 4, this.sequence)
    writeUint32(frame, 8, crc32(frame.subarray(FRAME_HEADER_BYTES), this.sequence))
    this.sealed.push(frame)
    this.sealedBytes += frame.length
  }
}

const EMPTY = Buffer.alloc(0)

/**
 * Receives messages as they arrive. The body is `buffer[from..to)`. The receiver may keep and
 * change the body, but the buffer also contains other messages. There is one exception: if a
 * message's type is in the `FrameReader`'s set `passing`, its body is valid only during the call.
 */
export type MessageSink = (type: number, buffer: Buffer, from: number, to: number) => void

/**
 * Splits a stream of bytes into messages. After a fault it returns no more; close the connection.
 */
export class FrameReader {
  /** Describes the stream's first fault; undefined if it has none. */
  fault: string | undefined
  /** How many frames were read. If it stays the same while `assembling`, the sender has stalled. */
  frames = 0
  private sequence = 0
  private stopped = false
  private partial: Buffer = EMPTY
  private partialBytes = 0

  /**
   * @param maxPayloadBytes Checked before anything is allocated. It may be raised after the
   *   handshake.
   * @param passing Types of messages that the sink reads only during the call, and does not change.
   *   They are not copied.
   */
  constructor(
    public maxPayloadBytes: number,
    private readonly sink: MessageSink,
    private readonly passing: ReadonlySet<number> = new Set(),
  ) {}

  /** Whether a frame has arrived only in part. */
  get assembling(): boolean {
    return this.partialBytes > 0
  }

  /** How many bytes of an incomplete frame have arrived. */
  get arrivedBytes(): number {
    return this.partialBytes
  }

  /** How much memory an incomplete frame uses. */
  get heldBytes(): number {
    return this.partial.length
  }

  /** Delivers no further message, not even from the frame that is being read. */
  stop(): void {
    this.stopped = true
    this.partial = EMPTY
    this.partialBytes = 0
  }

  /** @param chunk Used only during the call. */
  push(chunk: Buffer): void {
    let at = 0
    while (at < chunk.length && !this.stopped) {
      at = this.partialBytes > 0 ? this.continueFrame(chunk, at) : this.startFrame(chunk, at)
    }
  }

  private startFrame(chunk: Buffer, at: number): number {
    const left = chunk.length - at
    if (left >= FRAME_HEADER_BYTES) {
      const end = at + FRAME_HEADER_BYTES + readUint32(chunk, at)
      if (!this.checkLength(chunk, at)) return chunk.length
      if (end <= chunk.length) {
        if (this.passes(chunk, at + FRAME_HEADER_BYTES, end)) this.readFrame(chunk, at, end)
        else this.readFrame(Buffer.from(chunk.subarray(at, end)), 0, end - at)
        return end
      }
    }
    this.appendPartial(chunk, at, chunk.length)
    return chunk.length
  }

  /** Whether all messages of the frame are of `passing` types. Runs before the checksum test. */
  private passes(bytes: Buffer, from: number, end: number): boolean {
    if (this.passing.size === 0) return false
    let at = from
    while (at + MESSAGE_HEADER_BYTES <= end) {
      if (!this.passing.has(bytes[at + 4]!)) return false
      at += MESSAGE_HEADER_BYTES + readUint32(bytes, at)
    }
    return at === end
  }

  private continueFrame(chunk: Buffer, at: number): number {
    if (this.partialBytes < FRAME_HEADER_BYTES) {
      const to = Math.min(chunk.length, at + FRAME_HEADER_BYTES - this.partialBytes)
      this.appendPartial(chunk, at, to)
      if (this.partialBytes < FRAME_HEADER_BYTES) return to
      if (!this.checkLength(this.partial, 0)) return chunk.length
      if (readUint32(this.partial, 0) > 0) return to
      at = to
    }
    const frameBytes = FRAME_HEADER_BYTES + readUint32(this.partial, 0)
    const to = Math.min(chunk.length, at + frameBytes - this.partialBytes)
    this.appendPartial(chunk, at, to)
    if (this.partialBytes < frameBytes) return to
    const frame = this.partial
    this.partial = EMPTY
    this.partialBytes = 0
    this.readFrame(frame, 0, frameBytes)
    return to
  }

  private checkLength(bytes: Buffer, at: number): boolean {
    const length = readUint32(bytes, at)
    if (length <= this.maxPayloadBytes) return true
    this.fail(`a frame of ${length} bytes is over the limit of ${this.maxPayloadBytes}`)
    return false
  }

  /**
   * Adds bytes to the incomplete frame. Its buffer grows as bytes arrive, up to the length that the
   * header announces. It is not allocated in full at the start, so a sender that announces 16 MiB
   * and sends nothing costs nothing.
   */
  private appendPartial(chunk: Buffer, from: number, to: number): void {
    const needed = this.partialBytes + to - from
    if (needed > this.partial.length) {
      const grown = Buffer.allocUnsafeSlow(Math.max(needed, this.capacityFor(chunk, from, needed)))
      this.partial.copy(grown, 0, 0, this.partialBytes)
      this.partial = grown
    }
    chunk.copy(this.partial, this.partialBytes, from, to)
    this.partialBytes = needed
  }

  /** How much memory to allocate for the frame, given how much of it has arrived. */
  private capacityFor(chunk: Buffer, from: number, bytes: number): number {
    if (bytes < FRAME_HEADER_BYTES) return FRAME_HEADER_BYTES
    // The length is known, unless the header arrived in pieces.
    const hasHeader = this.partialBytes >= FRAME_HEADER_BYTES
    if (!hasHeader && this.partialBytes > 0) return 512
    const length = hasHeader ? readUint32(this.partial, 0) : readUint32(chunk, from)
    return Math.min(FRAME_HEADER_BYTES + length, bytes * GROWTH)
  }

  private readFrame(buffer: Buffer, at: number, end: number): void {
    const sequence = readUint32(buffer, at + 4)
    const payload = buffer.subarray(at + FRAME_HEADER_BYTES, end)
    if (crc32(payload, sequence) !== readUint32(buffer, at + 8)) {
      this.fail('a frame fails its checksum')
      return
    }
    // Serial arithmetic: the number may wrap on a connection that lives for years.
    if (((sequence - this.sequence) | 0) <= 0) return
    this.sequence = sequence
    this.frames += 1
    this.readMessages(buffer, at + FRAME_HEADER_BYTES, end)
  }

  private readMessages(buffer: Buffer, at: number, end: number): void {
    while (at < end && !this.stopped) {
      const body = at + MESSAGE_HEADER_BYTES
      const next = body <= end ? body + readUint32(buffer, at) : end + 1
      if (next > end) {
        this.fail('a message is longer than its frame')
        return
      }
      this.sink(buffer[at + 4]!, buffer, body, next)
      at = next
    }
  }

  private fail(fault: string): void {
    this.fault = fault
    this.stop()
  }
}
