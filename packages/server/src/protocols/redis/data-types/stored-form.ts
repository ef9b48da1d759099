import { distinct } from './arguments'
import { change } from './change'
import { DataType, Items } from './items'
import { compareScored, type ScoredMember, scoredItem } from './scored-items'
import { streamItem } from './stored-stream'
import { idBytes, type StreamId } from './stream-id'
import type { StreamEntry } from './stream-port'

/**
 * Builds whole values. The bytes are the same as if commands had added the contents one after the
 * other. Only a stream may be empty, because Redis has no other empty values.
 */

/** @param fieldsAndValues Alternating, with the fields in any order. */
export function storedHash(fieldsAndValues: readonly Buffer[]): Buffer {
  const items = distinct(fieldsAndValues, 2).flatMap((at) => fieldsAndValues.slice(at, at + 2))
  return storedItems(DataType.hash, items)
}

export function storedList(elements: readonly Buffer[]): Buffer {
  return storedItems(DataType.list, elements)
}

export function storedSet(members: readonly Buffer[]): Buffer {
  return storedItems(
    DataType.set,
    distinct(members).map((at) => members[at]!),
  )
}

/** @param members In any order, without duplicates. */
export function storedSortedSet(members: readonly ScoredMember[]): Buffer {
  return storedItems(DataType.sortedSet, members.toSorted(compareScored).map(scoredItem))
}

/**
 * @param lastId The highest id that the stream ever had.
 * @param entries Sorted by id.
 */
export function storedStream(lastId: StreamId, entries: readonly StreamEntry[]): Buffer {
  return storedItems(DataType.stream, [idBytes(lastId), ...entries.map(streamItem)])
}

/** @param items In the order of the stored form. */
export function storedItems(type: DataType, items: readonly Buffer[]): Buffer {
  const { next } = change(
    new Items(type, undefined),
    [{ at: 0, removed: 0, added: items }],
    undefined,
  )
  if (next) return next
  throw new RangeError('a value needs at least one item')
}
