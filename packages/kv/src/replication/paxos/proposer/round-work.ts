import { CassioError, invariant, type Moment } from '@cassiopeia/protocol'
import type { Deadlines, Due } from '../../../base/common/deadlines'
import type { Span } from '../../../base/telemetry/tracing'
import type { TurnClock } from '../../../base/transport/turn-clock'
import type { ElementSession } from '../../large-collections/element-session'
import type { PaxosTuning } from '../common/paxos-tuning'
import { type History, REMEMBERED_MAX, type Task, type TaskOutcome } from '../operations/advance'
import { type Job, type KeyQueue, lastDeadlineOf, mayBeDone } from './key-queue'
import type { RoundWork } from './round'

/**
 * A Paxos round runs no further operation once its earlier operations have read or changed this
 * many bytes of large collections.
 */
const ELEMENT_BYTES_MAX = 1024 * 1024

/** Other nodes recognise the error by this text, so it must not change. */
const LATE = 'no majority of the replicas has decided in time'

const NOT_SENT: readonly never[] = Object.freeze([])

/** An operation that is rejected at its deadline. */
export class TimedJob implements Job, Due {
  mayBeDone: boolean
  isUndone: Job['isUndone'] = undefined
  backdated: Job['backdated'] = undefined
  sent: Job['sent']
  version: number | undefined
  freshFrom: Moment | undefined = undefined
  isOver = false
  dueIndex = -1

  constructor(
    readonly task: Task,
    readonly deadlineMs: number,
    readonly span: Span | undefined,
    private readonly onResult: (result: unknown) => void,
    private readonly onError: (error: Error) => void,
    private readonly deadlines: Deadlines,
  ) {
    this.mayBeDone = task.isRepeat
    this.sent = task.sent
    this.version = task.sentVersion
    deadlines.add(this)
  }

  get dueMs(): number {
    return this.deadlineMs
  }

  onDue(): void {
    this.reject(late(this))
  }

  resolve(result: unknown): void {
    this.end()
    this.onResult(result)
  }

  reject(error: Error): void {
    this.end()
    this.onError(error)
  }

  private end(): void {
    this.isOver = true
    this.deadlines.remove(this)
  }
}

/** Connects one Paxos round to its key's queue: takes the operations, and settles them. */
export class Work implements RoundWork {
  /** Operations that the key's record has forgotten, and that need an `Inquiry`. */
  readonly inDoubt: Job[] = []
  /** Plain writes in doubt, which a later round may find overwritten: case 2 of `retries.ts`. */
  readonly postponed: Job[] = []
  private taken: readonly Job[] = []
  /** Operations that this round was the first to run. */
  private readonly begun = new Set<Job>()
  private endMs = Number.POSITIVE_INFINITY

  constructor(
    private readonly queue: KeyQueue,
    private readonly moment: Moment,
    /** The time to which operations may be backdated: see `KeyQueue.takeBefore`. */
    private readonly earlier: Moment | undefined,
    private readonly time: { refresh(): number },
    private readonly turnClock: TurnClock,
    readonly history: History | undefined,
    private readonly isBusy: boolean,
    private readonly tuning: PaxosTuning,
    readonly elements: ElementSession | undefined,
    /** See `AcceptorSet.version`. */
    private readonly version: number,
  ) {}

  /** Whether the round has found no operation that it may run. */
  get isEmpty(): boolean {
    return this.taken.length === 0
  }

  get jobs(): readonly Job[] {
    return this.taken
  }

  get comesBack(): boolean | undefined {
    if (!this.tuning.promisesAhead) return false
    return this.isBusy ? true : undefined
  }

  readonly tasks = (): readonly Task[] => {
    const nowMs = this.time.refresh()
    invariant(this.endMs === Number.POSITIVE_INFINITY, 'a round takes its operations once')
    this.endMs = this.turnClock.endOfSlice(nowMs, this.tuning.roundWorkMs)
    // Do not run overdue operations. If this process was paused, their callers may have given up
    // and asked another node.
    this.queue.rejectLate(nowMs, late)
    this.taken = this.queue.takeBefore(this.moment, this.tuning.roundOperations, this.earlier)
    invariant(this.taken.length <= REMEMBERED_MAX, 'the record lists all operations of a round')
    return this.taken.map((job): Task => {
      job.mayBeDone = mayBeDone(job)
      job.isUndone = undefined
      const { task, mayBeDone: isRepeat } = job
      if (!isRepeat) {
        job.sent = NOT_SENT
        job.version = this.version
        if (task.results !== undefined && task.results.size > 0) task.results.clear()
      }
      const run: Task['run'] = (keyState, stamp, elements) => {
        // The job ends early if its deadline passes while a collection's elements are read.
        if (job.isOver) throw late(job)
        const effect = task.run(keyState, stamp, elements)
        // The result is sent to the replicas next, so the operation may take effect from now on. An
        // operation that changes nothing can be run again without harm.
        const { next, isKept = false, lock } = effect
        if (!job.mayBeDone && (next !== undefined || isKept || lock !== undefined)) {
          job.mayBeDone = true
          this.begun.add(job)
        }
        return effect
      }
      // Field by field, because a spread with further fields is slow in Node 20.
      const copy: Record<keyof Task, unknown> & Task = {
        tokens: job.backdated ?? task.tokens,
        isNamedHere: task.isNamedHere,
        plain: task.plain,
        isRepeat,
        isNamed: task.isNamed,
        mayRepeat: task.mayRepeat,
        results: task.results,
        ifForgotten: task.ifForgotten,
        seesLocks: task.seesLocks,
        transaction: task.transaction,
        comesBack: task.comesBack,
        written: task.written,
        freshFrom: job.freshFrom ?? task.freshFrom,
        sent: job.sent,
        sentVersion: job.version,
        after: task.after,
        run,
      }
      return copy
    })
  }

  readonly deadlineMs = (): number => lastDeadlineOf(this.isEmpty ? this.queue.waiting : this.taken)

  readonly shouldContinue = (): boolean => {
    const { elements } = this
    if (elements?.hasLongScan === true) return false
    const bytes = elements === undefined ? 0 : elements.readBytes + elements.listedBytes
    return bytes < ELEMENT_BYTES_MAX && !this.turnClock.isOver(this.endMs)
  }

  readonly confirm = async (): Promise<boolean> => {
    const isRight = await this.elements!.confirm(lastDeadlineOf(this.taken))
    if (!isRight) this.rewind()
    return isRight
  }

  readonly rewind = (): void => {
    const nowMs = this.time.refresh()
    this.endMs = this.turnClock.endOfSlice(nowMs, this.tuning.roundWorkMs)
    this.elements?.rewind()
    // These operations cannot have taken effect: no replica has been sent their results.
    for (const job of this.begun) job.mayBeDone = false
    this.begun.clear()
    for (const job of this.taken) {
      job.task.results?.delete(this.moment)
      if (job.deadlineMs <= nowMs) job.reject(late(job))
    }
  }

  /** @returns whether some operations must wait for a transaction. */
  settle(outcomes: readonly TaskOutcome[]): boolean {
    invariant(outcomes.length <= this.taken.length, 'every outcome belongs to an operation')
    outcomes.forEach((outcome, i) => {
      const job = this.taken[i]!
      if (outcome.state === 'done') job.resolve(outcome.result)
      else if (outcome.state === 'refused') job.reject(outcome.error)
      else if (outcome.state === 'locked') return
      else if (knowsAttempts(job)) this.inDoubt.push(job)
      else if (job.task.written !== undefined && job.freshFrom === undefined) {
        // This round is decided, so all that took effect before the call lies below it.
        job.freshFrom = job.task.freshFrom ?? this.moment
        this.postponed.push(job)
      } else job.reject(forgotten(job))
    })
    const isLeft = (_: Job, i: number) => (outcomes[i]?.state ?? 'locked') === 'locked'
    this.queue.putBack(this.taken.filter(isLeft))
    return outcomes.some(({ state }) => state === 'locked')
  }

  /** Requeues the operations of a refused round. `isUndone` comes from its `RoundResult`. */
  putBack(isUndone: (() => boolean) | undefined): void {
    for (const job of this.begun) job.isUndone = isUndone
    this.queue.putBack(this.taken)
  }
}

function knowsAttempts({ sent, task: { results } }: Job): boolean {
  return sent !== undefined && results !== undefined && sent.length + results.size > 0
}

/** Returns the error for an operation whose earlier attempt cannot be traced. */
export function forgotten(job: Job): CassioError {
  invariant(job.mayBeDone, 'only a repeated operation can have been forgotten')
  const message = 'the operation may have been done earlier, which is no longer known'
  // The error is final only if the call has a name (a unique token). Other calls get a new name
  // when they are retried, and may succeed.
  const details = { applied: 'unknown', isFinal: job.task.isNamed } as const
  return new CassioError('CASSIO_TIMEOUT', message, details)
}

/** Returns the error for an operation whose deadline has passed. */
export function late(job: Pick<Job, 'mayBeDone' | 'isUndone'>): CassioError {
  return new CassioError('CASSIO_TIMEOUT', LATE, { applied: mayBeDone(job) ? 'unknown' : 'none' })
}

/** Whether the error comes from `late`, for an operation that can never take effect. */
export function isLateAndUndone({ message, applied }: CassioError): boolean {
  return message === LATE && applied === 'none'
}
