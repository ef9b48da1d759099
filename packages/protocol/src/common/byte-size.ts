export const UNIT_BYTES = Object.freeze({ B: 1, KiB: 2 ** 10, MiB: 2 ** 20, GiB: 2 ** 30 })
export type ByteUnit = keyof typeof UNIT_BYTES

/**
 * Formats a size in the largest unit that it reaches: `512 B`, `1.5 KiB` or `3.2 GiB`.
 * @param units The units to choose from, the smallest first.
 * @param round Rounds the number of units. By default at most one decimal remains.
 */
export function formatBytes(
  bytes: number,
  units: readonly ByteUnit[] = ['B', 'KiB', 'MiB', 'GiB'],
  round = (count: number, _unit: ByteUnit): number | string => Number(count.toFixed(1)),
): string {
  const unit = units.findLast((each) => bytes >= UNIT_BYTES[each]) ?? units[0]!
  return `${round(bytes / UNIT_BYTES[unit], unit)} ${unit}`
}
