/** The precision of a `long double` on x86, in bits. */
const PRECISION = 64
/** All finite numbers are smaller than 2 to this power. */
const EXPONENT_END = 16_384
/** All numbers of this type are multiples of 2 to this power, so none is finer than that. */
const EXPONENT_MIN = -16_445

const TEXT_BYTES_MAX = 5 * 1024 - 1
/** Numbers are printed with at most this many decimal places. */
const PLACES = 17
const SCALE = 10n ** BigInt(PLACES)

const DECIMAL = /^([+-]?)(\d+(?:\.\d*)?|\.\d+)(?:e([+-]?\d+))?$/i
const HEXADECIMAL = /^([+-]?)0x([\da-f]+(?:\.[\da-f]*)?|\.[\da-f]+)(?:p([+-]?\d+))?$/i
const INFINITE = /^[+-]?inf(?:inity)?$/i

/**
 * Emulates C's `long double`, which Redis uses for floating-point increments, so that sums have the
 * same digits as in Redis. Immutable.
 *
 * @see Redis, `string2ld` and `ld2string`
 */
export class LongDouble {
  static readonly zero = new LongDouble(0n, 0)

  /**
   * The number is `mantissa` · 2^`exponent`. If `exponent` is undefined, the number is infinite,
   * with the mantissa's sign.
   */
  constructor(
    private readonly mantissa: bigint,
    private readonly exponent: number | undefined,
  ) {}

  /**
   * @returns undefined if Redis would not read the text as a number. The number may be infinite.
   */
  static parse(text: Buffer): LongDouble | undefined {
    if (text.length > TEXT_BYTES_MAX) return undefined
    const digits = text.toString('latin1')
    if (INFINITE.test(digits)) return new LongDouble(digits[0] === '-' ? -1n : 1n, undefined)
    const decimal = DECIMAL.exec(digits)
    const [, sign, figures, power = '0'] = decimal ?? HEXADECIMAL.exec(digits) ?? []
    if (figures === undefined) return undefined
    const [whole, fraction = ''] = figures.split('.')
    const magnitude = BigInt(`${decimal === null ? '0x' : ''}${whole}${fraction}` || '0')
    if (magnitude === 0n) return LongDouble.zero
    const shift = Number(power) - fraction.length * (decimal === null ? 4 : 1)
    // With so large an exponent the number is out of range whatever its digits are, and computing
    // `factor` would take too long.
    if (Math.abs(shift) > 8 * TEXT_BYTES_MAX) return undefined
    const factor = (decimal === null ? 2n : 10n) ** BigInt(Math.abs(shift))
    const signed = sign === '-' ? -magnitude : magnitude
    const found = shift < 0 ? rounded(signed, factor) : rounded(signed * factor, 1n)
    // A number that is too large or too small for the type is invalid. Only the word "inf" means
    // infinity.
    return found.isFinite && found.mantissa !== 0n ? found : undefined
  }

  get isFinite(): boolean {
    return this.exponent !== undefined
  }

  /** If one of the numbers is infinite, the result is infinite too. */
  plus(other: LongDouble): LongDouble {
    if (this.exponent === undefined) return this
    if (other.exponent === undefined) return other
    const exponent = Math.min(this.exponent, other.exponent)
    const sum =
      (this.mantissa << BigInt(this.exponent - exponent)) +
      (other.mantissa << BigInt(other.exponent - exponent))
    return exponent < 0
      ? rounded(sum, 1n << BigInt(-exponent))
      : rounded(sum << BigInt(exponent), 1n)
  }

  /** Formats a finite number with up to 17 decimal places and no exponent. */
  toString(): string {
    const { mantissa, exponent } = this
    const scaled = (mantissa < 0n ? -mantissa : mantissa) * SCALE
    const units =
      exponent! < 0
        ? roundedQuotient(scaled, 1n << BigInt(-exponent!))
        : scaled << BigInt(exponent!)
    const digits = units.toString().padStart(PLACES + 1, '0')
    const fraction = digits.slice(-PLACES).replace(/0+$/, '')
    const text = digits.slice(0, -PLACES) + (fraction === '' ? '' : `.${fraction}`)
    return mantissa < 0n && text !== '0' ? `-${text}` : text
  }
}

/** Rounds a fraction to the nearest `LongDouble`. The denominator must be positive. */
function rounded(numerator: bigint, denominator: bigint): LongDouble {
  if (numerator === 0n) return LongDouble.zero
  const magnitude = numerator < 0n ? -numerator : numerator
  let exponent = bitLength(magnitude) - bitLength(denominator) - PRECISION
  // The quotient, scaled by 2^-exponent, has 64 or 65 bits. If it has 65, raise the exponent.
  if (shifted(magnitude, -exponent) >= shifted(denominator, exponent) << BigInt(PRECISION))
    exponent += 1
  exponent = Math.max(exponent, EXPONENT_MIN)
  const mantissa = roundedQuotient(shifted(magnitude, -exponent), shifted(denominator, exponent))
  const isInfinite = bitLength(mantissa) + exponent > EXPONENT_END
  return new LongDouble(numerator < 0n ? -mantissa : mantissa, isInfinite ? undefined : exponent)
}

/**
 * Shifts left; does nothing if `bits` is negative. Instead of shifting right, which would lose
 * bits, the caller shifts the other side of the fraction left.
 */
function shifted(value: bigint, bits: number): bigint {
  return bits > 0 ? value << BigInt(bits) : value
}

/** Divides and rounds to the nearest integer; halves go to the even one. */
function roundedQuotient(numerator: bigint, denominator: bigint): bigint {
  const quotient = numerator / denominator
  const twiceRest = (numerator % denominator) * 2n
  const isUp = twiceRest > denominator || (twiceRest === denominator && (quotient & 1n) === 1n)
  return isUp ? quotient + 1n : quotient
}

function bitLength(value: bigint): number {
  return value.toString(2).length
}
