import type { Timers } from '@cassiopeia/env'
import { CassioError, KeySet } from '@cassiopeia/protocol'
import type { AbortListeners } from '../dispatch/abort-listeners'
import type { Withdrawal } from '../dispatch/withdrawal'
import { abortedError } from '../failures'
import type { CallTrace } from '../tracing/call-trace'
import type { Run, TransactionBody } from './draft'
import { bytesOf } from './group-draft'
import type { KeyUse, Schedulable } from './group-order'
import type { KeyClaims } from './key-claims'

const NOTHING: KeyUse = { reads: new Set(), writes: new Set(), bytes: 0 }
/**
 * A transaction's timer fires this long after the deadline. The transaction's requests have the
 * same deadline, and should fail first, because their errors say more about the cause.
 */
const GRACE_MS = 30

export interface JobPorts {
  readonly timers: Timers
  readonly aborts: AbortListeners<() => void>
}

/** A call of `transaction`, from the first run of its function until the caller gets an answer. */
export class TransactionJob<Result = unknown> implements Schedulable {
  readonly done: Promise<Result>
  use = NOTHING
  isAlone = false
  isOver = false
  /** How many commits were refused because other clients had changed the keys first. */
  losses = 0
  /** How long the function took in its latest run, not counting the waits for reads. */
  ownMs = 0
  /** Whether the transaction is being committed, in which case a timeout's outcome is unknown. */
  mayBeApplied = false
  /** Takes back the commit in flight, if the caller aborts. */
  withdrawal: Withdrawal | undefined
  trace: CallTrace | undefined
  claims: KeyClaims | undefined
  /** The error with which the job has ended, after a timeout or an abort. */
  private reason: CassioError | undefined
  private readonly reads = new Set<(reason: CassioError) => void>()
  private resolve!: (result: Result) => void
  private refuse!: (error: unknown) => void
  private readonly stopWatching: () => void

  /** @param endMs The deadline, by the monotonic clock. */
  constructor(
    readonly body: TransactionBody<Result>,
    readonly endMs: number,
    leftMs: number,
    readonly signal: AbortSignal | undefined,
    { timers, aborts }: JobPorts,
  ) {
    this.done = new Promise((resolve, reject) => {
      this.resolve = resolve
      this.refuse = reject
    })
    const timer = timers.after(leftMs + GRACE_MS, () => this.stop(this.late()))
    const abort = () => {
      if (this.withdrawal?.attempt()) this.mayBeApplied = false
      this.stop(abortedError(this.mayBeApplied ? 'unknown' : 'none', signal!))
    }
    this.stopWatching = () => {
      timer.cancel()
      if (signal !== undefined) aborts.remove(signal, abort)
    }
    if (signal?.aborted) abort()
    else if (signal !== undefined) aborts.add(signal, abort)
  }

  /** Waits for a read or a claim. @throws CassioError if it fails, or on a timeout or an abort. */
  untilOver<Found>(read: Promise<Found>): Promise<Found> {
    return new Promise((resolve, reject) => {
      const end = (reason: CassioError) => reject(reason)
      if (this.reason !== undefined) reject(this.reason)
      else this.reads.add(end)
      read.then(resolve, reject).finally(() => this.reads.delete(end))
    })
  }

  /** Answers the caller with what the function returned or threw. */
  settle({ ended }: Run<Result>): void {
    if ('error' in ended) this.reject(ended.error)
    else if (this.end()) this.resolve(ended.result)
  }

  reject(error: unknown): void {
    if (this.end()) this.refuse(error)
  }

  /** Records the keys that a run has used, and the time that it took. */
  note({ keys, ownMs }: Run<unknown>): void {
    const [reads, writes] = [new KeySet(), new KeySet()]
    for (const [name, { found, next }] of keys) {
      if (found !== undefined) reads.add(name)
      if (next !== undefined) writes.add(name)
    }
    this.use = { reads, writes, bytes: bytesOf(keys.values()) }
    this.ownMs = ownMs
  }

  /** Returns the error for a transaction whose time is up. */
  late(): CassioError {
    const times = this.losses === 1 ? 'once' : `${this.losses} times`
    const why =
      this.losses > 0
        ? `other clients have changed its keys ${times}`
        : 'it waited for its function, or for other calls of this client on the same keys'
    const applied = this.mayBeApplied ? 'unknown' : 'none'
    return new CassioError('CASSIO_TIMEOUT', `the transaction's time is up: ${why}`, { applied })
  }

  private stop(reason: CassioError): void {
    this.reason = reason
    for (const end of this.reads) end(reason)
    this.reject(reason)
  }

  private end(): boolean {
    if (this.isOver) return false
    this.isOver = true
    this.stopWatching()
    return true
  }
}
