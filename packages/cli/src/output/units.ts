/** Durations and sizes in the form that people write. Pure. */

export { formatDuration, parseDuration } from '@cassiopeia/protocol'

const BYTE_UNITS = Object.freeze({ '': 1, B: 1, KiB: 2 ** 10, MiB: 2 ** 20, GiB: 2 ** 30 })

/** Parses `1048576`, `64KiB` or `1.5GiB`. @throws RangeError saying what was expected. */
export function parseBytes(text: string): number {
  const match = /^(\d+(?:\.\d+)?)\s*(B|KiB|MiB|GiB)?$/.exec(text)
  const bytes = Number(match?.[1]) * BYTE_UNITS[(match?.[2] ?? '') as keyof typeof BYTE_UNITS]
  if (Number.isSafeInteger(bytes)) return bytes
  throw new RangeError(
    `not a size: ${JSON.stringify(text)}; expected bytes, such as 1048576, 64KiB, 16MiB or 1GiB`,
  )
}

/** Formats a size as `512 B`, `1.5 KiB` or `3.2 GiB`. */
export function formatBytes(bytes: number): string {
  if (bytes < 2 ** 10) return `${bytes} B`
  const unit = (['GiB', 'MiB', 'KiB'] as const).find((each) => bytes >= BYTE_UNITS[each])!
  return `${trimZeros((bytes / BYTE_UNITS[unit]).toFixed(1))} ${unit}`
}

/** Formats a size so that `parseBytes` returns exactly it: `1.5GiB`, `1558MiB` or `1000001`. */
export function exactBytes(bytes: number): string {
  if (bytes < 2 ** 10) return `${bytes}B`
  const unit = (['GiB', 'MiB', 'KiB'] as const).find(
    (each) => bytes >= BYTE_UNITS[each] && bytes % (BYTE_UNITS[each] / 2) === 0,
  )
  return unit === undefined ? String(bytes) : `${bytes / BYTE_UNITS[unit]}${unit}`
}

function trimZeros(text: string): string {
  return text.endsWith('.0') ? text.slice(0, -2) : text
}
