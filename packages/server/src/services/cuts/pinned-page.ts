import { CHUNK_KEYS, isFileContent } from '@cassiopeia/files'
import { encodeEnds, isLeftover } from '@cassiopeia/kv'
import {
  afterPrefix,
  CELL_STAMP_AT,
  CellPacker,
  type CutPageParams,
  type CutSelection,
  cellKey,
  cellSize,
  hiddenKeysOf,
  inKeyspace,
  KEY_KINDS,
  kindOfCell,
  type PackedPage,
  RECORD_KEY_PREFIX,
  stampMs,
} from '@cassiopeia/protocol'
import { type ScanRange, type StorePin, Visit } from '@cassiopeia/storage'

/** A page ends once it has skipped this many unchanged or unwanted cells, to avoid timeouts. */
export const SKIPPED_CELLS_MAX = 200_000
/** The cell count that `CellPacker` expects. It is high, so a whole page is allocated early. */
const MANY_CELLS = 1_000_000

/** Reads one page of a cut's snapshot, including tombstones, expired values and locks. */
export async function readPinnedPage(
  pin: StorePin,
  call: CutPageParams,
  skippedMax: number,
  partitionBits: number,
): Promise<PackedPage> {
  const { aboveMs, bytesMax } = call
  const cells = new CellPacker(MANY_CELLS, bytesMax)
  const ends: number[] = []
  let until: PackedPage['until']
  let last = -1
  let skipped = 0
  await pin.scanRange(rangeOf(call), aboveMs, (cell, at, partition) => {
    const isUnwanted = !isSelected(call, cell, at) || isLeftover(cell, at, partition, partitionBits)
    if (isUnwanted || stampMs(cell, at + CELL_STAMP_AT) <= aboveMs) {
      skipped += 1
      if (skipped < skippedMax) return Visit.next
      until = { partition, afterKey: Buffer.from(cellKey(cell, at)) }
      return Visit.stop
    }
    if (cells.count > 0 && cells.bytes + cellSize(cell, at) > bytesMax) {
      until = { partition: last, afterKey: Buffer.from(cellKey(cells.buffer, cells.lastAt)) }
      return Visit.stop
    }
    if (partition !== last) ends.push(partition, 0)
    last = partition
    cells.add(cell, at, false)
    ends[ends.length - 1] = cells.bytes
    return Visit.next
  })
  return { cells: cells.finish(), ends: encodeEnds(ends), ...(until && { until }) }
}

function rangeOf(call: CutPageParams): ScanRange {
  const { partitions, afterKey, records, withoutHidden, withoutFileContent, keyspaceId = 0 } = call
  const prefix = records ? inKeyspace(keyspaceId, RECORD_KEY_PREFIX) : call.prefix
  const except = withoutHidden
    ? hiddenKeysOf(keyspaceId)
    : withoutFileContent
      ? CHUNK_KEYS
      : undefined
  return { partitions, afterKey, lower: prefix, upper: prefix && afterPrefix(prefix), except }
}

function isSelected(selection: CutSelection, cell: Buffer, at: number): boolean {
  const kind = kindOfCell(cell, at)
  if (kind.backups !== (selection.records ? 'records' : 'cells')) return false
  const mayBeContent = selection.withoutFileContent === true && kind === KEY_KINDS.file
  return !(mayBeContent && isFileContent(cellKey(cell, at)))
}
