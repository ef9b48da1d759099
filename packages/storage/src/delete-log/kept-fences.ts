/**
 * Keeps the fences of deleted keys. A tombstone that `keepsFence` is stored in a data table, like a
 * value. So no job purges it, and a later tombstone of its key is purged only after a merge has
 * removed it.
 *
 * Rejected: keeping it in the delete log. Each purge job would copy it, and it would reappear if a
 * job purged a later tombstone of its key from another table.
 */
import {
  CELL_STAMP_AT,
  cellWithoutValue,
  isTombstone,
  keepsFence,
  STAMP_BYTES,
} from '@cassiopeia/protocol'
import { isReference } from '../values/reference'

const TAG_AT = CELL_STAMP_AT + 8

/** Whether the cell is a tombstone that belongs in a data table. */
export function isKeptTombstone(cell: Buffer, at: number): boolean {
  return isTombstone(cell, at) && keepsFence(cell, at)
}

/** `keepsFence` for a stored cell. False for a reference, whose record is in a value file. */
export function showsKeptFence(cell: Buffer, at: number): boolean {
  return !isReference(cell, at) && keepsFence(cell, at)
}

/**
 * Returns a slightly older, plain tombstone for the delete log. No read finds it, but it makes the
 * store merge the deleted value away as soon as after any other delete.
 */
export function standInFor(kept: Buffer, at: number): Buffer {
  return cellWithoutValue(kept, at).fill(0, TAG_AT, CELL_STAMP_AT + STAMP_BYTES)
}
