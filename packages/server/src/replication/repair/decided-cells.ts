import { forEachLimited } from '@cassiopeia/env'
import {
  CassioError,
  CELL_STAMP_AT,
  cellKey,
  compareStamps,
  isSerial,
  stampMs,
} from '@cassiopeia/protocol'
import { isLost } from '../../cluster/members/row-moves'
import type { ClusterView, Row } from '../../cluster/topology/cluster-view'

/**
 * The rule by which comparisons and copies keep undecided cells in the home.
 *
 * A replica of the home may hold the cell of a round that no majority has accepted. If a majority
 * of another datacenter had that cell, local reads would return it: a lock that was never held. So
 * a cell of a round is replaced by a decided one before it goes to a replica outside the home. That
 * is the same cell if a majority of the home has it. Otherwise an empty round ends the open one.
 *
 * - A proven cell is decided, because all replicas have had it.
 * - A datacenter that counts has only decided cells, and passes them on without a check.
 * - One that does not count may have been in the home. It serves no reads, so its replicas share
 *   their cells without a check until the comparison after which it counts.
 * - After the home was lost no round can end, and the cells of the survivors stand.
 *
 * @returns whether this node must check its cells before it gives them to these replicas.
 */
export function mustCheck(view: ClusterView, row: Row, to: readonly number[]): boolean {
  const { scheme, move, sites } = row
  if (scheme === undefined) return false
  const isGone = (seat: number) => view.memberAt(seat) === undefined
  if (isLost({ holders: row.holders, factor: row.factor, scheme }, isGone, sites?.of)) return false
  if (isInHome(row, view.ownIndex)) return to.some((seat) => !isInHome(row, seat))
  if (scheme.some(({ datacenter }) => datacenter === sites!.own)) return false
  return move?.stage === 'joining' || to.some((seat) => view.isRemote(seat))
}

/** Whether a replica takes part in rounds: it is in the home, or in the next one. */
export function isInHome({ scheme, move, sites }: Row, seat: number): boolean {
  if (scheme === undefined) return true
  const next = move?.stage === 'joining' ? (move.scheme ?? []) : []
  return [...scheme, ...next].some((each) => each.isHome && each.datacenter === sites!.of(seat))
}

/** This many keys are looked up at a time. Their calls to a replica share messages. */
const LOOKUPS_MAX = 128

/** Returns a key's decided cell; undefined if it has none. @throws CassioError. */
export type Decide = (key: Buffer) => Promise<Buffer | undefined>

/**
 * Replaces the cells of rounds by decided ones that are at least as new.
 *
 * @param provenMsOf The proof of the partition of the cell with this index.
 * @returns one entry for each cell: the same object if it is decided, and undefined if its round
 * cannot be ended now.
 */
export async function decidedCells(
  cells: readonly Buffer[],
  provenMsOf: (index: number) => number,
  decide: Decide,
): Promise<(Buffer | undefined)[]> {
  const decided: (Buffer | undefined)[] = [...cells]
  const open = [...cells.entries()].filter(
    ([i, cell]) => isSerial(cell, 0) && stampMs(cell, CELL_STAMP_AT) > provenMsOf(i),
  )
  const errors = await forEachLimited(open.values(), LOOKUPS_MAX, async ([i, cell]) => {
    const found = await decide(cellKey(cell, 0)).catch((error: unknown) => {
      if (error instanceof CassioError) return undefined
      throw error
    })
    const order = found ? compareStamps(found, CELL_STAMP_AT, cell, CELL_STAMP_AT) : -1
    if (order !== 0) decided[i] = order > 0 ? found : undefined
  })
  if (errors.length > 0) throw errors[0]
  return decided
}
