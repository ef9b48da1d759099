import {
  CELL_HEADER_BYTES,
  CELL_STAMP_AT,
  CellFlag,
  cellFault,
  cellFlags,
  cellKeyLength,
  cellSize,
  compareStamps,
  crc32,
  hasGivenStamp,
  isSerial,
  isTombstone,
  readUint32,
  readUint48,
  reconcile,
  setCellFlags,
  setCellSize,
  writeUint32,
  writeUint48,
} from '@cassiopeia/protocol'

/**
 * A large value may be stored in a separate *value file*, as a whole cell. The table then holds a
 * *reference* in its place: a cell with the same header and key, whose value is replaced by the
 * location of the whole cell. Pure. The location:
 *
 *   0  u48  the file: `ValueFileId`
 *   6  u32  offset of the cell in it
 *  10  u32  size of the cell
 *  14  u32  CRC-32 of the cell
 *
 * @see docs/internals/formats/table.md
 */
export const REFERENCE_BYTES = 18
/** The cell flag that marks a reference. Only cells from tables can have it. */
const REFERENCE_FLAG = 128

/** The location of a cell in a value file, and its checksum. */
export interface CellLocation {
  readonly file: number
  readonly at: number
  readonly bytes: number
  readonly crc: number
}

/** The number of bytes after the key. */
export function valueBytesOf(cell: Buffer, at: number): number {
  return cellSize(cell, at) - CELL_HEADER_BYTES - cellKeyLength(cell, at)
}

/**
 * Whether a cell's value may be stored in a value file. A cell whose stamp was given by the client
 * keeps its value: another cell may have the same stamp, and then the values decide which wins.
 *
 * @param bytesMin The size from which values go to value files; 0: never.
 */
export function isSeparable(cell: Buffer, at: number, bytesMin: number): boolean {
  return (
    bytesMin > 0 &&
    valueBytesOf(cell, at) >= bytesMin &&
    (cellFlags(cell, at) & (CellFlag.clientStamp | CellFlag.tombstone)) === 0
  )
}

export function isReference(cell: Buffer, at: number): boolean {
  return (cellFlags(cell, at) & REFERENCE_FLAG) !== 0
}

/**
 * Like `reconcile`, which decides which of two versions wins, but the cells may be references,
 * whose values cannot be compared. A cell with a client-given stamp that equals a reference's stamp
 * is a *repeat* of the same write. The repeat wins, unless the reference comes from an atomic
 * (SERIAL) operation. The outcome is the same as if the reference were the whole cell.
 */
export function reconcileStored(a: Buffer, aAt: number, b: Buffer, bAt: number): number {
  const byStamp = compareStamps(a, aAt + CELL_STAMP_AT, b, bAt + CELL_STAMP_AT)
  if (byStamp !== 0) return byStamp
  if (isReference(a, aAt) && isRepeat(b, bAt)) return isSerial(a, aAt) ? 1 : -1
  if (isReference(b, bAt) && isRepeat(a, aAt)) return isSerial(b, bAt) ? -1 : 1
  return reconcile(a, aAt, b, bAt)
}

function isRepeat(cell: Buffer, at: number): boolean {
  return hasGivenStamp(cell, at) && !isTombstone(cell, at)
}

/** The location of the whole cell. */
export function locationOf(reference: Buffer, at: number): CellLocation {
  const from = at + CELL_HEADER_BYTES + cellKeyLength(reference, at)
  return {
    file: readUint48(reference, from),
    at: readUint32(reference, from + 6),
    bytes: readUint32(reference, from + 10),
    crc: readUint32(reference, from + 14),
  }
}

/**
 * Writes a reference at the start of `target`, which must have space for the header, the key and
 * `REFERENCE_BYTES`.
 * @param cell The cell or its reference; only header and key are used.
 * @returns the size of the reference.
 */
export function writeReference(
  target: Buffer,
  cell: Buffer,
  at: number,
  location: CellLocation,
): number {
  const from = CELL_HEADER_BYTES + cellKeyLength(cell, at)
  cell.copy(target, 0, at, at + from)
  writeUint48(target, from, location.file)
  writeUint32(target, from + 6, location.at)
  writeUint32(target, from + 10, location.bytes)
  writeUint32(target, from + 14, location.crc)
  setCellSize(target, 0, from + REFERENCE_BYTES)
  setCellFlags(target, 0, cellFlags(cell, at) | REFERENCE_FLAG)
  return from + REFERENCE_BYTES
}

/** Clears the flag of a reference, in a copy that becomes an ordinary cell. */
export function clearReferenceFlag(cell: Buffer, at: number): void {
  setCellFlags(cell, at, cellFlags(cell, at) & ~REFERENCE_FLAG)
}

/** Like `cellFault`, but for a cell in a table, which may be a reference. */
export function storedCellFault(cell: Buffer, at: number, end: number): string | undefined {
  if (end - at < CELL_HEADER_BYTES || !isReference(cell, at)) return cellFault(cell, at, end)
  const isValid = cellSize(cell, at) === end - at && valueBytesOf(cell, at) === REFERENCE_BYTES
  return isValid ? undefined : 'the reference to a value has the wrong size'
}

export const ENDS_EARLY = 'the value file ends early'

/** What is wrong with the bytes that were read from a location; undefined when nothing is. */
export function locationFault(
  bytes: Buffer,
  filled: number,
  location: CellLocation,
): string | undefined {
  if (filled < location.bytes) return ENDS_EARLY
  return crc32(bytes) === location.crc ? undefined : 'the value fails its checksum'
}
