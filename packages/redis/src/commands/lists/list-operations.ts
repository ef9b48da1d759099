import { largeList as large, smallList as list } from '@cassiopeia/collections'
import type { KeyOperation } from '@cassiopeia/kv'
import { DataType } from '@cassiopeia/protocol'
import { type FormOperations, inForms } from '../../form-operations'
import type { Reply } from '../../protocol/reply'

/** The operations at the ends of a list, which plain, moving and blocking commands share. */

export const LISTS: FormOperations = inForms(DataType.list)

/**
 * Returns a push operation, whose reply is the new length.
 * @param mustExist If true, a missing list is not created.
 */
export function pushing(
  side: list.Side,
  elements: readonly Buffer[],
  mustExist = false,
): KeyOperation<Reply> {
  const [push, pushx] = side === 'left' ? [list.lpush, list.lpushx] : [list.rpush, list.rpushx]
  return LISTS.changing(
    (present) => (mustExist ? pushx : push)(present, elements),
    (collection) => large.push(collection, side, elements),
  )
}

/** @param replyOf Gets the element, or an array if `count` is given, or null for a missing list. */
export function popping(
  side: list.Side,
  count?: number,
  replyOf?: (taken: Buffer | Buffer[] | null) => Reply,
): KeyOperation<Reply> {
  const pop = side === 'left' ? list.lpop : list.rpop
  return LISTS.changing(
    (present) => pop(present, count),
    (collection) => large.pop(collection, side, count),
    replyOf,
  )
}

/** Moves an element within one list. The reply is the element; null if there is no list. */
export function rotating(from: list.Side, to: list.Side): KeyOperation<Reply> {
  return LISTS.changing(
    (present) => list.rotate(present, from, to),
    (collection) => large.rotate(collection, from, to),
  )
}
