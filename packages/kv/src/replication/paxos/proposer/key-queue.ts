import {
  type CassioError,
  invariant,
  type Moment,
  momentOf,
  type StampText,
} from '@cassiopeia/protocol'
import type { Span } from '../../../base/telemetry/tracing'
import type { ElementSession } from '../../large-collections/element-session'
import type { Task } from '../operations/advance'

/** An atomic operation that waits for its Paxos round or for its result. */
export interface Job {
  readonly task: Task
  readonly deadlineMs: number
  readonly span?: Span | undefined
  /** An earlier round may have carried out the operation. */
  mayBeDone: boolean
  /**
   * Set if the last round that may have carried out the operation was refused. The function returns
   * true once it is certain that no round has carried the operation out.
   */
  isUndone?: (() => boolean) | undefined
  /** Replaces the task's `tokens` with tokens of an earlier time: see `KeyQueue.takeBefore`. */
  backdated?: readonly StampText[] | undefined
  /** Replace `Task.sent` and `Task.sentVersion`. The version also covers this node's rounds. */
  sent?: Task['sent']
  version?: number | undefined
  /** Replaces `Task.freshFrom` once the write has waited to be overwritten: see `Work.settle`. */
  freshFrom?: Moment | undefined
  isOver: boolean
  resolve(result: unknown): void
  reject(error: Error): void
}

/** Whether an operation may have been carried out, as far as is known now. */
export function mayBeDone(job: Pick<Job, 'mayBeDone' | 'isUndone'>): boolean {
  return job.mayBeDone && job.isUndone?.() !== true
}

/** The latest deadline of the jobs that have not ended; 0 if there are none. */
export function lastDeadlineOf(jobs: readonly Job[]): number {
  return jobs.reduce((ms, job) => (job.isOver ? ms : Math.max(ms, job.deadlineMs)), 0)
}

function endsTransaction({ task }: Job): boolean {
  return task.seesLocks === true && task.comesBack !== true
}

/** The atomic operations that wait on one key. One Paxos round takes many of them together. */
export class KeyQueue {
  /** Called when an operation arrives that need not wait for a transaction's lock. */
  onUrgent = () => {}
  /** Ends the wait for the advisory lock of a contended key (`ContendedKeyLocks`). */
  skipContendedLock = () => {}
  /** The last round's access to large collections, if that round was refused. */
  refusedElements: ElementSession | undefined
  /** See `AcceptorSet.tripMs`, for the last round. */
  tripMs = 0
  private jobs: Job[] = []

  /** @param name The key's bytes as latin1. */
  constructor(
    readonly key: Buffer,
    readonly name: string,
  ) {}

  /** Whether any of the operations need not wait for locks. */
  get isUrgent(): boolean {
    return this.jobs.some(({ task, isOver }) => task.seesLocks === true && !isOver)
  }

  /** Whether any operation ends a transaction: it ignores locks, and takes no lock itself. */
  get endsTransaction(): boolean {
    return this.jobs.some((job) => endsTransaction(job) && !job.isOver)
  }

  get waiting(): readonly Job[] {
    return this.jobs
  }

  get isEmpty(): boolean {
    this.jobs = this.jobs.filter(({ isOver }) => !isOver)
    return this.jobs.length === 0
  }

  add(job: Job): void {
    invariant(job.task.tokens.length > 0, 'an operation has a name')
    if (job.task.seesLocks === true) {
      this.jobs.unshift(job)
      this.onUrgent()
    } else this.jobs.push(job)
    if (endsTransaction(job)) this.skipContendedLock()
  }

  take(count: number): readonly Job[] {
    return this.isEmpty ? [] : this.jobs.splice(0, count)
  }

  /**
   * Takes the operations that a round may run. `moment` is the time of the round's ballot. An
   * operation's name (its token) contains a time too, and the operation must not take effect before
   * that time. A retry relies on this to tell whether the key's record of recent operations may
   * have dropped the operation. So operations whose name is later than `moment` wait for a later
   * ballot. So do those whose `after` is not before `moment`.
   *
   * A ballot that was promised in advance is older than the operations that arrive afterwards, so
   * these could never use it. If this node has chosen such an operation's name, it therefore
   * backdates the name. That is safe as long as the operation cannot have taken effect under its
   * previous name. An earlier name only makes a retry give up sooner.
   *
   * @param earlier The time for backdated names, before `moment`. Undefined: no name is changed.
   */
  takeBefore(moment: Moment, count: number, earlier?: Moment): readonly Job[] {
    invariant(earlier === undefined || earlier < moment, 'names are set back before the ballot')
    const taken: Job[] = []
    this.jobs = this.jobs.filter((job) => {
      if (job.isOver || taken.length === count) return true
      const { tokens, mayRepeat, isNamedHere, after } = job.task
      if (after !== undefined && moment <= after) return true
      const token = tokens[0]!
      const isNamedBefore = mayRepeat || momentOf(token) <= moment
      if (isNamedHere === true && !mayBeDone(job)) {
        const isBackdated = !isNamedBefore && earlier !== undefined
        job.backdated = isBackdated ? [earlier + token.slice(earlier.length)] : undefined
      }
      const { backdated } = job
      invariant(backdated === undefined || isNamedHere === true, "a client's name is never changed")
      const isMeant = backdated === undefined ? isNamedBefore : momentOf(backdated[0]!) <= moment
      if (isMeant) taken.push(job)
      return !isMeant
    })
    return taken
  }

  /**
   * Ends the operations that try to lock the key without waiting, and gives them the result
   * undefined. Operations that may have locked the key already are left alone.
   * @returns whether any were ended.
   */
  declineLocks(): boolean {
    const isTry = ({ task }: Job) => task.seesLocks === true && task.comesBack === true
    const declined = this.jobs.filter((job) => isTry(job) && !job.isOver && !mayBeDone(job))
    for (const job of declined) job.resolve(undefined)
    return declined.length > 0
  }

  /**
   * Puts operations back at the front of the queue, but behind those that need not wait for locks.
   * Otherwise operations that wait for a lock could fill every round, and keep out its release.
   */
  putBack(jobs: readonly Job[]): void {
    const at = this.jobs.findIndex(({ task }) => task.seesLocks !== true)
    this.jobs.splice(at < 0 ? this.jobs.length : at, 0, ...jobs)
  }

  rejectLate(nowMs: number, errorOf: (job: Job) => CassioError): void {
    for (const job of this.jobs) if (job.deadlineMs <= nowMs) job.reject(errorOf(job))
  }

  rejectAll(errorOf: (job: Job) => CassioError): void {
    const jobs = this.take(Number.POSITIVE_INFINITY)
    for (const job of jobs) job.reject(errorOf(job))
  }
}
