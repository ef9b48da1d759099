/** This many significant digits are enough to tell any two scores apart. */
const DIGITS = 17

/** Formats a score as Redis 7.0 does, with C's `%.17g`: 3.1 becomes 3.1000000000000001. */
export function formatScore(score: number): string {
  return score === 0 ? '0' : formatNumber(score, DIGITS)
}

/** Formats a number as C does with `%.*g`. */
export function formatNumber(score: number, digitsMax: number): string {
  if (Number.isNaN(score)) return '-nan'
  if (!Number.isFinite(score)) return score > 0 ? 'inf' : '-inf'
  if (Number.isSafeInteger(score) && Math.abs(score) < 10 ** digitsMax) {
    return Object.is(score, -0) ? '-0' : String(score)
  }
  const [mantissa, power] = exponential(score, digitsMax).split('e')
  const exponent = Number(power)
  if (exponent < -4 || exponent >= digitsMax) {
    const size = String(Math.abs(exponent)).padStart(2, '0')
    return `${withoutZeros(mantissa!)}e${exponent < 0 ? '-' : '+'}${size}`
  }
  const sign = score < 0 ? '-' : ''
  const digits = mantissa!.replace(/[-.]/g, '')
  if (exponent < 0) return withoutZeros(`${sign}0.${'0'.repeat(-exponent - 1)}${digits}`)
  return withoutZeros(`${sign}${digits.slice(0, exponent + 1)}.${digits.slice(exponent + 1)}`)
}

/** Like `toExponential`, but rounds halves to even as C does, and not away from zero. */
function exponential(score: number, digitsMax: number): string {
  const text = score.toExponential(digitsMax - 1)
  if (!/5e/.test(score.toExponential(digitsMax))) return text
  if (!/50{20,}e/.test(score.toExponential(digitsMax + 40))) return text
  const [mantissa, power] = text.split('e')
  const last = Number(mantissa!.at(-1))
  return last % 2 === 0 ? text : `${mantissa!.slice(0, -1)}${last - 1}e${power}`
}

function withoutZeros(text: string): string {
  return text.includes('.') ? text.replace(/\.?0*$/, '') : text
}
