import {
  BoundedMap,
  CELL_STAMP_AT,
  cellKey,
  cellSize,
  type RepairFetch,
  stampMs,
  WHOLE_BYTES_MAX,
} from '@cassiopeia/protocol'
import { type CellStore, Visit } from '@cassiopeia/storage'
import type { LocalReplica } from '../../replica/local-replica'
import { uncovered } from '../../replica/read-cell'
import { isStatementCell, momentOf, SMALL_TAIL_BYTES, tailRange } from '../whole-rule'

/** A search ends after this many cells, older ones included, because a read may wait for it. */
const SEARCHED_CELLS_MAX = 250_000
/** The same limit for a small tail. */
const SMALL_SEARCH_CELLS = 1_024
/**
 * A CQL partition whose tail was too large gets no long search for this time. Otherwise each page
 * of its repair would cost a search.
 */
const OVERSIZED_MS = 10_000
const OVERSIZED_PARTITIONS_MAX = 256

export interface TailReaderParts {
  readonly store: Pick<CellStore, 'scanRange'>
  readonly local: Pick<LocalReplica, 'cutoffs'>
  readonly monotonicMs: () => number
}

/** Reads the tails of CQL partitions from this node's store: see `../whole-rule.ts`. */
export class TailReader {
  /** Until when each CQL partition is not searched, by its prefix. */
  private readonly oversized = new BoundedMap<number>({ entriesMax: OVERSIZED_PARTITIONS_MAX })

  constructor(private readonly parts: TailReaderParts) {}

  /**
   * Replaces cells of one CQL partition by the tail that begins with the oldest of them. Cells that
   * need no tail stay.
   *
   * @returns undefined if the tail exceeds `bytesMax`, or its search is too long.
   */
  async complete(
    { partition, aboveMs, isSalvage }: RepairFetch,
    cells: readonly Buffer[],
    bytesMax: number,
  ): Promise<readonly Buffer[] | undefined> {
    const { store, local, monotonicMs } = this.parts
    const provenMs = aboveMs ?? local.cutoffs.provenOf(partition)
    const isOpen = (cell: Buffer, at: number) =>
      stampMs(cell, at + CELL_STAMP_AT) > provenMs && isStatementCell(cell, at)
    let moment = Number.POSITIVE_INFINITY
    for (const cell of cells) if (isOpen(cell, 0)) moment = Math.min(moment, momentOf(cell, 0))
    if (moment === Number.POSITIVE_INFINITY) return cells
    if (aboveMs !== undefined) moment = 0
    const range = tailRange(partition, cellKey(cells[0]!, 0), moment, provenMs)
    const name = range.lower!.toString('latin1')
    const skippedUntilMs = this.oversized.get(name) ?? Number.NEGATIVE_INFINITY
    if (bytesMax > SMALL_TAIL_BYTES && monotonicMs() < skippedUntilMs) return undefined

    const tail: Buffer[] = []
    let bytes = 0
    let searched = 0
    const isCut = () =>
      bytes > bytesMax || (bytesMax <= SMALL_TAIL_BYTES && searched > SMALL_SEARCH_CELLS)
    const isOversized = () => bytes > WHOLE_BYTES_MAX || searched > SEARCHED_CELLS_MAX
    await store.scanRange({ ...range, skipsDamage: isSalvage }, (cell, at) => {
      const isInTail = momentOf(cell, at) >= moment && isOpen(cell, at)
      searched += 1
      if (isInTail) bytes += cellSize(cell, at)
      if (isCut() || isOversized()) return Visit.stop
      if (isInTail) tail.push(Buffer.from(cell.subarray(at, at + cellSize(cell, at))))
      return Visit.next
    })
    if (isOversized()) {
      this.oversized.set(name, monotonicMs() + OVERSIZED_MS)
      return undefined
    }
    return isCut() ? undefined : [...uncovered(cells, tail), ...tail]
  }
}
