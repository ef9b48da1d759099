import {
  type Clock,
  ConcurrencyLimit,
  type Random,
  sleep,
  type Tuning,
  tuningOf,
  within,
} from '@cassiopeia/env'
import {
  CassioError,
  errorToWire,
  invariant,
  isOfKind,
  isUnanswered,
  KeyMap,
  type StoredValue,
  type TransactionAnswer,
  type TransactionParams,
} from '@cassiopeia/protocol'
import type { CallOptions } from '../call-options'
import { pauseLength } from '../dispatch/retry-policy'
import { Withdrawal } from '../dispatch/withdrawal'
import type { CallTracing } from '../tracing/call-tracing'
import { type FindKey, type FoundKey, type Run, runOnce, type TransactionBody } from './draft'
import { GroupDraft } from './group-draft'
import { GROUP_MAX, type Group, GroupScheduler } from './group-order'
import type { KeyClaims } from './key-claims'
import { SharedReads } from './shared-reads'
import { type JobPorts, TransactionJob } from './transaction-job'

export interface TransactionPorts extends JobPorts {
  readonly clock: Pick<Clock, 'monotonicMs'>
  readonly random: Random
  readonly inFlightMax: number
  readonly tuning?: Tuning | undefined
  readonly tracing?: CallTracing | undefined
  /** How many nodes are connected. */
  readonly nodeCount: () => number
  /** @throws CassioError, without waiting for replicas that are away. */
  readonly read: (key: Buffer, options: CallOptions) => Promise<FoundKey>
  /**
   * Commits the writes, provided that no key that was read has changed.
   * @throws CassioError.
   */
  readonly commit: (params: TransactionParams, options: CallOptions) => Promise<TransactionAnswer>
  /** Pauses before a retry. The pause grows with `attempt`. */
  readonly backOff: (attempt: number) => Promise<void>
}

/** One transaction of a group (see `TransactionGroups`), and the result of its function. */
interface Member {
  readonly job: TransactionJob
  readonly run: Run<unknown>
}

/** Transactions that have run, each on the result of those before it. */
interface Prepared {
  readonly members: readonly Member[]
  readonly draft: GroupDraft
}

/** A transaction fails after this many commits were refused because others changed its keys. */
const LOSSES_MAX = 64
/** At most this many transactions of a client may wait for conflicting ones. */
const WAITING_MAX = 100_000
/** Reads in flight per node. A node accepts 256 calls at a time on one connection. */
const READS_MAX = 128
/**
 * Transactions that are committed together form a group. A group reads all their keys first, and
 * then runs their functions. It waits at most this long for a key that only one function needs.
 */
const READING_MS_MAX = 250
/** A group waits this long for each function. Then it continues without that function. */
const FUNCTION_WAIT_MS = 10
/**
 * A group starts no further function once it has run functions for this long. So all of them take
 * at most this long, plus `FUNCTION_WAIT_MS` for the last one.
 */
const RUNNING_MS_MAX = 20
/**
 * A function that took longer than `FUNCTION_WAIT_MS` runs alone the next time. Conflicting
 * transactions then wait at most this long for it.
 */
const ALONE_MS_MAX = 250
/** Conflicting transactions wait this long for a commit, as nodes do for a stuck transaction. */
const COMMITTING_MS_MAX = 1_000

/**
 * Runs the transactions of a client. They are optimistic: conflicts are detected at the commit.
 *
 * 1. Each transaction's function runs as soon as the transaction begins, concurrently with all
 *    others, and reads from the cluster.
 * 2. If the transaction conflicts with no other transaction of this client, it is committed: the
 *    cluster applies its changes if no key that it read has changed. If it conflicts, the commit
 *    would probably fail, so the transaction waits.
 * 3. When the keys are free, the waiting transactions run again as a group: one after the other,
 *    each on the result of those before it. One call commits all of them, so either all take
 *    effect, in this order, or none.
 *
 * If a read-only commit fails, the node returns a snapshot: the values that all keys of the commit
 * had at one moment. The functions run again on this snapshot and need no further commit, so
 * readers of many keys finish however busy the writers are.
 *
 * A group does not wait for a slow function. That function continues outside the group, and its
 * transaction may run alone afterwards.
 *
 * Correctness does not depend on any of this. It rests on the cluster, which checks all reads when
 * it commits; other clients know nothing of these groups.
 */
export class TransactionGroups {
  private readonly order: GroupScheduler<TransactionJob>
  private readonly reads: Pick<SharedReads, 'find'>
  private readonly commits: ConcurrencyLimit
  private readonly functionWaitMs: number
  private readonly committingMsMax: number
  private isStartScheduled = false

  constructor(private readonly ports: TransactionPorts) {
    const readOne = async (key: Buffer, endMs: number) => ports.read(key, this.until(endMs))
    // Reads and commits each take at most a third of `inFlightMax`, so that neither is refused.
    const callsMax = Math.ceil(ports.inFlightMax / 3)
    const tuning = tuningOf(ports)
    const groupMax = tuning.threshold('client.group-size', GROUP_MAX, 2)
    const readsMax = tuning.threshold('client.transaction-reads', READS_MAX, 4)
    this.order = new GroupScheduler(tuning.uses('client.transaction-groups') ? groupMax : 1)
    this.functionWaitMs = tuning.threshold('client.group-patience-ms', FUNCTION_WAIT_MS, 1)
    this.committingMsMax = tuning.threshold('client.committing-ms', COMMITTING_MS_MAX, 1)
    const window = new ConcurrencyLimit(() =>
      Math.min(readsMax * Math.max(1, ports.nodeCount()), callsMax),
    )
    this.reads = tuning.uses('client.shared-reads')
      ? new SharedReads(readOne, window, ports.timers)
      : { find: (key, _name, endMs) => window.run(() => readOne(key, endMs)) }
    // `Admission` bounds the commits that are sent, and skips those that wait for replicas.
    this.commits = new ConcurrencyLimit(callsMax)
  }

  /** @throws what the function throws; CassioError. */
  run<Result>(
    body: TransactionBody<Result>,
    timeoutMs: number,
    signal: AbortSignal | undefined,
    claims?: KeyClaims,
  ): Promise<Result> {
    const endMs = this.nowMs + timeoutMs
    const job = new TransactionJob<Result>(body, endMs, timeoutMs, signal, this.ports)
    job.trace = this.ports.tracing?.take()
    job.claims = claims
    if (!job.isOver) void this.runOutsideGroup(job as TransactionJob)
    return job.done
  }

  private get nowMs(): number {
    return this.ports.clock.monotonicMs()
  }

  private async runOutsideGroup(job: TransactionJob): Promise<void> {
    try {
      const run = await this.runInOrder(job, (key, name) => this.read(job, key, name))
      this.offer(job, run)
    } catch (error) {
      job.reject(error)
    }
  }

  /** Runs a function once, after the client's earlier calls on the keys that it touches. */
  private async runInOrder(job: TransactionJob, find: FindKey): Promise<Run<unknown>> {
    const findInOrder: FindKey = (key, name) => {
      const readable = job.claims?.untilReadable(key, name)
      return readable ? job.untilOver(readable).then(() => find(key, name)) : find(key, name)
    }
    const run = await runOnce(job.body, findInOrder, this.ports)
    const writable = job.claims?.untilWritable(run.keys)
    if (writable !== undefined) await job.untilOver(writable)
    return run
  }

  private async read(job: TransactionJob, key: Buffer, name: string): Promise<FoundKey> {
    if (job.endMs - this.nowMs < 1) throw job.late()
    this.ports.tracing?.carry(key, [job])
    return job.untilOver(this.find(key, name, job.endMs))
  }

  /**
   * Reads a key. While its replicas are away, the read pauses outside the limit on reads, so that
   * transactions on other keys go on.
   */
  private async find(key: Buffer, name: string, endMs: number): Promise<FoundKey> {
    const { timers, random } = this.ports
    let shortage: CassioError | undefined
    for (let pauses = 0; ; pauses += 1) {
      try {
        return await this.reads.find(key, name, endMs)
      } catch (error) {
        if (!(error instanceof CassioError)) throw error
        // The shortage says more than the timeout of the last attempt.
        if (error.code === 'CASSIO_TIMEOUT') throw shortage ?? error
        const isAway = error.causes.some(({ code }) => isUnanswered(code))
        if (!isAway || !isOfKind(error.code, 'replicas')) throw error
        shortage = error
      }
      const pauseMs = pauseLength(pauses, random.unit())
      if (this.nowMs + pauseMs >= endMs) throw shortage
      await sleep(timers, pauseMs)
    }
  }

  /** Commits a transaction that has run outside a group, or queues it if it conflicts. */
  private offer(job: TransactionJob, run: Run<unknown>): void {
    if (job.isOver) return
    job.note(run)
    const found = [...run.keys.values()].flatMap((each) => each.found ?? [])
    const hasOwnReads = found.every(({ stamp }) => stamp !== undefined)
    // Reading a single key needs no commit: the value was current at one moment.
    if (hasOwnReads && found.length < 2 && job.use.writes.size === 0) {
      job.settle(run)
      return
    }
    const isLong = takesLong(job)
    const group = hasOwnReads ? this.order.begin(job, isLong) : undefined
    if (group !== undefined) {
      const draft = new GroupDraft()
      invariant(draft.add(run.keys), 'an empty group takes any transaction')
      void this.runBatch(group, { members: [{ job, run }], draft })
    } else if (isLong) {
      void this.runOutsideGroup(job)
    } else if (this.order.size >= WAITING_MAX) {
      const message = `${WAITING_MAX} transactions of this client wait for each other`
      job.reject(new CassioError('CASSIO_OVERLOADED', message))
    } else {
      this.order.add(job)
      this.scheduleStart()
    }
  }

  /** Starts the groups that can begin, once per event-loop turn however often it is called. */
  private scheduleStart(): void {
    if (this.isStartScheduled) return
    this.isStartScheduled = true
    this.ports.timers.soon(() => {
      this.isStartScheduled = false
      for (const group of this.order.next(this.nowMs)) void this.runBatch(group)
    })
  }

  private async runBatch(group: Group<TransactionJob>, ready?: Prepared): Promise<void> {
    let isEnded = false
    const end = () => {
      if (isEnded) return
      isEnded = true
      this.order.end(group)
      this.scheduleStart()
    }
    const prepared = ready ?? (await this.runGroup(group))
    const timer = this.ports.timers.after(this.committingMsMax, end)
    await this.commit(prepared)
    timer.cancel()
    end()
    // After a slow commit, `end` ran before the transactions were requeued, so schedule again.
    this.scheduleStart()
  }

  private async runGroup({ jobs }: Group<TransactionJob>): Promise<Prepared> {
    const endMs = Math.max(...jobs.map((job) => job.endMs))
    const bases = new KeyMap<Promise<FoundKey>>()
    const read = (key: Buffer, name: string): Promise<FoundKey> => {
      this.ports.tracing?.carry(key, jobs)
      const base = bases.get(name) ?? this.find(key, name, endMs)
      bases.set(name, base)
      return base
    }
    const shared = new Set<Promise<FoundKey>>()
    for (const { use } of jobs) {
      for (const name of use.reads) {
        const isShared = bases.has(name)
        const base = read(Buffer.from(name, 'latin1'), name)
        if (isShared) shared.add(base)
      }
    }
    const all = Promise.allSettled(bases.values())
    await Promise.all([Promise.allSettled(shared), within(this.ports.timers, READING_MS_MAX, all)])

    const draft = new GroupDraft()
    const members: Member[] = []
    const untilMs = this.nowMs + RUNNING_MS_MAX
    for (const [i, job] of jobs.entries()) {
      const isFull = draft.isClosed || (i > 0 && this.nowMs >= untilMs)
      const run = isFull || job.isOver ? undefined : await this.runInTurn(job, draft, read)
      if (isFull || (run !== undefined && !job.isOver && !draft.add(run.keys))) {
        this.requeue(jobs.slice(i))
        break
      }
      if (run !== undefined && !job.isOver) members.push({ job, run })
    }
    return { members, draft }
  }

  /**
   * Runs one function of a group.
   * @returns undefined when the function takes too long, or a key cannot be read.
   */
  private async runInTurn(
    job: TransactionJob,
    draft: GroupDraft,
    read: (key: Buffer, name: string) => Promise<FoundKey>,
  ): Promise<Run<unknown> | undefined> {
    let isLeftBehind = false
    const find = async (key: Buffer, name: string) => {
      if (isLeftBehind) return this.read(job, key, name)
      return draft.find(name) ?? job.untilOver(read(key, name))
    }
    const running = this.runInOrder(job, find)
    try {
      const run = await within(
        this.ports.timers,
        job.isAlone ? ALONE_MS_MAX : this.functionWaitMs,
        running,
      )
      if (run !== undefined) {
        job.note(run)
        return run
      }
    } catch (error) {
      job.reject(error)
      return undefined
    }
    isLeftBehind = true
    const resume = (run: Run<unknown>) => {
      // `ownMs` excludes reads. A function that was slow only in reading may rejoin a group,
      // because a group reads the keys in advance.
      if (run.ownMs > this.functionWaitMs) job.isAlone = true
      this.offer(job, run)
    }
    running.then(resume, (error) => job.reject(error))
    return undefined
  }

  private async commit({ members, draft }: Prepared): Promise<void> {
    const jobs = members.map(({ job }) => job)
    const { params } = draft
    const call = async (): Promise<TransactionAnswer | undefined> => {
      for (const job of jobs) if (job.endMs - this.nowMs < 1) job.reject(job.late())
      // If a transaction has already ended, its caller was told that nothing was applied. Later
      // transactions of the group build on its changes, so the group must not commit.
      if (jobs.some(({ isOver }) => isOver)) return undefined
      if (params.writes.length === 0 && params.reads.length < 2) return { applied: true }
      const options = this.until(Math.min(...jobs.map(({ endMs }) => endMs)))
      const isAlone = jobs.length === 1
      const withdrawal = jobs.some(({ signal }) => signal) ? new Withdrawal(isAlone) : undefined
      for (const job of jobs) {
        job.mayBeApplied = job.use.writes.size > 0
        job.withdrawal = isAlone || job.mayBeApplied ? withdrawal : undefined
      }
      const wantsSnapshot = params.writes.length === 0
      const sent = { ...params, ...(wantsSnapshot && { wantsSnapshot }) }
      this.ports.tracing?.carry(sent, jobs)
      return this.ports.commit(sent, { ...options, signal: withdrawal?.signal })
    }
    try {
      const answer = jobs.length === 0 ? undefined : await this.commits.run(call)
      if (answer?.applied === true) {
        for (const { job, run } of members) job.settle(run)
        return
      }
      for (const job of jobs) job.mayBeApplied = false
      if (answer !== undefined) this.countConflict(jobs, params)
      if (answer?.snapshot?.length === params.reads.length) {
        const { snapshot } = answer
        const values = new KeyMap(
          params.reads.map(({ key }, i) => [key.toString('latin1'), snapshot[i]!]),
        )
        for (const job of jobs) if (!job.isOver) void this.runOnSnapshot(job, values)
        return
      }
      if (answer !== undefined)
        await this.ports.backOff(Math.min(...jobs.map(({ losses }) => losses)) - 1)
    } catch (error) {
      this.fail(jobs, error)
    }
    this.requeue(jobs)
  }

  /**
   * Runs a function on a snapshot. The result is final if the function read only the snapshot's
   * keys, and wrote nothing.
   */
  private async runOnSnapshot(
    job: TransactionJob,
    values: ReadonlyMap<string, StoredValue | null>,
  ): Promise<void> {
    const find = async (key: Buffer, name: string): Promise<FoundKey> => {
      if (!values.has(name)) return this.read(job, key, name)
      return { stamp: undefined, stored: values.get(name) ?? undefined }
    }
    try {
      const run = await this.runInOrder(job, find)
      const isFinal = [...run.keys].every(
        ([name, { next }]) => values.has(name) && next === undefined,
      )
      if (isFinal) job.settle(run)
      else this.offer(job, run)
    } catch (error) {
      job.reject(error)
    }
  }

  private countConflict(jobs: readonly TransactionJob[], { writes }: TransactionParams): void {
    for (const job of jobs) {
      // Only read-only commits get a snapshot, so a read-only transaction runs alone next time.
      if (writes.length > 0 && job.use.writes.size === 0) job.isAlone = true
      job.losses += 1
      if (job.losses < LOSSES_MAX) continue
      const message = `other clients have changed its keys first, ${LOSSES_MAX} times in a row`
      job.reject(new CassioError('CASSIO_OVERLOADED', message))
    }
  }

  /**
   * Handles a failed commit. Rejects the transactions that may have been applied. The others are
   * retried alone, because any one of them may have caused the failure.
   */
  private fail(jobs: readonly TransactionJob[], error: unknown): void {
    const { applied, code } = error as CassioError
    for (const job of jobs) {
      if (jobs.length === 1) job.reject(error)
      else if (applied !== 'none' && job.use.writes.size > 0) job.reject(copyOf(error))
      job.mayBeApplied = false
      job.isAlone ||= code !== 'CASSIO_ABORTED'
    }
  }

  private requeue(jobs: readonly TransactionJob[]): void {
    const left = jobs.filter(({ isOver }) => !isOver)
    for (const job of left.filter(takesLong)) void this.runOutsideGroup(job)
    this.order.putBack(left.filter((job) => !takesLong(job)))
  }

  /**
   * The time left until `endMs`.
   * @throws CassioError when there is none.
   */
  private until(endMs: number): { readonly timeoutMs: number } {
    const timeoutMs = Math.ceil(endMs - this.nowMs)
    if (timeoutMs >= 1) return { timeoutMs }
    throw new CassioError('CASSIO_TIMEOUT', "the transaction's time is up")
  }
}

/**
 * Whether the function is too slow to have its keys reserved, even when it runs alone. A high
 * `ownMs` is no proof without `isAlone`: it may include time in which other functions kept the
 * process busy.
 */
function takesLong({ isAlone, ownMs }: TransactionJob): boolean {
  return isAlone && ownMs > ALONE_MS_MAX
}

function copyOf(error: unknown): unknown {
  if (!(error instanceof CassioError)) return error
  const { code, message } = error
  return new CassioError(code, message, errorToWire(error), { cause: error.cause })
}
