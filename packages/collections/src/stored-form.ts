import { DataType, GROUPS_VERSION } from '@cassiopeia/protocol'
import { distinct } from './arguments'
import { change } from './change'
import { ConsumerGroup } from './consumer-group'
import { Items } from './items'
import type { Pending } from './pending-entries'
import { compareScored, type ScoredMember, scoredItem } from './scored-items'
import { headItem, streamItem } from './stored-stream'
import { idBytes, type StreamId } from './stream-id'
import type { StreamEntry } from './stream-port'

/**
 * Builds the stored value of a small collection in one step, with the same bytes as commands would
 * produce. Only a stream may be empty, because Redis has no other empty values.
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

/** A decoded consumer group, with its consumers and pending entries. */
export interface StoredGroup extends Pick<ConsumerGroup, 'name' | 'lastId' | 'entriesRead'> {
  readonly consumers: Readonly<ConsumerGroup['consumers']>
  /** Sorted by id. Each entry's `owner` is an index into `consumers`. */
  readonly pending: readonly Pending[]
}

/** Like `storedStream`, with the stream's counters and its groups, which may be in any order. */
export function storedStreamWithGroups(
  head: Omit<Parameters<typeof headItem>[0], 'groups'>,
  entries: readonly StreamEntry[],
  groups: readonly StoredGroup[],
): Buffer {
  const first = headItem({ ...head, groups: groups.length }, true)
  const sorted = groups.toSorted((a, b) => Buffer.compare(a.name, b.name))
  const items = [first, ...entries.map(streamItem), ...sorted.map(groupItem)]
  return storedItems(DataType.stream, items, GROUPS_VERSION)
}

/** Decodes a consumer group from an item of its stream. @throws RangeError if it is invalid. */
export function storedGroup(item: Buffer): StoredGroup {
  const { name, lastId, entriesRead, consumers, pending } = ConsumerGroup.read(item)
  const all = Array.from({ length: pending.count }, (_, index) => pending.at(index))
  return { name, lastId, entriesRead, consumers, pending: all }
}

function groupItem({ name, lastId, entriesRead, consumers, pending }: StoredGroup): Buffer {
  const group = new ConsumerGroup(name, lastId, entriesRead, [...consumers])
  for (const each of pending) group.pending.put(each)
  return group.encode()
}

/** @param items In the order of the stored form. */
export function storedItems(type: DataType, items: readonly Buffer[], version?: number): Buffer {
  const { next } = change(
    new Items(type, undefined),
    [{ at: 0, removed: 0, added: items }],
    undefined,
    version,
  )
  if (next) return next
  throw new RangeError('a value needs at least one item')
}
