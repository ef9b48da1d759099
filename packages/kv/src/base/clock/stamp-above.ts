import {
  CassioError,
  CELL_STAMP_AT,
  compareStamps,
  invariant,
  STAMP_BYTES,
} from '@cassiopeia/protocol'
import type { Stamper } from './stamper'

export type StampSource = Pick<
  Stamper,
  'stamp' | 'whenReady' | 'refusal' | 'observe' | 'isTooFarAhead'
>

/**
 * Returns a new stamp above that of `cell`.
 * @throws CassioError if the cell is too far ahead, or this node must not issue stamps now.
 */
export async function stampAbove(stamper: StampSource, cell: Buffer | undefined): Promise<Buffer> {
  if (cell !== undefined) {
    if (stamper.isTooFarAhead(cell, CELL_STAMP_AT)) {
      throw new CassioError('CASSIO_STAMP_AHEAD', "a cell is too far ahead of this node's clock")
    }
    stamper.observe(cell, CELL_STAMP_AT)
  }
  const stamp = Buffer.alloc(STAMP_BYTES)
  for (;;) {
    const refusal = stamper.refusal()
    if (refusal !== undefined) throw refusal
    if (stamper.stamp(stamp, 0)) break
    await new Promise<void>((resolve) => stamper.whenReady(resolve))
  }
  const isAbove = cell === undefined || compareStamps(stamp, 0, cell, CELL_STAMP_AT) > 0
  invariant(isAbove, 'a tombstone is newer than the cell that it deletes')
  return stamp
}
