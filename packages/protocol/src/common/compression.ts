import { deflateRawSync, gzipSync, inflateRawSync } from 'node:zlib'

/**
 * zlib's level. At level 1 a block of 4 KiB takes some 50 µs to compress and 15 µs to decompress.
 * Level 6 takes a fifth longer, and makes JSON 5 % smaller.
 */
const LEVEL = 1
/** The smallest `chunkSize` (the size of an output buffer) that zlib accepts. */
const CHUNK_BYTES_MIN = 64

/** Compresses a block as raw DEFLATE (RFC 1951). */
export function deflateBlock(bytes: Uint8Array): Buffer {
  // Size the output chunk to the block. By default zlib allocates 16 KiB even for tiny blocks.
  return deflateRawSync(bytes, { level: LEVEL, chunkSize: Math.max(bytes.length, CHUNK_BYTES_MIN) })
}

/** Compresses bytes as gzip (RFC 1952), with the speed of `deflateBlock`. */
export function gzipBlock(bytes: Uint8Array): Buffer {
  return gzipSync(bytes, { level: LEVEL })
}

/**
 * Decompresses a block.
 * @param size Its original size. No more is ever allocated.
 * @returns undefined if the bytes are not a compressed block of exactly this size.
 */
export function inflateBlock(bytes: Uint8Array, size: number): Buffer | undefined {
  try {
    const options = {
      maxOutputLength: Math.max(size, 1),
      // If the block fills the chunk, Node.js allocates a second chunk and calls zlib again.
      chunkSize: Math.max(size + 1, CHUNK_BYTES_MIN),
    }
    const inflated = inflateRawSync(bytes, options)
    return inflated.length === size ? inflated : undefined
  } catch {
    return undefined
  }
}
