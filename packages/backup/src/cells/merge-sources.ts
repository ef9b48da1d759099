import { MinHeap } from '@cassiopeia/env'
import { invariant, reconcile } from '@cassiopeia/protocol'
import { CellCursor, comparePlaces, PAGE_BYTES, PageBuilder } from './cell-pages'
import type { CellPage, CellSource } from './cell-source'
import type { Scratch } from './scratch'
import { SpilledCells } from './spilled-cells'

/**
 * A merge reads this many sources at a time, and has a page of each in memory. Two levels of
 * merging then suffice for a day of backups at one per minute (1,440).
 */
export const MERGE_WIDTH_MAX = 40

/**
 * Returns the newest cell of each key in any of the sources, tombstones included. Stamps decide, as
 * between replicas, so the order of the sources does not change the result.
 *
 * If there are too many sources, the first read merges groups of them into scratch files. The first
 * source is never copied, so pass the full backup first, and then its increments.
 *
 * @param sources At least one, and all with the same `partitionBits`.
 */
export function mergeSources(
  sources: readonly CellSource[],
  scratch: Scratch,
  widthMax: number = MERGE_WIDTH_MAX,
): CellSource {
  const { partitionBits } = sources[0]!
  invariant(
    sources.every((each) => each.partitionBits === partitionBits),
    'merged sources have the same partitions',
  )
  if (sources.length === 1) return sources[0]!
  let narrowed: Promise<readonly CellSource[]> | undefined
  async function* merged(pagesOf: (source: CellSource) => AsyncIterable<CellPage>) {
    narrowed ??= narrow(sources, scratch, widthMax)
    yield* mergePages((await narrowed).map((each) => new CellCursor(pagesOf(each), partitionBits)))
  }
  return {
    partitionBits,
    records: () => merged((source) => source.records()),
    cells: (options) => merged((source) => source.cells(options)),
  }
}

/** Replaces groups of sources by their merged copies, until at most `widthMax` are left. */
async function narrow(
  sources: readonly CellSource[],
  scratch: Scratch,
  widthMax: number,
): Promise<readonly CellSource[]> {
  const [first, ...rest] = sources
  while (rest.length >= widthMax) {
    const group = rest.splice(0, Math.min(widthMax, rest.length - widthMax + 2))
    rest.push(await SpilledCells.copy(mergeSources(group, scratch, widthMax), scratch))
  }
  return [first!, ...rest]
}

async function* mergePages(cursors: readonly CellCursor[]): AsyncGenerator<CellPage> {
  // The newest cell of a key comes first.
  const isBefore = (a: CellCursor, b: CellCursor) =>
    (comparePlaces(a, b) || reconcile(b.cells, b.at, a.cells, a.at)) < 0
  const heap = new MinHeap(isBefore)
  const page = new PageBuilder()
  const last = { cells: Buffer.alloc(0) as Buffer, at: 0, partition: -1 }
  try {
    const started = await Promise.allSettled(cursors.map((cursor) => cursor.nextPage()))
    for (const [i, start] of started.entries()) {
      if (start.status === 'rejected') throw start.reason
      if (start.value) heap.push(cursors[i]!)
    }
    for (let cursor = heap.pop(); cursor !== undefined; ) {
      if (comparePlaces(last, cursor) !== 0) {
        page.add(cursor)
        last.cells = cursor.cells
        last.at = cursor.at
        last.partition = cursor.partition
        if (page.bytes >= PAGE_BYTES) yield page.take()
      }
      if (cursor.nextCell() || (await cursor.nextPage())) {
        // The full backup has most of the cells, so its cursor usually stays in front.
        if (heap.size === 0 || isBefore(cursor, heap.peek()!)) continue
        heap.push(cursor)
      }
      cursor = heap.pop()
    }
    if (page.bytes > 0) yield page.take()
  } finally {
    await Promise.allSettled(cursors.map((cursor) => cursor.close()))
  }
}
