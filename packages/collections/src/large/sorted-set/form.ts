import { CassioError, DataType } from '@cassiopeia/protocol'
import { ItemCollector } from '../../item-collector'
import { ScoredItems, scoredItem } from '../../scored-items'
import { zadd } from '../../sorted-set'
import type { Collection, Steps } from '../collection'
import type { CollectionForm, CollectionPage, PageLimits } from '../collection-form'
import {
  compareEntries,
  type Entry,
  entryOf,
  SCORE_BYTES,
  scoredOf,
  separatorOf,
  sizeOf,
} from './entries'
import { LargeSortedSet } from './large-sorted-set'

/**
 * Converts a large sorted set to and from pages, in score order. A cursor is a score and a member
 * prefix that together separate two pages.
 */
export const SORTED_SET_FORM: CollectionForm = Object.freeze({ append, page, tidy })

function append(target: Collection, small: Buffer): void {
  const items = new ScoredItems(small)
  zadd(new LargeSortedSet(target), items.scored(0, items.count))
}

function tidy(collection: Collection): boolean {
  return new LargeSortedSet(collection).tidy()
}

function* page(
  source: Collection,
  cursor: Buffer | undefined,
  limits: PageLimits,
): Steps<CollectionPage> {
  const reader = new LargeSortedSet(source).newReader()
  const start = cursor && parseCursor(cursor)
  const before = start && (yield* reader.search((entry) => compareEntries(entry, start) < 0))
  const from = before?.count ?? 0
  const members = new ItemCollector()
  let bytes = 0
  let last: Entry | undefined
  let next: Buffer | undefined
  // Read one extra member, which shows where the next page begins.
  const to = Math.min(source.count, from + Math.max(1, limits.count) + 1)
  yield* reader.visitSpan({ from, to }, (entries) => {
    for (const entry of entries) {
      if (last !== undefined && (members.count >= limits.count || bytes >= limits.bytes)) {
        next = scoredItem(scoredOf(separatorOf(last, entry)))
        return false
      }
      members.add(scoredItem(scoredOf(entry)))
      bytes += sizeOf(entry)
      last = entry
    }
    return true
  })
  return { value: members.toValue(DataType.sortedSet), next }
}

function parseCursor(cursor: Buffer): Entry {
  const score = cursor.length < SCORE_BYTES ? Number.NaN : cursor.readDoubleBE(0)
  if (!Number.isNaN(score)) return entryOf(score, cursor.subarray(SCORE_BYTES))
  throw new CassioError('CASSIO_INVALID', 'the cursor does not belong to a sorted set')
}
