import { isQuorum, membersOf, type NodeId, reachedByQuorum } from './configuration'
import { invariant } from './invariant'
import type { Log } from './log'
import type { Body } from './messages'

export interface LeadershipOptions {
  readonly electionTicks: number
  /** Ticks between a leader's heartbeats: a small fraction of `electionTicks`. */
  readonly heartbeatTicks: number
  /** How many entries a message may contain. Default 64. */
  readonly entriesPerMessage?: number
  /**
   * Whether a member is far, which means that it answers much later than the majority. Each message
   * repeats all unconfirmed entries, so a far member would get the same entries many times.
   * Instead, it gets new entries only after it answers, or with a heartbeat.
   */
  readonly isFar?: (id: NodeId) => boolean
}

/** How much of the log a member has. The leader tracks itself too: its own disk takes time. */
interface Progress {
  /** The next entry to send: `nextIndex` in the paper. */
  next: number
  /** The last entry that the member is known to have saved: `matchIndex` in the paper. */
  matched: number
  /** The index of the last entry in the latest message to the member. */
  sent: number
  /** Whether the member has answered since the last quorum check. */
  active: boolean
  /** Ticks until a snapshot may be sent again. */
  snapshotTicks: number
}

/** A leader's state for one term: how much of the log each member has, and what to send (§5.3). */
export class Leadership<Command, Data> {
  private readonly members = new Map<NodeId, Progress>()
  private ticks = 0

  constructor(
    private readonly id: NodeId,
    private readonly log: Log<Command, Data>,
    private readonly options: LeadershipOptions,
    private readonly send: (to: NodeId, body: Body<Command, Data>) => void,
  ) {}

  /** Returns false if no majority answered within an election timeout: the leader must resign. */
  tick(committed: number): boolean {
    this.ticks += 1
    for (const member of this.members.values()) member.snapshotTicks -= 1
    if (this.ticks % this.options.heartbeatTicks === 0) this.broadcast(committed, true)
    if (this.ticks % this.options.electionTicks !== 0) return true
    const hasAnswered = (id: NodeId) => id === this.id || this.members.get(id)?.active === true
    const hasQuorum = isQuorum(this.log.configuration, hasAnswered)
    for (const member of this.members.values()) member.active = false
    return hasQuorum
  }

  /** Sends every other member the entries that it lacks, or a heartbeat if it lacks none. */
  broadcast(committed: number, isHeartbeat = false): void {
    for (const id of membersOf(this.log.configuration)) {
      if (id === this.id || (!isHeartbeat && this.isAwaited(id))) continue
      this.sendTo(id, this.member(id), committed)
    }
  }

  /**
   * Handles a member's answer.
   * @param matched Whether the member's log equals ours up to `index`. If not, the entries after
   * `index` are sent again.
   */
  onAnswer(from: NodeId, matched: boolean, index: number, committed: number): void {
    const member = this.members.get(from)
    if (member === undefined || index > this.log.lastIndex) return
    member.active = true
    const before = member.next
    if (matched) {
      member.matched = Math.max(member.matched, index)
      member.next = Math.max(member.next, index + 1)
    } else {
      member.next = Math.max(member.matched, index) + 1
      member.sent = 0
    }
    const moved = member.next !== before && member.next <= this.log.lastIndex
    if (moved && from !== this.id && !this.isAwaited(from)) this.sendTo(from, member, committed)
  }

  /** This node has saved its own entries up to `index`. */
  onSaved(index: number): void {
    invariant(index >= this.matched(this.id), 'a leader saves its entries in order')
    invariant(index <= this.log.lastIndex, 'a leader removes none of its entries')
    this.member(this.id).matched = index
  }

  /** The last entry that a majority has saved. */
  reached(): number {
    return reachedByQuorum(this.log.configuration, (id) => this.matched(id))
  }

  matched(id: NodeId): number {
    return this.members.get(id)?.matched ?? 0
  }

  /** Whether the member is far, and has not yet confirmed the last entries sent to it. */
  private isAwaited(id: NodeId): boolean {
    const { sent, matched } = this.member(id)
    return sent > matched && this.options.isFar?.(id) === true
  }

  private member(id: NodeId): Progress {
    const known = this.members.get(id)
    if (known !== undefined) return known
    // Start at the last entry: it is being broadcast now, so the new member cannot have it yet.
    const member = {
      next: this.log.lastIndex,
      matched: 0,
      sent: 0,
      active: false,
      snapshotTicks: 0,
    }
    this.members.set(id, member)
    return member
  }

  private sendTo(id: NodeId, member: Progress, committed: number): void {
    invariant(member.matched < member.next, 'entries that a member has saved are not sent again')
    invariant(member.next <= this.log.lastIndex + 1, 'the next entry is at most one past the log')
    const { snapshot } = this.log
    const lacksSnapshot = member.next <= snapshot.index
    if (lacksSnapshot && member.snapshotTicks <= 0) {
      member.snapshotTicks = this.options.electionTicks
      this.send(id, { type: 'installSnapshot', snapshot })
      return
    }
    const previousIndex = lacksSnapshot ? snapshot.index : member.next - 1
    const previousTerm = this.log.termAt(previousIndex)
    invariant(previousTerm !== undefined, 'the entry before those that are sent is known')
    const { entriesPerMessage = 64 } = this.options
    const last = lacksSnapshot ? previousIndex : previousIndex + entriesPerMessage
    const entries = this.log.between(previousIndex + 1, last)
    member.sent = previousIndex + entries.length
    this.send(id, { type: 'appendEntries', previousIndex, previousTerm, entries, committed })
  }
}
