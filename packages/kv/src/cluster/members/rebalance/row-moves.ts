import {
  ConsistencyLevel,
  homeFactor,
  type ReplicaRow,
  type RowMove,
  type RowQuorum,
  replicaBits,
  rowQuorum,
  type Scheme,
  type Sites,
} from '@cassiopeia/protocol'

/** A row's holders (replicas) after its move. A row is a partition's entry in the map. */
export function nextHolders({ holders, move }: ReplicaRow): readonly number[] {
  if (move === undefined) return holders
  const staying = holders.filter((seat) => seat !== move.leaver)
  return move.joiner < 0 ? staying : [...staying, move.joiner]
}

/** Whether a move changes only the scheme (the replicas by datacenter), and moves no data. */
export function isSchemeMove(move: RowMove | undefined): boolean {
  return move !== undefined && move.joiner < 0 && move.leaver < 0
}

export function atRest({ holders, factor, scheme }: ReplicaRow): ReplicaRow {
  return { holders, factor, ...(scheme && { scheme }) }
}

export function afterMove(row: ReplicaRow): ReplicaRow {
  const { factor, scheme } = row.move!
  return atRest({ holders: nextHolders(row), factor, scheme })
}

/** Sets the factor of a datacenter, if the scheme has it. A factor of 0 removes it. */
export function withFactor(scheme: Scheme, datacenter: string, factor: number): Scheme {
  return scheme
    .map((each) => (each.datacenter === datacenter ? { ...each, factor } : each))
    .filter((each) => each.factor > 0)
}

/** Maps a seat (member number) to its datacenter. Only rows with a scheme need it. */
export type SiteOf = Sites['of']

/** A row as the cluster map has it, or a node's view of it. */
export type MovingRow = Omit<ReplicaRow, 'move'> & { readonly move?: RowMove | undefined }

/** Whether a holder is the only replica in the home (QUORUM) datacenters, or else its own. */
export function isAloneInGroup(
  { holders, factor, scheme }: MovingRow,
  seat: number,
  siteOf: SiteOf | undefined,
): boolean {
  const share = scheme?.find(({ datacenter }) => datacenter === siteOf?.(seat))
  if (share === undefined || !holders.includes(seat)) return false
  return (share.isHome ? factor : share.factor) === 1
}

/**
 * Removes a datacenter from a goal (a row as the placement wants it). If that datacenter was the
 * only home, the one with the most replicas becomes the home. Returns `goal` itself if it has no
 * other datacenter.
 */
export function withoutDatacenter(
  goal: ReplicaRow,
  datacenter: string | undefined,
  siteOf: SiteOf,
): ReplicaRow {
  const others = goal.scheme?.filter((each) => each.datacenter !== datacenter) ?? []
  if (others.length === 0) return goal
  const heir = others.some(({ isHome }) => isHome)
    ? undefined
    : others.reduce((best, each) => (each.factor > best.factor ? each : best))
  const scheme = others.map((each) => (each === heir ? { ...each, isHome: true } : each))
  const holders = goal.holders.filter((seat) => siteOf(seat) !== datacenter)
  return { holders, factor: homeFactor(scheme), scheme }
}

/** A row's holders, followed by the joining node. */
export function replicasOf({ holders, move }: MovingRow): readonly number[] {
  return move === undefined || move.joiner < 0 ? holders : [...holders, move.joiner]
}

/**
 * The QUORUM conditions of the present and the next holders, as bits in the order of `replicasOf`.
 * With a scheme, only the home datacenters count.
 */
export function majoritiesOf(row: MovingRow, siteOf?: SiteOf): RowQuorum {
  const sites = siteOf && { own: undefined, of: siteOf }
  return rowQuorum(row, replicasOf(row), ConsistencyLevel.QUORUM, sites)
}

/** Whether the holders that are still members can meet QUORUM. */
export function hasMajority(
  row: MovingRow,
  isMember: (seat: number) => boolean,
  siteOf?: SiteOf,
): boolean {
  return majoritiesOf(row, siteOf).present.isMet(replicaBits(replicasOf(row), isMember))
}

/** Whether so many holders are gone for good that acknowledged writes may be lost. */
export function isLost(
  row: ReplicaRow,
  isGone: (seat: number) => boolean,
  siteOf?: SiteOf,
): boolean {
  const left = replicaBits(replicasOf(row), (seat) => !isGone(seat))
  return !majoritiesOf(row, siteOf).present.isWitnessed(left)
}

/** A partition's row, compared with the holders that the placement gives it. */
export interface RowDifference {
  readonly row: ReplicaRow
  /** Seats that should hold the partition and do not. */
  readonly missing: readonly number[]
  /** Seats that hold the partition and should not. */
  readonly surplus: readonly number[]
  /** How many nodes should hold the partition. */
  readonly wanted: number
}

export function differenceOf(row: ReplicaRow, wanted: readonly number[]): RowDifference {
  return {
    row,
    missing: wanted.filter((seat) => !row.holders.includes(seat)),
    surplus: row.holders.filter((seat) => !wanted.includes(seat)),
    wanted: wanted.length,
  }
}

/** Whether a row's move takes out a damaged replica, which comes back afterwards. */
export function isForDamage({ row, missing, surplus }: RowDifference): boolean {
  const { joiner, leaver, factor } = row.move!
  if (joiner >= 0 || factor !== row.holders.length - 1) return false
  // The only other replica cannot be replaced before the damaged one has left: see `blocksMove`.
  const isOtherReplaced =
    factor === 1 && missing.length === 1 && surplus.length === 1 && surplus[0] !== leaver
  return isOtherReplaced || missing.length + surplus.length === 0
}

/** Whether a row's move brings it nearer to the placement, or takes out a damaged replica. */
export function leadsToGoal(difference: RowDifference): boolean {
  if (isForDamage(difference)) return true
  const { row, missing, surplus } = difference
  const { joiner, leaver } = row.move!
  const comes = missing.includes(joiner) ? 1 : 0
  const goes = surplus.includes(leaver) ? 1 : 0
  if ((joiner >= 0 && comes === 0) || (leaver >= 0 && goes === 0)) return false
  const left = Math.max(missing.length - comes, surplus.length - goes)
  return left < Math.max(missing.length, surplus.length)
}

/**
 * The next move of a row that does not move yet. The move adds one node, removes one, or both. Its
 * replication factor is never below the number of holders after the move. Otherwise two quorums of
 * these holders might not share a replica.
 *
 * @param joiner -1 if no node joins.
 * @param factor The replication factor of the placement.
 */
export function moveOf(
  { row, surplus, wanted }: RowDifference,
  { joiner, leaver, factor }: Omit<RowMove, 'stage'>,
): RowMove {
  const count = row.holders.length + (joiner < 0 ? 0 : 1) - (surplus.includes(leaver) ? 1 : 0)
  return {
    stage: joiner < 0 ? 'joining' : 'copying',
    joiner,
    leaver,
    factor: count === wanted ? factor : Math.max(count, Math.min(row.factor, factor)),
  }
}
