import { Sleeper, sleep, type Timer, type Tuning, tuningOf } from '@cassiopeia/env'
import {
  CassioError,
  CELL_STAMP_AT,
  type ChangesAnswer,
  type ChangesCursor,
  type ChangesParams,
  ConsistencyLevel,
  cellKey,
  invariant,
  isDead,
  NO_STAMP,
  type StampText,
  stampText,
} from '@cassiopeia/protocol'
import type { ClusterView } from '../../cluster/topology/cluster-view'
import { reachesVoters } from '../../cluster/topology/confirm-map'
import type { RowHistory } from '../../cluster/topology/map-updates'
import { ChangeVotes, type KeyQuestion, type UncertainChange, type Votes } from './change-votes'
import { isSameJournal, UNANSWERED, type WatchCursor } from './cursor'
import { decodeChanges, hasCopies } from './decode-changes'
import { FeedScope, rowOfKey } from './feed-scope'
import type { KeyFilter } from './filter'
import { Freshness, JournalLosses } from './freshness'
import type { Change, Question } from './key-versions'
import { ANSWER_BYTES_MAX } from './recorder'
import { isSameVersion, Reporter, type ReporterPorts } from './reporter'
import { RowVotes } from './row-votes'
import type { FeedAnswer } from './shared-poll'
import type { WatchLevel } from './watched-replicas'
import type { Watcher } from './watcher'

export interface FeedPorts extends ReporterPorts {
  readonly tuning?: Tuning | undefined
  view(): ClusterView | undefined
  /** The placement in cluster maps that the feed has skipped. If absent, these are unknown. */
  readonly rowsBetween?: RowHistory
  /** See `MapConfirmations`. If absent, no map is ever confirmed. */
  confirmedMs?(view: ClusterView, neededMs: number): number
  /** The monotonic time. The clock is read at each call. */
  nowMs(): number
  /** The time that a stamp would have now. */
  stampTimeMs(): number
  /** Writes a key's newest cell to all replicas. Resolves to false if that was not possible. */
  repair(key: Buffer): Promise<boolean>
  /** Asks a member, or this node itself, for the changes in its journal. */
  ask(seat: number, params: ChangesParams): Promise<FeedAnswer>
  /** No write to a CQL table takes longer. Only the feeds of tables need it. */
  readonly statementMsMax?: number
  /** If absent, members name their journals themselves. */
  newJournalName?(): string
}

/** A cluster member whose *journal*, a list of the changes that it has stored, this feed polls. */
interface Followed {
  /** The cursor in the member's journal. Undefined until the member has answered once. */
  cursor: ChangesCursor | undefined
  answeredMs: number
  /** The member has sent all changes that it had stored by this time, unless it has lost them. */
  coveredMs: number
  /** When the member last turned out to have lost changes. */
  lostMs: number
  lostWallMs: number
  /** Whether its latest request has been answered. Undefined until the first one has ended. */
  isAnswering: boolean | undefined
  /** Whether a long poll waits at the member, and whether a `probe` is in flight as well. */
  isHolding: boolean
  isProbed: boolean
}

/** A polled member waits this long for changes, before it answers that there are none. */
const WAIT_MS = 2_000
/** Replaces `WAIT_MS` while a change cannot be reported until more members have answered. */
const HURRY_MS = 50
const RETRY_MS = 200
const TICK_MS = 250
/**
 * If a member answers with a newer cluster map than this node has, the answer waits this long for
 * that map to arrive here. After that, the member counts as silent.
 */
const MAP_WAIT_MS = 2_000
/** A feed ends if too few members answer for this long. Another node's feed may reach them. */
const BLIND_MS_MAX = 10_000
/** If a feed cannot begin in this time, its watchers get an error. */
const START_MS_MAX = 4_000
/** The most keys read at a time to resolve uncertain changes or undecided versions. */
const LOOK_UPS_MAX = 100
/**
 * If the journals do not show in this time whether Paxos has decided a version, its key is read. An
 * earlier read could disturb a Paxos round that is only slow.
 */
const UNDECIDED_MS = 500
/** The approximate size of a batch for watchers. Answers to clients have a size limit. */
const BATCH_BYTES = 256 * 1024
/** The number of recently changed keys that a feed remembers: see `ChangeVotes`. */
const KEYS_MAX = 16_384
/** Cells that repair copies are not in the journals. Watchers are warned at most this often. */
const COPIES_GAP_MS = 1_000
const NEVER = Number.NEGATIVE_INFINITY
const LOST_REASON = 'nodes have restarted, or no longer know all their changes'

/**
 * Follows the changes of a key or of prefixes in the whole cluster. Each change is reported once to
 * all watchers. The changes of one key are reported in the order of their stamps.
 *
 * 1. The feed long-polls the journal (`change-journal.ts`) of each member that may hold the keys.
 *    `FeedScope` chooses these members.
 * 2. `ChangeVotes` merges the replicas' answers, and holds each version back until it is certain.
 *    If the journals leave a version in doubt, the feed reads its key.
 * 3. `Reporter` passes the changes to the watchers, with a cursor from which any node can continue.
 *
 * `Freshness` tracks the time up to which the feed has seen every acknowledged write. If changes
 * may be missing, for example because too many members have restarted, the watchers get a *gap*.
 */
export class Feed {
  /**
   * Resolves when every change that begins from now on will be reported.
   * @throws CassioError CASSIO_UNAVAILABLE.
   */
  readonly started: Promise<void>
  readonly freshness = new Freshness({
    coversWrites: (isKnown) => this.scope.coversWrites(isKnown),
    knownUntilMs: (hasAnswered, neededMs) =>
      this.scope.noticesEndOfMoves(hasAnswered)
        ? Number.POSITIVE_INFINITY
        : (this.ports.confirmedMs?.(this.scope.view!, neededMs) ?? NEVER),
  })
  private readonly scope: FeedScope
  private readonly votes: Votes
  private readonly reporter: Reporter
  private readonly lookUpsMax: number
  private readonly undecidedMs: number
  private readonly losses = new JournalLosses()
  private readonly members = new Map<string, Followed>()
  private readonly awaitingMap = new Set<Sleeper>()
  private readonly sinceMs: number
  /** The cursor from which the feed resumes, until it has begun to follow the members. */
  private from: WatchCursor | undefined
  private readonly isResumed: boolean
  /** The name that the feed proposes for new journals. */
  private journalName: string | undefined
  /** The result of `cursors`, until a member or its cursor changes. */
  private reached: WatchCursor | undefined
  private settleStart!: { resolve(): void; reject(error: Error): void }
  private timer: Timer | undefined
  private isStarted = false
  private isClosed = false
  /** When enough members were last found to be answering: see `isSeeing`. */
  private seenMs: number
  /** The cursor to report next. It waits until all changes before it have been reported. */
  private next: WatchCursor
  /** The value of `freshness.seenMs` when `next` was set. */
  private nextSeenMs = NEVER
  /** A watcher waits until it has all changes up to this time. */
  private wantedMs = NEVER
  /** The number of keys that are being read to learn whether a version was decided. */
  private asking = 0
  /** The number of changes that wait for `lookUp`, because they may have been reported before. */
  private doubts = 0
  /**
   * Whether a change in a moved partition has arrived since the last tick. Such a change can be
   * reported only after idle members have answered too, so `tick` calls `hurry`.
   */
  private hasMovedChanges = false
  /** Whether a gap for copies from another datacenter is due, and when the last one was. */
  private readonly copies = { isDue: false, reportedMs: NEVER }

  /**
   * @param from Undefined: the feed begins with the changes from now on.
   * @param onFailed Called when the feed has ended by itself.
   */
  constructor(
    readonly filter: KeyFilter,
    from: WatchCursor | undefined,
    private readonly ports: FeedPorts,
    private readonly onFailed: (feed: Feed) => void,
    readonly level: WatchLevel = ConsistencyLevel.QUORUM,
  ) {
    this.scope = new FeedScope(filter, from, level, ports.rowsBetween)
    this.from = from
    this.isResumed = from !== undefined
    this.sinceMs = from?.sinceMs ?? ports.stampTimeMs()
    const tuning = tuningOf(ports)
    this.lookUpsMax = tuning.threshold('watch.look-ups', LOOK_UPS_MAX, 2)
    this.undecidedMs = tuning.threshold('watch.undecided-ms', UNDECIDED_MS, 0)
    const journals = {
      coveredMs: (id: string) => this.members.get(id)?.coveredMs ?? NEVER,
      lostMs: (id: string) => this.members.get(id)?.lostMs ?? NEVER,
      lostWallMs: (id: string) => this.members.get(id)?.lostWallMs ?? NEVER,
    }
    this.votes =
      'table' in filter
        ? new RowVotes(ports.statementMsMax!)
        : new ChangeVotes(journals, {
            sinceMs: this.sinceMs,
            resumedMs: this.isResumed ? ports.stampTimeMs() : 0,
            keysMax: tuning.threshold('watch.keys', KEYS_MAX, 8),
          })
    this.seenMs = ports.nowMs()
    this.next = from ?? this.cursors()
    const batchBytes = tuning.threshold('watch.batch-bytes', BATCH_BYTES, 1)
    this.reporter = new Reporter(this.next, batchBytes, ports)
    this.started = new Promise((resolve, reject) => {
      this.settleStart = { resolve, reject }
    })
    // A caller that does not wait for the start need not handle its failure.
    this.started.catch(() => {})
    const view = ports.view()
    if (view !== undefined) this.setView(view)
    this.tick()
  }

  /** Everything up to here has been reported. */
  get cursor(): WatchCursor {
    return this.reporter.cursor
  }

  get watchers(): Set<Watcher> {
    return this.reporter.watchers
  }

  /**
   * Whether the watchers of another feed with the same filter can continue with this one. Neither
   * feed may have changes left to report, and both must have got equally far with every member.
   * There is one exception: for a member that neither feed can reach, this feed's cursor may be
   * behind the other's.
   */
  canTakeOver(other: Feed): boolean {
    if (!this.isQuiet || !other.isQuiet || this.members.size !== other.members.size) return false
    return [...this.members].every(([id, { cursor, isAnswering }]) => {
      const theirs = other.members.get(id)
      const journals = [cursor?.journal, theirs?.cursor?.journal]
      if (journals[0] !== journals[1] && !isSameJournal(journals[0] ?? '', journals[1] ?? '')) {
        return false
      }
      const moreOfTheirs = (theirs?.cursor?.number ?? 0) - (cursor?.number ?? 0)
      return isAnswering || theirs?.isAnswering ? moreOfTheirs === 0 : moreOfTheirs >= 0
    })
  }

  private get isQuiet(): boolean {
    return this.isStarted && !this.votes.isWaiting && !this.isInDoubt && this.reporter.isIdle
  }

  private get isInDoubt(): boolean {
    return this.doubts > 0 || this.copies.isDue || this.scope.isGapDue
  }

  onMapConfirmed(): void {
    if (!this.isClosed && this.freshness.seenMs < this.wantedMs) this.advance()
  }

  setView(view: ClusterView): void {
    if (this.isClosed) return
    const nowMs = this.ports.nowMs()
    const hasMoved = this.scope.setView(view, nowMs)
    if (hasMoved) this.wantedMs = nowMs
    this.followScope()
    for (const rest of this.awaitingMap) rest.wake()
    // Probes again: a probe's answer did not count if its member had a newer map than this node.
    if (this.freshness.seenMs < this.wantedMs) this.hurry(this.wantedMs)
  }

  /** Asks the members for their changes now, instead of waiting until their polls end. */
  hurry(nowMs: number): void {
    this.wantedMs = Math.max(this.wantedMs, nowMs)
    for (const [id, member] of this.members) {
      if (member.isHolding && !member.isProbed) void this.probe(id, member)
    }
  }

  close(why = new CassioError('CASSIO_CLOSED', 'the node is stopping')): void {
    if (this.isClosed) return
    this.isClosed = true
    this.timer?.cancel()
    for (const rest of this.awaitingMap) rest.wake()
    this.settleStart.reject(why)
    this.reporter.close(why)
  }

  /** Starts and stops following members, so that `members` matches the scope. */
  private followScope(): void {
    const { ids } = this.scope
    for (const id of this.members.keys()) {
      if (ids.has(id)) continue
      this.members.delete(id)
      this.freshness.onLeft(id)
    }
    const added = [...ids].filter((id) => !this.members.has(id))
    for (const id of added) this.members.set(id, this.newMember(this.from?.nodes.get(id)))
    this.from = undefined
    this.reached = undefined
    for (const id of added) void this.follow(id, this.members.get(id)!)
  }

  private newMember(cursor: ChangesCursor | undefined): Followed {
    return {
      cursor: cursor?.journal === UNANSWERED.journal ? undefined : cursor,
      answeredMs: this.ports.nowMs(),
      coveredMs: NEVER,
      lostMs: NEVER,
      lostWallMs: NEVER,
      isAnswering: undefined,
      isHolding: false,
      isProbed: false,
    }
  }

  private async follow(id: string, member: Followed): Promise<void> {
    while (this.follows(id, member)) {
      const seat = this.ports.view()!.seatOf(id)
      // A former holder of the key has left the cluster.
      if (seat < 0) {
        this.onSilence(id, member)
        return
      }
      try {
        const sentMs = this.ports.nowMs()
        const params = this.questionFor(member)
        member.isHolding = params.waitMs > 0
        const answer = await this.ports.ask(seat, params)
        member.isHolding = false
        if (this.scope.isAhead(answer)) await this.untilMapOf(answer)
        if (!this.follows(id, member)) return
        const { cells, askedMs = sentMs, waitedMs, wallMs } = answer
        const isPartial = cells.length >= ANSWER_BYTES_MAX
        this.freshness.onAnswer(id, { askedMs, isPartial, waitedMs, wallMs }, this.ports.nowMs())
        const doubts = this.onAnswer(id, member, answer)
        // This must follow `onAnswer`: once `coveredMs` has advanced, a version that is missing
        // from this member's changes counts as not stored there.
        if (!isPartial) member.coveredMs = Math.max(member.coveredMs, askedMs)
        this.advance()
        // A member's changes are reported before it is asked for more, so at most one answer waits
        // here.
        await this.lookUp(doubts)
        await this.reporter.done
      } catch (error) {
        // This node is stopping, and closes the feed next. A retry's timer would outlive it.
        const isOwn = seat === this.ports.view()!.ownIndex
        const isStopping = isOwn && (error as CassioError).code === 'CASSIO_CLOSED'
        if (isStopping || !this.follows(id, member)) return
        this.onSilence(id, member)
        if (!this.isStarted) this.advance()
        await sleep(this.ports.timers, RETRY_MS)
      }
    }
  }

  /** Rule 3 of `FeedScope`. @throws CassioError CASSIO_STALE_MAP if the map takes too long. */
  private async untilMapOf(answer: ChangesAnswer): Promise<void> {
    const { epoch } = answer
    const untilMs = this.ports.nowMs() + MAP_WAIT_MS
    const rest = new Sleeper(this.ports.timers)
    while (this.scope.isAhead(answer) && !this.isClosed) {
      const leftMs = untilMs - this.ports.nowMs()
      if (leftMs <= 0) throw new CassioError('CASSIO_STALE_MAP', `a member is at epoch ${epoch}`)
      this.awaitingMap.add(rest)
      await rest.sleep(leftMs)
      this.awaitingMap.delete(rest)
    }
  }

  private follows(id: string, member: Followed): boolean {
    return !this.isClosed && this.members.get(id) === member
  }

  private onSilence(id: string, member: Followed): void {
    member.isAnswering = false
    member.isHolding = false
    this.freshness.onSilence(id)
  }

  private questionFor(member: Followed): ChangesParams {
    const { cursor: from, isAnswering } = member
    const { filter } = this
    const waitMs = this.waitMsOf(member)
    const params = from === undefined ? { filter, waitMs } : { filter, waitMs, from }
    // A journal name is proposed only in the first requests, before the start: see `cursor.ts`.
    if (isAnswering !== undefined || this.isStarted || this.scope.kind !== 'all') return params
    this.journalName ??= this.ports.newJournalName?.()
    return { ...params, ...(this.journalName && { name: this.journalName }) }
  }

  /**
   * How long a member may wait for changes. It must answer immediately on the first request, after
   * a failure, and while a watcher waits for the answer.
   */
  private waitMsOf({ isAnswering, coveredMs }: Followed): number {
    if (!isAnswering || coveredMs < this.wantedMs) return 0
    return this.votes.isWaiting ? HURRY_MS : WAIT_MS
  }

  /**
   * While a long poll waits at a member, sends a second request that asks it to confirm now that it
   * has no changes. If the member has changes, or fails, its long poll ends anyway.
   */
  private async probe(id: string, member: Followed): Promise<void> {
    invariant(!member.isProbed, 'a member has one probe at a time')
    member.isProbed = true
    while (member.isHolding && member.coveredMs < this.wantedMs) {
      const [sentMs, from] = [this.ports.nowMs(), member.cursor]
      invariant(from !== undefined, 'a member that holds a poll has answered before')
      const seat = this.ports.view()!.seatOf(id)
      const params = { filter: this.filter, from, waitMs: 0 }
      const answer =
        seat < 0 ? undefined : await this.ports.ask(seat, params).catch(() => undefined)
      if (answer === undefined || !this.follows(id, member)) break
      if (this.scope.isAhead(answer)) break
      const { cells, next, isCutOff, askedMs = sentMs, wallMs } = answer
      const { journal, number } = member.cursor!
      const isWhole = !isCutOff && cells.length < ANSWER_BYTES_MAX
      if (
        isWhole &&
        (next.journal === journal || isSameJournal(next.journal, journal)) &&
        next.number <= number
      ) {
        member.coveredMs = Math.max(member.coveredMs, askedMs)
        this.freshness.onAnswer(id, { askedMs, isPartial: false, wallMs }, this.ports.nowMs())
        this.advance()
      } else if (member.cursor === from) break
    }
    member.isProbed = false
  }

  /** Processes a member's answer. @returns the changes that must be checked by a read. */
  private onAnswer(
    id: string,
    member: Followed,
    answer: ChangesAnswer,
  ): readonly UncertainChange[] {
    const nowMs = this.ports.nowMs()
    const isNew = member.cursor === undefined && this.isResumed
    // A member records changes only once it is asked. So a late first answer means lost changes.
    const isBehind = member.cursor === undefined && this.isStarted
    if (answer.isCutOff || isNew || isBehind) {
      member.lostMs = nowMs
      member.lostWallMs = answer.wallMs ?? NEVER
      if (!this.scope.wasJoining(id, answer.epoch)) this.onLoss(id, member, nowMs)
    }
    const { journal, number } = answer.next
    if (journal !== member.cursor?.journal || number !== member.cursor.number) {
      this.reached = undefined
    }
    member.cursor = answer.next
    member.answeredMs = nowMs
    member.isAnswering = true
    const ready: Change[] = []
    const isNewcomer = this.scope.isNewcomer(id)
    const view = this.ports.view()!
    const epoch = this.scope.movedAfterEpoch(
      (each) => (this.members.get(each)?.coveredMs ?? NEVER) > NEVER,
    )
    this.copies.isDue ||= hasCopies(view, id, answer, this.level)
    for (const [shown, replicas] of decodeChanges(view, id, answer, this.level)) {
      const hasMoved = epoch !== undefined && rowOfKey(view, cellKey(shown.cell, 0)).version > epoch
      this.hasMovedChanges ||= hasMoved
      const change = isNewcomer || hasMoved ? { ...shown, isHolder: false } : shown
      for (const each of this.votes.add(change, replicas, nowMs)) ready.push(each)
    }
    this.report(ready)
    const doubts = this.votes.doubts.splice(0)
    this.doubts += doubts.length
    return doubts
  }

  /** Updates freshness, scope and cursor after a member has answered. */
  private advance(): void {
    const { freshness, wantedMs } = this
    freshness.advanceByAll(this.members.keys())
    if (freshness.seenMs < wantedMs) freshness.advanceByQuorums(this.ports.nowMs(), wantedMs)
    this.drain()
    this.checkResumption()
    this.settle()
    // A member that first answers after the start counts as having lost changes. So the start waits
    // for slow members, but only until the next `tick`.
    if (!this.isStarted && this.hasAskedAll) this.start()
  }

  /** Whether the first request to each member has ended. */
  private get hasAskedAll(): boolean {
    return [...this.members.values()].every(({ isAnswering }) => isAnswering !== undefined)
  }

  private start(): void {
    if (this.isStarted || !this.isSeeing) return
    this.isStarted = true
    this.checkResumption()
    this.next = this.cursors()
    if (!this.isResumed) this.reporter.cursor = this.next
    this.votes.checkpoint()
    if (!this.isResumed) {
      this.settleStart.resolve()
      return
    }
    // A gap in the first answer needs a new cursor, or a watch that continues from it gets the same
    // gap again. `Reporter` passes the cursor on in microtasks.
    this.settle()
    this.ports.timers.soon(this.settleStart.resolve)
  }

  /**
   * Reports a gap if a write may be lost that happened after the cursor that the feed resumes from.
   * A long journal takes several answers, and its member can fail between them, so one check at the
   * start is not enough.
   */
  private checkResumption(): void {
    if (!this.isStarted || !this.scope.isResuming) return
    const members = [...this.members.values()]
    const unread = members.filter(({ coveredMs, lostMs }) => coveredMs === NEVER || lostMs > NEVER)
    const unknown = unread.filter(({ isAnswering, lostMs }) => !isAnswering || lostMs > NEVER)
    if (this.scope.hasLostQuorum(unknown.length)) {
      this.reportLoss('nodes have left the cluster, or cannot show their changes')
    } else if (this.scope.hasLostQuorum(unread.length)) return
    this.scope.onCaughtUp()
    this.reached = undefined
  }

  /**
   * Handles a member that has lost the changes since its last answer. Reports a gap unless the
   * other members together know all of these changes.
   */
  private onLoss(id: string, { cursor, answeredMs }: Followed, nowMs: number): void {
    let fromMs = cursor === undefined && this.isResumed ? 0 : answeredMs
    if (this.scope.isNarrow) {
      // A new replica may have taken writes before this node knew of it.
      if (cursor === undefined) fromMs = this.freshness.seenMs
      // The sooner other members cover this loss, the less likely it overlaps with another loss.
      this.hurry(this.ports.nowMs())
    }
    const lost = this.losses.add(id, fromMs, nowMs)
    this.freshness.onLoss(id, nowMs)
    if (!this.scope.coversWrites((each) => !lost.has(each))) this.reportLoss(LOST_REASON)
  }

  private reportLoss(reason: string): void {
    this.freshness.onGap()
    this.scope.onGap()
    this.reporter.reportGap(reason)
  }

  private reportCopies(nowMs: number): void {
    const { copies } = this
    if (!copies.isDue || nowMs - copies.reportedMs < COPIES_GAP_MS) return
    copies.isDue = false
    copies.reportedMs = nowMs
    this.reporter.reportGap('repair has copied changes from another datacenter')
  }

  /** Whether enough members answer for the feed to see all writes from now on. */
  private get isSeeing(): boolean {
    const { scope } = this
    const isAnswering = (id: string) => this.members.get(id)?.isAnswering === true
    if (!scope.coversNewWrites(isAnswering)) return false
    return scope.noticesEndOfMoves(isAnswering) || reachesVoters(scope.view!)
  }

  /** Stops following a key's former replicas once they have sent all their changes. */
  private drain(): void {
    const outcome = this.scope.drain(this.freshness.seenMs, this.ports.nowMs())
    // The gap waits for the first answers of new members, which may cause a gap anyway.
    const isDue = this.scope.isGapDue && this.hasAskedAll
    if (outcome === 'gap' || isDue) this.reportLoss('former replicas are silent, gone or unknown')
    if (outcome !== undefined) this.followScope()
  }

  private tick(): void {
    const nowMs = this.ports.nowMs()
    if (this.isSeeing) this.seenMs = nowMs
    this.freshness.advanceByQuorums(nowMs, this.wantedMs)
    if (this.freshness.isStuck(nowMs)) this.reportLoss(LOST_REASON)
    this.drain()
    this.reportCopies(nowMs)
    this.complete(nowMs)
    if (this.hasMovedChanges && this.votes.isWaiting) this.hurry(nowMs)
    this.hasMovedChanges = false
    this.askVerdicts()
    this.start()
    this.settle()
    const blindMs = nowMs - this.seenMs
    if (blindMs > (this.isStarted ? BLIND_MS_MAX : START_MS_MAX)) {
      const message = 'too few nodes answer, so changes could be missed'
      this.onFailed(this)
      this.close(new CassioError('CASSIO_UNAVAILABLE', message))
      return
    }
    this.timer = this.ports.timers.after(TICK_MS, () => this.tick())
  }

  /**
   * Reports changes that only a few replicas have sent, once it is safe: enough other replicas must
   * have answered a request that was sent after the change arrived.
   */
  private complete(nowMs: number): void {
    if (!this.votes.isWaiting) return
    const times = [...this.members.values()].map(({ coveredMs }) => coveredMs).sort((a, b) => b - a)
    // The map may name a node that this feed does not follow yet, or any more.
    const coveredBy = (id: string) => this.members.get(id)?.coveredMs ?? NEVER
    const coveredMs = times.find((ms) => this.scope.coversWrites((id) => coveredBy(id) >= ms))
    this.report(this.votes.complete(coveredMs ?? NEVER, nowMs))
  }

  /** Reads the keys of versions for which the journals do not show whether they took effect. */
  private askVerdicts(): void {
    const beforeMs = this.ports.nowMs() - this.undecidedMs
    for (const question of this.votes.ask(beforeMs, this.lookUpsMax - this.asking)) {
      void this.askVerdict(question)
    }
    invariant(this.asking <= this.lookUpsMax, 'a feed reads a limited number of keys at a time')
  }

  private async askVerdict(question: KeyQuestion): Promise<void> {
    this.asking += 1
    const found = await this.findVersion(question)
    this.asking -= 1
    if (this.isClosed) return
    this.report(this.votes.onFound(question, found, this.ports.nowMs()))
    if (this.asking > 0) return
    this.settle()
    this.askVerdicts()
  }

  /** See `KeyVersions.onFound`. */
  private async findVersion(question: Question): Promise<StampText | undefined> {
    const { cells, stamps, isPlain, proposed } = question
    const key = cellKey(cells[0]!, 0)
    // Rule 8 of `KeyVersions`: only all replicas together can refute a plain write.
    if (isPlain && !(await this.ports.repair(key))) return stamps.at(-1)
    const cell = await this.reporter.read(key, proposed)
    const found = cell && stampText(cell, CELL_STAMP_AT)
    if (!isPlain || found !== NO_STAMP) return found
    // Rule 9 of `KeyVersions`: the key has no cell, but its tombstone may have been purged.
    const nowMs = this.ports.stampTimeMs()
    const removal = cells.findLastIndex((each) => isDead(each, 0, nowMs))
    return stamps[removal] ?? NO_STAMP
  }

  private cursors(): WatchCursor {
    if (this.reached !== undefined) return this.reached
    const { cursorScope: scope } = this.scope
    const nodes = new Map<string, ChangesCursor>()
    let hasOpenLoss = false
    for (const [id, member] of this.members) {
      // After a loss the member's position is left out: a feed that resumed from that position
      // would not notice the loss.
      const isLost = this.freshness.hasOpenLoss(id)
      hasOpenLoss ||= isLost
      const cursor = isLost ? undefined : member.cursor
      const isListed = scope === undefined ? cursor !== undefined : this.scope.isNeeded(id)
      if (isListed) nodes.set(id, cursor ?? UNANSWERED)
    }
    const reached = { sinceMs: this.sinceMs, nodes, scope, membership: this.scope.membership }
    if (!hasOpenLoss) this.reached = reached
    return reached
  }

  /**
   * Moves the cursor forward once everything before it has been reported, so that watchers can
   * continue from there.
   */
  private settle(): void {
    if (!this.isStarted || !this.votes.isSettled || this.isInDoubt) return
    const { next } = this
    const { seenMs } = this.freshness
    const currentMs = this.votes.isWaiting ? this.nextSeenMs : seenMs
    this.next = this.cursors()
    this.nextSeenMs = seenMs
    this.votes.checkpoint()
    invariant(currentMs <= seenMs, 'a feed is current no further than it has seen')
    this.reporter.reportProgress(next, currentMs)
  }

  /**
   * Reads the keys of changes that may have been reported before. A change is reported if it is
   * still its key's current version. That keeps the order: nothing newer can have been reported.
   */
  private async lookUp(doubts: readonly UncertainChange[]): Promise<void> {
    for (let at = 0; at < doubts.length; at += this.lookUpsMax) {
      const some = doubts.slice(at, at + this.lookUpsMax).map(async (doubt) => {
        const { cell, isAtomic, stamp } = doubt.change
        const present = await this.reporter.read(cellKey(cell, 0), isAtomic ? stamp : undefined)
        this.doubts -= 1
        invariant(this.doubts >= 0, 'each doubt is resolved once')
        if (present === undefined || !isSameVersion(present, cell)) return
        this.report(this.votes.confirm(doubt, this.ports.nowMs()))
      })
      await Promise.all(some)
    }
  }

  private report(changes: readonly Change[]): void {
    if (this.votes.hasGap) {
      const what = 'table' in this.filter ? 'many changes' : 'an overwritten change'
      this.reporter.reportGap(`too few replicas can tell whether ${what} took effect`)
    }
    this.votes.hasGap = false
    this.reporter.report(changes)
  }
}
