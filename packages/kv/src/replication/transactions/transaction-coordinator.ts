import { nextTurn, sleep, tuningOf, within } from '@cassiopeia/env'
import { CassioError, invariant, KeyMap } from '@cassiopeia/protocol'
import { usesShortcut } from '../../base/common/shortcuts'
import type { Span, Tracing } from '../../base/telemetry/tracing'
import type { TurnClock } from '../../base/transport/turn-clock'
import type { ElementSession } from '../large-collections/element-session'
import type { NotForwarded } from '../paxos/forwarder'
import type { SerialService } from '../paxos/serial-service'
import { forward } from './forwarding'
import { SoleCommit } from './sole-commit'
import { type Batch, JOBS_MAX, TransactionBatches } from './transaction-batches'
import {
  areCurrent,
  byName,
  closed,
  endOf,
  type Job,
  keysOf,
  late,
  type Program,
  type ProgramOutcome,
  runIn,
  settle,
  type TransactionOptions,
} from './transaction-job'
import {
  type LocalRead,
  nameOf,
  READ_BYTES_MAX,
  type TransactionLimits,
  TransactionView,
  tooManyBytes,
  tooManyKeys,
  transactionLimitsOf,
} from './transaction-view'
import {
  all,
  type CommitPorts,
  type HeldKeys,
  KeyFailure,
  TwoPhaseCommit,
} from './two-phase-commit'

export type { TransactionOptions }

export interface TransactionPorts extends CommitPorts {
  readonly clock: { wallMs(): number }
  readonly turnClock: TurnClock
}

/** Transactions that share keys run as a batch. This is the state of one pass over a batch. */
interface Run {
  readonly outcomes: ProgramOutcome[]
  /** Keys that must be read before the transactions are run again. */
  readonly missing: Buffer[]
  /** Whether a transaction has used a key that was not loaded, so that the pass is void. */
  isSpoiled: boolean
}

const REST_MS_MIN = 1
const REST_MS_MAX = 64
/** The round trips of a commit: four Paxos rounds of two round trips each. */
const ATTEMPT_TRIPS = 8
/** An attempt that no other node disturbs takes about this many round trips. */
const CALM_ATTEMPT_TRIPS = 6
/** After this time a batch is committed with the transactions that have run so far. */
const BATCH_MS = 200
/** After its commit, a batch waits at most this long for its keys to get their new values. */
const APPLYING_MS_MAX = 500
/** After this many optimistic attempts, the keys are locked before they are read. */
const OPTIMISTIC_ATTEMPTS = 3
/** A commit has stalled if it waits this much longer than its round trips explain. */
const STALL_MS = 250

/**
 * Runs transactions on any keys of the cluster, with optimistic concurrency control. No client ever
 * sees a part of a transaction. A transaction is a function, its *program*, that may be called
 * again.
 *
 * 1. Transactions of this node that share keys form a batch (`transaction-batches.ts`).
 * 2. Their programs run one after the other on a `TransactionView`, which records reads and writes.
 *    If a program needs a key that is not loaded, the key is read, and the programs run again.
 * 3. The batch is committed as a whole (`two-phase-commit.ts`), unless a key has changed since it
 *    was read. A node that is the only replica of all keys needs no locks (`sole-commit.ts`).
 * 4. After a conflict the batch tries again, or goes to the node that runs contended transactions
 *    (`forwarding.ts`). After `OPTIMISTIC_ATTEMPTS` it locks its keys before it reads them.
 */
export class TransactionCoordinator {
  private readonly batches: TransactionBatches<Job>
  private readonly commits: TwoPhaseCommit
  /** The number of transactions in progress. */
  size = 0
  /** When the latest transaction with each `line` (see `TransactionOptions`) ended. */
  private readonly lineEndsMs = new WeakMap<object, number>()
  /** The collection elements that a batch's last attempt read, to avoid repeating long scans. */
  private readonly lastElements = new WeakMap<Batch<Job>, ElementSession>()
  private isBeginning = false
  private closed = false
  private readonly limits: TransactionLimits
  private readonly optimisticAttempts: number
  private readonly usesSoleCommit: boolean
  /** Whether a first attempt reads keys from this node's own replica. */
  private readonly readsAtHand: boolean

  constructor(
    private readonly serial: SerialService,
    /** The unique id of this node, in hex digits. */
    nodeId: string,
    private readonly ports: TransactionPorts,
  ) {
    const tuning = tuningOf(ports)
    this.limits = transactionLimitsOf(tuning)
    const jobsMax = tuning.threshold('transactions.batch-size', JOBS_MAX, 2)
    this.batches = new TransactionBatches(usesShortcut(ports, 'transactions.batches') ? jobsMax : 1)
    this.optimisticAttempts = tuning.threshold(
      'transactions.hasty-attempts',
      OPTIMISTIC_ATTEMPTS,
      0,
    )
    this.usesSoleCommit = usesShortcut(ports, 'transactions.sole-commit')
    this.readsAtHand = usesShortcut(ports, 'transactions.read-at-hand')
    this.commits = new TwoPhaseCommit(serial, nodeId, ports)
    serial.onLocked = (key, lock) => this.commits.onLocked(key, lock)
  }

  /**
   * @param keys The keys that the program is known to need. Others are read when it asks for them.
   * @returns what the program returns.
   * @throws what the program throws. Nothing has changed then.
   * @throws CassioError. `applied` is 'unknown' if the transaction may have committed, or may
   * still.
   */
  run<Result>(
    program: Program<Result>,
    keys: readonly Buffer[],
    deadlineMs: number,
    {
      elsewhere,
      line,
      supplyFor,
      locksFirst,
      onUnknown,
      extraKeys,
      undeclared,
    }: TransactionOptions<Result> = {},
  ): Promise<Result> {
    const { timers, time } = this.ports
    return new Promise<Result>((resolve, reject) => {
      const end = <Given>(settle: (given: Given) => void) => {
        return (given: Given): void => {
          if (job.isOver) return
          job.isOver = true
          this.size -= 1
          invariant(this.size >= 0, 'a transaction ends once')
          job.timer?.cancel()
          if (line !== undefined) this.lineEndsMs.set(line, time.nowMs)
          settle(given)
        }
      }
      this.size += 1
      const job: Job = {
        program,
        keys: byName(keys),
        deadlineMs,
        givenMs: deadlineMs - time.nowMs,
        isOver: false,
        mayBeDone: false,
        timer: undefined,
        elsewhere,
        line,
        supplyFor,
        locksFirst,
        extraKeys,
        undeclared,
        resolve: end(resolve as (result: unknown) => void),
        reject: end<Error>((error) => {
          if ((error as CassioError).applied === 'unknown') onUnknown?.()
          reject(error)
        }),
      }
      if (this.closed) {
        job.reject(closed(job))
        return
      }
      this.limit(job)
      this.batches.add(job)
      if (this.isBeginning) return
      this.isBeginning = true
      // Transactions that arrive in the same turn of the event loop are batched together.
      timers.soon(() => {
        this.isBeginning = false
        this.begin()
      })
    })
  }

  /** Rejects the transaction when its time is up. */
  private limit(job: Job): void {
    const { timers, time } = this.ports
    const endMs = () => job.deadlineMs + (job.mayBeDone ? this.commits.graceMs : 0)
    job.timer = timers.after(Math.max(0, endMs() - time.nowMs), () => {
      this.renew(job)
      if (endMs() > time.refresh()) this.limit(job)
      else job.reject(late(job))
    })
  }

  /**
   * Rejects the transactions whose deadline has passed. After a pause of this process their timers
   * may not have fired yet, although the callers may already have retried.
   */
  private rejectLate({ jobs }: Batch<Job>): void {
    const nowMs = this.ports.time.refresh()
    for (const job of jobs) if (job.deadlineMs <= nowMs) job.reject(late(job))
  }

  /** Restarts the time limit at the end of the previous transaction with the same `line`. */
  private renew(job: Job): void {
    const beganMs = job.line && this.lineEndsMs.get(job.line)
    if (beganMs !== undefined) job.deadlineMs = Math.max(job.deadlineMs, beganMs + job.givenMs)
  }

  close(): void {
    this.closed = true
    this.commits.close()
    for (const job of this.batches.takeAll()) job.reject(closed(job))
  }

  private begin(): void {
    for (const batch of this.batches.next()) void this.work(batch)
  }

  private async work(batch: Batch<Job>): Promise<void> {
    let restMs = REST_MS_MIN
    for (const job of batch.jobs) this.renew(job)
    if (this.isContended(batch)) this.forward(batch)
    for (let attempts = 0; ; attempts += 1) {
      this.rejectLate(batch)
      batch.jobs = batch.jobs.filter(({ isOver }) => !isOver)
      if (this.closed) for (const job of batch.jobs) job.reject(closed(job))
      if (batch.jobs.length === 0 || this.closed) break
      const beganMs = this.ports.time.nowMs
      try {
        const hasContendedLocks = this.serial.home !== undefined
        if (
          await (hasContendedLocks
            ? this.attemptWithContendedLock(batch, attempts)
            : this.attempt(batch, attempts))
        ) {
          // Other nodes have competed for the keys, so this pause lets them go next.
          if (attempts > 0) await sleep(this.ports.timers, this.ports.random.unit() * restMs)
          break
        }
      } catch (error) {
        this.fail(batch, error as Error)
      }
      // The first attempt may have failed only because this node's replica was behind. That is no
      // sign of contention, so retry immediately. The exception is an attempt across datacenters,
      // which takes too long to simply repeat it.
      const tookMs = this.ports.time.nowMs - beganMs
      const attemptMs = Math.min(tookMs, ATTEMPT_TRIPS * this.serial.longestTripMs)
      if (attempts === 0 && attemptMs <= REST_MS_MAX) continue
      for (const key of keysOf(batch).values()) this.serial.noteContended(key)
      this.forward(batch)
      await sleep(this.ports.timers, this.ports.random.unit() * restMs)
      // The backoff is long enough for an attempt of another node.
      restMs = Math.min(Math.max(REST_MS_MAX, attemptMs), Math.max(restMs * 2, attemptMs))
    }
    this.batches.end(batch)
    this.begin()
  }

  private isContended({ jobs }: Batch<Job>): boolean {
    for (const { keys } of jobs) {
      for (const key of keys.values()) if (this.serial.isContended(key)) return true
    }
    return false
  }

  /** Forwards transactions on contended keys to the one node that runs all such transactions. */
  private forward(batch: Batch<Job>): void {
    const onReturned = (job: Job, { restartsTime }: NotForwarded) => {
      if (restartsTime) job.deadlineMs = this.ports.time.refresh() + job.givenMs
      this.limit(job)
    }
    forward(batch, this.batches, onReturned, () => this.begin())
  }

  /** Rejects the transactions that the error concerns. */
  private fail({ jobs }: Pick<Batch<Job>, 'jobs'>, error: Error): void {
    const isKey = error instanceof KeyFailure
    const {
      code,
      message,
      causes,
      applied: reported,
    } = isKey ? error.reason : (error as CassioError)
    for (const job of jobs) {
      if (isKey && !job.keys.has(nameOf(error.key))) continue
      const applied = job.mayBeDone && reported !== 'none' ? 'unknown' : 'none'
      job.reject(new CassioError(code ?? 'CASSIO_FAILED', message, { causes, applied }))
    }
  }

  /**
   * Like `attempt`, but if keys are contended, first waits for an advisory lock on them: see
   * `contended-key-locks.ts`.
   */
  private async attemptWithContendedLock(batch: Batch<Job>, attempts: number): Promise<boolean> {
    const { serial, ports } = this
    const keys = keysOf(batch)
    // An advisory lock that comes too late for the attempt would only keep other nodes waiting.
    const leftMs = endOf(batch) - ports.time.nowMs
    const waitMs = Math.max(leftMs / 2, leftMs - CALM_ATTEMPT_TRIPS * serial.longestTripMs)
    const lock = serial.home!.contendedLocks.ask(keys.values(), waitMs)
    if (lock === undefined) return this.attempt(batch, attempts)
    const hasBegun = await lock.begun
    const unshare =
      hasBegun && !this.closed ? serial.shareContendedLock([...keys.keys()]) : undefined
    try {
      if (unshare !== undefined) return await this.attempt(batch, attempts)
      for (const job of batch.jobs) job.reject(this.closed ? closed(job) : late(job))
      return true
    } finally {
      unshare?.()
      lock.end()
    }
  }

  /** @returns whether the whole batch is done; false after a conflict with another write. */
  private async attempt(batch: Batch<Job>, attempts: number): Promise<boolean> {
    const isLocalRead = attempts === 0 && this.readsAtHand
    const { headers, keyspaces } = this.serial
    for (const { keys } of headers.inFlight > 0 ? batch.jobs : []) {
      for (const name of keys.keys()) {
        const backlog = headers.whenShort(name)
        if (backlog !== undefined) await backlog
      }
    }
    const elements = headers.begin('change', this.lastElements.get(batch))
    this.lastElements.set(batch, elements)
    // Locking first prevents conflicts: no other node can change the keys while they are locked.
    const locksFirst =
      attempts >= this.optimisticAttempts ||
      elements.isOvertaken ||
      batch.jobs.some((job) => job.locksFirst)
    const mayBeAlone = this.usesSoleCommit && !locksFirst
    const alone = mayBeAlone ? await this.attemptAlone(batch, elements) : undefined
    if (alone !== undefined) return alone
    const wallMs = this.ports.clock.wallMs()
    const view = new TransactionView(
      wallMs,
      isLocalRead ? this.readerFor(batch, wallMs) : undefined,
      elements,
      this.limits,
    )
    const held = locksFirst ? await this.commits.hold(keysOf(batch), view, endOf(batch)) : undefined
    if (locksFirst) view.expire(this.ports.clock.wallMs())
    else if (!isLocalRead) await this.load(keysOf(batch), view, endOf(batch))
    const outcomes = await this.perform(batch, view, held).catch(async (error) => {
      if (held !== undefined) await this.commits.giveUp(held)
      throw error
    })
    const { jobs } = batch
    if (jobs.length === 0) {
      if (held !== undefined) await this.commits.giveUp(held)
      return true
    }
    if (!areCurrent(jobs, outcomes) && !(await this.checkUndeclared(jobs, outcomes, held))) {
      return false
    }
    // The cluster map may have changed since the programs checked their keyspaces. A client's
    // datacenter may also have begun to acknowledge writes without the home.
    const fitsMap = (): boolean => this.serial.keyspaces === keyspaces && areCurrent(jobs, outcomes)
    /**
     * Called just before the commit, after which the transactions may have taken effect. Prevents
     * the commit if a caller has already been told that its transaction failed.
     */
    const decide = (): boolean => {
      this.rejectLate(batch)
      if (jobs.some(({ isOver }) => isOver) || !fitsMap()) return false
      for (const job of jobs) job.mayBeDone = true
      return true
    }
    invariant(view.missing.size === 0, 'only runs that have found all their keys are committed')
    if (this.ports.tracing !== undefined) carrySpans(this.ports.tracing, jobs, view)
    const isOutdated = attempts === 0 && !locksFirst ? this.stallCheck(view) : undefined
    const committed = await this.commits.commit(view, decide, endOf(batch), held, isOutdated)
    if (committed === undefined || (view.written.length === 0 && !fitsMap())) {
      for (const job of jobs) job.mayBeDone = false
      return false
    }
    const applied = committed.applied.then(() => settle(jobs, outcomes))
    // If one key is out of reach, transactions that need the others should not wait for long.
    await within(this.ports.timers, APPLYING_MS_MAX + 2 * this.serial.longestTripMs, applied)
    return true
  }

  /**
   * Returns whether a stall has used up half of a period that the programs have started. They then
   * run again, or a lock could be granted when it has expired already. This is only for a first
   * attempt, so that a slow cluster still commits.
   */
  private stallCheck({ shortestTimerMs }: TransactionView): () => boolean {
    if (shortestTimerMs === Number.POSITIVE_INFINITY) return () => false
    const { time } = this.ports
    const ranMs = time.refresh()
    const stallMs = STALL_MS + ATTEMPT_TRIPS * this.serial.longestTripMs
    const fromMs = ranMs + Math.max(stallMs, shortestTimerMs / 2)
    return () => time.refresh() > fromMs
  }

  /**
   * Takes the steps of `UndeclaredKeys`. A transaction whose step fails is rejected.
   * @returns false if the attempt has been given up.
   */
  private async checkUndeclared(
    jobs: readonly Job[],
    outcomes: readonly ProgramOutcome[],
    held: HeldKeys | undefined,
  ): Promise<boolean> {
    const forAll = (step: 'read' | 'apply') =>
      Promise.all(
        jobs.map((job, i) =>
          (job.isOver ? undefined : job.undeclared)
            ?.[step](outcomes[i]!.used!, job.deadlineMs)
            .catch((error) => this.fail({ jobs: [job] }, error)),
        ),
      )
    await forAll('read')
    if (areCurrent(jobs, outcomes)) return true
    if (held !== undefined) await this.commits.giveUp(held)
    await forAll('apply')
    return false
  }

  /**
   * The attempt on a node that is the only replica of all keys. The keys are read, changed and
   * passed to the store in one turn of the event loop, without locks.
   * @returns undefined if there are other replicas, or if a key cannot be read that way. Otherwise
   * as `attempt`.
   */
  private async attemptAlone(
    batch: Batch<Job>,
    elements: ElementSession,
  ): Promise<boolean | undefined> {
    for (;;) {
      batch.jobs = batch.jobs.filter(({ isOver }) => !isOver)
      if (batch.jobs.length === 0) return true
      const options = this.serial.beginAlone()
      if (options === undefined) return undefined
      const commit = new SoleCommit(options)
      const view = new TransactionView(
        commit.wallMs,
        (key, name) => commit.read(key, name),
        elements,
        this.limits,
      )
      const run = newRun()
      const isTimeUp = !this.runJobs(batch, view, run)
      this.leaveRest(batch, run)
      if (run.isSpoiled) {
        const loaded = await Promise.all(run.missing.map((key) => commit.load(key)))
        elements.rewind()
        if (loaded.includes(false)) return undefined
        continue
      }
      if (!elements.isConfirmed) {
        // The keys may change while elements are read from files, so the transactions run again.
        await elements.confirm(endOf(batch))
        elements.rewind()
        continue
      }
      const { jobs } = batch
      const { written } = view
      if (written.length > 0) {
        const done = commit.write(written, elements)
        if (done === undefined) return false
        for (const job of jobs) job.mayBeDone = true
        const keys = this.ports.tracing && jobs.flatMap((job) => [...job.keys.values()])
        const step = keys && this.ports.tracing?.step('commit', keys)
        try {
          await done
        } finally {
          step?.end()
        }
      }
      settle(jobs, run.outcomes)
      // A read-only batch has awaited no I/O. Yield to the event loop before more transactions run.
      if (isTimeUp) await nextTurn(this.ports.timers)
      return true
    }
  }

  /**
   * Runs the transactions one after the other. If keys were missing, reads them and runs the
   * transactions again.
   */
  private async perform(
    batch: Batch<Job>,
    view: TransactionView,
    held: HeldKeys | undefined,
  ): Promise<readonly ProgramOutcome[]> {
    // Each read renews the locks. Otherwise other nodes would abort any attempt that reads for
    // long.
    const onStep = () => held?.renewal.onStep(undefined)
    for (;;) {
      batch.jobs = batch.jobs.filter(({ isOver }) => !isOver)
      if (batch.jobs.length === 0) return []
      const run = newRun()
      const untilMs = this.ports.time.refresh() + BATCH_MS
      while (!this.runJobs(batch, view, run) && this.ports.time.nowMs < untilMs) {
        await nextTurn(this.ports.timers)
      }
      this.leaveRest(batch, run)
      if (this.needsOtherContendedLock(run)) {
        this.batches.putBack(batch.jobs)
        batch.jobs = []
        return []
      }
      const elements = view.elements!
      if (run.isSpoiled) await this.load(keysOf(batch), view, endOf(batch), onStep)
      else if (elements.isConfirmed || (await elements.confirm(endOf(batch), onStep))) {
        return run.outcomes
      }
      view.reset()
    }
  }

  /**
   * Whether the transactions have found contended keys for which this node holds no advisory lock
   * (`contended-key-locks.ts`). The transactions must then begin again, with one advisory lock for
   * all keys. Otherwise they would hold some keys while they wait for another node, and that node
   * may be waiting for the keys that they hold.
   */
  private needsOtherContendedLock({ missing }: Run): boolean {
    return missing.some((key) => this.serial.lacksContendedLock(key))
  }

  /** Runs transactions for one time slice. @returns false if more can run in the next slice. */
  private runJobs(batch: Batch<Job>, view: TransactionView, run: Run): boolean {
    const { jobs } = batch
    const { outcomes, missing } = run
    const endMs = this.ports.turnClock.endOfSlice(this.ports.time.refresh())
    while (outcomes.length < jobs.length) {
      const job = jobs[outcomes.length]!
      const before = view.missing.size
      const listsKeys = job.undeclared !== undefined
      const outcome = runIn(view, job.program, outcomes.length === 0, listsKeys, job.extraKeys)
      if (view.missing.size > before) {
        // The missing keys looked absent to the program, so its result is wrong.
        run.isSpoiled = true
        const found = [...view.missing].slice(before)
        // The pass ends here if another batch is using one of these keys.
        if (!this.extend(batch, job, found)) return true
        missing.push(...found.map(([, key]) => key))
      }
      const supply = run.isSpoiled ? undefined : outcome.error && job.supplyFor?.(outcome.error)
      if (supply !== undefined) {
        invariant(job.line !== undefined, 'only a transaction of a line is supplied')
        // `supply` fetches data that the program lacks. The data must include the changes of the
        // earlier transactions, so these are committed first.
        if (outcomes.length === 0) {
          job.elsewhere = undefined
          const free = this.batches.hold(batch, job.line)
          void supply()
            .catch(job.reject)
            .then(free)
            .then(() => this.begin())
        }
        return true
      }
      if (outcome.mustBeFirst === true && outcomes.length > 0) return true
      outcomes.push(outcome)
      if (view.elements!.hasLongScan) return true
      if (this.ports.turnClock.isOver(endMs)) return outcomes.length === jobs.length
    }
    return true
  }

  /** Requeues the transactions that have not run, in their order. */
  private leaveRest(batch: Batch<Job>, { outcomes }: Run): void {
    const { jobs } = batch
    invariant(outcomes.length <= jobs.length, 'each outcome belongs to a transaction')
    batch.jobs = jobs.slice(0, outcomes.length)
    this.batches.putBack(jobs.slice(outcomes.length))
  }

  /** Adds keys to a transaction. @returns false if another batch is using one of them. */
  private extend(
    batch: Batch<Job>,
    job: Job,
    missing: readonly (readonly [string, Buffer])[],
  ): boolean {
    for (const [name, key] of missing) job.keys.set(name, key)
    const { keys, extraKeys = 0 } = job
    if (keys.size > this.limits.keysMax + extraKeys) job.reject(tooManyKeys(this.limits))
    return missing.every(([name]) => this.batches.claim(batch, name))
  }

  /**
   * Returns the reader of a first attempt, which reads keys from this node's replica. The commit
   * checks whether these were the newest versions.
   */
  private readerFor(batch: Batch<Job>, wallMs: number): LocalRead {
    return (key, name) => {
      const { serial } = this
      if (serial.isContended(key) || serial.lacksContendedLock(key)) return undefined
      if (!this.batches.claim(batch, name)) return undefined
      return serial.readAtHand(key, wallMs)
    }
  }

  private async load(
    keys: ReadonlyMap<string, Buffer>,
    view: TransactionView,
    deadlineMs: number,
    onRead?: () => void,
  ): Promise<void> {
    const missing = [...keys].filter(([name]) => !view.has(name)).map(([, key]) => ({ key }))
    await all(missing, async ({ key }) => {
      if (view.bytes > READ_BYTES_MAX) throw tooManyBytes()
      view.load(key, await this.serial.read(key, deadlineMs))
      onRead?.()
    })
  }
}

/** Passes the spans of traced transactions on to the view's copies of their keys. */
function carrySpans(tracing: Tracing, jobs: readonly Job[], view: TransactionView): void {
  const spans = new KeyMap<Span>()
  for (const { keys } of jobs) {
    for (const [name, key] of keys) {
      const span = tracing.spanOf(key)
      if (span !== undefined && !spans.has(name)) spans.set(name, span)
    }
  }
  if (spans.size === 0) return
  for (const { key } of [...view.written, ...view.read]) spans.get(nameOf(key))?.carry(key)
}

const newRun = (): Run => ({ outcomes: [], missing: [], isSpoiled: false })
