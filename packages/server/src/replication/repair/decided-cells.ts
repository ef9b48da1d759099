import { forEachLimited } from '@cassiopeia/env'
import {
  CassioError,
  CELL_STAMP_AT,
  cellKey,
  compareStamps,
  isLocked,
  isSerial,
  STAMP_BYTES,
  stampMs,
} from '@cassiopeia/protocol'
import { isLost } from '../../cluster/members/rebalance/row-moves'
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
  if (scheme === undefined || isHomeLost(view, row)) return false
  if (isInHome(row, view.ownIndex)) return to.some((seat) => !isInHome(row, seat))
  if (scheme.some(({ datacenter }) => datacenter === sites!.own)) return false
  return move?.stage === 'joining' || to.some((seat) => view.isRemote(seat))
}

export function isHomeLost(view: ClusterView, { holders, factor, scheme, sites }: Row): boolean {
  const isGone = (seat: number) => view.memberAt(seat) === undefined
  return isLost({ holders, factor, scheme }, isGone, sites?.of)
}

/** Whether a replica takes part in rounds: it is in the home, or in the next one. */
export function isInHome({ scheme, move, sites }: Row, seat: number): boolean {
  if (scheme === undefined) return true
  const next = move?.stage === 'joining' ? (move.scheme ?? []) : []
  return [...scheme, ...next].some((each) => each.isHome && each.datacenter === sites!.of(seat))
}

/** This many keys are looked up at a time. Their calls to a replica share messages. */
const LOOKUPS_MAX = 128

/**
 * Returns a decided cell of a key, with at least this stamp; undefined if the time is over.
 * @throws CassioError.
 */
export type Decide = (key: Buffer, stamp: Buffer) => Promise<Buffer | undefined>

/**
 * Replaces the cells of rounds by decided ones that are at least as new.
 *
 * @param provenMsOf The proof of the partition of the cell with this index.
 * @param passesLocks Otherwise cells with a transaction's lock are held back. They would keep out
 * plain writes, also while the home is unreachable.
 * @returns one entry for each cell: the same object if it is decided, and undefined if it must wait.
 */
export async function decidedCells(
  cells: readonly Buffer[],
  provenMsOf: (index: number) => number,
  decide: Decide,
  passesLocks = false,
): Promise<(Buffer | undefined)[]> {
  const decided: (Buffer | undefined)[] = [...cells]
  const open = [...cells.entries()].filter(
    ([i, cell]) => isSerial(cell, 0) && stampMs(cell, CELL_STAMP_AT) > provenMsOf(i),
  )
  const errors = await forEachLimited(open.values(), LOOKUPS_MAX, async ([i, cell]) => {
    const stamp = cell.subarray(CELL_STAMP_AT, CELL_STAMP_AT + STAMP_BYTES)
    const found = await decide(cellKey(cell, 0), stamp).catch((error: unknown) => {
      if (error instanceof CassioError) return undefined
      throw error
    })
    if (found === undefined || (isLocked(found, 0) && !passesLocks)) decided[i] = undefined
    else if (compareStamps(found, CELL_STAMP_AT, stamp, 0) !== 0) decided[i] = found
  })
  if (errors.length > 0) throw errors[0]
  return decided
}

/**
 * Returns a plain cell with a stamp just above that of an atomic cell which would hide it. Usually
 * a round in the home does that, but the home is lost. All replicas compute the same stamp. Its
 * second half is the plain cell's time, so several such cells keep their order.
 */
export function raisedAbove(plain: Buffer, atomic: Buffer): Buffer {
  const raised = Buffer.from(plain)
  const half = STAMP_BYTES / 2
  raised.writeBigUInt64BE(atomic.readBigUInt64BE(CELL_STAMP_AT) + 1n, CELL_STAMP_AT)
  plain.copy(raised, CELL_STAMP_AT + half, CELL_STAMP_AT, CELL_STAMP_AT + half)
  return raised
}
