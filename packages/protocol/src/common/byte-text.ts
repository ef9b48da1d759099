/**
 * Converts short runs of bytes to and from text, as each atomic operation does with its stamps and
 * names. `Buffer`'s methods call native code, which takes 50 % longer for these sizes.
 */

/** Texts longer than this are left to native code. */
const LOOP_CHARS_MAX = 64
const DIGITS = Uint8Array.from('0123456789abcdef', (digit) => digit.charCodeAt(0))
/** For each character code, its value as a hexadecimal digit, or -1. */
const VALUES = Int8Array.from({ length: 128 }, (_, code) => {
  const value = Number.parseInt(String.fromCharCode(code), 16)
  return Number.isNaN(value) ? -1 : value
})

const high = (bytes: Uint8Array, at: number) => DIGITS[bytes[at]! >> 4]!
const low = (bytes: Uint8Array, at: number) => DIGITS[bytes[at]! & 15]!

/** Returns `b[at..at + 16)` in hexadecimal. The bytes must exist. */
export function hexOf16(b: Uint8Array, at: number): string {
  // biome-ignore format: two bytes in each line
  return String.fromCharCode(
    high(b, at), low(b, at), high(b, at + 1), low(b, at + 1),
    high(b, at + 2), low(b, at + 2), high(b, at + 3), low(b, at + 3),
    high(b, at + 4), low(b, at + 4), high(b, at + 5), low(b, at + 5),
    high(b, at + 6), low(b, at + 6), high(b, at + 7), low(b, at + 7),
    high(b, at + 8), low(b, at + 8), high(b, at + 9), low(b, at + 9),
    high(b, at + 10), low(b, at + 10), high(b, at + 11), low(b, at + 11),
    high(b, at + 12), low(b, at + 12), high(b, at + 13), low(b, at + 13),
    high(b, at + 14), low(b, at + 14), high(b, at + 15), low(b, at + 15),
  )
}

/**
 * Writes the bytes that a hexadecimal text stands for.
 * @returns whether the text was hexadecimal, and its bytes fitted into `target`.
 */
export function writeHex(target: Buffer, at: number, text: string): boolean {
  const { length } = text
  if (length > LOOP_CHARS_MAX) return target.write(text, at, 'hex') * 2 === length
  let all = 0
  for (let i = 0; i < length; i += 2) {
    const byte = ((VALUES[text.charCodeAt(i)] ?? -1) << 4) | (VALUES[text.charCodeAt(i + 1)] ?? -1)
    target[at + (i >> 1)] = byte
    all |= byte
  }
  return all >= 0 && at + length / 2 <= target.length
}

/** Writes one byte for each character. */
export function writeLatin1(target: Buffer, at: number, text: string): void {
  if (text.length > LOOP_CHARS_MAX) target.write(text, at, 'latin1')
  else for (let i = 0; i < text.length; i += 1) target[at + i] = text.charCodeAt(i)
}
