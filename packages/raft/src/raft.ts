import { type Configuration, isVoter, membersOf, type NodeId, sameMembers } from './configuration'
import { type Ballot, Election, type ElectionOptions } from './election'
import type { Effect, Event, Refusal } from './events'
import { invariant } from './invariant'
import { Leadership, type LeadershipOptions } from './leadership'
import { type Content, Log } from './log'
import type { Body, Message } from './messages'
import { Outbox } from './outbox'
import { RollbackDetector } from './rollback-detector'
import type { State } from './state'
import { isConfiguration, isMessage, isState } from './validate'

/** How many entries may follow the snapshot. With more, proposals are refused. */
const ENTRIES_MAX = 1_000

export interface RaftOptions extends ElectionOptions, LeadershipOptions {
  readonly id: NodeId
}

/** Internal effects: this node's own vote and log entries. They count only once saved. */
type Own =
  | { readonly type: 'ownVote'; readonly ballot: Ballot }
  | { readonly type: 'ownEntries'; readonly term: number; readonly index: number }

type Received<Command, Data, Type> = Extract<Message<Command, Data>, { readonly type: Type }>

/**
 * One node of a replicated log. Pure: `step` takes an event and returns effects. The caller, called
 * the owner, does all waiting, sending and saving, and applies the committed commands.
 *
 * This file has the rules for terms, votes, commits and changes of voters. `election` decides when
 * to become a candidate, and counts votes. `leadership` tracks how much of the log each member has.
 * `log` has the entries. `outbox` holds effects back until the state is on disk.
 * `rollback-detector` recognises nodes whose disk has lost saved state.
 * @see Ongaro and Ousterhout, "In Search of an Understandable Consensus Algorithm (Extended
 *   Version)", 2014, whose sections are cited as §; and Ongaro's thesis, "Consensus: Bridging
 *   Theory and Practice".
 */
export class Raft<Command, Data> {
  private readonly log: Log<Command, Data>
  private readonly election: Election
  private readonly outbox: Outbox<Effect<Command, Data> | Own>
  private readonly rollbacks = new RollbackDetector()
  /** The effects of the current step. */
  private fresh: (Effect<Command, Data> | Own)[] = []
  /** A random number that identifies this run of the node. */
  private readonly life: number
  /** The value of `saves` when this run began. */
  private readonly born: number
  /** The number of the latest state. It rises with every change that must be saved. */
  private saves: number
  /** Whether anything has changed that must be saved. */
  private changed = false

  private currentTerm: number
  private vote: NodeId | null
  private outdated: boolean
  private commitIndex: number
  /** The index of the last entry that was delivered to the owner. */
  private delivered: number

  private knownLeader: NodeId | undefined
  private leadership: Leadership<Command, Data> | undefined

  /**
   * @param saved The latest saved state. On the first start: `foundingState` or `joiningState`.
   * @throws TypeError if `saved` is not a state; RangeError for tick options with which no leader
   * could be elected.
   */
  constructor(
    private readonly options: RaftOptions,
    saved: State<Command, Data>,
  ) {
    const { electionTicks, heartbeatTicks } = options
    if (!(heartbeatTicks >= 1 && electionTicks > heartbeatTicks)) {
      throw new RangeError('heartbeatTicks must be at least 1, and electionTicks must be above it')
    }
    if (!isState<Command, Data>(saved)) throw new TypeError('not a saved state of Raft')
    this.log = new Log(saved.snapshot, saved.entries)
    this.election = new Election(options)
    this.outbox = new Outbox(saved.saves)
    this.life = Math.floor(options.random() * 2 ** 48)
    this.born = saved.saves
    this.saves = saved.saves
    this.currentTerm = saved.term
    this.vote = saved.vote
    this.outdated = saved.outdated
    this.commitIndex = saved.snapshot.index
    this.delivered = saved.snapshot.index
  }

  /** A node is `outdated` if its disk has lost saved state. It then no longer takes part. */
  get role(): 'leader' | 'candidate' | 'follower' | 'outdated' {
    if (this.outdated) return 'outdated'
    if (this.leadership !== undefined) return 'leader'
    return this.election.isCandidate ? 'candidate' : 'follower'
  }

  get term(): number {
    return this.currentTerm
  }

  /**
   * The last known leader. Another node may have been elected since: only a commit proves that a
   * node still leads.
   */
  get leader(): NodeId | undefined {
    return this.knownLeader
  }

  /** The latest configuration in the log, which may not be committed yet. */
  get configuration(): Configuration {
    return this.log.configuration
  }

  /** Whether the owner has been given all entries of the log. They are then committed. */
  get isAtRest(): boolean {
    return !this.outdated && this.delivered === this.log.lastIndex
  }

  /** How many entries a member lacks, as far as we know. Undefined unless this node leads. */
  behind(id: NodeId): number | undefined {
    return this.leadership && this.log.lastIndex - this.leadership.matched(id)
  }

  /** @returns what the owner must do, in this order. @throws BrokenInvariant */
  step(event: Event<Command, Data>): Effect<Command, Data>[] {
    const { currentTerm: term, vote, commitIndex, saves } = this
    if (event.type === 'saved') this.onSaved(event.saves)
    else if (event.type === 'compact') this.onCompact(event.index, event.data)
    else if (event.type === 'tick') this.onTick()
    else if (this.outdated) this.refuse('outdated')
    else if (event.type === 'message') this.onMessage(event.message)
    else if (event.type === 'propose') this.onPropose(event.command)
    else this.onReconfigure({ voters: event.voters, listeners: event.listeners })
    const effects = this.settle()
    invariant(this.currentTerm >= term, 'the term never falls')
    invariant(this.commitIndex >= commitIndex, 'the commit index never falls')
    const isVoteKept = this.currentTerm > term || vote === null || this.vote === vote
    invariant(isVoteKept, 'a node votes once in a term')
    const isSame = this.currentTerm === term && this.vote === vote
    invariant(isSame || this.saves > saves, 'a new term or vote is saved')
    this.checkState()
    return effects
  }

  private checkState(): void {
    const { log, commitIndex, options } = this
    invariant(log.snapshot.index <= commitIndex, 'a snapshot covers only committed entries')
    invariant(this.delivered <= commitIndex, 'only committed entries are delivered')
    invariant(commitIndex <= log.lastIndex, 'committed entries stay in the log')
    invariant(log.lastTerm <= this.currentTerm, 'no entry is of a later term than its node')
    const leads = this.leadership !== undefined
    invariant(
      leads === (this.knownLeader === options.id),
      'a node names itself only while it leads',
    )
    if (!leads) return
    invariant(!this.outdated, 'an outdated node does not lead')
    invariant(!this.election.isCandidate, 'a leader is no candidate')
    invariant(log.lastTerm === this.currentTerm, "a leader's log ends with an entry of its term")
  }

  private onSaved(saves: number): void {
    if (!(saves <= this.saves)) throw new RangeError(`state ${saves} does not exist yet`)
    this.outbox.saved(saves)
  }

  /** Passes this step's effects through the outbox, and returns those that need not wait. */
  private settle(): Effect<Command, Data>[] {
    const effects: Effect<Command, Data>[] = []
    const before = this.saves
    for (;;) {
      if (this.changed) this.saves += 1
      this.changed = false
      for (const effect of this.fresh.splice(0)) {
        if (effect.type === 'refused' || effect.type === 'outdated') effects.push(effect)
        else this.outbox.hold(this.stamped(effect), this.saves, effect.type === 'send')
      }
      const effect = this.outbox.take()
      if (effect === undefined) break
      if (effect.type === 'ownVote') this.onVote(this.options.id, effect.ballot)
      else if (effect.type === 'ownEntries') this.onOwnEntries(effect)
      else effects.push(this.delivering(effect))
    }
    if (this.saves > before) effects.push({ type: 'save', state: this.state() })
    return effects
  }

  /** Sets a message's `saves` to the number of the state that the message depends on. */
  private stamped(effect: Effect<Command, Data> | Own): Effect<Command, Data> | Own {
    if (effect.type !== 'send') return effect
    return { type: 'send', message: { ...effect.message, saves: this.saves } }
  }

  private delivering(effect: Effect<Command, Data>): Effect<Command, Data> {
    if (effect.type === 'commit') {
      invariant(effect.entries[0]?.index === this.delivered + 1, 'entries are delivered in order')
      this.delivered = effect.entries.at(-1)!.index
    } else if (effect.type === 'install') {
      invariant(effect.snapshot.index > this.delivered, 'an installed snapshot undoes nothing')
      this.delivered = effect.snapshot.index
    }
    return effect
  }

  private state(): State<Command, Data> {
    const { saves, currentTerm: term, vote, outdated } = this
    const { snapshot, entries } = this.log
    return { saves, term, vote, outdated, snapshot, entries }
  }

  private send(to: NodeId, body: Body<Command, Data>): void {
    const { life, born, saves, currentTerm: term } = this
    const message = { from: this.options.id, to, term, life, born, saves, ...body }
    this.fresh.push({ type: 'send', message })
  }

  private refuse(reason: Refusal): void {
    this.fresh.push({ type: 'refused', reason })
  }

  private onTick(): void {
    if (this.outdated) return
    if (this.leadership !== undefined) {
      // A leader without answers from a majority cannot know whether it still leads (thesis, §6.2).
      if (!this.leadership.tick(this.commitIndex)) this.becomeFollower(this.currentTerm)
      return
    }
    if (!this.election.tick()) return
    this.knownLeader = undefined
    this.election.wait()
    if (this.log.mayNeed(this.options.id, this.commitIndex)) this.campaign(true)
  }

  /**
   * Asks for votes. The first phase is a pre-vote (`trial`), so that a candidate that cannot win
   * does not disturb the others (thesis, §9.6).
   */
  private campaign(trial: boolean): void {
    invariant(this.leadership === undefined && !this.outdated, 'only a follower stands')
    if (!trial) {
      this.currentTerm += 1
      this.vote = this.options.id
      this.changed = true
    }
    const wanted = trial ? this.currentTerm + 1 : this.currentTerm
    const { lastIndex, lastTerm } = this.log
    this.election.campaign({ trial, wanted })
    this.fresh.push({ type: 'ownVote', ballot: { trial, wanted } })
    for (const id of membersOf(this.log.configuration)) {
      if (id === this.options.id) continue
      this.send(id, { type: 'requestVote', trial, wanted, lastIndex, lastTerm })
    }
  }

  private onMessage(message: unknown): void {
    const { id } = this.options
    if (!isMessage<Command, Data>(message) || message.to !== id || message.from === id) {
      this.refuse('malformed')
      return
    }
    const seen = this.rollbacks.overtaken(message)
    if (message.type === 'outdated') this.onOutdated(message)
    else if (seen !== undefined) {
      this.send(message.from, { type: 'outdated', ofLife: message.life, seen })
    } else if (message.type === 'requestVote') this.onRequestVote(message)
    else this.onTermMessage(message)
  }

  private onTermMessage(
    message: Exclude<Message<Command, Data>, { type: 'requestVote' | 'outdated' }>,
  ): void {
    // Adopt a higher term even from a refused vote. Otherwise two nodes could block each other
    // forever: one with a long log and an old term, and one with a short log and a new term.
    if (message.term > this.currentTerm) this.becomeFollower(message.term)
    const isLate = message.term < this.currentTerm
    switch (message.type) {
      case 'voteAnswer':
        if (message.granted) this.onVote(message.from, message)
        return
      case 'appendAnswer':
        if (!isLate) this.onAppendAnswer(message)
        return
      case 'appendEntries':
      case 'installSnapshot':
        // The term in the answer tells a former leader that it no longer leads (§5.1).
        if (isLate) this.answer(message.from, false, this.commitIndex)
        else this.onLeader(message)
    }
  }

  private onRequestVote(message: Received<Command, Data, 'requestVote'>): void {
    const { from, trial, wanted, lastIndex, lastTerm } = message
    // While this node hears from a leader it grants no vote, so that no candidate, such as a
    // removed node, can depose that leader (§6). A node that has just started also refuses votes
    // for an election timeout, because it cannot know whether there is a leader. If the restarted
    // node's disk has lost state, the delay also gives the other nodes time to tell it so.
    const isFree = this.leadership === undefined && this.election.isQuiet
    if (isFree && !trial && wanted > this.currentTerm) this.becomeFollower(wanted)
    const isOpen = trial
      ? wanted > this.currentTerm
      : wanted === this.currentTerm && (this.vote === null || this.vote === from)
    const granted = isFree && isOpen && this.log.isUpToDate(lastIndex, lastTerm)
    if (granted && !trial) {
      this.changed ||= this.vote !== from
      this.vote = from
      this.election.wait()
    }
    this.send(from, { type: 'voteAnswer', trial, wanted, granted })
  }

  private onVote(from: NodeId, ballot: Ballot): void {
    if (!this.election.count(from, ballot, this.log.configuration)) return
    invariant(
      ballot.wanted === this.currentTerm + (ballot.trial ? 1 : 0),
      'an election ends with its term',
    )
    if (ballot.trial) this.campaign(false)
    else this.becomeLeader()
  }

  private becomeLeader(): void {
    invariant(this.vote === this.options.id, 'a leader has voted for itself')
    invariant(this.log.lastTerm < this.currentTerm, 'a new leader has no entry of its term yet')
    this.election.end()
    this.knownLeader = this.options.id
    this.leadership = new Leadership(this.options.id, this.log, this.options, (to, body) =>
      this.send(to, body),
    )
    // Entries of earlier terms commit only together with an entry of this term (§5.4.2, §8).
    this.append({ type: 'empty' })
  }

  /** A higher term ends any role that this node had in the lower one (§5.1). */
  private becomeFollower(term: number, leader?: NodeId): void {
    invariant(term >= this.currentTerm, 'a node follows no earlier term')
    if (term > this.currentTerm) {
      this.currentTerm = term
      this.vote = null
      this.changed = true
    }
    if (this.leadership !== undefined) this.election.onLeaderLost()
    this.leadership = undefined
    this.election.end()
    this.knownLeader = leader
  }

  private onLeader(message: Received<Command, Data, 'appendEntries' | 'installSnapshot'>): void {
    if (this.leadership !== undefined) {
      throw new Error(`${message.from} and ${this.options.id} both lead term ${this.currentTerm}`)
    }
    this.becomeFollower(message.term, message.from)
    this.election.onLeaderMessage()
    if (message.type === 'appendEntries') this.onAppendEntries(message)
    else this.onInstallSnapshot(message)
  }

  private onAppendEntries(message: Received<Command, Data, 'appendEntries'>): void {
    const { from, previousIndex, previousTerm, entries, committed } = message
    // What the snapshot covers was committed, so both logs agree on it.
    const isCovered = previousIndex < this.log.snapshot.index
    if (!isCovered && this.log.termAt(previousIndex) !== previousTerm) {
      // The leader has every entry that we have committed. So it can resume from our commit index,
      // and need not search for the last common entry (§5.3).
      this.answer(from, false, this.commitIndex)
      return
    }
    if (this.log.merge(entries, this.commitIndex)) this.changed = true
    const last = previousIndex + entries.length
    this.commit(Math.min(committed, last))
    this.answer(from, true, last)
  }

  private onInstallSnapshot({ from, snapshot }: Received<Command, Data, 'installSnapshot'>): void {
    if (snapshot.index > this.commitIndex) {
      this.log.install(snapshot)
      this.changed = true
      this.commitIndex = snapshot.index
      this.fresh.push({ type: 'install', snapshot })
    }
    this.answer(from, true, snapshot.index)
  }

  private answer(to: NodeId, matched: boolean, index: number): void {
    this.send(to, { type: 'appendAnswer', matched, index })
  }

  private onAppendAnswer({ from, matched, index }: Received<Command, Data, 'appendAnswer'>): void {
    this.leadership?.onAnswer(from, matched, index, this.commitIndex)
    this.advance()
  }

  private onOwnEntries({ term, index }: Extract<Own, { type: 'ownEntries' }>): void {
    if (term !== this.currentTerm) return
    this.leadership?.onSaved(index)
    this.advance()
  }

  /**
   * Commits the entries that a majority has saved, if the last of them is of this term (§5.4.2).
   */
  private advance(): void {
    const reached = this.leadership?.reached() ?? 0
    if (reached <= this.commitIndex || this.log.termAt(reached) !== this.currentTerm) return
    this.commit(reached)
    this.leadership?.broadcast(this.commitIndex)
    this.finishReconfiguration()
  }

  private commit(index: number): void {
    if (index <= this.commitIndex) return
    invariant(index <= this.log.lastIndex, 'only entries of the log are committed')
    this.fresh.push({ type: 'commit', entries: this.log.between(this.commitIndex + 1, index) })
    this.commitIndex = index
  }

  /**
   * Leaves a joint configuration once it is committed. After that a leader that is no longer a
   * voter steps down (§6).
   */
  private finishReconfiguration(): void {
    const { configuration, configurationIndex } = this.log
    if (configurationIndex > this.commitIndex) return
    const { next, listeners } = configuration
    if (next !== undefined) {
      this.append({ type: 'configuration', configuration: { voters: next, listeners } })
    } else if (!isVoter(configuration, this.options.id)) this.becomeFollower(this.currentTerm)
  }

  private onPropose(command: Command): void {
    if (this.leadership === undefined) this.refuse('notLeader')
    else if (this.log.entries.length >= ENTRIES_MAX) this.refuse('full')
    else this.accept({ type: 'command', command })
  }

  private onReconfigure(wanted: Configuration): void {
    if (!isConfiguration(wanted) || wanted.voters.length === 0)
      throw new TypeError('the configuration needs at least one voter')
    const { configuration, configurationIndex } = this.log
    // Before an entry of its own term is committed, a leader may not know of a change in progress.
    const hasBegun = this.log.termAt(this.commitIndex) === this.currentTerm
    if (this.leadership === undefined) this.refuse('notLeader')
    else if (!hasBegun || configurationIndex > this.commitIndex) this.refuse('busy')
    else if (sameMembers(configuration.voters, wanted.voters)) {
      this.accept({ type: 'configuration', configuration: wanted })
    } else {
      const { voters, listeners } = wanted
      const joint = { voters: configuration.voters, next: voters, listeners }
      this.accept({ type: 'configuration', configuration: joint })
    }
  }

  private accept(content: Content<Command>): void {
    this.append(content)
    this.fresh.push({ type: 'accepted', index: this.log.lastIndex, term: this.currentTerm })
  }

  private append(content: Content<Command>): void {
    invariant(this.leadership !== undefined, 'only a leader creates entries')
    const index = this.log.lastIndex + 1
    const term = this.currentTerm
    this.log.append({ index, term, ...content })
    this.changed = true
    this.fresh.push({ type: 'ownEntries', term, index })
    this.leadership.broadcast(this.commitIndex)
  }

  private onCompact(index: number, data: Data): void {
    if (index > this.delivered) throw new RangeError(`entry ${index} has not been delivered yet`)
    if (index <= this.log.snapshot.index) return
    this.log.compact(index, data)
    this.changed = true
  }

  /** Another node reports that this node has started from an older state than it once saved. */
  private onOutdated({ ofLife, seen }: Received<Command, Data, 'outdated'>): void {
    if (ofLife !== this.life || seen <= this.born) return
    this.becomeFollower(this.currentTerm)
    this.outbox.clear()
    this.outdated = true
    this.changed = true
    this.fresh.push({ type: 'outdated' })
  }
}
