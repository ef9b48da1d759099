import { backoffMs } from './backoff'

/** The clock and the sleep function of a `RetryPolicy`. Tests replace them. */
export interface RetryClock {
  nowMs(): number
  pause(ms: number): Promise<void>
}

export const processClock: RetryClock = Object.freeze({
  nowMs: () => performance.now(),
  pause: (ms: number) => new Promise<void>((resolve) => setTimeout(resolve, ms)),
})

const PAUSE_MIN_MS = 50
const PAUSE_MAX_MS = 2_000
/** The default time limit for retries: enough for a node's restart or a leader's election. */
const LIMIT_MS = 60_000

function usualPauseMs(attempt: number): number {
  return backoffMs(attempt, PAUSE_MIN_MS, PAUSE_MAX_MS)
}

/** Retries transient errors with backoff, until nothing has succeeded for `limitMs`. */
export class RetryPolicy {
  private lastSuccessMs: number
  private isStopped = false

  constructor(
    readonly clock: RetryClock,
    private readonly isTransient: (error: unknown, attempt: number) => boolean,
    private readonly limitMs: number = LIMIT_MS,
    private readonly pauseMs: (attempt: number) => number = usualPauseMs,
  ) {
    this.lastSuccessMs = clock.nowMs()
  }

  /**
   * Repeats an idempotent call until it succeeds. Throws like `afterFailure`.
   * @param explain Converts each error before `isTransient` sees it.
   */
  async run<Result>(
    call: () => Promise<Result>,
    explain: (error: unknown) => unknown = (error) => error,
  ): Promise<Result> {
    for (let attempt = 1; ; attempt += 1) {
      try {
        const result = await call()
        this.succeeded()
        return result
      } catch (error) {
        await this.afterFailure(explain(error), attempt)
      }
    }
  }

  succeeded(): void {
    this.lastSuccessMs = this.clock.nowMs()
  }

  stop(): void {
    this.isStopped = true
  }

  /**
   * Waits before the next attempt.
   * @param attempt The number of the retry, starting at 1.
   * @throws `error` if it is final, the limit has passed, or `stop` was called.
   */
  async afterFailure(error: unknown, attempt: number): Promise<void> {
    const isTimedOut = this.clock.nowMs() - this.lastSuccessMs > this.limitMs
    if (!this.isTransient(error, attempt) || isTimedOut || this.isStopped) throw error
    await this.clock.pause(this.pauseMs(attempt))
    if (this.isStopped) throw error
  }
}
