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
 * Keeps repair and moves from copying undecided Paxos cells out of the home (the datacenters that
 * run Paxos).
 *
 * A replica of the home may hold a proposal that no majority has accepted. If a majority of another
 * datacenter had that cell, local reads there would return it. They might show a lock that was
 * never held. So an atomic operation's cell is checked before it leaves the home. If a majority of
 * the home has the cell, it is decided. Otherwise a Paxos round without operations decides the key,
 * and that round's cell is sent instead.
 *
 * No check is needed in these cases:
 * - Repair has proven that all replicas have had the cell, so it is decided.
 * - The sender's datacenter is outside the home and counts for consistency levels. It has only
 *   decided cells.
 * - The sender's datacenter counts for no consistency level, and the cells stay within it. It may
 *   have been in the home, but it serves no reads. Before it begins to count, a comparison checks
 *   its cells.
 * - The home was lost. No round can end then, and the cells of the surviving replicas are final.
 *
 * @returns whether this node must check its cells before it gives them to the replicas `to`.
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

/** Whether a replica takes part in Paxos: it is in the home, or will be after the move. */
export function isInHome({ scheme, move, sites }: Row, seat: number): boolean {
  if (scheme === undefined) return true
  const next = move?.stage === 'joining' ? (move.scheme ?? []) : []
  return [...scheme, ...next].some((each) => each.isHome && each.datacenter === sites!.of(seat))
}

/** This many keys are looked up at a time. Their calls to a replica share messages. */
const LOOKUPS_MAX = 128

/**
 * Returns a key's decided cell, with at least this stamp; undefined after the time limit.
 * @throws CassioError.
 */
export type Decide = (key: Buffer, stamp: Buffer) => Promise<Buffer | undefined>

/**
 * Replaces the cells of atomic operations by decided cells that are at least as new.
 *
 * @param provenMsOf Given a cell's index, returns the time up to which its partition is proven.
 * @param passesLocks If false, cells with a transaction's lock are held back. On the receiving
 * replicas they would block plain writes, even while the home is unreachable.
 * @returns one entry for each cell: the cell itself if it is decided, a decided cell that replaces
 * it, or undefined if it must wait.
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
 * Restamps a plain write just above an atomic cell that would hide it. Usually a Paxos round saves
 * such a write, but no round can end once the home is lost. All replicas compute the same stamp.
 * The stamp's second half is the plain cell's time, so several restamped cells keep their order.
 */
export function raisedAbove(plain: Buffer, atomic: Buffer): Buffer {
  const raised = Buffer.from(plain)
  const half = STAMP_BYTES / 2
  raised.writeBigUInt64BE(atomic.readBigUInt64BE(CELL_STAMP_AT) + 1n, CELL_STAMP_AT)
  plain.copy(raised, CELL_STAMP_AT + half, CELL_STAMP_AT, CELL_STAMP_AT + half)
  return raised
}
