import { sleep, type Timer, type Timers } from '@cassiopeia/env'
import { partitionOf } from '@cassiopeia/placement'
import {
  CassioError,
  CELL_STAMP_AT,
  ChangeMark,
  type ChangesAnswer,
  type ChangesCursor,
  type ChangesParams,
  ConsistencyLevel,
  cellKey,
  compareStamps,
  keyHash,
  replicaBits,
  unpackCells,
} from '@cassiopeia/protocol'
import { type ClusterView, quorumOf, type Row } from '../topology/cluster-view'
import { type Change, ChangeVotes } from './change-votes'
import { isSameJournal, type WatchCursor } from './cursor'
import type { KeyFilter } from './filter'
import { Freshness } from './freshness'
import { Losses } from './losses'
import { ANSWER_BYTES_MAX } from './recorder'
import type { WatchEvent, Watcher } from './watcher'

/** What a feed needs of its node. */
export interface FeedPorts {
  readonly timers: Timers
  view(): ClusterView | undefined
  /** The current time. The clock is read at each call. */
  nowMs(): number
  /** The time that a stamp would have now. */
  stampTimeMs(): number
  /** Asks a member, or this node itself, for the changes that it has taken. */
  ask(seat: number, params: ChangesParams): Promise<ChangesAnswer>
  /**
   * Returns the current version of a key, as users see it. It is a tombstone if the key has no
   * value.
   */
  read(key: Buffer): Promise<Buffer>
}

/** A member whose changes this feed follows. */
interface Followed {
  /** The cursor in the member's journal. Undefined until it has answered once. */
  cursor: ChangesCursor | undefined
  /**
   * `heardMs`: when the member last answered. `shownMs`: when the request for that answer was sent.
   * The member has sent all changes that it had stored by `shownMs`.
   */
  heardMs: number
  shownMs: number
  isFollowing: boolean
  /** Its latest answer has arrived, and nothing has failed since. */
  isHeard: boolean
}

/** A member waits this long for changes, before it answers that there are none. */
const WAIT_MS = 2_000
/**
 * The shorter wait that applies while changes from other members depend on this member's answer.
 */
const HURRY_MS = 50
const RETRY_MS = 200
const LOOK_MS = 250
/** If a feed cannot see all changes for this long, it ends. Another node may see them. */
const BLIND_MS_MAX = 10_000
/** If a feed cannot begin in this time, its watchers get an error. */
const START_MS_MAX = 4_000
/**
 * At most this many doubtful changes of a member are looked up at a time. Each is tried `READS_MAX`
 * times.
 */
const LOOK_UPS_MAX = 100
const READS_MAX = 5
/** The approximate size of a batch for watchers. Answers to clients have a size limit. */
const BATCH_BYTES = 256 * 1024

/**
 * Follows the changes of some keys in the whole cluster. Every member is asked for the writes that
 * it has taken, and each change is reported once to all watchers. The changes of a key are reported
 * in the order of their stamps.
 */
export class Feed {
  readonly watchers = new Set<Watcher>()
  /**
   * Resolves when every change that begins from now on will be reported.
   * @throws CassioError CASSIO_UNAVAILABLE.
   */
  readonly started: Promise<void>
  readonly freshness = new Freshness((isKnown) => this.sees(isKnown))
  private readonly votes: ChangeVotes
  private readonly losses = new Losses()
  private readonly members = new Map<string, Followed>()
  private readonly sinceMs: number
  private readonly isResumed: boolean
  private settleStart!: { resolve(): void; reject(error: Error): void }
  private timer: Timer | undefined
  private isStarted = false
  private isClosed = false
  private seenMs: number
  /**
   * `told`: everything up to here has been reported. `next` replaces it once the waiting changes
   * have been reported, too.
   */
  private told: WatchCursor
  private next: WatchCursor
  /** What `freshness` had seen when `next` was set. */
  private nextSeenMs = Number.NEGATIVE_INFINITY
  /** Changes are reported one after the other, although some values must be read first. */
  private telling: Promise<void> = Promise.resolve()
  private untold = 0
  private doubts = 0

  /**
   * @param from Undefined: the feed begins with the changes from now on.
   * @param onFailed Called when the feed has ended by itself.
   */
  constructor(
    readonly filter: KeyFilter,
    from: WatchCursor | undefined,
    private readonly ports: FeedPorts,
    private readonly onFailed: (feed: Feed) => void,
  ) {
    this.isResumed = from !== undefined
    this.sinceMs = from?.sinceMs ?? ports.stampTimeMs()
    this.votes = new ChangeVotes(this.sinceMs)
    this.seenMs = ports.nowMs()
    for (const [id, cursor] of from?.nodes ?? []) this.members.set(id, this.newMember(cursor))
    this.told = from ?? this.cursors()
    this.next = this.told
    this.started = new Promise((resolve, reject) => {
      this.settleStart = { resolve, reject }
    })
    // A caller that does not wait for the start need not handle its failure.
    this.started.catch(() => {})
    this.followAll()
    this.look()
  }

  /** Everything up to here has been reported. */
  get cursor(): WatchCursor {
    return this.told
  }

  /**
   * Whether the watchers of another feed with the same filter can continue with this one. Neither
   * feed may have changes left to report, and both must have got equally far with every member.
   * There is one exception: for a member that neither feed can reach, this feed's cursor may be
   * behind the other's.
   */
  canTakeOver(other: Feed): boolean {
    if (!this.isQuiet || !other.isQuiet || this.members.size !== other.members.size) return false
    return [...this.members].every(([id, { cursor, isHeard }]) => {
      const theirs = other.members.get(id)
      const journals = [cursor?.journal, theirs?.cursor?.journal]
      if (journals[0] !== journals[1] && !isSameJournal(journals[0] ?? '', journals[1] ?? '')) {
        return false
      }
      const moreOfTheirs = (theirs?.cursor?.number ?? 0) - (cursor?.number ?? 0)
      return isHeard || theirs?.isHeard ? moreOfTheirs === 0 : moreOfTheirs >= 0
    })
  }

  private get isQuiet(): boolean {
    return this.isStarted && !this.votes.isWaiting && this.doubts === 0 && this.untold === 0
  }

  /** Call it when the members may have changed. */
  followAll(): void {
    const view = this.ports.view()
    if (view === undefined || this.isClosed) return
    for (const seat of view.everyone) {
      const { id } = view.memberAt(seat)!
      const member = this.members.get(id) ?? this.newMember(undefined)
      this.members.set(id, member)
      if (!member.isFollowing) void this.follow(id, member)
    }
  }

  close(why = new CassioError('CASSIO_CLOSED', 'the node is stopping')): void {
    if (this.isClosed) return
    this.isClosed = true
    this.timer?.cancel()
    this.settleStart.reject(why)
    for (const watcher of this.watchers) watcher.fail(why)
  }

  private newMember(cursor: ChangesCursor | undefined): Followed {
    return { cursor, heardMs: this.ports.nowMs(), shownMs: 0, isFollowing: false, isHeard: false }
  }

  private async follow(id: string, member: Followed): Promise<void> {
    member.isFollowing = true
    while (!this.isClosed) {
      const seat = this.ports.view()!.seatOf(id)
      // The member has left the cluster, and others hold its partitions now.
      if (seat < 0) {
        this.members.delete(id)
        this.freshness.onLeft(id)
        return
      }
      try {
        const askedMs = this.ports.nowMs()
        const { cursor: from } = member
        const params = { filter: this.filter, waitMs: this.waitMsOf(member), ...(from && { from }) }
        const answer = await this.ports.ask(seat, params)
        if (this.isClosed) return
        const { cells, waitedMs, wallMs } = answer
        const isPartial = cells.length >= ANSWER_BYTES_MAX
        this.freshness.onAnswer(id, { askedMs, isPartial, waitedMs, wallMs }, this.ports.nowMs())
        member.shownMs = askedMs
        const doubtful = this.onAnswer(id, seat, member, answer)
        // What the member has shown is reported before it is asked for more. So at most one answer
        // waits here.
        await this.lookUp(doubtful)
        await this.telling
      } catch (error) {
        // This node is stopping, and closes the feed next. A retry's timer would outlive it.
        const isOwn = seat === this.ports.view()!.ownIndex
        if (this.isClosed || (isOwn && (error as CassioError).code === 'CASSIO_CLOSED')) return
        member.isHeard = false
        this.freshness.onSilence(id)
        await sleep(this.ports.timers, RETRY_MS)
      }
    }
  }

  /**
   * How long a member may wait for changes: not at all before its first answer or after a failure.
   */
  private waitMsOf({ isHeard }: Followed): number {
    if (!isHeard) return 0
    return this.votes.isWaiting ? HURRY_MS : WAIT_MS
  }

  /** @returns the changes that must be looked up. */
  private onAnswer(
    id: string,
    seat: number,
    member: Followed,
    answer: ChangesAnswer,
  ): readonly Change[] {
    const nowMs = this.ports.nowMs()
    const isNew = member.cursor === undefined && this.isResumed
    // A member records changes only from its first answer on.
    const isBehind = member.cursor === undefined && this.isStarted
    if (answer.isCutOff || isNew || isBehind) this.onLoss(id, isNew ? 0 : member.heardMs, nowMs)
    member.cursor = answer.next
    member.heardMs = nowMs
    member.isHeard = true
    const view = this.ports.view()!
    const told: Change[] = []
    for (const [i, cell] of unpackCells(answer.cells).entries()) {
      const marks = answer.marks[i]!
      const key = cellKey(cell, 0)
      const hash = keyHash(key, 0, key.length)
      const { holders, factor } = view.rowOf(partitionOf(hash, view.table.partitionBits))
      // A node that is only joining the replicas may lack earlier changes.
      if (!holders.includes(seat)) continue
      const change = { cell, isValueless: (marks & ChangeMark.valueless) !== 0 }
      const isLate = (marks & ChangeMark.late) !== 0
      told.push(...this.votes.add(id, change, isLate, factor, nowMs))
    }
    this.tell(told)
    const { doubtful } = this.votes
    this.votes.doubtful = []
    this.doubts += doubtful.length
    this.freshness.advanceByAll(this.members.keys())
    this.settle()
    if (!this.isStarted && this.sees((each) => this.members.get(each)?.isHeard === true)) {
      this.isStarted = true
      this.next = this.cursors()
      if (!this.isResumed) this.told = this.next
      this.votes.checkpoint()
      this.settleStart.resolve()
    }
    return doubtful
  }

  /**
   * Handles a member's loss of its changes since `fromMs`. Reports a gap unless the other members
   * together know all of these changes.
   */
  private onLoss(id: string, fromMs: number, nowMs: number): void {
    const lost = this.losses.add(id, fromMs, nowMs)
    this.freshness.onLoss(id, nowMs)
    if (!this.sees((each) => !lost.has(each))) this.tellLoss()
  }

  private tellLoss(): void {
    this.freshness.onGap()
    this.tellGap('nodes have restarted, or no longer know all their changes')
  }

  /** Whether every acknowledged write is known to at least one of these members. */
  private sees(isKnown: (id: string) => boolean): boolean {
    const view = this.ports.view()
    if (view === undefined) return false
    if (view.everyone.every((seat) => isKnown(view.memberAt(seat)!.id))) return true
    const isSeen = (row: Row) => {
      const known = replicaBits(row.targets, (seat) => isKnown(view.memberAt(seat)?.id ?? ''))
      return quorumOf(row, ConsistencyLevel.QUORUM).present.isWitnessed(known)
    }
    const { filter } = this
    if ('key' in filter) {
      const hash = keyHash(filter.key, 0, filter.key.length)
      return isSeen(view.rowOf(partitionOf(hash, view.table.partitionBits)))
    }
    return view.allRows.every(isSeen)
  }

  private look(): void {
    const nowMs = this.ports.nowMs()
    if (this.sees((id) => this.members.get(id)?.isHeard === true)) this.seenMs = nowMs
    this.freshness.advanceByQuorums(nowMs)
    if (this.freshness.isStuck(nowMs)) this.tellLoss()
    this.complete()
    this.settle()
    const blindMs = nowMs - this.seenMs
    if (blindMs > (this.isStarted ? BLIND_MS_MAX : START_MS_MAX)) {
      const message = 'too few nodes answer, so changes could be missed'
      this.onFailed(this)
      this.close(new CassioError('CASSIO_UNAVAILABLE', message))
      return
    }
    this.timer = this.ports.timers.after(LOOK_MS, () => this.look())
  }

  /**
   * Reports changes that only few replicas have applied. Such a change waits until enough other
   * replicas have answered a request that was sent after the change was seen.
   */
  private complete(): void {
    if (!this.votes.isWaiting) return
    const times = [...this.members.values()].map(({ shownMs }) => shownMs).sort((a, b) => b - a)
    const shownMs = times.find((ms) => this.sees((id) => this.members.get(id)!.shownMs >= ms))
    if (shownMs !== undefined) this.tell(this.votes.complete(shownMs))
  }

  private cursors(): WatchCursor {
    const nodes = [...this.members].flatMap(([id, { cursor }]) =>
      cursor === undefined ? [] : [[id, cursor] as const],
    )
    return { sinceMs: this.sinceMs, nodes: new Map(nodes) }
  }

  /**
   * Moves the cursor forward once everything before it has been reported, so that watchers can
   * continue from there.
   */
  private settle(): void {
    if (!this.isStarted || !this.votes.isSettled || this.doubts > 0) return
    const { next } = this
    const { seenMs } = this.freshness
    const currentMs = this.votes.isWaiting ? this.nextSeenMs : seenMs
    this.next = this.cursors()
    this.nextSeenMs = seenMs
    this.votes.checkpoint()
    this.inOrder(async () => {
      this.told = next
      for (const watcher of this.watchers) watcher.tell({ events: [], cursor: next, currentMs })
    })
  }

  /**
   * Looks up changes that may have been reported before, and reports those that are still the
   * current version. In that case, nothing newer can have been reported.
   */
  private async lookUp(changes: readonly Change[]): Promise<void> {
    for (let at = 0; at < changes.length; at += LOOK_UPS_MAX) {
      const some = changes.slice(at, at + LOOK_UPS_MAX).map(async (change) => {
        const present = await this.read(cellKey(change.cell, 0))
        this.doubts -= 1
        if (present === undefined || !isSame(present, change.cell)) return
        this.tell(this.votes.confirm(change, this.ports.nowMs()))
      })
      await Promise.all(some)
    }
  }

  private tell(changes: readonly Change[]): void {
    if (changes.length === 0) return
    this.inOrder(async () => {
      const events: WatchEvent[] = []
      let bytes = 0
      for (const { cell, isValueless } of changes) {
        const whole = isValueless ? await this.read(cellKey(cell, 0)) : cell
        const isWhole = whole !== undefined && isSame(whole, cell)
        events.push({ type: 'change', cell: isWhole ? whole : cell, isOverwritten: !isWhole })
        bytes += cell.length
        // A large value is passed on alone.
        if (!isValueless && bytes < BATCH_BYTES) continue
        this.pass(events.splice(0))
        bytes = 0
      }
      this.pass(events)
    })
  }

  private tellGap(reason: string): void {
    this.inOrder(async () => this.pass([{ type: 'gap', reason }]))
  }

  private pass(events: readonly WatchEvent[]): void {
    if (events.length === 0) return
    for (const watcher of this.watchers) watcher.tell({ events, cursor: this.told })
  }

  private inOrder(run: () => Promise<void>): void {
    this.untold += 1
    this.telling = this.telling.then(run).finally(() => {
      this.untold -= 1
    })
  }

  /**
   * @returns undefined if all attempts to read the key have failed. The watchers get a gap then.
   */
  private async read(key: Buffer): Promise<Buffer | undefined> {
    for (let i = 0; i < READS_MAX && !this.isClosed; i += 1) {
      try {
        return await this.ports.read(key)
      } catch {
        await sleep(this.ports.timers, RETRY_MS)
      }
    }
    this.tellGap('a change could not be read')
    return undefined
  }
}

function isSame(a: Buffer, b: Buffer): boolean {
  return compareStamps(a, CELL_STAMP_AT, b, CELL_STAMP_AT) === 0
}
