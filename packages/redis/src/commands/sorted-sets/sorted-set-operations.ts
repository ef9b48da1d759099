import type { Change } from '@cassiopeia/collections'
import {
  LargeSortedSet,
  type Present,
  type SortedMembers,
  sortedMembersOf,
} from '@cassiopeia/collections'
import type { FoundValue, KeyOperation } from '@cassiopeia/kv'
import { DataType } from '@cassiopeia/protocol'
import { changing, dataOf, inBothForms, largeOf } from '../../key-command'
import type { Reply } from '../../protocol/reply'

/**
 * Opens a small or large sorted set for reading. A missing key has no members.
 * @throws ReplyError WRONGTYPE
 */
export function sortedSetIn(found: FoundValue | undefined): SortedMembers {
  const large = largeOf(found, DataType.sortedSet)
  return large === undefined ? sortedMembersOf(dataOf(found)) : new LargeSortedSet(large)
}

/** Returns an operation that reads a sorted set, whether small or large. */
export function readingSorted(read: (set: SortedMembers) => Reply): KeyOperation<Reply> {
  return (found) => ({ reply: read(sortedSetIn(found)) })
}

/** Returns an operation that changes a sorted set, whether small or large. */
export function changingSorted<Result>(
  change: (present: Present) => Change<Result>,
  replyOf: (result: Result) => Reply,
): KeyOperation<Reply> {
  return inBothForms(DataType.sortedSet, changing(change, replyOf), (collection) =>
    replyOf(change(new LargeSortedSet(collection)).reply),
  )
}
