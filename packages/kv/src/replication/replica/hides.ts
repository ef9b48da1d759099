import {
  CELL_STAMP_AT,
  compareStamps,
  isSerial,
  precedenceOf,
  stampText,
} from '@cassiopeia/protocol'

/**
 * Whether the atomic `cell` would hide a newer plain write: `cell` has a higher stamp than the
 * plain cell `held`, but carries an older value.
 */
export function hides(cell: Buffer, at: number, held: Buffer, heldAt: number): boolean {
  if (isSerial(held, heldAt)) return false
  if (compareStamps(held, heldAt + CELL_STAMP_AT, cell, at + CELL_STAMP_AT) >= 0) return false
  return precedenceOf(cell, at) < stampText(held, heldAt + CELL_STAMP_AT)
}
