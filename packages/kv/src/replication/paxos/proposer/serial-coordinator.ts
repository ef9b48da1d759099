import { type Random, sleep, type Timers } from '@cassiopeia/env'
import {
  CassioError,
  copyOf,
  invariant,
  isLocked,
  isMomentary,
  type KeyLock,
  KeyMap,
  KeySet,
  keyHash,
  type Moment,
  momentOf,
  STAMP_BYTES,
  serialStateOf,
  stampMs,
  stampText,
} from '@cassiopeia/protocol'
import type { Stamper } from '../../../base/clock/stamper'
import { Deadlines } from '../../../base/common/deadlines'
import type { Span, Tracing } from '../../../base/telemetry/tracing'
import type { TurnClock } from '../../../base/transport/turn-clock'
import type { Headers } from '../../large-collections/headers'
import { copyOfStamp } from '../../replica/promises'
import { BusyKeys, showsContention } from '../common/contended-keys'
import { DEFAULT_TUNING, type PaxosTuning } from '../common/paxos-tuning'
import type { HeldLock, Task } from '../operations/advance'
import { newHistories } from '../operations/advance'
import type { AcceptorSet } from './acceptor-set'
import type { ContendedKeyLock, ContendedKeyLocks } from './contended-key-locks'
import { Inquiry } from './inquiry'
import { type Job, KeyQueue, lastDeadlineOf, mayBeDone } from './key-queue'
import { type LastCell, LastCells } from './last-cells'
import { type AgreedCell, type CellTest, Look } from './phase'
import { RightOfWay } from './right-of-way'
import { type RoundPorts, type RoundResult, runNextRound, runRound } from './round'
import { late, TimedJob, Work } from './round-work'
import type { SoleReplica } from './sole-replica'
import { runSoleRound, type SoleRoundPorts } from './sole-round'

export interface SerialCoordinatorParts {
  /**
   * Returns the replicas that currently decide on a partition.
   * @param span A trace span that gets a child for each call to these replicas.
   * @throws CassioError if too few are live.
   */
  readonly acceptors: (partition: number, span?: Span) => AcceptorSet
  readonly stamper: Pick<
    Stamper,
    'stamp' | 'whenReady' | 'refusal' | 'servingRefusal' | 'isTooFarAhead' | 'observe'
  >
  readonly timers: Timers
  readonly random: Random
  readonly time: { readonly nowMs: number; refresh(): number }
  readonly turnClock: TurnClock
  readonly wallMs: () => number
  readonly tuning?: PaxosTuning
  /** Returns this node's replica if the partition has no other one. */
  readonly soleReplica?: (partition: number) => SoleReplica | undefined
  /** Whether this node's own replica has promised this ballot, and taken nothing newer since. */
  readonly isPromised?: (key: Buffer, hash: number, ballot: Buffer) => boolean
  /** Without it, operations cannot open large collections. */
  readonly headers?: Headers
  /** Returns the advisory locks for contended keys; undefined without datacenters. */
  readonly contendedLocks?: () => ContendedKeyLocks | undefined
  /** Called when another node changes a key at the same time. */
  readonly onRefused?: (key: Buffer) => void
  /** Whether a key's keyspace is gone for good. */
  readonly isPurged?: (key: Buffer) => boolean
  /** Called each time that an operation has to wait for a transaction. */
  readonly onLocked?: (key: Buffer, lock: KeyLock) => void
  /** Called with each cell that a round decides, or on which a majority read agrees. */
  readonly onDecided?: (key: Buffer, cell: Buffer | undefined) => void
  readonly tracing?: Tracing | undefined
}

/** How a round has ended. A `HeldLock` means that a transaction must end first. */
type RoundEnd = 'done' | 'refused' | HeldLock

/**
 * After a round that was refused or found a lock, the node backs off for a random time. The upper
 * limit of that time begins at `REST_MS_MIN`, and doubles each time up to `REST_MS_MAX`. Across
 * datacenters the limit grows further. After a lock, it grows to `REST_TRIPS` round trips (a Paxos
 * round takes two). After a refusal, it grows to `REFUSED_TRIPS` round trips, which leaves time for
 * the rounds of several other nodes.
 */
const REST_MS_MIN = 1
const REST_MS_MAX = 64
const REST_TRIPS = 4
const REFUSED_TRIPS = 16
/**
 * How long a plain write in doubt waits for another write to replace it, besides the time of a
 * round across datacenters. That is enough for a busy key, and fits into an attempt of the SDK.
 */
const OVERWRITE_WAIT_MS = 40
/** Operations are backdated only for a ballot that is at most this old: see `earlierMoment`. */
const BACKDATED_MS_MAX = 1_000

/**
 * The proposer of Paxos: carries out atomic (SERIAL) operations. Each key has a `KeyQueue`, and
 * this node runs one round at a time for it:
 *
 * 1. The round (`round.ts`) takes the operations that wait for the key by then. A key's only
 *    replica needs no messages for that (`sole-round.ts`).
 * 2. Other nodes may run rounds on the same key. If two rounds conflict, one is refused, and is
 *    retried after a random backoff. Across datacenters, nodes take advisory locks instead
 *    (`contended-key-locks.ts`). A slow node's rounds go first (`right-of-way.ts`).
 * 3. If a transaction has locked the key, the operations wait until the lock is gone.
 */
export class SerialCoordinator {
  readonly rightOfWay: RightOfWay
  private readonly roundPorts: RoundPorts = {
    wallMs: () => this.parts.wallMs(),
    ballot: () => this.ballot(),
    stragglerWait: (tripMs = 0) => sleep(this.parts.timers, this.tuning.patienceMs + tripMs),
  }
  private readonly solePorts: SoleRoundPorts
  private readonly tuning: PaxosTuning
  private readonly lastCells: LastCells
  private readonly histories = newHistories()
  private readonly busy: BusyKeys
  private readonly queues = new KeyMap<KeyQueue>()
  /** The keys (as latin1) on which a transaction of this node holds a `ContendedKeyLock`. */
  private readonly sharedLocks = new KeySet()
  private readonly inquiries = new Set<Inquiry>()
  private readonly deadlines: Deadlines
  private closed = false

  constructor(private readonly parts: SerialCoordinatorParts) {
    this.tuning = parts.tuning ?? DEFAULT_TUNING
    this.solePorts = {
      wallMs: this.roundPorts.wallMs,
      soleReplica: (partition) => parts.soleReplica?.(partition),
      headers: parts.headers,
    }
    this.rightOfWay = new RightOfWay(parts.timers, parts.time, (key) => this.isBusy(key))
    this.deadlines = new Deadlines(parts.timers, parts.time)
    this.lastCells = new LastCells(this.tuning.lastCellsBytes)
    this.busy = new BusyKeys(this.tuning.busyChanges)
  }

  /**
   * @returns the task's result.
   * @throws CassioError. `applied` is 'unknown' if the operation may have been done, or may still
   * be.
   */
  run(key: Buffer, partition: number, task: Task, deadlineMs: number): Promise<unknown> {
    if (this.closed) return Promise.reject(closed(task.isRepeat))
    const wrongClock = this.refusalFor(task)
    if (wrongClock !== undefined) return Promise.reject(wrongClock)
    // If the deadline has passed already, a round would only disturb the rounds of other nodes.
    if (deadlineMs <= this.parts.time.refresh()) {
      return Promise.reject(late({ mayBeDone: task.isRepeat }))
    }
    const span = this.parts.tracing?.spanOf(key)
    return new Promise((resolve, reject) => {
      const job = new TimedJob(task, deadlineMs, span, resolve, reject, this.deadlines)
      this.enqueue(key, partition, job)
    })
  }

  /** Whether this node is changing the key, or expects to do so soon. */
  isBusy(key: Buffer): boolean {
    const name = key.toString('latin1')
    return this.queues.has(name) || this.lastCells.has(name)
  }

  /** Whether the key has rounds in progress, or state that earlier rounds left for the next. */
  hasRounds(key: Buffer): boolean {
    const { queues, lastCells, histories } = this
    const { headers } = this.parts
    if (queues.size + lastCells.size + histories.size + (headers?.inFlight ?? 0) === 0) return false
    const name = key.toString('latin1')
    if (queues.has(name) || lastCells.has(name)) return true
    return histories.get(name) !== undefined || headers?.whenShort(name) !== undefined
  }

  /**
   * Lets this node's rounds on these keys share a transaction's `ContendedKeyLock`.
   * Otherwise the transaction's own reads would wait until that lock is released.
   * @returns a function that ends the sharing.
   */
  shareContendedLock(names: readonly string[]): () => void {
    for (const name of names) {
      this.sharedLocks.add(name)
      this.queues.get(name)?.skipContendedLock()
    }
    return () => {
      for (const name of names) this.sharedLocks.delete(name)
    }
  }

  /** Whether rounds on this key need an advisory lock, except those that end a transaction. */
  lacksContendedLock(key: Buffer): boolean {
    if (this.parts.contendedLocks?.()?.isContended(key) !== true) return false
    return !this.sharedLocks.has(key.toString('latin1'))
  }

  /** The number of keys with operations in progress. */
  get size(): number {
    return this.queues.size + this.inquiries.size
  }

  close(): void {
    this.closed = true
    for (const queue of this.queues.values()) queue.rejectAll((job) => closed(mayBeDone(job)))
    for (const inquiry of this.inquiries) inquiry.giveUp()
    this.deadlines.close()
    this.rightOfWay.close()
  }

  /** A node whose clock is wrong cannot tell which values have expired. */
  private refusalFor({ isRepeat }: Pick<Task, 'isRepeat'>): CassioError | undefined {
    const refusal = this.parts.stamper.servingRefusal
    return refusal && withApplied(refusal, isRepeat)
  }

  private enqueue(key: Buffer, partition: number, job: Job): void {
    const name = key.toString('latin1')
    let queue = this.queues.get(name)
    const isIdle = queue === undefined
    queue ??= new KeyQueue(copyOf(key, 0, key.length), name)
    this.queues.set(name, queue)
    queue.add(job)
    if (isIdle) void this.work(name, queue, partition)
  }

  private runAgain(key: Buffer, partition: number, job: Job): void {
    if (this.closed) job.reject(closed(mayBeDone(job)))
    else this.enqueue(key, partition, job)
  }

  /** Begins an `Inquiry`. The key's other operations do not wait for it. */
  private inquire(key: Buffer, ballot: Buffer, jobs: readonly Job[], replicas: AcceptorSet): void {
    const runAgain = (job: Job) => this.runAgain(key, replicas.partition, job)
    const inquiry = new Inquiry(jobs, replicas, runAgain, this.parts)
    this.inquiries.add(inquiry)
    void inquiry.run(key, ballot).then(() => this.inquiries.delete(inquiry))
    if (this.closed) inquiry.giveUp()
  }

  private async work(name: string, queue: KeyQueue, partition: number): Promise<void> {
    // Operations that arrive in the same turn of the event loop share a round.
    await Promise.resolve()
    let restMs = REST_MS_MIN
    let end: RoundEnd = 'done'
    while (!queue.isEmpty && !this.closed) {
      try {
        const backlog = queue.isUrgent ? undefined : this.parts.headers?.whenShort(name)
        if (backlog !== undefined) await backlog
        const othersRound = this.rightOfWay.whenFree(name)
        if (othersRound !== undefined) await othersRound
        const isHeld = typeof end === 'object' && (await this.isStillLocked(queue, partition, end))
        if (!isHeld && this.needsContendedLock(queue) && queue.declineLocks()) continue
        const lock = isHeld ? undefined : this.askForContendedLock(queue)
        if (lock !== undefined && !(await this.awaitContendedLock(queue, lock))) continue
        const beganMs = this.parts.time.refresh()
        try {
          if (!isHeld) end = await this.round(queue, partition)
        } finally {
          lock?.end()
        }
        // Retry without a backoff: the retry will wait for the advisory lock instead.
        if (end === 'refused' && lock === undefined && this.needsContendedLock(queue)) continue
        if (end === 'done') {
          // After a conflict, pause even on success, so that the other node gets its round through.
          if (restMs > REST_MS_MIN) await this.rest(queue, this.parts.random.unit() * restMs, false)
          restMs = Math.max(REST_MS_MIN, restMs / 2)
        } else {
          // The backoff is long enough for a round of another node.
          const tookMs = this.parts.time.refresh() - beganMs
          const trips = end === 'refused' ? REFUSED_TRIPS : REST_TRIPS
          const restMsMax = Math.max(REST_MS_MAX, trips * queue.tripMs)
          if (end === 'refused') restMs = Math.max(restMs, Math.min(restMsMax, tookMs * 2))
          else this.parts.onLocked?.(queue.key, end)
          restMs = Math.min(restMsMax, restMs)
          await this.rest(queue, this.parts.random.unit() * restMs, end !== 'refused')
          restMs = Math.min(restMsMax, restMs * 2)
        }
      } catch (error) {
        queue.rejectAll((job) => withApplied(error as CassioError, mayBeDone(job)))
      }
    }
    invariant(this.queues.get(name) === queue, 'a key has one round at a time')
    this.queues.delete(name)
  }

  private needsContendedLock(queue: KeyQueue): boolean {
    return this.lacksContendedLock(queue.key) && !queue.endsTransaction
  }

  private askForContendedLock(queue: KeyQueue): ContendedKeyLock | undefined {
    if (!this.needsContendedLock(queue)) return undefined
    const endMs = lastDeadlineOf(queue.waiting)
    return this.parts.contendedLocks!()!.ask([queue.key], endMs - this.parts.time.refresh())
  }

  /** @returns whether a round may begin. If not, `lock` has been ended. */
  private async awaitContendedLock(queue: KeyQueue, lock: ContendedKeyLock): Promise<boolean> {
    const hasBegun = await new Promise<boolean>((resolve) => {
      queue.skipContendedLock = () => resolve(true)
      void lock.begun.then(resolve)
    })
    if (hasBegun && !queue.isEmpty && !this.closed) return true
    lock.end()
    return false
  }

  /**
   * Checks the lock by a read, because a round would disturb the node that ends the transaction.
   */
  private async isStillLocked(
    queue: KeyQueue,
    partition: number,
    { transaction }: HeldLock,
  ): Promise<boolean> {
    if (queue.isUrgent) return false
    const cell = (await this.lookUp(queue.key, partition, lastDeadlineOf(queue.waiting)))?.cell
    if (cell === undefined || !isLocked(cell, 0) || queue.isUrgent) return false
    return serialStateOf(cell, 0).lock?.transaction === transaction
  }

  /**
   * Reads a key without a round: see `Look`. It gives up at the deadline and returns undefined,
   * because the replicas may stay silent for longer than many callers wait.
   * @throws CassioError if too few replicas are live.
   */
  async lookUp(
    key: Buffer,
    partition: number,
    deadlineMs: number,
    isEnough?: CellTest,
  ): Promise<AgreedCell | undefined> {
    const wrongClock = this.refusalFor({ isRepeat: false })
    if (wrongClock !== undefined) throw wrongClock
    const span = this.parts.tracing?.spanOf(key)?.child('lookup')
    const acceptors = this.parts.acceptors(partition, span)
    const look = new Look(acceptors, key, deadlineMs, this.roundPorts.stragglerWait, isEnough)
    const limit = { dueMs: deadlineMs, dueIndex: -1, onDue: () => look.giveUp() }
    this.parts.time.refresh()
    this.deadlines.add(limit)
    const agreed = await look.run()
    this.deadlines.remove(limit)
    span?.end()
    if (agreed !== undefined && acceptors.onDecided !== undefined && isEnough === undefined) {
      this.parts.onDecided?.(key, agreed.cell)
    }
    return agreed
  }

  /** @throws CassioError if a further round would fail, too. */
  private async round(queue: KeyQueue, partition: number): Promise<RoundEnd> {
    const { stamper, time, tracing } = this.parts
    const { key, name } = queue
    // Check the clock here, because a ballot may have been promised before it went wrong.
    if (stamper.servingRefusal !== undefined) throw stamper.servingRefusal
    // A purged key's partition has no replicas, or another keyspace's, which refuse every round.
    if (this.parts.isPurged?.(key))
      throw new CassioError('CASSIO_NO_KEYSPACE', 'the keyspace was purged')
    const trace = tracing && new (tracedRounds().RoundTrace)(tracing, queue.waiting)
    const replicas = this.parts.acceptors(partition, trace?.span)
    const last = this.lastCells.take(name, replicas.version)
    const taken = last?.next ?? this.ballot()
    const ballot = Buffer.isBuffer(taken) ? taken : await taken
    const history = this.histories.get(name)
    const hash = keyHash(key, 0, key.length)
    queue.tripMs = replicas.tripMs ?? 0
    const isBusy = this.busy.note(hash, time.nowMs, queue.tripMs)
    const earlier = last && this.earlierMoment(key, hash, last)
    const moment = momentOf(stampText(ballot, 0))
    const elements = this.parts.headers?.begin('change', queue.refusedElements)
    queue.refusedElements = undefined
    const { tuning } = this
    const { turnClock } = this.parts
    const work = new Work(
      queue,
      moment,
      earlier,
      time,
      turnClock,
      history,
      isBusy,
      tuning,
      elements,
      replicas.version,
    )
    const ports = this.roundPorts
    const alone =
      last === undefined && this.solePorts.soleReplica(partition) !== undefined
        ? await runSoleRound(key, partition, ballot, work, this.solePorts)
        : undefined
    const running =
      alone ??
      (last === undefined
        ? runRound(key, replicas, ballot, work, ports)
        : runNextRound(key, replicas, last, work, ports))
    trace?.endWith(running, work)
    const result = await running
    if (result.state === 'decided') {
      if (result.last !== undefined) this.lastCells.put(name, result.last)
      invariant(result.last === undefined || alone === undefined, 'a sole replica promises nothing')
      if (result.history === undefined) this.histories.delete(name)
      else this.histories.setNewest(name, result.history)
      const { cell, isChanged = false } = result.decided ?? {}
      if (cell !== undefined) this.parts.headers?.onDecided(key, cell, isChanged)
      if (cell !== undefined) this.parts.onDecided?.(key, cell)
      // A round takes no operation if the times in all their tokens are later than its ballot.
      // Rounds on a sole replica never wait, so pause here to let this node's stamps catch up.
      if (alone !== undefined && work.isEmpty) await this.rest(queue, REST_MS_MIN, false)
      const isWaiting = work.settle(result.outcomes)
      if (work.inDoubt.length > 0) this.inquire(key, ballot, work.inDoubt, replicas)
      for (const job of work.postponed) {
        const waitMs = OVERWRITE_WAIT_MS + 2 * queue.tripMs
        this.parts.timers.after(waitMs, () => this.runAgain(key, partition, job))
      }
      return isWaiting && result.lock !== undefined ? result.lock : 'done'
    }
    for (const stamp of result.above)
      if (!stamper.isTooFarAhead(stamp, 0)) stamper.observe(stamp, 0)
    work.putBack(result.isUndone)
    queue.refusedElements = elements
    if (showsContention(ballot, result.above, this.parts.wallMs())) this.parts.onRefused?.(key)
    // Another node has written the key since this ballot was promised, but may have finished by
    // now. So retry immediately, with a prepare.
    if (last !== undefined && this.rightOfWay.whenFree(name) === undefined) {
      return this.round(queue, partition)
    }
    this.giveUpIfHopeless(result)
    return 'refused'
  }

  /**
   * Returns the moment to which the tokens of operations may be backdated, so that the operations
   * can use a ballot that was promised before they arrived (`KeyQueue.takeBefore`). Returns
   * undefined if the key has probably been written since that promise. The round would then be
   * refused, and a retry with a backdated token might not find out whether its operation was done.
   */
  private earlierMoment(key: Buffer, hash: number, { next }: LastCell): Moment | undefined {
    const isRecent = this.parts.wallMs() - stampMs(next, 0) <= BACKDATED_MS_MAX
    if (!isRecent || this.parts.isPromised?.(key, hash, next) !== true) return undefined
    // Use the latest moment before the ballot. With the last cell's moment, a retry would give up
    // as soon as the key's record of past operations has dropped any operation of the last round.
    const earlier = copyOfStamp(next, 0)
    let at = STAMP_BYTES / 2 - 1
    for (; earlier[at] === 0; at -= 1) earlier[at] = 0xff
    earlier[at]! -= 1
    return momentOf(stampText(earlier, 0))
  }

  /** Throws unless a retry can help, that is, after a newer stamp or a transient error. */
  private giveUpIfHopeless({ above, causes }: RoundResult & { state: 'refused' }): void {
    if (above.length > 0 || causes.some(({ code }) => isMomentary(code))) return
    const [cause] = causes
    const code = causes.every((each) => each.code === cause?.code) ? cause?.code : undefined
    throw new CassioError(code ?? 'CASSIO_FAILED', cause?.message ?? 'replicas refused', { causes })
  }

  /** @throws CassioError if this node must not stamp. */
  private ballot(): Buffer | Promise<Buffer> {
    const { stamper } = this.parts
    const refusal = stamper.refusal()
    if (refusal !== undefined) throw refusal
    const ballot = Buffer.allocUnsafe(STAMP_BYTES)
    if (stamper.stamp(ballot, 0)) return ballot
    return new Promise<void>((resolve) => stamper.whenReady(resolve)).then(() => this.ballot())
  }

  /** Pauses. With `isForLock`, an arriving operation that ignores locks ends the pause early. */
  private rest(queue: KeyQueue, ms: number, isForLock: boolean): Promise<void> {
    return new Promise((resolve) => {
      const timer = this.parts.timers.after(ms, resolve)
      if (!isForLock) return
      queue.onUrgent = () => {
        timer.cancel()
        resolve()
      }
    })
  }
}

/** Loads the code for traces of rounds, which most nodes never need. */
export function tracedRounds(): typeof import('./traced-rounds') {
  return require('./traced-rounds')
}

function closed(isInDoubt: boolean): CassioError {
  const applied = isInDoubt ? 'unknown' : 'none'
  return new CassioError('CASSIO_CLOSED', 'the node is stopping', { applied })
}

function withApplied(error: CassioError, isInDoubt: boolean): CassioError {
  const { code, message, causes, advice } = error
  const applied = isInDoubt ? 'unknown' : 'none'
  return new CassioError(code, message, { causes, applied, advice })
}
