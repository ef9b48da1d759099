/**
 * The sizes by which the picker and the throttle compare runs. Pure.
 *
 * The bottom run is usually compressed, and the others are not. So bytes on disk say neither which
 * run has the most data, nor how long a merge takes. Both follow from `plainBytes`.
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
 * A byte that compression has saved adds this much to the bottom run's weight. A compressing merge
 * takes several times as long as a plain one, so half of the saved space is spent on merging less
 * often. JSON is then merged when the upper runs have 60 % of the bottom run's data.
 */
const SAVED_WEIGHT = 2
/**
 * The weight of a byte of a time series. Half of a series has expired when the upper runs have half
 * of its size. With this weight the merge that frees this half comes first, and does both jobs.
 */
const SERIES_WEIGHT = 2.5

export function plainBytesOf({ tables }: SizedRun): number {
  return tables.reduce((sum, { info }) => sum + plainBytes(info), 0)
}

export function diskBytesOf({ tables }: SizedRun): number {
  return tables.reduce((sum, { info }) => sum + info.bytes, 0)
}

/** The run with the most data; of several equally large ones the first. */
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
 * The size of the bottom run against which the upper runs are measured. It is `plainBytesOf`, or
 * more where a later merge is the better one.
 */
export function weightOf(bottom: SizedRun, upper: readonly SizedRun[]): number {
  const plain = plainBytesOf(bottom)
  // If all runs are compressed, the bottom one saves no more than the others.
  const isUpperCompressed = upper.some((run) => diskBytesOf(run) < plainBytesOf(run))
  const saved = isUpperCompressed ? 0 : plain - diskBytesOf(bottom)
  return Math.max(plain + saved * SAVED_WEIGHT, isSeries(bottom) ? plain * SERIES_WEIGHT : 0)
}

/**
 * Whether most of a run is a time series: data that is removed by expiring, at about the rate at
 * which it came. Its cells were written over a longer time than half of them have left to live.
 * That is not so for a few keys with a long life that are overwritten all the time.
 */
export function isSeries(run: SizedRun): boolean {
  const tables = run.tables.filter(({ info: { halfExpiredMs, minStamp, maxStamp } }) => {
    if (halfExpiredMs === 0) return false
    const lastMs = stampMs(maxStamp, 0)
    return halfExpiredMs - lastMs <= lastMs - stampMs(minStamp, 0)
  })
  return plainBytesOf({ tables }) > plainBytesOf(run) / 2
}
