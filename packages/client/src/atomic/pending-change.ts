import type { Clock, Timer, Timers } from '@cassiopeia/env'
import {
  asUnknown,
  type CassioError,
  type GivenValue,
  type SerialParams,
} from '@cassiopeia/protocol'
import type { AbortListeners } from '../dispatch/abort-listeners'
import type { CallDeadline } from '../dispatch/call-deadline'
import { operationName } from '../dispatch/operation-name'
import { abortedError } from '../failures'
import type { CallTrace } from '../tracing/call-trace'

/** What a change (a call such as `update`) computes from a key's current value. */
export interface Step {
  /** The new value; undefined to keep the current one. */
  readonly next: GivenValue | undefined
  /** The caller's result once the change has taken effect. */
  readonly result: unknown
}

export type Decide = (found: GivenValue | undefined) => Step | Promise<Step>

/**
 * What a change's function returned or threw. The function may have seen a value that an earlier
 * change has yet to write, so an error is reported only after that value has been stored.
 */
export type Decision = Step | { readonly error: unknown }

/**
 * A change's timer fires this long after the deadline. The change's requests have the same
 * deadline, and should fail first, because their errors say more about the cause.
 */
const GRACE_MS = 20

/** A change whose caller is still waiting for the result. */
export class PendingChange {
  /** How many times another client has changed the key first. */
  conflicts = 0
  isOver = false
  /** Whether the caller has made a mere get: see `AtomicCalls.getAmongUpdates`. */
  isGet = false
  /** The write in flight that contains this change. */
  sent: SerialParams | undefined
  trace: CallTrace | undefined
  private timer: Timer | undefined

  constructor(
    private readonly decide: Decide,
    readonly time: CallDeadline,
    private readonly ports: { readonly clock: Clock; readonly timers: Timers },
    private readonly aborts: AbortListeners<PendingChange>,
    private readonly onResult: (result: unknown) => void,
    private readonly onError: (error: unknown) => void,
  ) {
    const { signal } = time
    if (signal?.aborted) {
      this.abort()
      return
    }
    if (signal !== undefined) aborts.add(signal, this)
    this.arm()
  }

  /** Calls the change's function. Never throws. */
  ask(found: GivenValue | undefined): Decision | Promise<Decision> {
    try {
      const step = this.decide(found)
      return step instanceof Promise ? step.catch((error: unknown) => ({ error })) : step
    } catch (error) {
      return { error }
    }
  }

  /**
   * Waits for the result of the change's function. The deadline is extended by the wait, unless the
   * caller has set a time limit.
   */
  async awaitDecision(decision: Decision | Promise<Decision>): Promise<Decision> {
    if (!(decision instanceof Promise) || this.time.isGiven || this.isOver) return decision
    const { clock } = this.ports
    const beganMs = clock.monotonicMs()
    this.timer?.cancel()
    const decided = await decision
    this.time.extend(clock.monotonicMs() - beganMs)
    if (!this.isOver) this.arm()
    return decided
  }

  resolve(result: unknown): void {
    if (this.end()) this.onResult(result)
  }

  reject(error: unknown): void {
    if (this.end()) this.onError(error)
  }

  abort(): void {
    this.reject(this.withOutcome(abortedError('none', this.time.signal!)))
  }

  private arm(): void {
    this.timer = this.ports.timers.after(Math.max(0, this.time.ms) + GRACE_MS, () =>
      this.reject(this.withOutcome(this.time.error())),
    )
  }

  private withOutcome(error: CassioError): CassioError {
    if (this.sent === undefined) return error
    const { key, token } = this.sent
    return asUnknown(error, token === '' ? {} : { operation: operationName(key, token) })
  }

  private end(): boolean {
    if (this.isOver) return false
    this.isOver = true
    this.timer?.cancel()
    if (this.time.signal !== undefined) this.aborts.remove(this.time.signal, this)
    return true
  }
}
