import {
  type ClusterMember,
  ConsistencyLevel,
  machineAddress,
  machineOf,
  type TargetPlacement,
} from '@cassiopeia/protocol'
import { CLOCK_ADVICE } from '../../base/clock/clock-check'
import type { Stamper } from '../../base/clock/stamper'
import { type ClusterView, quorumOf, type Row } from '../topology/cluster-view'
import { GoalRows, placementTableOf } from '../topology/goal-rows'

/**
 * Returns why a load balancer should not send this node requests at this consistency level;
 * undefined if this node can serve them. Problems that all nodes may have at the same time, such as
 * full disks, are no reason: reads still work, and some node must serve them.
 *
 * @param level With datacenters the default is LOCAL_QUORUM, so that a datacenter that is cut off
 * from the others keeps its nodes in the load balancer.
 */
export function unreadiness(
  view: ClusterView | undefined,
  stamper: Pick<Stamper, 'refusal'>,
  level: ConsistencyLevel = view?.hasDatacenters === true ? 'LOCAL_QUORUM' : 'QUORUM',
): string | undefined {
  if (view === undefined) return 'the cluster has not formed yet'
  if (!canRead(view, level)) {
    return `too few other nodes can be reached: no key can be read at ${level}`
  }
  return clockReason(stamper)
}

/**
 * Returns why this node is not ready, if it has lost its disk and joined again as a new member.
 * Returns undefined once it has the data of the former member at its address. If the node were
 * ready without that data, a rolling restart would go on and stop the next node.
 */
export function replacementReason(view: ClusterView): string | undefined {
  const { members, removed, seats, rows, before } = view.map
  const own = view.memberAt(view.ownIndex)!
  const { address, phase } = own
  // Only members that joined before this node count. A later member at this address merely stood in
  // for this node.
  const isFormer = (each: Pick<ClusterMember, 'id' | 'address' | 'lane'>) =>
    (each.address === address || isSameFirstLane(each, own)) &&
    seats.indexOf(each.id) < view.ownIndex
  const former = removed.filter(isFormer).map(({ id }) => id)
  const namesFormer = (target: TargetPlacement) =>
    (target.tables ?? [target]).some(({ placement }) =>
      former.some((id) => placementTableOf(placement).memberIds.includes(id)),
    )
  const holder = members.find((each) => isFormer(each) && each.phase !== 'joined')
  // This node already has a share of the data. It may have got that share at another address, but
  // the map does not record that.
  if (holder !== undefined && phase !== 'joined') {
    return (
      'the former member at this address is still a member, and this node lacks its data: ' +
      `start it at another address, or type: cassio members --remove ${holder.id.slice(0, 8)}`
    )
  }
  // `--recover` removes members, but leaves them in the placement.
  if (holder !== undefined || namesFormer(view.map)) {
    return (
      'this node has lost its data, and has to replace the former member at its address: ' +
      'cassio members shows the command'
    )
  }
  if (former.length === 0) return undefined
  // After `--accept-loss`, a partition drops its lost replicas before the copy begins.
  const isReplacing = before !== undefined && namesFormer(before)
  const goal = new GoalRows(view.map, seats)
  for (const [partition, { holders }] of rows) {
    const isOwed =
      isReplacing &&
      !holders.includes(view.ownIndex) &&
      goal.rowOf(partition).holders.includes(view.ownIndex)
    if (!isOwed && !holders.some((seat) => former.includes(seats[seat]!))) continue
    return 'the data of the former member at this address is still being copied'
  }
  return undefined
}

/** Why a node without a supervisor is not ready, if other lanes hold its machine's data. */
export function missingLanesReason(view: ClusterView): string | undefined {
  const machine = machineOf(view.memberAt(view.ownIndex)!)
  const isMissing = (each: ClusterMember) =>
    each.lane && each.machine === machine && each.phase !== 'joined'
  if (!view.map.members.some(isMissing)) return undefined
  return "this machine's other lanes hold data, but do not run: start it by `cassio node`"
}

/** Lane 0 has another address than a plain node on the same machine. */
function isSameFirstLane(a: Pick<ClusterMember, 'address' | 'lane'>, b: ClusterMember): boolean {
  return !a.lane && !b.lane && machineAddress(a) === machineAddress(b)
}

/** Why this node's clock prevents it from serving requests; undefined if it does not. */
function clockReason(stamper: Pick<Stamper, 'refusal'>): string | undefined {
  const refusal = stamper.refusal()
  if (refusal?.code !== 'CASSIO_STAMP_AHEAD') return undefined
  const { message, advice } = refusal
  return advice === CLOCK_ADVICE ? `${message}. ${advice}` : message
}

/**
 * Whether at least one key can be read. That is enough to be ready: if only some keys cannot be
 * read, other nodes could not read them either.
 */
function canRead(view: ClusterView, level: ConsistencyLevel): boolean {
  const isReadable = (row: Row) =>
    quorumOf(row, ConsistencyLevel[level]).present.isMet(view.liveAmong(row.readReplicas))
  // The first partition usually decides, and `allRows` takes long in a large cluster.
  return isReadable(view.rowOf(0)) || view.allRows.some(isReadable)
}

/** What a node reveals to everyone, with or without a secret. */
export interface HealthSource {
  /** Whether the node is shutting down and should get no more requests. */
  readonly isStopping: boolean
  /**
   * Why requests with this consistency level should go to another node; undefined if this one can
   * serve them. The default is QUORUM, or LOCAL_QUORUM in a cluster with datacenters.
   */
  unreadiness(level?: ConsistencyLevel): string | undefined
}
