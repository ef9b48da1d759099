import type { Disk } from '@cassiopeia/env'
import { groupDisjoint } from '../compaction/tiers'
import { tableName } from '../file-names'
import { ChainCursor } from '../merge/chain-cursor'
import { READ_AHEAD_BYTES_MAX, ReadAhead, type ReadAheadGrowth } from '../table/read-ahead'
import type { TableRef } from './job'

/**
 * Opens as few cursors as possible over all tables: tables that do not overlap share a cursor. A
 * table is opened only when the cursor reaches it, so its damage is not reported earlier.
 */
export function openCursors(
  disk: Disk,
  directory: string,
  refs: readonly TableRef[],
  growth: ReadAheadGrowth,
): ChainCursor[] {
  const pathOf = (number: number) => `${directory}/${tableName(number)}`
  return groupDisjoint(refs).map((chain) => {
    const largest = chain.reduce((most, { info }) => Math.max(most, info.bytes), 0)
    const readAhead = new ReadAhead(Math.min(READ_AHEAD_BYTES_MAX, largest), growth)
    return new ChainCursor(disk, chain, pathOf, readAhead)
  })
}
