import { invariant } from '@cassiopeia/protocol'
import { type Scheduled, UNSCHEDULED } from '../deadline-queue'

/**
 * Decides when a call on a key may begin. Pure.
 *
 * A key has one queue for each need (`needOf`), and three rules order its calls:
 *
 * 1. A queue starts its entries in the order of their numbers. An entry starts when the running
 *    ones have ended, or have its `Mode` and can share it. This wait has no limit, because whatever
 *    holds up the earlier call would hold up the later one too.
 * 2. An entry also waits for earlier entries of the other queues, but only until those are
 *    `OVERTAKE_MS` old. They may lack replicas that the entry does not need.
 * 3. Claims hold later entries back for at most `CLAIM_MS_MAX`, because a commit cannot be
 *    repeated at another node, and so may be stuck on a healthy cluster.
 *
 * Entries wait only for entries with lower numbers, or for those that run already. So the queues of
 * a transaction's keys form no cycle.
 */

/** The age from which a call may be overtaken by calls with another need. */
const OVERTAKE_MS = 250
/** How long calls wait for transactions, as nodes do for a stuck one. */
const CLAIM_MS_MAX = 1_000
/** The most atomic calls in one chain: half of what a node accepts on a connection. */
export const CHAIN_MAX = 128

/**
 * How an entry uses its key. Entries with the same mode run together, except for 'write'.
 * - 'write': a write, or the `Hold` of an update.
 * - 'timestamp': a write with a `timestamp`. Such writes have the same result in any order.
 * - 'claim': a transaction that may write. The client's `GroupScheduler` orders transactions.
 * - 'observe': a transaction that has only read the key. It holds back only writes.
 * - 'held': a write within the running `Hold`. It waits only for strays, and is not counted.
 */
export type Mode = 'read' | 'write' | 'timestamp' | 'claim' | 'observe' | 'held'

export interface Entry {
  /** The entry's position among the client's calls. */
  readonly number: number
  mode: Mode
  isDone: boolean
  queue: CallQueue | undefined
  /** Until this time the entry waits for other queues. */
  gateMs: number
}

/** An attempt of a failed write, which a node may carry out until its deadline. */
export interface Stray {
  readonly deadlineMs: number
  /** Called when its answer is no longer needed. */
  abandon(): void
}

function isWriting(mode: Mode): boolean {
  return mode === 'write' || mode === 'timestamp'
}

/** What the calls on one key share, whatever their needs. */
export class KeyState implements Scheduled {
  wakeMs = UNSCHEDULED.wakeMs
  index = UNSCHEDULED.index
  readonly queues: CallQueue[] = []
  /** The claims in its queues. */
  readonly claims = new Set<Entry>()
  /** The entry that was added last. */
  last: Entry | undefined
  /** The last entry whose need was unknown. Until it ends, later entries join its queue. */
  guessed: Entry | undefined
  /** No write begins while the key has strays. */
  strays: Stray[] = []
  /** Writes carry a floor until this time. `floorMs` is 0 until the first of them is sent. */
  floorUntilMs = 0
  floorMs = 0
  /** Whether a plain write with an unknown outcome may have a stamp above the key's. */
  needsBarrier = false

  constructor(readonly id: number) {}

  get hasWrites(): boolean {
    return this.queues.some(({ writes }) => writes > 0)
  }

  queueFor(need: number): CallQueue {
    for (const queue of this.queues) if (queue.need === need) return queue
    const queue = new CallQueue(this, need)
    this.queues.push(queue)
    return queue
  }
}

/** The calls on one key that have the same need. */
export class CallQueue {
  /** In the order of their calls. An entry that ends while it waits stays until it reaches the front. */
  readonly waiting: Entry[] = []
  readonly running = new Set<Entry>()
  /** How many of the waiting and running entries are writes or holds. */
  writes = 0
  /** Limits the next chain to twice the calls that the last chain got through. */
  chainMax = CHAIN_MAX
  /** The mode of the running entries. */
  private mode: Mode = 'write'
  /** The entries of the mode 'observe' that have begun. They are not among the `running`. */
  private observers: Set<Entry> | undefined
  /** When the newest entry was called, and the newest one that may write. */
  private calledMs = Number.NEGATIVE_INFINITY
  private writeCalledMs = Number.NEGATIVE_INFINITY
  /** Since when the first waiting entry has been held back by claims. */
  private claimedSinceMs = Number.POSITIVE_INFINITY

  constructor(
    readonly key: KeyState,
    readonly need: number,
  ) {}

  get isEmpty(): boolean {
    return this.waiting.length + this.running.size + (this.observers?.size ?? 0) === 0
  }

  /** Counts an entry, which the caller then passes to `run` or `wait`. */
  add(entry: Entry, calledMs: number): void {
    const { mode } = entry
    entry.queue = this
    for (const other of this.key.queues) {
      const earlierMs = mode === 'read' ? other.writeCalledMs : other.calledMs
      if (other !== this) entry.gateMs = Math.max(entry.gateMs, earlierMs + OVERTAKE_MS)
    }
    this.calledMs = calledMs
    if (mode !== 'read') this.writeCalledMs = calledMs
    if (isWriting(mode)) this.writes += 1
    else if (mode !== 'read') this.key.claims.add(entry)
  }

  /** Only the claim of a transaction that has been running for a while passes other entries. */
  wait(entry: Entry): void {
    const { waiting } = this
    let at = waiting.length
    while (at > 0 && waiting[at - 1]!.number > entry.number) at -= 1
    if (at === waiting.length) waiting.push(entry)
    else waiting.splice(at, 0, entry)
  }

  run(entry: Entry): void {
    const { mode } = entry
    if (mode === 'observe') {
      this.observers ??= new Set()
      this.observers.add(entry)
    } else if (mode !== 'held') {
      if (this.running.size === 0) this.mode = mode
      this.running.add(entry)
    }
  }

  /** Starts waiting entries, given in their order, together with the one that has just begun. */
  runWithFirst(entries: readonly Entry[]): void {
    const { waiting, running } = this
    for (const entry of entries) running.add(entry)
    const front = waiting.splice(0, waiting.indexOf(entries.at(-1)!) + 1)
    waiting.unshift(...front.filter((entry) => !running.has(entry)))
  }

  setMode(entry: Entry, mode: Mode): void {
    this.writes += Number(isWriting(mode)) - Number(isWriting(entry.mode))
    entry.mode = mode
  }

  /** Takes out an entry that has ended. */
  remove(entry: Entry): void {
    if (!this.running.delete(entry)) this.observers?.delete(entry)
    if (isWriting(entry.mode)) this.writes -= 1
    else this.key.claims.delete(entry)
    invariant(this.writes >= 0, 'an entry leaves its queue once')
  }

  /** Whether an entry may begin, if no waiting entry is before it. */
  admits(entry: Entry, nowMs: number): boolean {
    const { mode } = entry
    if (mode !== 'read' && mode !== 'observe' && this.key.strays.length > 0) return false
    if (mode === 'held') return true
    if (isWriting(mode) && this.observers?.size) return false
    const shares =
      mode === 'observe' ? !isWriting(this.mode) : mode === this.mode && mode !== 'write'
    return (this.running.size === 0 || shares) && !this.isGated(entry, nowMs)
  }

  /** Rule 2. */
  isGated(entry: Entry, nowMs: number): boolean {
    if (nowMs >= entry.gateMs) return false
    const isRead = entry.mode === 'read'
    const hasEarlier = (entries: Iterable<Entry> = []): boolean => {
      const [first] = entries
      return first !== undefined && first.number < entry.number
    }
    return this.key.queues.some(
      (other) =>
        other !== this &&
        (hasEarlier(other.waiting) ||
          (!(isRead && other.mode === 'read') && hasEarlier(other.running)) ||
          (!isRead && hasEarlier(other.observers))),
    )
  }

  /** Removes and returns the first waiting entry, if it may begin. */
  next(nowMs: number): Entry | undefined {
    const { waiting } = this
    while (waiting[0]?.isDone) waiting.shift()
    const [first] = waiting
    if (first !== undefined && this.isClaimedFor(first)) this.endClaims(nowMs)
    else this.claimedSinceMs = Number.POSITIVE_INFINITY
    if (first === undefined || !this.admits(first, nowMs)) return undefined
    this.claimedSinceMs = Number.POSITIVE_INFINITY
    return waiting.shift()
  }

  /** When time alone may let the first waiting entry begin; Infinity if it cannot. */
  wakeMs(nowMs: number): number {
    const gateMs = this.waiting[0]?.gateMs ?? 0
    const claimEndMs = this.claimedSinceMs + CLAIM_MS_MAX
    return gateMs > nowMs ? Math.min(gateMs, claimEndMs) : claimEndMs
  }

  private isClaimedFor({ mode }: Entry): boolean {
    if (isWriting(mode) && this.observers?.size) return true
    return (mode === 'read' || isWriting(mode)) && this.mode === 'claim' && this.running.size > 0
  }

  /** Rule 3. The transactions go on without these claims. */
  private endClaims(nowMs: number): void {
    this.claimedSinceMs = Math.min(this.claimedSinceMs, nowMs)
    if (nowMs < this.claimedSinceMs + CLAIM_MS_MAX) return
    const running = this.mode === 'claim' ? this.running : []
    for (const claim of [...running, ...(this.observers ?? [])]) {
      claim.isDone = true
      this.remove(claim)
    }
  }
}
