import { nextPlacement, PlacementTable } from '@cassiopeia/placement'
import type {
  ClusterMap,
  ClusterMember,
  MapChange,
  MembersPlan,
  MembersRequest,
  TargetPlacement,
} from '@cassiopeia/protocol'
import { describeLosses, lossesOf } from './losses'
import { holdingsOf, planFigures } from './plan-figures'
import { type PlanFacts, parseRequest, refuse } from './plan-input'
import { namesFormerMembers, plannedMembers } from './plan-members'
import { refuseFullDisks, refuseLoss, refuseTooFew } from './plan-refusals'
import { endHoldsAfterLoss } from './tombstone-holds'

export interface PlannedChange {
  readonly change: MapChange
  readonly plan: MembersPlan
}

type Sharing = Pick<TargetPlacement, 'members' | 'replicationFactor'>

/**
 * The change of the cluster map that begins a requested change of members, and an estimate of what
 * it will move. It contains only the new placement: `Rebalancer` moves the rows afterwards.
 *
 * @param requested May come unchecked from a client.
 * @throws CassioError CASSIO_REFUSED when the change is impossible; the message says why, and what
 * to do instead. CASSIO_INVALID when `requested` is malformed.
 */
export function planChange(
  map: ClusterMap,
  requested: MembersRequest,
  facts: PlanFacts,
): PlannedChange {
  const { members, dead, heirs } = plannedMembers(map, parseRequest(requested), facts)
  const { replicationFactor = map.replicationFactor } = requested
  refuseTooFew(map, { members, replicationFactor })
  const losses = lossesOf(map, { dead, isLive: (seat) => facts.isLive(seat) })
  if (requested.acceptLoss !== true) refuseLoss(map, losses)
  const table = tableFor(map, { members, replicationFactor }, heirs)
  const plan = planFigures({ map, members, table, facts })
  refuseFullDisks(plan, map.before && presentFigures(map, facts), facts)
  const placement = Buffer.from(table.toBytes())
  const lost = describeLosses(losses)
  return {
    change: {
      epoch: map.epoch,
      members,
      ...(placement.equals(map.placement) ? {} : { placement }),
      ...(replicationFactor === map.replicationFactor ? {} : { replicationFactor }),
      ...(map.before === undefined ? { before: goalOf(map) } : {}),
      ...(lost === undefined ? {} : endHoldsAfterLoss(map)),
    },
    plan: { ...plan, ...(lost === undefined ? {} : { lost }) },
  }
}

/**
 * The change that restores the members and the placement from before the current change. Members
 * that were removed meanwhile stay out, because their ids are banned. Nodes that have joined since
 * stay members without data.
 *
 * @param isRepeat The client may have sent this request before.
 * @returns undefined for a repeated request that has been carried out.
 * @throws CassioError CASSIO_REFUSED when no change is under way, or it is being cancelled already.
 */
export function cancelChange(map: ClusterMap): MapChange
export function cancelChange(map: ClusterMap, isRepeat: boolean): MapChange | undefined
export function cancelChange(map: ClusterMap, isRepeat = false): MapChange | undefined {
  const { before } = map
  if (before === undefined) throw refuse('there is no change to cancel')
  const { replicationFactor } = before
  const members = map.members.map((member) => asBefore(member, before))
  const present = new Set(map.members.map(({ id }) => id))
  const isWhole = PlacementTable.fromBytes(before.placement).memberIds.every((id) =>
    present.has(id),
  )
  // Some of the former members are gone, so there may be too few for the former factor.
  if (!isWhole) refuseTooFew(map, { members, replicationFactor })
  const placement = isWhole
    ? before.placement
    : Buffer.from(tableFor(map, { members, replicationFactor }).toBytes())
  const isBack =
    placement.equals(map.placement) &&
    replicationFactor === map.replicationFactor &&
    members.every((member, at) => isSameShare(member, map.members[at]!))
  if (isBack && isRepeat) return undefined
  if (isBack) throw refuse('the change is being cancelled already')
  const goal = { members, replicationFactor, placement }
  return { epoch: map.epoch, ...goal, before: goal }
}

/** The figures of the change that is under way. */
function presentFigures(map: ClusterMap, facts: PlanFacts): MembersPlan {
  const table = PlacementTable.fromBytes(map.placement)
  return planFigures({ map, members: map.members, table, facts })
}

/** The placement among the members that share the data, chosen so that the least data moves. */
function tableFor(
  map: ClusterMap,
  { members, replicationFactor }: Sharing,
  heirs: ReadonlyMap<string, string> = new Map(),
): PlacementTable {
  const sharing = sharingOf(members)
  const present = sharingOf(map.members)
  const isSame =
    !namesFormerMembers(map) &&
    replicationFactor === map.replicationFactor &&
    sharing.length === present.length &&
    sharing.every((member, at) => isSameShare(member, present[at]!))
  if (isSame) return PlacementTable.fromBytes(map.placement)
  const options = { replicationFactor, partitionBits: map.partitionBits }
  const staying = new Set([...sharing.map(({ id }) => id), ...heirs.values()])
  return nextPlacement(holdingsOf(map, { staying, heirs }), sharing, options)
}

function asBefore(member: ClusterMember, before: TargetPlacement): ClusterMember {
  const known = before.members.find(({ id }) => id === member.id)
  const { phase: _, ...rest } = member
  if (known === undefined) return { ...rest, phase: 'joined' }
  const { weight, phase } = known
  return { ...rest, weight, ...(phase === undefined ? {} : { phase }) }
}

function isSameShare(one: ClusterMember, other: ClusterMember): boolean {
  return one.id === other.id && one.phase === other.phase && one.weight === other.weight
}

function sharingOf(members: readonly ClusterMember[]): readonly ClusterMember[] {
  return members.filter(({ phase }) => phase === undefined)
}

function goalOf({ members, replicationFactor, placement }: ClusterMap): TargetPlacement {
  return { members, replicationFactor, placement }
}
