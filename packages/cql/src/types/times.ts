/**
 * The calendar, and the texts of `timestamp`, `date` and `time`. The calendar is Gregorian for all
 * years. The functions that parse return undefined for a malformed text.
 */
import { floorDivide } from './numbers'

export const DAY_MS = 86_400_000n
export const DAY_NANOS = 86_400_000_000_000n
/** A serialized `date` is the unsigned number of days, with the Unix epoch at this number. */
export const EPOCH_DAY = 2 ** 31

/** The calendar repeats after 400 years, which lets `Date` serve years beyond its range. */
const ERA_DAYS = 146_097
const TEXT_LENGTH_MAX = 100

/** The regions that Java takes these abbreviations for. So `PST` in July is summer time. */
const ZONE_REGIONS: readonly (readonly [RegExp, string])[] = [
  [/^E[SD]T$/, 'America/New_York'],
  [/^C[SD]T$/, 'America/Chicago'],
  [/^M[SD]T$/, 'America/Denver'],
  [/^P[SD]T$/, 'America/Los_Angeles'],
  [/^CES?T$/, 'Europe/Paris'],
  [/^EES?T$/, 'Europe/Bucharest'],
  [/^JST$/, 'Asia/Tokyo'],
]

/** A formatter is slow to make, and large. There are only about 600 zones. */
const ZONE_FORMATS = new Map<string, { format(ms: number): string }>()

export interface CivilDate {
  readonly year: number
  /** From 1 to 12. */
  readonly month: number
  readonly day: number
}

/** Returns the days since the Unix epoch. A month or day beyond its range carries over. */
export function daysOfDate(year: number, month: number, day: number): number {
  const months = year * 12 + month - 1
  const era = Math.floor(months / 4800)
  // biome-ignore lint/style/noRestrictedGlobals: it converts a given time, and reads no clock
  return Date.UTC(2000, months - era * 4800, day) / 86_400_000 + (era - 5) * ERA_DAYS
}

export function dateOfDays(days: number): CivilDate {
  const era = Math.floor(days / ERA_DAYS)
  // biome-ignore lint/style/noRestrictedGlobals: it converts a given time, and reads no clock
  const date = new Date((days - era * ERA_DAYS) * 86_400_000)
  const year = date.getUTCFullYear() + era * 400
  return { year, month: date.getUTCMonth() + 1, day: date.getUTCDate() }
}

export function daysInMonth(year: number, month: number): number {
  return daysOfDate(year, month + 1, 1) - daysOfDate(year, month, 1)
}

const DATE = /(-?\d{4}|[+-]\d{5,9})-(\d\d)-(\d\d)/.source
const CLOCK = /(\d\d?):(\d\d?)(?::(\d\d?)(?:\.(\d{0,9}))?)?/.source
const TIMESTAMP = new RegExp(`^${DATE}(?:[T ]${CLOCK})?(?: ?(\\S+))?$`)
const DATE_ONLY = new RegExp(`^${DATE}$`)

/** Returns milliseconds since the Unix epoch. A text without a zone is in UTC. */
export function parseTimestamp(text: string): bigint | undefined {
  const match = text.length <= TEXT_LENGTH_MAX ? TIMESTAMP.exec(text) : null
  if (match === null) return undefined
  const [year = 0, month = 0, day = 0, hour = 0, minute = 0, second = 0] = match
    .slice(1, 7)
    .map((digits) => Number(digits ?? 0))
  const millis = Number((match[7] ?? '').padEnd(3, '0').slice(0, 3))
  const msOfDay = ((hour * 60 + minute) * 60 + second) * 1000 + millis
  if (month < 1 || month > 12 || day < 1 || day > 31) return undefined
  if (minute > 59 || second > 59 || msOfDay > 86_400_000) return undefined
  // Cassandra reads February 30 as the last day of February.
  const days = daysOfDate(year, month, Math.min(day, daysInMonth(year, month)))
  const local = BigInt(days) * DAY_MS + BigInt(msOfDay)
  const offset = zoneOffsetMs(match[8] ?? '', Number(local))
  return offset === undefined ? undefined : local - BigInt(offset)
}

/** Whether a timestamp names a region, or ends in one of the abbreviations of `ZONE_REGIONS`. */
export function hasZoneName(text: string): boolean {
  return /\/|[sde]t$/i.test(text)
}

function zoneOffsetMs(zone: string, localMs: number): number | undefined {
  if (/^(Z|UTC?|GMT|)$/i.test(zone)) return 0
  const fixed = fixedOffsetMs(zone)
  if (fixed !== undefined || !/^[a-z]/i.test(zone)) return fixed
  const timeZone = ZONE_REGIONS.find(([pattern]) => pattern.test(zone.toUpperCase()))?.[1] ?? zone
  // Other abbreviations, such as IST and BST, stand for several regions.
  if (!timeZone.includes('/')) return undefined
  try {
    const format = formatOfZone(timeZone.toLowerCase())
    const offsetAt = (ms: number): number =>
      fixedOffsetMs(format.format(ms).replace(/^.*GMT/, '')) ?? 0
    // Where a change of the offset skips or repeats the local time, the earlier offset applies.
    const before = offsetAt(localMs - 86_400_000)
    const after = offsetAt(localMs + 86_400_000)
    if (before === after) return before
    const isAfter = offsetAt(localMs - before) !== before && offsetAt(localMs - after) === after
    return isAfter ? after : before
  } catch (error) {
    if ((error as Error).name === 'RangeError') return undefined
    throw error
  }
}

/**
 * Only the offset is used. A weekday is printed in half the time of the default, which is the date.
 * @throws RangeError if there is no such zone.
 */
function formatOfZone(timeZone: string): { format(ms: number): string } {
  const format =
    ZONE_FORMATS.get(timeZone) ??
    // biome-ignore lint/style/noRestrictedGlobals: neither locale nor zone is the host's
    new Intl.DateTimeFormat('en-US', { timeZone, timeZoneName: 'longOffset', weekday: 'narrow' })
  ZONE_FORMATS.set(timeZone, format)
  return format
}

function fixedOffsetMs(zone: string): number | undefined {
  const match = /^(?:UTC?|GMT)?([+-])(\d\d)(?::?([0-5]\d)(?::([0-5]\d))?)?$/i.exec(zone)
  if (match === null) return undefined
  const seconds = Number(match[2]) * 3600 + Number(match[3] ?? 0) * 60 + Number(match[4] ?? 0)
  return seconds > 18 * 3600 ? undefined : seconds * (match[1] === '-' ? -1000 : 1000)
}

/** Returns days since the Unix epoch. */
export function parseDate(text: string): number | undefined {
  const match = DATE_ONLY.exec(text)
  if (match === null) return undefined
  const [year, month, day] = match.slice(1).map(Number) as [number, number, number]
  if (month < 1 || month > 12 || day < 1 || day > daysInMonth(year, month)) return undefined
  return daysOfDate(year, month, day)
}

/** Returns nanoseconds since midnight. */
export function parseTime(text: string): bigint | undefined {
  const match = /^(\d{1,9}):(\d{1,9}):(\d{1,9})(?:\.(\d{1,9}))?$/.exec(text.trim())
  if (match === null) return undefined
  const [hour, minute, second] = match.slice(1, 4).map(Number) as [number, number, number]
  if (hour > 23 || minute > 59 || second > 59) return undefined
  const nanos = Number((match[4] ?? '').padEnd(9, '0'))
  return BigInt(((hour * 60 + minute) * 60 + second) * 1e9 + nanos)
}

function padded(number: number | bigint, width: number): string {
  return String(number).padStart(width, '0')
}

export function dateText(days: number): string {
  const { year, month, day } = dateOfDays(days)
  const sign = year < 0 ? '-' : year > 9999 ? '+' : ''
  return `${sign}${padded(Math.abs(year), 4)}-${padded(month, 2)}-${padded(day, 2)}`
}

export function timeText(nanos: bigint): string {
  const seconds = nanos / 1_000_000_000n
  const clock = [seconds / 3600n, (seconds / 60n) % 60n, seconds % 60n]
  return `${clock.map((each) => padded(each, 2)).join(':')}.${padded(nanos % 1_000_000_000n, 9)}`
}

/** @param separator Stands between the date and the time. */
export function timestampText(ms: bigint, separator: 'T' | ' '): string {
  const days = floorDivide(ms, DAY_MS)
  const time = timeText((ms - days * DAY_MS) * 1_000_000n).slice(0, 12)
  return `${dateText(Number(days))}${separator}${time}Z`
}
