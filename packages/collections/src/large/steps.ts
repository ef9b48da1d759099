import { invariant } from '@cassiopeia/protocol'
import { type Collection, type ScanInput, type Steps, valuesOf } from './collection'

/** A sort pauses after sorting this many items or merging `MERGED_ITEMS`. Each takes about 1 ms. */
const RUN_ITEMS = 1_024
const MERGED_ITEMS = 8 * RUN_ITEMS

/**
 * Runs the generator `steps` in `large.scan`, or directly if all collections involved are small.
 * @param large Any one of the large collections. Without it, the steps must not read or pause.
 */
export function runSteps<Result>(
  large: Collection | undefined,
  inputs: readonly ScanInput[],
  steps: () => Steps<Result>,
): Result {
  if (large !== undefined) return large.scan(inputs, steps)
  const step = steps().next()
  invariant(step.done === true, 'steps on small collections read no elements')
  return step.value
}

/** Lets other work run during `Collection.scan`, by yielding a read of no elements. */
export function* pause(collection: Collection): Steps<void> {
  yield* valuesOf(collection, [])
}

/**
 * A stable merge sort that a scan can suspend.
 * @param collection The collection that is scanned. Without one, the sort never pauses.
 */
export function* sortInSteps<Item>(
  collection: Collection | undefined,
  items: readonly Item[],
  compare: (a: Item, b: Item) => number,
): Steps<Item[]> {
  if (collection === undefined || items.length <= RUN_ITEMS) return items.toSorted(compare)
  let runs: Item[][] = []
  for (let from = 0; from < items.length; from += RUN_ITEMS) {
    runs.push(items.slice(from, from + RUN_ITEMS).sort(compare))
    yield* pause(collection)
  }
  while (runs.length > 1) {
    const longer: Item[][] = []
    for (let i = 0; i < runs.length; i += 2) {
      longer.push(yield* merge(collection, runs[i]!, runs[i + 1] ?? [], compare))
    }
    runs = longer
  }
  return runs[0]!
}

/** Compares strings. For latin1 this gives byte order, and is faster than comparing buffers. */
export function compareTexts(a: string, b: string): number {
  return a < b ? -1 : Number(a > b)
}

function* merge<Item>(
  collection: Collection,
  left: readonly Item[],
  right: readonly Item[],
  compare: (a: Item, b: Item) => number,
): Steps<Item[]> {
  const merged: Item[] = []
  let [l, r] = [0, 0]
  while (l < left.length || r < right.length) {
    const isLeft = r === right.length || (l < left.length && compare(left[l]!, right[r]!) <= 0)
    merged.push(isLeft ? left[l++]! : right[r++]!)
    if (merged.length % MERGED_ITEMS === 0) yield* pause(collection)
  }
  yield* pause(collection)
  return merged
}
