import {
  CassioError,
  CONSISTENCY_LEVELS,
  type PackedPage,
  packedCellsFault,
  type ScanParams,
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

/** Checks a replica's page. @throws CassioError CASSIO_PROTOCOL. */
export function parsePageAnswer(result: unknown): PackedPage {
  const page = result as Partial<PackedPage> | null
  const { until } = page ?? {}
  const isUntilValid =
    until === undefined ||
    (Number.isInteger(until.partition) && (until.afterKey as unknown) instanceof Uint8Array)
  if (isUntilValid && Number.isInteger(page?.omittedMs ?? 0) && isPacked(page)) return page
  throw new CassioError('CASSIO_PROTOCOL', 'a replica sent a malformed page')
}

function isPacked(page: Partial<PackedPage> | null): page is PackedPage {
  const { cells, ends } = page ?? {}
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
