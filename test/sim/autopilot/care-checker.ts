import type { ClusterMap, ClusterMember, MapChange } from '@cassiopeia/protocol'
import type { Node, SimulatedCluster } from '@cassiopeia/server'
import { GoalRows } from '../../../packages/kv/src/cluster/topology/goal-rows'
import { authorityOf } from '../members/map-watch'
import type { PlannedAutopilot } from './draw-autopilot'

const LOOK_EVERY_MS = 100
/** The leader cannot overlook a node that is up for this long. */
const NOTICED_MS = 1_200
/** A leader must notice a pause of this length. */
const PAUSE_MS = 3_500
/** The share of the time of death that is certain, since clocks drift. */
const CERTAIN_SHARE = 0.8

interface Proposing {
  readonly map: ClusterMap
  propose(change: MapChange): Promise<ClusterMap>
}

/** Says why a careful operator would keep these dead members; undefined if one may be removed. */
export function reasonToKeep(map: ClusterMap, dead: readonly ClusterMember[]): string | undefined {
  const holders = map.members.filter(({ phase }) => phase !== 'joined')
  const left = holders.filter((each) => !dead.includes(each))
  if (3 * (holders.length - left.length) >= holders.length) return 'a third of the nodes is away'
  const isRackAway = ({ rack }: ClusterMember) =>
    holders.filter((each) => each.rack === rack).length > 1 &&
    left.every((each) => each.rack !== rack)
  return dead.some(isRackAway) ? 'a rack is away' : undefined
}

/** Says what the cluster would lack without this member; undefined if it can be spared. */
export function lackWithout(map: ClusterMap, member: ClusterMember): string | undefined {
  const sharing = map.members.filter(({ phase }) => phase === undefined)
  const left = sharing.filter((each) => each !== member)
  const racksOf = (members: ClusterMember[]) => new Set(members.map(({ rack }) => rack)).size
  if (left.length < map.replicationFactor) return 'too few nodes are left'
  return racksOf(left) < Math.min(map.replicationFactor, racksOf(sharing))
    ? 'too few racks are left'
    : undefined
}

/**
 * Judges each change that a leader proposes: would a careful operator make it? In these runs the
 * operator only drains and cancels, so every other change of members is automatic.
 */
export class CareChecker {
  /** The addresses whose share the operator has taken. */
  readonly held = new Set<string>()
  private decided: ClusterMap | undefined
  /** By node id: since when it is up without a break, and when that was last noticeable. */
  private readonly upSinceMs = new Map<string, number>()
  private readonly noticedMs = new Map<string, number>()
  /** For each node that leads: since when without a long pause, and when it was last awake. */
  private readonly leads = new Map<Node, { sinceMs: number; awakeMs: number }>()
  private isOver = false

  constructor(
    private readonly cluster: SimulatedCluster,
    private readonly planned: PlannedAutopilot,
    private readonly report: (message: string) => void,
  ) {
    this.look()
  }

  adopt(node: Node): void {
    const authority = authorityOf(node) as unknown as Proposing
    const { propose } = authority
    authority.propose = (change) => {
      if (change.members !== undefined) this.judge(node, authority.map, change)
      return propose.call(authority, change)
    }
  }

  onDecided(map: ClusterMap): void {
    for (const { id, address, phase } of map.members) {
      const before = this.decided?.members.find((each) => each.id === id)
      if (before === undefined || before.phase === phase) continue
      if (phase === undefined) this.held.delete(address)
      else this.held.add(address)
    }
    this.decided = map
  }

  close(): void {
    this.isOver = true
  }

  private judge(leader: Node, map: ClusterMap, change: MapChange): void {
    const after = new Map(change.members!.map((member) => [member.id, member]))
    const added = map.members.filter(
      ({ id, phase }) => phase === 'joined' && after.has(id) && !after.get(id)!.phase,
    )
    const removed = map.members.filter(
      ({ id, phase, address }) =>
        !after.has(id) && phase !== 'draining' && added.every((each) => each.address !== address),
    )
    const complain = ({ address }: ClusterMember, what: string) =>
      this.report(`after epoch ${map.epoch}, ${address} is ${what}`)
    for (const member of added) {
      if (this.held.has(member.address)) complain(member, 'added against the operator')
    }
    for (const member of removed) {
      const reason = removed.length > 1 ? 'another one is too' : this.objection(leader, map, member)
      if (reason !== undefined) complain(member, `removed, although ${reason}`)
    }
  }

  private objection(leader: Node, map: ClusterMap, member: ClusterMember): string | undefined {
    const limitMs = this.cluster.simulation.nowMs - this.planned.removeDeadAfterMs * CERTAIN_SHARE
    if ((this.noticedMs.get(member.id) ?? 0) > limitMs) return 'it was up lately'
    const lead = this.leads.get(leader)
    const hasSlept = lead === undefined || this.cluster.simulation.nowMs - lead.awakeMs > PAUSE_MS
    if (hasSlept || lead.sinceMs > limitMs) return 'the leader is new, or was paused'
    if (mayStillRestore(map, member)) return 'an earlier removal is unfinished'
    const away = map.members.filter(({ id }) => !sees(leader, id))
    return reasonToKeep(map, away) ?? (member.phase ? undefined : lackWithout(map, member))
  }

  private look(): void {
    const { cluster } = this
    const { nowMs } = cluster.simulation
    const awake = cluster.contactPoints.flatMap((_, index) =>
      cluster.isRunning(index) && !cluster.machine(index).paused ? cluster.node(index) : [],
    )
    for (const node of awake) {
      const lead = this.leads.get(node)
      const sinceMs = lead === undefined || nowMs - lead.awakeMs > PAUSE_MS ? nowMs : lead.sinceMs
      if (authorityOf(node).isLeader) this.leads.set(node, { sinceMs, awakeMs: nowMs })
      else this.leads.delete(node)
    }
    const leaders = awake.filter((node) => this.leads.has(node))
    const isUp = (id: string) =>
      this.planned.isUndisturbed
        ? awake.some(({ nodeId }) => nodeId === id)
        : leaders.length > 0 && leaders.every((leader) => sees(leader, id))
    for (const { id } of this.decided?.members ?? []) {
      if (!isUp(id)) this.upSinceMs.delete(id)
      else if (!this.upSinceMs.has(id)) this.upSinceMs.set(id, nowMs)
      else if (nowMs - this.upSinceMs.get(id)! >= NOTICED_MS) this.noticedMs.set(id, nowMs)
    }
    if (!this.isOver) cluster.simulation.at(nowMs + LOOK_EVERY_MS, () => this.look())
  }
}

/**
 * Whether an earlier removal has left a partition short that can be restored while `dead` stays a
 * member. A partition that is to move to `dead` cannot, so waiting for it would never end. Unless
 * `dead` holds that partition, its removal costs the partition no replica.
 */
function mayStillRestore(map: ClusterMap, dead: ClusterMember): boolean {
  const isMember = (seat: number) => map.members.some(({ id }) => id === map.seats[seat])
  const seat = map.seats.indexOf(dead.id)
  const goal = new GoalRows(map, map.seats)
  return [...map.rows].some(
    ([partition, { holders }]) =>
      !holders.every(isMember) &&
      (holders.includes(seat) || !goal.rowOf(partition).holders.includes(seat)),
  )
}

function sees(node: Node, id: string): boolean {
  const { view } = node.coordinator.shared
  return view?.isLive(view.seatOf(id)) === true
}
