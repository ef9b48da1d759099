import { isBatchRecordKey } from '@cassiopeia/cql'
import { CELL_HEADER_BYTES, cellKey } from '@cassiopeia/protocol'
import { HeaderStore } from '../../src/conditions/header-store'
import { BatchHold } from '../../src/rows/batch-hold'
import { CellWriter } from '../../src/rows/cell-writer'

/** Makes the nodes store the headers of conditional writes as 0.5.0 did: not lasting. */
export function writeExpiringHeaders(): void {
  const { replace } = HeaderStore.prototype
  jest.spyOn(HeaderStore.prototype, 'replace').mockImplementation(function (
    this: HeaderStore,
    place,
    read,
    next,
    deadlineMs,
  ) {
    const expiring = { ...next, holdUntilMs: undefined, isLasting: false }
    return replace.call(this, place, read, expiring, deadlineMs)
  })
}

/** Makes the nodes store batch records of version 1, and sweep deletes regardless, as 0.5.0 did. */
export function writeExpiringRecords(): void {
  const { stampAnew } = CellWriter.prototype
  jest.spyOn(CellWriter.prototype, 'stampAnew').mockImplementation(function (
    this: CellWriter,
    cells,
    deadlineMs,
  ) {
    for (const cell of cells) {
      const key = cellKey(cell, 0)
      if (isBatchRecordKey(key)) cell[CELL_HEADER_BYTES + key.length] = 1
    }
    return stampAnew.call(this, cells, deadlineMs)
  })
  jest.spyOn(BatchHold.prototype, 'heldAfterMs').mockResolvedValue(Number.POSITIVE_INFINITY)
}
