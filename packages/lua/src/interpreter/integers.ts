const LIMIT = 2 ** 63
const INTEGER_MIN = -(2n ** 63n)

/** Converts to int64 as C does on x86: NaN and numbers out of range become -2^63. */
export function signed64(number: number): bigint {
  const isWithin = number >= -LIMIT && number < LIMIT
  return isWithin ? BigInt(Math.trunc(number)) : INTEGER_MIN
}

/** Converts a number to an unsigned integer of 64 bits, as C does on x86. */
export function unsigned64(number: number): bigint {
  if (number < LIMIT || Number.isNaN(number)) return BigInt.asUintN(64, signed64(number))
  return number < 2 * LIMIT ? BigInt(number) : 0n
}
