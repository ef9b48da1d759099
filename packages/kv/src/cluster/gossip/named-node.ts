import { ConsistencyLevel, machineAddress, machineOf } from '@cassiopeia/protocol'
import { type ClusterView, quorumOf } from '../topology/cluster-view'

/** A node's claim to be named. The higher term wins, and of equal terms the lower seat. */
type Claim = readonly [term: number, seat: number]

/** The field `named` of a heartbeat: the best claim that its sender knows, and its verdict on it. */
export type NamedReport = readonly [...Claim, isDown: boolean]

const NO_CLAIM: Claim = [0, -1]
/** A peer's verdict counts for this many heartbeats. */
const VERDICT_BEATS = 5
/** A node claims only after being fit for this many heartbeats, so it knows the present claim. */
const FIT_BEATS = 5
/** The time that each candidate gives the one before it, in heartbeats. */
const TURN_BEATS = 3
/** Candidates after this many turns claim together, so that the wait is bounded. */
const TURNS_MAX = 2
/** A node is cut off after this many heartbeats. Fewer may only mean that it has been paused. */
const CUT_OFF_BEATS = 3
/** `onCutOff` is repeated once after this many, for clients that other nodes have sent back. */
const CUT_OFF_AGAIN_BEATS = 15
/**
 * A named node that seems down is withheld from clients for this many heartbeats, which is enough
 * for a new claim. Version 5 of node-redis would try to connect to a dead node for ever.
 */
const DOUBT_BEATS = 15
/** Whether a node can serve is judged by at most this many partitions. */
const SAMPLE_PARTITIONS = 256

/** What this node knows about itself and the other members, by seat. */
export interface NamedNodeFacts {
  view(): ClusterView | undefined
  /** Whether a member's heartbeats are overdue. That is so before the member is suspected. */
  isSilent(seat: number): boolean
  isReadOnly(seat: number): boolean
  /** Whether this node refuses requests because of its clock. */
  hasBadClock(): boolean
  isLeaving(): boolean
  /** The consistency level with which this node's clients begin. */
  readonly defaultLevel: ConsistencyLevel
}

/**
 * Chooses the one node of a datacenter that all its nodes name to Redis clients as the "master".
 * Any node serves any command, so two names at a time are harmless, and gossip is enough:
 *
 * 1. Nothing happens until a client has asked one of the nodes. From then on, each heartbeat has a
 *    `NamedReport`, and each node keeps the best claim that it has seen.
 * 2. A claim ends when its node gives it up, or when most of the other machines find that node
 *    down. So one broken link changes nothing.
 * 3. The nodes that are fit then claim the next term, in the order of their seats. A node claims
 *    only for itself, so a node of a release without this class is never chosen.
 *
 * A node that returns finds a higher term, so clients do not move back. Naming the first live
 * member would need no messages, but would move them twice for each restart.
 *
 * Lane 0 stands for its machine. Pure: heartbeats are the only clock.
 */
export class NamedNode {
  /** Called when another address is named. The node may be the same, if it has moved. */
  onSwitch: (from: string, to: string) => void = () => {}
  /** Called when this node can no longer serve, so that its clients should go elsewhere. */
  onCutOff: () => void = () => {}
  private isWanted = false
  private claim = NO_CLAIM
  /** The seat that was named last; -1 if none was. */
  private named = -1
  /** The address that was named last. */
  private address: string | undefined
  private readonly reports = new Map<number, { report: NamedReport; beat: number }>()
  private beats = 0
  /** For how many heartbeats in a row this node has been fit, unable to serve, or waiting. */
  private fitBeats = 0
  private unservedBeats = 0
  private vacantBeats = 0
  /** For how many heartbeats in a row the named node has seemed down. */
  private downBeats = 0

  constructor(readonly facts: NamedNodeFacts) {}

  /** Returns the seat to name to a client; undefined if the client should ask another node. */
  ask(): number | undefined {
    const view = this.facts.view()
    if (view === undefined || this.facts.isLeaving()) return undefined
    if (!this.isWanted && !this.serves(view)) return undefined
    this.isWanted = true
    this.rename(view)
    if (this.isCutOff || this.named < 0) return undefined
    return this.isUp(view, this.named) || this.downBeats >= DOUBT_BEATS ? this.named : undefined
  }

  /**
   * Returns a seat that may serve while this node cannot, for a client that asks no other node. If
   * this node is cut off, that is a node out of its reach. The choice is random, so that the client
   * gets past dead nodes when it asks again.
   * @param unit A random number, 0 <= n < 1.
   */
  guess(unit: number): number | undefined {
    const view = this.facts.view()
    if (view === undefined) return undefined
    const isOwnFault = this.facts.isLeaving() || this.facts.hasBadClock()
    if (!isOwnFault && this.serves(view)) return undefined
    const seats = this.machines(view)
      .filter((seat) => !view.isOnOwnMachine(seat) && !this.facts.isReadOnly(seat))
      .filter((seat) => this.isUp(view, seat) === isOwnFault)
    return seats[Math.floor(unit * seats.length)]
  }

  /** The seats that stand for the machines of this datacenter, in order. */
  machines(view: ClusterView): number[] {
    const isFirstLane = (seat: number) => !view.memberAt(seat)!.lane && !view.isSuperseded(seat)
    return view.everyone
      .filter((seat) => !view.isRemote(seat) && isFirstLane(seat))
      .sort((a, b) => a - b)
  }

  isUp(view: ClusterView, seat: number): boolean {
    return view.isLive(seat) && !this.facts.isSilent(seat)
  }

  /** The report for this node's heartbeats; undefined until a client has asked. */
  get report(): NamedReport | undefined {
    const view = this.facts.view()
    if (!this.isWanted || view === undefined) return undefined
    return [...this.claim, this.findsDown(view, this.claim[1])]
  }

  /** Handles the field `named` of a member's heartbeat. A malformed one is ignored. */
  onReport(senderId: string, report: unknown): void {
    const view = this.facts.view()
    if (view === undefined || !isReport(report)) return
    const sender = view.seatOf(senderId)
    if (sender < 0 || view.isRemote(sender)) return
    this.isWanted = true
    this.reports.set(sender, { report, beat: this.beats })
    const [term, seat] = report
    const isBetter = term > this.claim[0] || (term === this.claim[0] && seat < this.claim[1])
    if (isBetter) this.adopt(view, [term, seat])
  }

  /** Call it before each heartbeat. @returns whether this node has just claimed the name. */
  beat(): boolean {
    const view = this.facts.view()
    if (!this.isWanted || view === undefined) return false
    this.beats += 1
    this.downBeats = this.named < 0 || this.isUp(view, this.named) ? 0 : this.downBeats + 1
    this.unservedBeats = this.serves(view) ? 0 : this.unservedBeats + 1
    if ([CUT_OFF_BEATS, CUT_OFF_AGAIN_BEATS].includes(this.unservedBeats)) this.onCutOff()
    const own = view.ownIndex
    const machines = this.machines(view)
    const isFit = this.unservedBeats === 0 && machines.includes(own) && !this.findsDown(view, own)
    this.fitBeats = isFit ? this.fitBeats + 1 : 0
    const isWaiting = this.fitBeats >= FIT_BEATS && this.isVacant(view, machines)
    this.vacantBeats = isWaiting ? this.vacantBeats + 1 : 0
    const isBefore = (seat: number) =>
      seat < own && seat !== this.claim[1] && !this.findsDown(view, seat)
    const claims =
      isWaiting &&
      this.vacantBeats > TURN_BEATS * Math.min(TURNS_MAX, machines.filter(isBefore).length)
    if (claims) this.adopt(view, [this.claim[0] + 1, own])
    else this.rename(view)
    return claims
  }

  private get isCutOff(): boolean {
    return this.unservedBeats >= CUT_OFF_BEATS
  }

  private adopt(view: ClusterView, claim: Claim): void {
    this.claim = claim
    this.vacantBeats = 0
    this.rename(view)
  }

  /** Without a claim, names the node that is expected to make the first. */
  private rename(view: ClusterView): void {
    const before = this.named
    const seat = this.claim[1]
    if (view.memberAt(seat) !== undefined && !view.isRemote(seat)) this.named = seat
    else if (this.unservedBeats === 0) {
      this.named = this.machines(view).find((each) => !this.findsDown(view, each)) ?? -1
    }
    if (this.named !== before) this.downBeats = 0
    const member = view.memberAt(this.named)
    if (member === undefined) return
    const from = this.address
    this.address = machineAddress(member)
    if (from !== undefined && from !== this.address) this.onSwitch(from, this.address)
  }

  /** Whether the present claim has ended. */
  private isVacant(view: ClusterView, machines: readonly number[]): boolean {
    const [term, seat] = this.claim
    if (!machines.includes(seat)) return true
    if (seat === view.ownIndex) return false
    const verdictOf = (voter: number): boolean | undefined => {
      if (voter === view.ownIndex) return this.findsDown(view, seat)
      const latest = this.reports.get(voter)
      if (latest === undefined || this.beats - latest.beat > VERDICT_BEATS) return undefined
      return latest.report[0] === term && latest.report[1] === seat && latest.report[2]
    }
    if (verdictOf(seat) === true) return true
    const verdicts = machines.flatMap((voter) => (voter === seat ? [] : (verdictOf(voter) ?? [])))
    return 2 * verdicts.filter(Boolean).length > verdicts.length
  }

  /** This node's own verdict on whether a machine should not be named. */
  private findsDown(view: ClusterView, seat: number): boolean {
    const member = view.memberAt(seat)
    if (member === undefined || member.phase === 'draining') return true
    if (!this.isUp(view, seat) || this.facts.isReadOnly(seat)) return true
    if (seat === view.ownIndex && (this.isCutOff || this.facts.isLeaving())) return true
    if (member.lane === undefined) return false
    // The clients of a lane that hangs wait. Those of a lane that has ended go to other lanes.
    const hangs = (lane: number) => view.peers[lane]?.open === true && this.facts.isSilent(lane)
    return view.everyone.some(
      (lane) => machineOf(view.memberAt(lane)!) === machineOf(member) && hangs(lane),
    )
  }

  /**
   * Whether this node can serve at least half of the keys: with a quorum in the cluster or in its
   * datacenter, or at its default consistency level. Readiness asks for only one key, which both
   * sides of a split often have.
   */
  private serves(view: ClusterView): boolean {
    if (this.facts.hasBadClock()) return false
    const up = new Set(view.everyone.filter((seat) => this.isUp(view, seat)))
    if (up.size === view.everyone.length) return true
    const count = Math.min(SAMPLE_PARTITIONS, view.table.partitionCount)
    const levels: ConsistencyLevel[] = ['QUORUM', 'LOCAL_QUORUM', this.facts.defaultLevel]
    let served = 0
    for (let i = 0; i < count; i += 1) {
      const row = view.rowOf((i * view.table.partitionCount) / count)
      const live = row.readReplicas.reduce((all, seat, at) => all | (+up.has(seat) << at), 0)
      const isMet = (level: ConsistencyLevel) =>
        quorumOf(row, ConsistencyLevel[level]).present.isMet(live)
      if (levels.some(isMet)) served += 1
    }
    return 2 * served >= count
  }
}

function isReport(report: unknown): report is NamedReport {
  if (!Array.isArray(report)) return false
  const [term, seat, isDown] = report
  return Number.isSafeInteger(term) && Number.isSafeInteger(seat) && typeof isDown === 'boolean'
}
