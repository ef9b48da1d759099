export const UNIT_MS = Object.freeze({
  ms: 1,
  s: 1_000,
  m: 60_000,
  h: 3_600_000,
  d: 86_400_000,
  w: 604_800_000,
})
export type DurationUnit = keyof typeof UNIT_MS

/**
 * Parses `500ms`, `60s` or `1h30m`. The unit is required, because the meaning of a bare number
 * would be a guess.
 * @returns whole milliseconds, at least `minMs`.
 * @throws RangeError, which says what was expected.
 */
export function parseDuration(text: string, minMs = 1): number {
  const parts = [...text.matchAll(/(\d+(?:\.\d+)?)(ms|s|m|h|d|w)/g)]
  const ms = parts.reduce(
    (sum, part) => sum + Number(part[1]) * UNIT_MS[part[2] as DurationUnit],
    0,
  )
  const isWhole = parts.map((part) => part[0]).join('') === text && text !== ''
  if (isWhole && Math.round(ms) >= minMs && Number.isSafeInteger(Math.round(ms)))
    return Math.round(ms)
  throw new RangeError(
    `not a duration: ${JSON.stringify(text)}; expected a number and a unit, such as 500ms, 60s, ` +
      '1h30m or 7d',
  )
}

/**
 * Formats a duration with at most two units: `0.4ms`, `12ms`, `1.5s`, `2m 5s`, `3h 20m`, `5d 1h`.
 */
export function formatDuration(ms: number): string {
  if (ms < 10) return `${Number(ms.toFixed(1))}ms`
  if (ms < 1_000) return `${Math.round(ms)}ms`
  if (ms < UNIT_MS.m) return `${Math.floor(ms / 100) / 10}s`
  if (ms < UNIT_MS.h) return twoUnits(ms, 'm', 's')
  if (ms < UNIT_MS.d) return twoUnits(ms, 'h', 'm')
  return twoUnits(ms, 'd', 'h')
}

function twoUnits(ms: number, large: DurationUnit, small: DurationUnit): string {
  const whole = Math.floor(ms / UNIT_MS[large])
  const rest = Math.floor((ms - whole * UNIT_MS[large]) / UNIT_MS[small])
  return rest === 0 ? `${whole}${large}` : `${whole}${large} ${rest}${small}`
}
