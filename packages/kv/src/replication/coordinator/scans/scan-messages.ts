import {
  CassioError,
  CELL_HEADER_BYTES,
  CellPacker,
  CONSISTENCY_LEVELS,
  cellFault,
  cellKey,
  isWithin,
  type KeyBounds,
  type PackedPage,
  type PageResult,
  packedCellsFault,
  type ScanParams,
  spanOf,
  WAS_SERIAL_FLAG,
} from '@cassiopeia/protocol'
import { PAGE_CELLS_MAX } from '../../replica/page-reader'

/** Checks a client's request. @throws CassioError CASSIO_INVALID. */
export function parseScanParams(params: unknown, partitions: number): ScanParams {
  const scan = params as Partial<ScanParams> | null
  const isValid =
    Number.isInteger(scan?.partition) &&
    scan!.partition! >= 0 &&
    scan!.partition! < partitions &&
    Number.isInteger(scan!.limit) &&
    scan!.limit! >= 1 &&
    scan!.limit! <= PAGE_CELLS_MAX &&
    CONSISTENCY_LEVELS.includes(scan!.level!) &&
    typeof scan!.keysOnly === 'boolean' &&
    [scan!.afterKey, scan!.prefix, scan!.from, scan!.to].every(
      (each) => each === undefined || each instanceof Uint8Array,
    )
  if (!isValid) throw new CassioError('CASSIO_INVALID', 'the scan request is malformed')
  return scan as ScanParams
}

/** Checks a replica's page, and returns it packed. @throws CassioError CASSIO_PROTOCOL. */
export function parsePageAnswer(result: unknown, bounds: KeyBounds): PackedPage {
  const page = result as Partial<PackedPage | PageResult> | null
  const { until } = page ?? {}
  const isUntilValid =
    until === undefined ||
    (Number.isInteger(until.partition) && (until.afterKey as unknown) instanceof Uint8Array)
  if (isUntilValid && isPacked(page)) return page
  if (isUntilValid && isUnpacked(page)) return pack(page, bounds)
  throw new CassioError('CASSIO_PROTOCOL', 'a replica sent a malformed page')
}

function isPacked(page: Partial<PackedPage | PageResult> | null): page is PackedPage {
  const { cells, ends } = (page ?? {}) as Partial<PackedPage>
  if (!((cells as unknown) instanceof Uint8Array && (ends as unknown) instanceof Uint8Array)) {
    return false
  }
  return packedCellsFault(cells!, WAS_SERIAL_FLAG) === undefined && areEnds(ends!, cells!)
}

/** Whether each offset in `ends` is the end of a cell, and the last is the end of `cells`. */
function areEnds(ends: Buffer, cells: Buffer): boolean {
  if (ends.length % 8 !== 0) return false
  let at = 0
  for (let entry = 0; entry < ends.length; entry += 8) {
    const end = ends.readUInt32BE(entry + 4)
    if (end <= at || end > cells.length) return false
    while (at < end) at += cells.readUInt32BE(at)
    if (at !== end) return false
  }
  return at === cells.length
}

function isUnpacked(page: Partial<PackedPage | PageResult> | null): page is PageResult {
  return (
    Array.isArray(page?.cells) &&
    page.cells.every(
      (each) =>
        Array.isArray(each) &&
        Number.isInteger(each[0]) &&
        each[1] instanceof Uint8Array &&
        each[1].length > CELL_HEADER_BYTES &&
        cellFault(each[1] as Buffer, 0, each[1].length) === undefined,
    )
  )
}

/**
 * Copies the cells of a page into one buffer. A replica that sends its cells separately also
 * ignores the scan's `from` and `to`, so these bounds are applied here.
 */
function pack({ cells, until }: PageResult, bounds: KeyBounds): PackedPage {
  const span = spanOf(bounds)
  const packer = new CellPacker()
  const ends: [partition: number, end: number][] = []
  for (const [partition, cell] of cells) {
    if (!isWithin(cellKey(cell, 0), span)) continue
    packer.add(cell, 0, false)
    if (ends.at(-1)?.[0] !== partition) ends.push([partition, 0])
    ends.at(-1)![1] = packer.bytes
  }
  const bytes = Buffer.alloc(ends.length * 8)
  ends.forEach(([partition, end], i) => {
    bytes.writeUInt32BE(partition, i * 8)
    bytes.writeUInt32BE(end, i * 8 + 4)
  })
  return { cells: packer.finish(), ends: bytes, ...(until && { until }) }
}
