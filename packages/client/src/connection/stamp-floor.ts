import {
  CELL_STAMP_AT,
  STAMP_COUNTER_MAX,
  STAMP_MS_MAX,
  writeStampTime,
} from '@cassiopeia/protocol'

/**
 * A reading of a node's hybrid logical clock, from which the node takes its stamps. `ceilingMs` is
 * an upper bound: the time that the node reported, plus the report's possible travel time.
 */
export interface HybridReading {
  readonly ceilingMs: number
  /** When the report arrived, by this process's monotonic clock. */
  readonly atMs: number
  /** The travel time included in `ceilingMs`. Absent if it is at most `TRAVEL_MS.near`. */
  readonly travelMs?: number
  /** Whether this process was suspended ("slept") since the report: see `WakeDetector`. */
  readonly isOutdated?: true
}

export const NO_READING: HybridReading = Object.freeze({ ceilingMs: 0, atMs: 0 })

/**
 * Caps the travel time that is added to a reading. The cap is a little more than the node's usual
 * round trip, but at least `near` and at most `far`, which is enough for any link on earth. An
 * answer that takes longer was delayed, and it is unknown how much of the delay came after the node
 * read its clock.
 */
const TRAVEL_MS = Object.freeze({ near: 100, far: 1_000 })
const ROUND_TRIP_FACTOR = 1.25
/** A reading this far above the lowest is ignored: a node so far ahead assigns no stamps. */
const SPREAD_MAX_MS = 5_000
/** A node's clock is assumed to run at most this many times as fast as ours. */
const CLOCK_RATE_MAX = 1.01

/**
 * Returns the new reading after a node has reported its hybrid time `hybridMs`, in answer to a
 * message that was sent `tookMs` ago.
 * @param usualMs The node's usual round trip; 0 if it is not known.
 */
export function nextReading(
  previous: HybridReading,
  hybridMs: number,
  tookMs: number,
  nowMs: number,
  usualMs = 0,
): HybridReading {
  const travelMsMax = Math.min(Math.max(TRAVEL_MS.near, usualMs * ROUND_TRIP_FACTOR), TRAVEL_MS.far)
  const travelMs = Math.min(tookMs, travelMsMax)
  const ceilingMs = hybridMs + travelMs
  if (tookMs > travelMsMax && ceilingMs < ceilingAt(previous, nowMs)) {
    if (previous.isOutdated !== true) return previous
    // The previous reading and this slow answer both give upper bounds. Use the lower.
    const boundMs = Math.min(ceilingAt(previous, nowMs), hybridMs + tookMs)
    return { ceilingMs: boundMs, atMs: nowMs, travelMs: boundMs - hybridMs }
  }
  return { ceilingMs, atMs: nowMs, ...(travelMs > TRAVEL_MS.near && { travelMs }) }
}

/** A lower bound of the node's hybrid time when it made the report. */
export function hybridSince({ ceilingMs, travelMs = TRAVEL_MS.near }: HybridReading): number {
  return Math.floor(ceilingMs - travelMs)
}

/** Like `hybridSince`, but for the present, provided that the node's clock has run on. */
export function hybridAtLeast(reading: HybridReading, nowMs: number): number {
  const hasRun = reading.ceilingMs > 0 && reading.isOutdated !== true
  return hybridSince(reading) + (hasRun ? Math.floor((nowMs - reading.atMs) / CLOCK_RATE_MAX) : 0)
}

function ceilingAt({ ceilingMs, atMs }: HybridReading, nowMs: number): number {
  return ceilingMs + (nowMs - atMs) * CLOCK_RATE_MAX
}

/**
 * Returns the time that a repeated write's stamp must exceed (its floor). This is an upper bound of
 * the time in any stamp assigned so far, computed from the readings of the nodes' clocks. Pure.
 *
 * An attempt of a write with unknown outcome may survive on a few replicas, under a stamp that the
 * client does not know. The next attempt must get a higher stamp. Otherwise the first attempt could
 * reappear, and win over writes made after the call was acknowledged.
 * @returns 0 when no node has reported its time.
 */
export function stampFloor(readings: readonly HybridReading[], nowMs: number): number {
  const known = readings.filter(({ ceilingMs }) => ceilingMs > 0)
  const ceilings = known.map((reading) => ceilingAt(reading, nowMs))
  // A reading from before a sleep may be too low. If it were the lowest, correct readings would
  // seem too far ahead.
  const current = ceilings.filter((_, index) => known[index]!.isOutdated !== true)
  const lowest = Math.min(...(current.length > 0 ? current : ceilings))
  const sane = ceilings.filter((ceiling) => ceiling - lowest <= SPREAD_MAX_MS)
  return sane.length === 0 ? 0 : Math.min(Math.ceil(Math.max(...sane)), STAMP_MS_MAX - 1)
}

/** Marks `cell` as needing a stamp above this time and counter. */
export function raiseStamp(cell: Buffer, floorMs: number, counter = STAMP_COUNTER_MAX): void {
  writeStampTime(cell, CELL_STAMP_AT, floorMs, counter)
}
