import type { KeyOperation } from '../../../services/keys/key-operation'
import { DataType } from '../data-types/items'
import * as large from '../data-types/large/list'
import * as list from '../data-types/list'
import { changing, inBothForms } from '../key-command'
import type { Reply } from '../protocol/reply'

/** The operations at the ends of a list, which plain, moving and blocking commands share. */

/**
 * The reply is the new length.
 * @param mustExist Whether a key without a value stays without one.
 */
export function pushing(
  side: list.Side,
  elements: readonly Buffer[],
  mustExist = false,
): KeyOperation<Reply> {
  const [push, pushx] = side === 'left' ? [list.lpush, list.lpushx] : [list.rpush, list.rpushx]
  return inBothForms(
    DataType.list,
    changing((present) => (mustExist ? pushx : push)(present, elements), same),
    (collection) => large.push(collection, side, elements),
  )
}

/** @param replyOf Gets one element; an array if there is a count; null if there is no list. */
export function popping(
  side: list.Side,
  count?: number,
  replyOf: (taken: Buffer | Buffer[] | null) => Reply = same,
): KeyOperation<Reply> {
  const pop = side === 'left' ? list.lpop : list.rpop
  return inBothForms(
    DataType.list,
    changing((present) => pop(present, count), replyOf),
    (collection) => replyOf(large.pop(collection, side, count)),
  )
}

/** Moves an element within one list. The reply is the element; null if there is no list. */
export function rotating(from: list.Side, to: list.Side): KeyOperation<Reply> {
  return inBothForms(
    DataType.list,
    changing((present) => list.rotate(present, from, to), same),
    (collection) => large.rotate(collection, from, to),
  )
}

export function same(reply: Reply): Reply {
  return reply
}
