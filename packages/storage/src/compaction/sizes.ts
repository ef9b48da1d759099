/**
 * The sizes by which the compaction picker and the write throttle compare sorted runs. Pure.
 *
 * The bottom run, which has the most data, is usually compressed, and the other (upper) runs are
 * not. So bytes on disk say neither which run has the most data, nor how long a merge takes. The
 * uncompressed size (`plainBytes`) does.
 */
import { stampMs } from '@cassiopeia/protocol'
import { plainBytes, type TableInfo } from '../table/table-info'

export type SizedInfo = Pick<
  TableInfo,
  'bytes' | 'cellBytes' | 'values' | 'halfExpiredMs' | 'minStamp' | 'maxStamp'
>

export interface SizedRun {
  readonly tables: readonly { readonly info: SizedInfo }[]
}

/**
 * All runs are merged when the upper runs reach a certain share of the bottom run's weight. The
 * weight is the run's uncompressed size, plus this many bytes for each byte that compression saves.
 * A merge that compresses takes several times as long, so it should happen less often: the upper
 * runs may grow into half of the saved space. With JSON values, all runs are then merged when the
 * upper runs reach 60 % of the bottom run.
 */
const SAVED_WEIGHT = 2
/**
 * Multiplies the weight of a bottom run that is a time series (`isSeries`). By the time the upper
 * runs are half as large as the bottom run, half of the bottom run has expired. This factor delays
 * the merge of all runs until then, so that one merge both removes the expired half and absorbs the
 * upper runs.
 */
const SERIES_WEIGHT = 2.5

export function plainBytesOf({ tables }: SizedRun): number {
  return tables.reduce((sum, { info }) => sum + plainBytes(info), 0)
}

export function diskBytesOf({ tables }: SizedRun): number {
  return tables.reduce((sum, { info }) => sum + info.bytes, 0)
}

/** The run with the most data; the first such run if there is a tie. */
export function bottomOf<Run extends SizedRun>(runs: readonly Run[]): Run | undefined {
  let bottom: Run | undefined
  let most = Number.NEGATIVE_INFINITY
  for (const run of runs) {
    const bytes = plainBytesOf(run)
    if (bytes <= most) continue
    bottom = run
    most = bytes
  }
  return bottom
}

/**
 * The size that the picker assumes for the bottom run when it decides on a full merge. It is the
 * uncompressed size, raised for compressed data and time series so that they are merged later.
 */
export function weightOf(bottom: SizedRun, upper: readonly SizedRun[]): number {
  const plain = plainBytesOf(bottom)
  // If the upper runs are compressed too, the bottom run gets no extra weight for its savings.
  const isUpperCompressed = upper.some((run) => diskBytesOf(run) < plainBytesOf(run))
  const saved = isUpperCompressed ? 0 : plain - diskBytesOf(bottom)
  return Math.max(plain + saved * SAVED_WEIGHT, isSeries(bottom) ? plain * SERIES_WEIGHT : 0)
}

/**
 * Whether most of a run is a time series: data that expires at about the rate at which it arrives.
 * A table qualifies if its writes span a time T, and half its cells expire within T after the last
 * write. That excludes a table of a few long-lived keys that are overwritten all the time.
 */
export function isSeries(run: SizedRun): boolean {
  const tables = run.tables.filter(({ info: { halfExpiredMs, minStamp, maxStamp } }) => {
    if (halfExpiredMs === 0) return false
    const lastMs = stampMs(maxStamp, 0)
    return halfExpiredMs - lastMs <= lastMs - stampMs(minStamp, 0)
  })
  return plainBytesOf({ tables }) > plainBytesOf(run) / 2
}
