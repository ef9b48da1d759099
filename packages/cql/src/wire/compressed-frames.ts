/** Versions 3 and 4 compress each body by itself, and mark it by a flag in the frame's header. */
import { writeUint32 } from '@cassiopeia/protocol'
import { COMPRESSED_BYTES_MIN, type Codec, type MayCompress } from './codecs'
import { type CqlFrame, FrameFlag, HEADER_BYTES, tooBigError } from './frame'

/** Version 5 ignores the flag. */
export function isCompressed({ flags, version }: CqlFrame): boolean {
  return (flags & FrameFlag.compressed) !== 0 && version < 5
}

/**
 * Returns how many bytes `expandFrame` would allocate.
 * @throws CqlError `invalid` beyond `bodyBytesMax`; `protocol` if the body states no size.
 */
export function expandedBytes({ body }: CqlFrame, codec: Codec, bodyBytesMax: number): number {
  const size = codec.sizeOf(body)
  if (size > bodyBytesMax) throw tooBigError(size, bodyBytesMax)
  return size
}

/** @throws CqlError `protocol` if the body is malformed. */
export function expandFrame(frame: CqlFrame, codec: Codec): CqlFrame {
  const { version, flags, stream, opcode, body } = frame
  return { version, flags: flags & ~FrameFlag.compressed, stream, opcode, body: codec.expand(body) }
}

/** Compresses those of the encoded frames that are worth it. */
export function compressFrames(
  frames: readonly Buffer[],
  codec: Codec,
  mayCompress: MayCompress,
): Buffer[] {
  return frames.map((frame) => {
    if (frame.length < COMPRESSED_BYTES_MIN || !mayCompress(frame.length)) return frame
    const body = codec.compress(frame.subarray(HEADER_BYTES))
    if (HEADER_BYTES + body.length >= frame.length) return frame
    const compressed = Buffer.concat([frame.subarray(0, HEADER_BYTES), body])
    compressed[1] = frame[1]! | FrameFlag.compressed
    writeUint32(compressed, HEADER_BYTES - 4, body.length)
    return compressed
  })
}
