import {
  CELL_STAMP_AT,
  CellFlag,
  cellBytes,
  parseStamp,
  setCellExpiryMs,
  ValueKind,
  writeCell,
} from '@cassiopeia/protocol'

/** A version of a key with a text, or a tombstone. */
export function cellOf(
  key: string | Buffer,
  value: string | undefined,
  stamp: string | number,
  expiryMs = 0,
): Buffer {
  const [keyBytes, bytes] = [Buffer.from(key), Buffer.from(value ?? '')]
  const flags = (value === undefined ? CellFlag.tombstone : 0) | (expiryMs ? CellFlag.expires : 0)
  const cell = Buffer.alloc(cellBytes(keyBytes.length, bytes.length))
  writeCell(cell, 0, keyBytes, bytes, flags, ValueKind.text)
  setCellExpiryMs(cell, 0, expiryMs)
  parseStamp(stamp).copy(cell, CELL_STAMP_AT)
  return cell
}
