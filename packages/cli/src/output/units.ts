/** Parses and formats durations and sizes in human-readable form. Pure. */

import { UNIT_BYTES } from '@cassiopeia/protocol'

export { formatBytes, formatDuration, parseDuration } from '@cassiopeia/protocol'

/** Parses `1048576`, `64KiB` or `1.5GiB`. @throws RangeError saying what was expected. */
export function parseBytes(text: string): number {
  const match = /^(\d+(?:\.\d+)?)\s*(B|KiB|MiB|GiB)?$/.exec(text)
  const bytes = Number(match?.[1]) * UNIT_BYTES[(match?.[2] ?? 'B') as keyof typeof UNIT_BYTES]
  if (Number.isSafeInteger(bytes)) return bytes
  throw new RangeError(
    `not a size: ${JSON.stringify(text)}; expected bytes, such as 1048576, 64KiB, 16MiB or 1GiB`,
  )
}

/** Formats a size without rounding, for `parseBytes`: `1.5GiB`, `1558MiB` or `1000001`. */
export function exactBytes(bytes: number): string {
  if (bytes < 2 ** 10) return `${bytes}B`
  const unit = (['GiB', 'MiB', 'KiB'] as const).find(
    (each) => bytes >= UNIT_BYTES[each] && bytes % (UNIT_BYTES[each] / 2) === 0,
  )
  return unit === undefined ? String(bytes) : `${bytes / UNIT_BYTES[unit]}${unit}`
}
