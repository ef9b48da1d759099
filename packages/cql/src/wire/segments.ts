/**
 * After the answer to STARTUP, version 5 wraps all frames in segments. (Its specification says
 * "envelope" for our frame, and "frame" for our segment.) All numbers are little-endian:
 *
 *   plain   size (17 bits), self-contained (1), 0 (6)                      CRC-24, payload, CRC-32
 *   LZ4     size (17 bits), expanded size (17), self-contained (1), 0 (5)  CRC-24, payload, CRC-32
 *
 * A self-contained segment holds whole frames. Any other holds a part of one large frame. An
 * expanded size of 0 means that the payload is not compressed.
 */
import { copyBytes, crc32 } from '@cassiopeia/protocol'
import { BufferView } from '../common/bytes'
import { CqlError } from '../common/errors'
import {
  COMPRESSED_BYTES_MIN,
  compressLz4,
  expandLz4,
  lz4LiteralPrefix,
  type MayCompress,
} from './codecs'
import { EVENT_STREAM, HEADER_BYTES, protocolError, tooBigError } from './frame'
import type { CqlFrameReader } from './frame-reader'

const PAYLOAD_BYTES_MAX = 0x1ffff
/** An LZ4 block of this many bytes fits a segment even if they do not shrink. */
const LZ4_INPUT_BYTES_MAX = 127 * 1024
const CRC24_BYTES = 3
const CRC32_BYTES = 4
const CRC24_SEED = 0x875060
const CRC24_POLYNOMIAL = 0x1974f0b
/** The CRC-32 of the bytes FA 2D 55 CA, from which Cassandra continues each payload's checksum. */
const CRC32_SEED = 0x44777ed3
/** A larger payload in one piece is sent from where it is, and not copied behind its header. */
const COPIED_BYTES_MAX = 16 * 1024
/** The reader stops after expanding this much, which is what one read of a socket brings. */
const STEP_BYTES = 64 * 1024
const NO_BYTES = Buffer.alloc(0)

/** The bytes of a header before its checksum. The last of them has the bit "self-contained". */
const fieldBytesOf = (usesLz4: boolean): number => (usesLz4 ? 5 : 3)
const selfContainedBitOf = (usesLz4: boolean): number => (usesLz4 ? 4 : 2)

function crc24(bytes: Buffer, from: number, to: number): number {
  let crc = CRC24_SEED
  for (let at = from; at < to; at++) {
    crc ^= bytes[at]! << 16
    for (let bit = 0; bit < 8; bit++) crc = (crc << 1) ^ (-(crc >> 23) & CRC24_POLYNOMIAL)
  }
  return crc
}

function readUint24(bytes: Buffer, at: number): number {
  return bytes[at]! | (bytes[at + 1]! << 8) | (bytes[at + 2]! << 16)
}

/** Returns the pieces to send for these encoded frames. Small frames share a segment. */
export function encodeSegments(
  frames: readonly Buffer[],
  usesLz4: boolean,
  mayCompress: MayCompress,
): Buffer[] {
  const writer = new SegmentWriter(usesLz4, mayCompress)
  const sizeMax = usesLz4 ? LZ4_INPUT_BYTES_MAX : PAYLOAD_BYTES_MAX
  for (let next = 0; next < frames.length; ) {
    const first = next
    let size = frames[next++]!.length
    while (next < frames.length && size + frames[next]!.length <= sizeMax) {
      size += frames[next++]!.length
    }
    if (size <= sizeMax) writer.add(frames.slice(first, next), size, true)
    else {
      for (let at = 0; at < size; at += sizeMax) {
        const part = frames[first]!.subarray(at, at + sizeMax)
        writer.add([part], part.length, false)
      }
    }
  }
  return writer.pieces
}

class SegmentWriter {
  readonly pieces: Buffer[] = []

  constructor(
    private readonly usesLz4: boolean,
    private readonly mayCompress: MayCompress,
  ) {}

  add(parts: readonly Buffer[], size: number, isSelfContained: boolean): void {
    if (!this.usesLz4) this.wrap(parts, size, 0, isSelfContained)
    else if (size >= COMPRESSED_BYTES_MIN && this.mayCompress(size)) {
      const block = compressLz4(parts.length === 1 ? parts[0]! : Buffer.concat(parts, size))
      this.wrap([block], block.length, size, isSelfContained)
    } else {
      // With an expanded size of 0, Python's driver expects the segment's end two bytes too early.
      const prefix = lz4LiteralPrefix(size)
      this.wrap([prefix, ...parts], prefix.length + size, size, isSelfContained)
    }
  }

  private wrap(parts: readonly Buffer[], size: number, expanded: number, isSelfContained: boolean) {
    const fieldBytes = fieldBytesOf(this.usesLz4)
    const payloadAt = fieldBytes + CRC24_BYTES
    const isCopied = parts.length > 1 || size <= COPIED_BYTES_MAX
    const segment = Buffer.allocUnsafe(payloadAt + (isCopied ? size : 0) + CRC32_BYTES)
    segment.writeUIntLE(size + expanded * (PAYLOAD_BYTES_MAX + 1), 0, fieldBytes)
    if (isSelfContained) segment[fieldBytes - 1]! |= selfContainedBitOf(this.usesLz4)
    segment.writeUIntLE(crc24(segment, 0, fieldBytes), fieldBytes, CRC24_BYTES)
    let at = payloadAt
    if (isCopied) {
      for (const part of parts) {
        copyBytes(part, 0, part.length, segment, at)
        at += part.length
      }
      this.pieces.push(segment)
    } else this.pieces.push(segment.subarray(0, at), parts[0]!, segment.subarray(at))
    const payload = parts.length === 1 ? parts[0]! : segment.subarray(payloadAt, at)
    segment.writeUInt32LE(crc32(payload, CRC32_SEED), at)
  }
}

/**
 * Checks segments, and passes their payloads to a frame reader. Any fault is a fatal refusal there.
 *
 * One chunk may expand to 255 times its size. So the reader expands only a step at a time, and
 * keeps the rest as its backlog until the caller has memory for more.
 */
export class SegmentReader {
  /** Whether a whole segment waits for `resume`. The caller should not read its socket meanwhile. */
  hasBacklog = false
  /** The unread bytes are `held[from..to)`. */
  private held: Buffer = NO_BYTES
  private from = 0
  private to = 0

  constructor(
    private readonly frames: CqlFrameReader,
    readonly usesLz4: boolean,
  ) {}

  get bufferedBytes(): number {
    return this.to - this.from
  }

  /** The reader keeps no view of `chunk`. */
  push(chunk: Buffer): void {
    if (this.to === 0) this.hold(chunk, this.read(chunk, 0, chunk.length))
    else {
      this.hold(chunk, 0)
      if (!this.hasBacklog) this.resume()
    }
  }

  resume(): void {
    this.from = this.read(this.held, this.from, this.to)
    if (this.from >= this.to) this.clear()
  }

  /** Drops the unread bytes. Further ones are ignored if the frame reader is closed. */
  clear(): void {
    this.hasBacklog = false
    this.held = NO_BYTES
    this.from = 0
    this.to = 0
  }

  private hold(chunk: Buffer, at: number): void {
    const count = chunk.length - at
    if (count === 0) return
    if (this.to + count > this.held.length) {
      const larger = Buffer.allocUnsafe(2 * (this.bufferedBytes + count))
      this.to = this.held.copy(larger, 0, this.from, this.to)
      this.from = 0
      this.held = larger
    }
    this.to += chunk.copy(this.held, this.to, at)
  }

  /** @returns the offset of the first byte that is still needed. */
  private read(bytes: Buffer, from: number, to: number): number {
    this.hasBacklog = false
    try {
      const at = this.readSegments(bytes, from, to)
      return this.frames.isClosed ? to : at
    } catch (error) {
      if (!(error instanceof CqlError)) throw error
      // The request's stream is unknown, and any other may belong to a write that succeeds.
      this.frames.refuseAll(5, EVENT_STREAM, error)
      return to
    }
  }

  private readSegments(bytes: Buffer, from: number, to: number): number {
    const { frames, usesLz4 } = this
    const { buffer, byteOffset } = bytes
    const fieldBytes = fieldBytesOf(usesLz4)
    let stepBytes = 0
    let at = from
    while (at + fieldBytes + CRC24_BYTES <= to && !frames.isClosed) {
      const crcAt = at + fieldBytes
      if (readUint24(bytes, crcAt) !== crc24(bytes, at, crcAt)) {
        throw protocolError('CRC mismatch in the header of a segment')
      }
      const size = readUint24(bytes, at) & PAYLOAD_BYTES_MAX
      const expanded = usesLz4 ? (readUint24(bytes, at + 2) >> 1) & PAYLOAD_BYTES_MAX : 0
      const bodyBytes = Math.max(size, expanded) - HEADER_BYTES
      if (bodyBytes > frames.bodyBytesMax) throw tooBigError(bodyBytes, frames.bodyBytesMax)
      const payloadAt = crcAt + CRC24_BYTES
      if (payloadAt + size + CRC32_BYTES > to) break
      this.hasBacklog = stepBytes >= STEP_BYTES
      if (this.hasBacklog) break
      const payload = new BufferView(buffer, byteOffset + payloadAt, size)
      if (bytes.readUInt32LE(payloadAt + size) !== crc32(payload, CRC32_SEED)) {
        throw protocolError('CRC mismatch in the payload of a segment')
      }
      const isSelfContained = (bytes[crcAt - 1]! & selfContainedBitOf(usesLz4)) !== 0
      if (isSelfContained) this.checkBoundary()
      frames.push(expanded === 0 ? payload : expandLz4(payload, expanded))
      if (isSelfContained) this.checkBoundary()
      stepBytes += expanded
      at = payloadAt + size + CRC32_BYTES
    }
    return at
  }

  private checkBoundary(): void {
    if (this.frames.isBetweenFrames || this.frames.isClosed) return
    throw protocolError('A self-contained segment begins or ends within a frame')
  }
}
