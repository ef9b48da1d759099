import { backoffMs } from '@cassiopeia/env'
import { CassioError, type ErrorCode } from '@cassiopeia/protocol'

/** Errors that may pass soon: a node restarts, is busy, or gets free disk space. */
const PASSING: ReadonlySet<ErrorCode> = new Set<ErrorCode>([
  'CASSIO_CONNECTION',
  'CASSIO_DISK_FULL',
  'CASSIO_FAILED',
  'CASSIO_OVERLOADED',
  'CASSIO_STALE_MAP',
  'CASSIO_TIMEOUT',
  'CASSIO_UNAVAILABLE',
])

/** The clock and pauses: those of the process, or others in tests. */
export interface Times {
  nowMs(): number
  pause(ms: number): Promise<void>
}

export const processTimes: Times = Object.freeze({
  nowMs: () => performance.now(),
  pause: (ms: number) => new Promise<void>((resolve) => setTimeout(resolve, ms)),
})

const PAUSE_MIN_MS = 50
const PAUSE_MAX_MS = 2_000
/** A node that restarts, or a new leader, is available within this time. */
export const PATIENCE_MS = 60_000

/** Decides how long a transfer is repeated while nothing succeeds. */
export class Patience {
  private lastSuccessMs: number
  private isStopped = false

  constructor(
    readonly times: Times,
    private readonly patienceMs: number = PATIENCE_MS,
  ) {
    this.lastSuccessMs = times.nowMs()
  }

  succeeded(): void {
    this.lastSuccessMs = this.times.nowMs()
  }

  /** Ends all retries. */
  stop(): void {
    this.isStopped = true
  }

  /**
   * Waits before the next attempt.
   * @param attempt The number of the retry, starting at 1.
   * @throws `error` when retrying has no more use.
   */
  async afterFailure(error: unknown, attempt: number): Promise<void> {
    const mayPass = error instanceof CassioError && (PASSING.has(error.code) || hasStopped(error))
    const isOver = this.times.nowMs() - this.lastSuccessMs > this.patienceMs
    if (!mayPass || isOver || this.isStopped) throw error
    await this.times.pause(backoffMs(attempt, PAUSE_MIN_MS, PAUSE_MAX_MS))
    if (this.isStopped) throw error
  }
}

/**
 * Whether the node that had the request has stopped. If the client itself was closed, it had not
 * sent the request.
 */
function hasStopped({ code, applied }: CassioError): boolean {
  return code === 'CASSIO_CLOSED' && applied === 'unknown'
}
