import { invalid } from '../common/errors'
import { splitPartitionKey } from '../types'
import type { RowWrite } from './row'

/** The most bytes of a view's partition key, and of each clustering value, as in Cassandra. */
const VIEW_KEY_BYTES_MAX = 0xffff
/** Each value of a composite partition key has a length and an end byte. */
const FRAME_BYTES = 3

export function fitsPartitionKey(parts: readonly Buffer[]): boolean {
  const frameBytes = parts.length > 1 ? FRAME_BYTES : 0
  return parts.reduce((sum, part) => sum + frameBytes + part.length, 0) <= VIEW_KEY_BYTES_MAX
}

/**
 * Refuses a value that is too long for the key of a view. The table's own key is always short enough.
 * @throws CqlError `invalid`
 */
export function checkViewKeySizes({ table, partitionKey, target, entries }: RowWrite): void {
  if (target.kind !== 'row') return
  for (const view of table.views) {
    const column = view.columns.find(
      ({ number, position }) => position >= 0 && table.columnsByNumber.get(number)!.position < 0,
    )
    if (column === undefined) continue
    let bytesMax: number = VIEW_KEY_BYTES_MAX
    if (column.kind === 'partition' && view.partitionKey.length > 1) {
      const key = [
        ...splitPartitionKey(partitionKey, table.partitionKey.length),
        ...target.clustering,
      ]
      for (const { number } of view.partitionKey) {
        bytesMax -= FRAME_BYTES + (key[table.columnsByNumber.get(number)!.index]?.length ?? 0)
      }
    }
    for (const entry of entries) {
      if (entry.kind !== 'value' || entry.column !== column.number) continue
      if ((entry.value?.length ?? 0) <= bytesMax) continue
      throw invalid(
        `The value of ${column.name} is longer than maximum of ${bytesMax} bytes, since it is in ` +
          `the key of the materialized view ${view.name}.`,
      )
    }
  }
}
