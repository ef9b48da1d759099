import type { Clock } from '@cassiopeia/env'
import { CassioError, formatDuration } from '@cassiopeia/protocol'
import { type CallOptions, signalOf, timeoutOf } from '../call-options'

/** The time that is left for a call that makes several requests. */
export class CallDeadline {
  readonly signal: AbortSignal | undefined
  /** Whether the caller has set a time limit. */
  readonly isGiven: boolean
  /** Whether an `update` is waiting for its schema's check, instead of the caller's function. */
  readonly isChecking: (() => boolean) | undefined
  private readonly timeoutMs: number
  private endMs: number

  /** @throws RangeError or TypeError for wrong options. */
  constructor(
    private readonly clock: Clock,
    options: CallOptions & { readonly isChecking?: () => boolean },
    defaultMs: number,
  ) {
    this.isGiven = options.timeoutMs !== undefined
    this.isChecking = options.isChecking
    this.timeoutMs = timeoutOf(options, defaultMs)
    this.signal = signalOf(options)
    this.endMs = clock.monotonicMs() + this.timeoutMs
  }

  /** The milliseconds left; 0 or less when the time is up. */
  get ms(): number {
    return this.endMs - this.clock.monotonicMs()
  }

  extend(ms: number): void {
    this.endMs += ms
  }

  /**
   * The options of the next request.
   * @throws CassioError CASSIO_TIMEOUT when no time is left for it.
   */
  request(): CallOptions {
    const { ms } = this
    if (ms > 0) return { timeoutMs: Math.ceil(ms), signal: this.signal }
    throw this.error()
  }

  error(): CassioError {
    const message = `not done within ${formatDuration(this.timeoutMs)}`
    const advice = 'Give the call more time, or change the key from fewer clients at a time.'
    return new CassioError('CASSIO_TIMEOUT', message, { advice })
  }
}
