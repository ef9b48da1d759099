import { invariant, replicaBits } from '@cassiopeia/protocol'
import { Handover } from '../../cluster/members/rebalance/handover'
import type { MovingRow } from '../../cluster/members/rebalance/row-moves'
import type { Row } from '../../cluster/topology/cluster-view'

/**
 * Chooses the nodes that must compare their copies of a moving partition, before the replicas after
 * the move (the next holders) may count for quorums:
 *
 * - enough replicas for the rule of `Handover`: together they have every acknowledged write, and a
 *   majority of each next group of replicas will have these writes afterwards;
 * - the leaving node, because writes at consistency level ONE may be on that node alone;
 * - the live replicas of a datacenter that begins or ceases to count for consistency levels;
 * - two holders, if this datacenter has them, so that a joiner inherits no loss of a single one.
 *
 * @param own The node that leads the comparison.
 * @param isUsable Whether a replica can take part.
 * @param isGone Whether the comparison may do without the leaving node.
 * @param isMember false for a removed node.
 * @returns the other nodes that take part, no more than necessary; undefined if there are too few.
 */
export function comparisonSet(
  row: MovingRow & Partial<Pick<Row, 'sites'>>,
  own: number,
  isUsable: (seat: number) => boolean,
  isGone: (seat: number) => boolean,
  isMember: (seat: number) => boolean,
): number[] | undefined {
  const siteOf = row.scheme && row.sites?.of
  const handover = new Handover(row, siteOf, isMember)
  const { replicas } = handover
  const leaver = row.move?.leaver ?? -1
  const chosen = new Set([own])
  invariant(
    replicas.includes(own) && own !== leaver,
    'one of the next holders leads the comparison',
  )
  if (leaver >= 0 && isUsable(leaver)) chosen.add(leaver)
  else if (leaver >= 0 && !isGone(leaver)) return undefined
  const chosenBits = () => replicaBits(replicas, (seat) => chosen.has(seat))
  const isAmong = (bits: number, seat: number) => (bits & (1 << replicas.indexOf(seat))) !== 0
  const distanceOf = (seat: number) => (siteOf?.(seat) === siteOf?.(own) ? 0 : 1)
  const usable = row.holders.filter(isUsable).sort((a, b) => distanceOf(a) - distanceOf(b))
  const { desired } = handover
  for (const seat of usable) if (isAmong(desired, seat)) chosen.add(seat)
  for (const seat of usable) if (isAmong(handover.helpful(chosenBits()), seat)) chosen.add(seat)
  const hasTwoHolders = () => row.holders.filter((seat) => chosen.has(seat)).length >= 2
  for (const seat of usable) if (distanceOf(seat) === 0 && !hasTwoHolders()) chosen.add(seat)
  return handover.isEnough(chosenBits()) ? [...chosen].filter((seat) => seat !== own) : undefined
}
