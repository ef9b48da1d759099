import {
  type CassioError,
  invariant,
  type Moment,
  momentOf,
  type StampText,
} from '@cassiopeia/protocol'
import type { Span } from '../../../base/telemetry/tracing'
import type { ElementSession } from '../../headers/element-session'
import type { Task } from '../operations/advance'

/** An operation that waits for its round or for its result. */
export interface Job {
  readonly task: Task
  readonly deadlineMs: number
  /** Set if the operation is traced. */
  readonly span?: Span | undefined
  /** An earlier round may have carried it out. */
  mayBeDone: boolean
  /**
   * Set if the last round that may have carried it out was refused. Returns true once it is certain
   * that neither this round nor an earlier one did.
   */
  isUndone?: (() => boolean) | undefined
  /** Replaces the task's names: see `KeyQueue.takeBefore`. */
  backdated?: readonly StampText[] | undefined
  isOver: boolean
  resolve(result: unknown): void
  reject(error: Error): void
}

/** Whether an operation may have been carried out, as far as is known now. */
export function mayBeDone(job: Pick<Job, 'mayBeDone' | 'isUndone'>): boolean {
  return job.mayBeDone && job.isUndone?.() !== true
}

function endsTransaction({ task }: Job): boolean {
  return task.seesLocks === true && task.comesBack !== true
}

/** The waiting operations on one key. A round takes many of them together. */
export class KeyQueue {
  /** Called when an operation arrives that need not wait for locks. */
  onUrgent = () => {}
  /** Ends the wait for a turn. */
  skipContendedLock = () => {}
  /** The elements of the last round, if it was refused. See `ElementSession`. */
  refusedElements: ElementSession | undefined
  /** See `Electorate.tripMs`, for the last round. */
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

  /** Whether any of the operations ends a transaction: it sees locks, and takes none. */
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
   * Takes only operations that were named up to the ballot's moment. The others need a later
   * ballot, because an operation must not take effect before the time in its name. A repeat uses
   * that time to find out whether the key's record may have dropped the operation.
   *
   * A ballot that was promised ahead of time is older than the operations that arrive afterwards.
   * An operation that this node has named gets an earlier name then. That is safe as long as it
   * cannot have taken effect under its other name. An earlier name only makes a repeat give up
   * sooner.
   *
   * @param earlier The moment for such names, before the ballot's. Undefined: no name is changed.
   */
  takeBefore(moment: Moment, count: number, earlier?: Moment): readonly Job[] {
    invariant(earlier === undefined || earlier < moment, 'names are set back before the ballot')
    const taken: Job[] = []
    this.jobs = this.jobs.filter((job) => {
      if (job.isOver || taken.length === count) return true
      const { tokens, mayRepeat, isNamedHere } = job.task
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
   * Ends the operations that try to lock the key without waiting, unless they may have done so.
   * Their result is undefined. @returns whether there were any.
   */
  declineLocks(): boolean {
    const isTry = ({ task }: Job) => task.seesLocks === true && task.comesBack === true
    const declined = this.jobs.filter((job) => isTry(job) && !job.isOver && !mayBeDone(job))
    for (const job of declined) job.resolve(undefined)
    return declined.length > 0
  }

  /** Puts operations back at the front of the queue. */
  putBack(jobs: readonly Job[]): void {
    this.jobs.unshift(...jobs)
  }

  rejectLate(nowMs: number, errorOf: (job: Job) => CassioError): void {
    for (const job of this.jobs) if (job.deadlineMs <= nowMs) job.reject(errorOf(job))
  }

  rejectAll(errorOf: (job: Job) => CassioError): void {
    const jobs = this.take(Number.POSITIVE_INFINITY)
    for (const job of jobs) job.reject(errorOf(job))
  }
}
