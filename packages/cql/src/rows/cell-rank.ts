import { isTombstone } from '@cassiopeia/protocol'
import { timestampAtOf } from './cell-value'
import { spanOfPlace } from './clustering'
import { KeyPart, partAtOf, placeEndOf } from './row-key'

/**
 * A reader may *filter* a range of keys: it then gets only the cells whose *rank* is below a limit.
 * A replica remembers the lowest rank of many cells, and so skips them without reading them again.
 * Ranks and limits are bytes, held as latin1 strings because these compare quickly.
 *
 * | cell              | rank                   | a reader filters out                     |
 * | ----------------- | ---------------------- | ---------------------------------------- |
 * | of a row          | its inverted timestamp | what is hidden by a delete that it knows |
 * | delete of a range | the range's start      | the deletes that begin behind its rows   |
 * | tombstone         | above every limit      | all                                      |
 *
 * Why a replica may leave out its cell c, although another replica has an older cell of c's key:
 *
 * - If c is live, the older cell is left out too. It has the same range, and no higher timestamp.
 * - If c is a tombstone, the sweep has written it. The reader gets the older cell, as if this
 *   change had been lost, which `sweep/sweep-rule.ts` allows.
 *
 * Stamps play no part, because a dated cell's timestamp may be far above its stamp.
 */
export type Rank = string

/** No filter leaves out a cell of this rank. */
export const LOWEST_RANK: Rank = ''
/** Every filter leaves out a cell of this rank. */
export const HIGHEST_RANK: Rank = '\u0100'
/** With this limit, a range of rows lacks only its tombstones. */
const ABOVE_TIMESTAMPS: Rank = '\xff'.repeat(9)
const TIMESTAMP_MIN = -(2n ** 63n)

/** @param limit Undefined if there is no filter. */
export function passesFilter(cell: Buffer, limit: Rank | undefined): boolean {
  return limit === undefined || rankOfCell(cell) < limit
}

/** Returns the rank of any cell of a CQL partition. It does not throw if the cell is malformed. */
export function rankOfCell(cell: Buffer): Rank {
  const partAt = partAtOf(cell)
  const part = cell[partAt]
  if (part !== KeyPart.rows && part !== KeyPart.ranges) return LOWEST_RANK
  if (isTombstone(cell, 0)) return HIGHEST_RANK
  const at = timestampAtOf(cell)
  if (at < 0) return LOWEST_RANK
  if (part === KeyPart.rows) return invertedTimestamp(cell, at)
  return startingBefore(spanOfPlace(cell.subarray(partAt + 1, placeEndOf(cell))).lower)
}

/** Returns the limit for the cells of rows that a delete with this timestamp does not hide. */
export function newerThan(timestamp: bigint): Rank {
  if (timestamp < TIMESTAMP_MIN) return ABOVE_TIMESTAMPS
  const bytes = Buffer.allocUnsafe(8)
  bytes.writeBigInt64BE(timestamp)
  return invertedTimestamp(bytes, 0)
}

/**
 * Returns a limit that all live cells pass, and that lets replicas trim a row (`row-trimmer.ts`).
 * @param prefixBytes The length of the row's keys up to the end of their place.
 */
export function trimming(prefixBytes: number): Rank {
  return `${ABOVE_TIMESTAMPS}${prefixBytes}`
}

/** Returns the argument of `trimming`; 0 for any other limit. */
export function trimmedPrefixBytes(limit: Rank | undefined): number {
  return limit?.startsWith(ABOVE_TIMESTAMPS) ? Number(limit.slice(ABOVE_TIMESTAMPS.length)) : 0
}

/** Returns the limit for the deletes of ranges that begin before this bound. */
export function startingBefore(bound: Buffer): Rank {
  return bound.toString('latin1')
}

/** Returns 2^63 − 1 minus the signed number at `bytes[at]`. */
function invertedTimestamp(bytes: Buffer, at: number): Rank {
  return String.fromCharCode(
    bytes[at]! ^ 0x7f,
    bytes[at + 1]! ^ 0xff,
    bytes[at + 2]! ^ 0xff,
    bytes[at + 3]! ^ 0xff,
    bytes[at + 4]! ^ 0xff,
    bytes[at + 5]! ^ 0xff,
    bytes[at + 6]! ^ 0xff,
    bytes[at + 7]! ^ 0xff,
  )
}
