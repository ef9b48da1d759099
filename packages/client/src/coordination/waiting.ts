import type { Timer } from '@cassiopeia/env'
import { CassioError, formatDuration, mayPass } from '@cassiopeia/protocol'
import { closedError } from '../connection/open-calls'
import type { AbortListeners } from '../dispatch/abort-listeners'
import type { ClientPorts } from '../options'

export interface WaitPorts extends Pick<ClientPorts, 'clock' | 'timers' | 'random'> {
  /** Lets many waits share one AbortSignal. */
  readonly aborts: AbortListeners<() => void>
  /** Fires when the client is disconnected. */
  readonly ending: AbortSignal
  /** The client's time limit for one request. */
  readonly timeoutMs: number
}

/** Options of calls that wait for other programs. */
export interface WaitOptions {
  /**
   * Milliseconds to wait before the call rejects with CASSIO_TIMEOUT. Default: no limit, and the
   * wait outlasts outages.
   */
  readonly waitMs?: number | undefined
  /** Ends the wait with CASSIO_ABORTED. */
  readonly signal?: AbortSignal | undefined
}

export const WAIT_NAMES: ReadonlySet<string> = new Set(['waitMs', 'signal'])
const POLL_MS = { min: 20, max: 250 }
/** How long after `waitMs` a caller still waits for the last poll, and for leaving its line. */
const LIMIT_GRACE_MS = 1_000
/** How long after its signal a caller still waits for leaving its line. */
const ABORT_GRACE_MS = 250
/** A longer delay would overflow a timer. */
const TIMER_MS_MAX = 2 ** 30

/**
 * One wait for other programs. Locks, gates, events, barriers and `once` all wait by these rules:
 *
 * - `until` polls, and repeats a poll that an outage has failed. It stops at `waitMs`, at the
 *   signal, and when the client is disconnected.
 * - `until` can stop only between polls, and a poll takes long when the client is cut off. So
 *   `onTime` answers the caller, while the poll and the cleanup go on in the background.
 */
export class Wait {
  private readonly waitMs: number
  private readonly signal: AbortSignal | undefined
  /** Why the last poll has failed. */
  private failure: CassioError | undefined
  /** The error that `onTime` has given to the caller. */
  private givenError: CassioError | undefined

  /** @param missed Says what did not happen in time, for the error's message. */
  constructor(
    private readonly ports: WaitPorts,
    { waitMs = Number.POSITIVE_INFINITY, signal }: WaitOptions,
    private readonly missed = 'it has not happened',
    private readonly beganMs = ports.clock.monotonicMs(),
  ) {
    // A limit from an environment variable may be text, or NaN if the variable is not set.
    this.waitMs = Number.isNaN(Number(waitMs)) ? Number.POSITIVE_INFINITY : Number(waitMs)
    this.signal = signal
  }

  /** @throws CassioError if the caller no longer wants a result. */
  check(): void {
    const error = this.givenError ?? this.interruption()
    if (error !== undefined) throw error
  }

  /** Polls until something is found, and settles on time. */
  for<Found>(poll: () => Promise<Found | undefined>): Promise<Found> {
    return this.onTime(this.until(poll), 0)
  }

  /**
   * Calls `poll` until it finds something, and at least once.
   * @param pauseMs Returns the next pause. By default the pauses grow.
   * @throws CassioError CASSIO_TIMEOUT, CASSIO_ABORTED, CASSIO_CLOSED; lasting errors of `poll`.
   */
  async until<Found>(
    poll: () => Promise<Found | undefined>,
    pauseMs?: (hasFailed: boolean) => number,
  ): Promise<Found> {
    for (let usualMs = POLL_MS.min; ; usualMs = Math.min(usualMs * 1.5, POLL_MS.max)) {
      this.check()
      try {
        const found = await poll()
        if (found !== undefined) return found
        this.failure = undefined
      } catch (error) {
        this.check()
        if (!isOutage(error)) throw error
        this.failure = error
      }
      this.check()
      const { leftMs, ports } = this
      if (leftMs <= 0) throw this.timeout()
      const ms = pauseMs?.(this.failure !== undefined) ?? usualMs * (0.5 + ports.random.unit())
      await pause(ports, Math.min(leftMs, ms), this.signal)
    }
  }

  /**
   * Settles as `work` does, but no later than a grace after the wait has ended. From then on
   * `check` throws, so work that calls it last cannot acquire what its caller never gets.
   */
  onTime<Result>(work: Promise<Result>, abortGraceMs = ABORT_GRACE_MS): Promise<Result> {
    const { ports, waitMs } = this
    const { clock, timers } = ports
    // With `waitMs: 0` the caller asks for one attempt, which gets the time of any request.
    const graceMs = LIMIT_GRACE_MS + (waitMs <= 0 ? ports.timeoutMs : 0)
    let endMs = clock.monotonicMs() + Math.max(0, this.leftMs) + graceMs
    let timer: Timer | undefined
    return new Promise((resolve, reject) => {
      const watch = (): void => {
        const leftMs = endMs - clock.monotonicMs()
        if (leftMs > 0) timer = timers.after(Math.min(Math.ceil(leftMs), TIMER_MS_MAX), watch)
        else {
          this.givenError = this.interruption() ?? this.timeout()
          stopListening()
          reject(this.givenError)
        }
      }
      const stopListening = onAbort(ports, this.signal, () => {
        endMs = Math.min(endMs || Number.POSITIVE_INFINITY, clock.monotonicMs() + abortGraceMs)
        timer?.cancel()
        timer = timers.after(0, watch)
      })
      if (Number.isFinite(endMs)) watch()
      const stop = (): void => {
        timer?.cancel()
        stopListening()
      }
      work.then(stop, stop)
      work.then(resolve, reject)
    })
  }

  private get leftMs(): number {
    return this.beganMs + this.waitMs - this.ports.clock.monotonicMs()
  }

  private interruption(): CassioError | undefined {
    const { signal, ports } = this
    if (!signal?.aborted) return ports.ending.aborted ? closedError() : undefined
    const message = 'the wait was aborted by its signal'
    return new CassioError('CASSIO_ABORTED', message, {}, { cause: signal.reason })
  }

  private timeout(): CassioError {
    const { failure, waitMs } = this
    if (failure !== undefined && (waitMs <= 0 || failure.userLimit !== undefined)) return failure
    const message = `${this.missed} within ${formatDuration(waitMs)}`
    if (failure === undefined) {
      return new CassioError('CASSIO_TIMEOUT', message, {
        advice: 'Wait longer, or continue without it.',
      })
    }
    const { advice, causes } = failure
    const whole = `${message}: ${failure.message}`
    return new CassioError('CASSIO_TIMEOUT', whole, { advice, causes }, { cause: failure })
  }
}

/** An error that ends a wait, whatever its code. */
export class EndOfWait extends CassioError {}

/**
 * Whether a poll has failed for a reason that passes: an absent majority, or full disks. An error
 * that is final for its request counts too, because the next poll makes a new request.
 */
export function isOutage(error: unknown): error is CassioError {
  if (!(error instanceof CassioError) || error instanceof EndOfWait) return false
  return error.code === 'CASSIO_DISK_FULL' || mayPass(error.code)
}

/** Resolves after this time, when the signal fires, or when the client is disconnected. */
export function pause(ports: WaitPorts, ms: number, signal?: AbortSignal): Promise<void> {
  if (signal?.aborted || ports.ending.aborted) return Promise.resolve()
  return new Promise((resolve) => {
    const end = (): void => {
      timer.cancel()
      stopListening()
      resolve()
    }
    const timer = ports.timers.after(ms, end)
    const stopListening = onAbort(ports, signal, end)
  })
}

/** Listens to `signal` and to the client's end. @returns a function that stops listening. */
function onAbort(
  { aborts, ending }: WaitPorts,
  signal: AbortSignal | undefined,
  listener: () => void,
): () => void {
  const signals = [ending, signal].filter((each): each is AbortSignal => each?.aborted === false)
  for (const each of signals) aborts.add(each, listener)
  return () => {
    for (const each of signals) aborts.remove(each, listener)
  }
}
