import { createHash } from 'node:crypto'
import * as zlib from 'node:zlib'

type Crc32 = (bytes: Uint8Array, seed?: number) => number

const native = (zlib as { crc32?: Crc32 }).crc32

/**
 * The CRC-32 (IEEE 802.3, as in zlib and gzip) of `bytes`, continued from `seed`. A seed other than
 * 0 ties the checksum to something outside the bytes, such as a frame's number. Node.js has a
 * native implementation from 20.15 and 22.2 on; older versions use `crc32InScript`.
 */
export const crc32: Crc32 = native === undefined ? crc32InScript : crc32Native

/** Skips empty views: zlib may get a null pointer for them, and then ignores the seed. */
function crc32Native(bytes: Uint8Array, seed = 0): number {
  return bytes.length === 0 ? seed : native!(bytes, seed)
}

/** The polynomials 1 and x^8. In a CRC, the highest bit stands for the lowest power. */
const ONE = 0x8000_0000
const ONE_BYTE = 0x0080_0000
/** Multiplying a checksum by `SHIFTS[i]` shifts it past 2^i bytes that follow its data. */
const SHIFTS: readonly number[] = shiftsOf(32)

/**
 * Combines the checksums of two consecutive pieces into the checksum of both. If the second piece
 * needs a checksum of its own anyway, this saves reading it twice.
 * @param a The checksum of the first piece, continued from any seed.
 * @param b The checksum of the second piece, from seed 0.
 * @param bytes The length of the second piece.
 * @see Adler, zlib, `crc32_combine`.
 */
export function crc32Combined(a: number, b: number, bytes: number): number {
  let shifted = a
  for (let left = bytes, i = 0; left > 0; left = Math.floor(left / 2), i += 1) {
    if (left % 2 === 1) shifted = multiplied(SHIFTS[i]!, shifted)
  }
  return (shifted ^ b) >>> 0
}

function shiftsOf(count: number): number[] {
  const shifts = [ONE_BYTE]
  while (shifts.length < count) shifts.push(multiplied(shifts.at(-1)!, shifts.at(-1)!))
  return shifts
}

/** The product of two polynomials, modulo the CRC-32 polynomial. */
function multiplied(a: number, b: number): number {
  let product = 0
  let power = b
  for (let bit = ONE; bit !== 0; bit >>>= 1) {
    if ((a & bit) !== 0) product ^= power
    power = (power & 1) === 1 ? (power >>> 1) ^ 0xedb88320 : power >>> 1
  }
  return product
}

/** The SHA-1 by which Redis names a script. */
export function sha1Of(bytes: Buffer): string {
  return createHash('sha1').update(bytes).digest('hex')
}

/** `crc32` in plain JavaScript, some 20 times slower. Exported for its test. */
export function crc32InScript(bytes: Uint8Array, seed = 0): number {
  if (CRC_TABLE[1] === 0) fillCrcTable()
  let crc = ~seed
  for (let i = 0; i < bytes.length; i += 1) {
    crc = CRC_TABLE[(crc ^ bytes[i]!) & 0xff]! ^ (crc >>> 8)
  }
  return ~crc >>> 0
}

/** Filled when it is first used, as most processes have the native function. */
const CRC_TABLE = new Int32Array(256)

function fillCrcTable(): void {
  for (let byte = 0; byte < 256; byte += 1) {
    let crc = byte
    for (let bit = 0; bit < 8; bit += 1) {
      crc = (crc & 1) === 1 ? (crc >>> 1) ^ 0xedb88320 : crc >>> 1
    }
    CRC_TABLE[byte] = crc
  }
}

/** The SHA-256 of UTF-8 text, in hex. For names that must not collide; too slow for hot paths. */
export function sha256Hex(text: string | Uint8Array): string {
  return createHash('sha256').update(text).digest('hex')
}

/** The SHA-256 of bytes, by which replicas compare their answers. */
export function sha256Of(bytes: Uint8Array): Buffer {
  return createHash('sha256').update(bytes).digest()
}
