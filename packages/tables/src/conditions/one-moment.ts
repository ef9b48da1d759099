import {
  type CellSource,
  CheckedSource,
  PAGE_LIMITS,
  type PageLimits,
  RecordingSource,
  SnapshotChanged,
} from '@cassiopeia/cql'
import { SIZED_BYTES_MAX } from '@cassiopeia/kv'

/** The largest snapshot that a slice allows. Within it, plain writes cannot starve a read. */
export const LARGEST_SNAPSHOT: PageLimits = Object.freeze({
  ...PAGE_LIMITS,
  snapshotBytesMax: SIZED_BYTES_MAX,
})

/** Repeats a read of one CQL partition until it has seen one moment, or its source times out. */
export async function atOneMoment<Result>(
  source: CellSource,
  read: (source: CellSource, restarts: number) => Promise<Result>,
): Promise<Result> {
  for (let restarts = 0; ; restarts += 1) {
    const checked = new CheckedSource(source)
    try {
      const result = await read(checked, restarts)
      // The cells of the check need not be kept.
      if (source instanceof RecordingSource) checked.source = source.source
      await checked.check()
      return result
    } catch (error) {
      if (!(error instanceof SnapshotChanged)) throw error
    }
  }
}
