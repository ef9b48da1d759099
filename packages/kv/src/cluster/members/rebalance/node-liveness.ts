import { type ClusterMap, type ReplicaRow, type RowMove, replicaBits } from '@cassiopeia/protocol'
import { sitesOf } from '../../topology/cluster-view'
import type { ReportedSpace } from '../../topology/disk-margin'
import { Handover } from './handover'
import { MachineRule } from './machine-rule'
import type { Racks } from './rack-spread'
import type { SiteOf } from './row-moves'

export interface RebalancerFacts {
  /** Whether the node with this seat (member number) answers. */
  isLive(seat: number): boolean
  /** How long the node has been silent; 0 if it answers. */
  silentMs(seat: number): number
  /**
   * Whether the node is still a Raft voter. A voter stays a member until another node has taken its
   * vote. If this method is absent, no node counts as a voter.
   */
  isVoter?(seat: number): boolean
  /** What the node has reported about its disk. If this method is absent, all disks have space. */
  spaceOf?(seat: number): ReportedSpace
}

/**
 * A snapshot of the members' liveness, racks and disks, for one decision of the `Rebalancer`. This class
 * detects no failures itself: `gossip/` does.
 */
export class NodeLiveness {
  /**
   * By seat: for how many milliseconds the node has been silent. 0: it answers. Infinity: it is no
   * longer a member.
   */
  readonly silences: readonly number[]
  /** By seat: whether the node is being drained. */
  readonly isDraining: readonly boolean[]
  readonly racks: Racks
  readonly machines: MachineRule
  readonly siteOf: SiteOf
  private readonly spaces: readonly (ReportedSpace | undefined)[]

  constructor(map: ClusterMap, facts: RebalancerFacts) {
    const { members, seats } = map
    this.siteOf = sitesOf(map).of
    const phases = new Map(members.map(({ id, phase }) => [id, phase]))
    this.silences = seats.map((id, seat) => {
      if (!phases.has(id)) return Number.POSITIVE_INFINITY
      return facts.isLive(seat) ? 0 : Math.max(1, facts.silentMs(seat))
    })
    this.isDraining = seats.map((id) => phases.get(id) === 'draining')
    const racks = new Map(members.map(({ id, rack }) => [id, rack]))
    this.racks = seats.map((id) => racks.get(id))
    this.machines = new MachineRule(map)
    this.spaces = seats.map((_, seat) => facts.spaceOf?.(seat))
  }

  isLive(seat: number): boolean {
    return this.silences[seat] === 0
  }

  /** Whether partitions may begin to move to this node. */
  takesData(seat: number): boolean {
    return this.isLive(seat) && this.spaces[seat]?.isOutOfSpace !== true
  }

  /** Whether the joiner cannot finish this move. Beyond the copy, a move needs little space. */
  lacksSpace(partition: number, { joiner, stage }: RowMove): boolean {
    const space = this.spaces[joiner]
    if (space === undefined) return false
    return (space.isOutOfSpace && stage === 'copying') || space.oversized.includes(partition)
  }

  isMember(seat: number): boolean {
    return this.silences[seat] !== Number.POSITIVE_INFINITY
  }

  /** For how long a partition's move has lacked the live replicas it needs; 0 if it has them. */
  stalledMs(row: ReplicaRow): number {
    const { joiner } = row.move!
    const isWhole = row.scheme === undefined && row.holders.every((seat) => this.isLive(seat))
    if (isWhole && (joiner < 0 || this.isLive(joiner))) return 0
    const handover = new Handover(row, this.siteOf, (seat) => this.isMember(seat))
    const { replicas } = handover
    const sources = replicaBits(replicas, (seat) => seat !== joiner)
    const canContinue = (live: number) =>
      (live & sources) !== 0 && handover.isEnough(live) && handover.isServed(live)
    return Math.max(joiner < 0 ? 0 : this.silences[joiner]!, this.silenceOf(replicas, canContinue))
  }

  /** The milliseconds since enough replicas were last live; 0 if they are now. */
  private silenceOf(replicas: readonly number[], isEnough: (live: number) => boolean): number {
    const liveSince = (silenceMs: number) =>
      replicaBits(replicas, (seat) => this.silences[seat]! <= silenceMs)
    if (isEnough(liveSince(0))) return 0
    const silences = replicas.map((seat) => this.silences[seat]!).sort((a, b) => a - b)
    return silences.find((silenceMs) => isEnough(liveSince(silenceMs))) ?? Number.POSITIVE_INFINITY
  }
}
