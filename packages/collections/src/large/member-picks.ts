import { KeyMap } from '@cassiopeia/protocol'
import { pick, pickCounted, seededUnit, type Unit } from '../picks'
import { POSITIONS } from '../scan-items'
import type { Element, Steps } from './collection'
import { type MemberTable, NOTHING, sizeOf, sortKeyAt } from './member-table'
import { ReadLimit } from './read-limit'
import { pause } from './steps'

/**
 * Picks random members of a large hash or set. Its members are stored in a table, sorted by their
 * hash codes. A pick chooses a random hash code, reads a window of consecutive members from there,
 * and takes some of them. Taking just the first member would favour members that follow a wide gap
 * between hash codes; a window evens this out. Redis picks from its hash tables in the same way. If
 * the table is small, or a large share of it is wanted, all members are read and the pick is
 * exactly uniform.
 */

/** A window has `WINDOW_FACTOR` members for each one picked from it, but at least `WINDOW_MIN`. */
const WINDOW_MIN = 8
const WINDOW_FACTOR = 4
/** A command spreads its picks over up to this many windows, as each may cost a round trip. */
const WINDOWS_MAX = 16
/** A table of at most this many members is read whole. */
const WHOLE_MAX = 32

/** `pickRepeated` pauses after this many picks, so that other work can run. */
const STEP_PICKS = 8_192

const TOO_LARGE_ADVICE = 'ask for fewer at a time'

/**
 * @param count If negative, returns exactly `-count` elements, which may repeat.
 * @param seed Must stay the same when a command is run again, so that it reads the same elements.
 * @throws ReplyError if `-count` exceeds REPEATED_MAX.
 */
export function pickElements(table: MemberTable, count: number, seed: number): readonly Element[] {
  if (count === 0) return []
  return table.collection.scan(['pick', count, seed], () => {
    const unit = seededUnit(seed)
    return count > 0 ? pickDifferent(table, count, unit) : pickRepeated(table, count, unit)
  })
}

/** Picks with repeats: draws indexes, then assigns a random element to each distinct index. */
function* pickRepeated(table: MemberTable, count: number, unit: Unit): Steps<Element[]> {
  const indexes = pickCounted(table.count, count, unit)
  const unused = yield* pickDifferent(table, new Set(indexes).size, unit)
  const byIndex = new Map<number, Element>()
  const picked: Element[] = []
  for (const index of indexes) {
    if (!byIndex.has(index)) {
      const at = pick(unused.length, unit)
      byIndex.set(index, unused[at]!)
      unused[at] = unused.at(-1)!
      unused.pop()
    }
    if (picked.push(byIndex.get(index)!) % STEP_PICKS === 0) yield* pause(table.collection)
  }
  return picked
}

function* pickDifferent(table: MemberTable, count: number, unit: Unit): Steps<Element[]> {
  const isSparse = table.count > Math.max(WHOLE_MAX, 2 * WINDOW_FACTOR * count)
  const found = isSparse ? yield* fromWindows(table, count, unit) : undefined
  return found ?? (yield* fromAll(table, count, unit))
}

/** @returns undefined if the windows do not yield `count` distinct members. */
function* fromWindows(table: MemberTable, count: number, unit: Unit): Steps<Element[] | undefined> {
  const share = Math.ceil(count / WINDOWS_MAX)
  const size = Math.max(WINDOW_MIN, WINDOW_FACTOR * share)
  const limit = new ReadLimit(TOO_LARGE_ADVICE)
  const picked = new KeyMap<Element>()
  for (let windows = 0; windows < 4 * WINDOWS_MAX; windows += 1) {
    const visit = choosing(size, Math.min(share, count - picked.size), unit, (element) => {
      limit.take(sizeOf(element))
      picked.set(element.name.toString('latin1'), element)
    })
    const visited = yield* table.visitFrom(sortKeyAt(pick(POSITIONS, unit)), size, visit)
    // A window wraps around at the end. Otherwise the first members would be picked less often.
    const rest = yield* table.visitFrom(NOTHING, size - visited, visit)
    if (picked.size === count) return [...picked.values()]
    if (visited + rest < size) break
  }
  return undefined
}

function* fromAll(table: MemberTable, count: number, unit: Unit): Steps<Element[]> {
  const limit = new ReadLimit(TOO_LARGE_ADVICE)
  const picked: Element[] = []
  yield* table.visitAll(
    choosing(table.count, count, unit, (element) => {
      limit.take(sizeOf(element))
      picked.push(element)
    }),
  )
  return picked
}

/**
 * Returns a visitor that takes `wanted` of the next `among` elements, each with the same chance.
 * @see Knuth, The Art of Computer Programming, 3.4.2, Algorithm S
 */
function choosing(
  among: number,
  wanted: number,
  unit: Unit,
  take: (element: Element) => void,
): (element: Element) => void {
  let [left, missing] = [among, wanted]
  return (element) => {
    if (unit() * left < missing) {
      missing -= 1
      take(element)
    }
    left -= 1
  }
}
