import { pickCounted, type Unit } from '../../picks'
import type { ScoredMember } from '../../scored-items'
import type { Steps } from '../collection'
import { ReadLimit } from '../read-limit'
import { pause, sortInSteps } from '../steps'
import { scoredOf } from './entries'
import type { OrderReader } from './order-reader'

/** Up to this many picks are made in one go by `pickCounted`, which takes a few milliseconds. */
const AT_ONCE_MAX = 8_192
/** `pickMembers` pauses after reading this many members, or considering `STEP_INDEXES` indexes. */
const STEP_MEMBERS = 512
const STEP_INDEXES = 65_536

/** Picks random members by their indexes, so that each member has exactly the same chance. */
export function* pickMembers(
  reader: OrderReader,
  count: number,
  unit: Unit,
): Steps<ScoredMember[]> {
  const { collection } = reader
  const limit = new ReadLimit('ask for fewer at a time')
  limit.take(0, Math.max(0, count))
  const indexes =
    count <= AT_ONCE_MAX
      ? pickCounted(collection.count, count, unit)
      : yield* pickMany(reader, count, unit)
  const found = new Map<number, ScoredMember>()
  for (const index of yield* sortInSteps(collection, indexes, (a, b) => a - b)) {
    if (found.has(index)) continue
    const { member, score } = scoredOf(yield* reader.at(index))
    limit.take(member.length, 0)
    // Copy the member: a view would keep its whole page in memory, uncounted by the limit.
    found.set(index, { member: Buffer.from(member), score })
    if (found.size % STEP_MEMBERS === 0) yield* pause(collection)
  }
  // A positive count gives distinct, sorted indexes, so `found` already has their order.
  return count > 0 ? [...found.values()] : indexes.map((index) => found.get(index)!)
}

/** @see Knuth, The Art of Computer Programming, 3.4.2, Algorithm S */
function* pickMany({ collection }: OrderReader, count: number, unit: Unit): Steps<number[]> {
  const indexes: number[] = []
  for (let index = 0; indexes.length < count; index += 1) {
    if (unit() * (collection.count - index) < count - indexes.length) indexes.push(index)
    if (index % STEP_INDEXES === 0) yield* pause(collection)
  }
  return indexes
}
