/** Formats numbers and times for people. Pure. */

const UNITS = ['B', 'KiB', 'MiB', 'GiB', 'TiB', 'PiB'] as const

/** Shown where there is no value. */
export const NONE = '–'

export function formatCount(count: number | null | undefined): string {
  return count === null || count === undefined ? NONE : Math.round(count).toLocaleString('en')
}

export function formatBytes(bytes: number | null | undefined): string {
  if (bytes === null || bytes === undefined) return NONE
  let unit = 0
  let left = bytes
  while (left >= 1024 && unit < UNITS.length - 1) {
    left /= 1024
    unit += 1
  }
  return `${shorten(left)} ${UNITS[unit]}`
}

/** Formats a number with three significant digits, but keeps all digits before the point. */
export function shorten(value: number): string {
  if (value >= 100 || Number.isInteger(value)) return Math.round(value).toLocaleString('en')
  return value.toFixed(value >= 10 ? 1 : 2)
}

export function formatLatency(ms: number | null | undefined): string {
  if (ms === null || ms === undefined) return NONE
  return ms >= 1_000 ? `${shorten(ms / 1_000)} s` : `${shorten(ms)} ms`
}

const SPANS = [
  ['d', 86_400_000],
  ['h', 3_600_000],
  ['min', 60_000],
  ['s', 1_000],
] as const

/** Formats a duration in its two largest units: `3 d 4 h`. */
export function formatSpan(ms: number | null | undefined): string {
  if (ms === null || ms === undefined) return NONE
  const first = SPANS.findIndex(([, size]) => ms >= size)
  if (first < 0) return 'under 1 s'
  let left = ms
  const parts: string[] = []
  for (const [unit, size] of SPANS.slice(first, first + 2)) {
    const count = Math.floor(left / size)
    if (count > 0) parts.push(`${count} ${unit}`)
    left -= count * size
  }
  return parts.join(' ')
}

/** A time to live as the API takes it: whole seconds, at least one. */
export function formatTtl(ms: number): string {
  return `${Math.max(1, Math.round(ms / 1_000))}s`
}

/**
 * When a value was written, in milliseconds since 1970.
 * @param stamp MILLISECONDS-COUNTER-TAG.
 */
export function stampMs(stamp: string): number {
  return Number(stamp.split('-', 1)[0])
}

/** Formats a time in the browser's time zone: `17:42:46`, with the date unless it is today. */
export function formatTime(ms: number, nowMs = Date.now()): string {
  const date = new Date(ms)
  if (Number.isNaN(date.getTime())) return NONE
  const two = (part: number) => String(part).padStart(2, '0')
  const day = [date.getFullYear(), two(date.getMonth() + 1), two(date.getDate())].join('-')
  const time = [date.getHours(), date.getMinutes(), date.getSeconds()].map(two).join(':')
  return date.toDateString() === new Date(nowMs).toDateString() ? time : `${day} ${time}`
}

export function plural(count: number, one: string, many = `${one}s`): string {
  return `${formatCount(count)} ${count === 1 ? one : many}`
}
