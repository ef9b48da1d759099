import { jitteredBackoffMs, type Ports, RetryPolicy, sleep } from '@cassiopeia/env'
import { type CassioError, isMistake, isTransient } from '@cassiopeia/protocol'

export type LockPorts = Pick<Ports, 'clock' | 'timers' | 'random' | 'logger'>

/** A node that has died may never answer, so each call to the cluster has this time limit. */
export const CALL_MS = 3_000
/** A change of a key or of a session is retried for this long. */
export const CHANGE_MS = 20_000

const BACKOFF_MS_MIN = 20
const BACKOFF_MS_MAX = 500

/**
 * Retries `attempt` after failures of the cluster. By default Consul's clients give up a lock at
 * the first error, so the agent must hide the loss of a node from them.
 * @param untilMs No retry starts after this time on the monotonic clock.
 * @throws the last error.
 */
export function retrying<Result>(
  { clock, timers, random }: LockPorts,
  untilMs: number,
  attempt: () => Promise<Result>,
): Promise<Result> {
  const mayRepeat = (error: unknown): boolean => {
    const { code } = error as Partial<CassioError>
    // CASSIO_CLOSED is retried if a node is stopping, but not if our own client was closed.
    const isClosed = code === 'CASSIO_CLOSED' && !isTransient(error)
    return code !== undefined && !isMistake(code) && !isClosed && clock.monotonicMs() < untilMs
  }
  const time = { nowMs: () => clock.monotonicMs(), pause: (ms: number) => sleep(timers, ms) }
  const pauseMs = (count: number) =>
    jitteredBackoffMs(count, BACKOFF_MS_MIN, BACKOFF_MS_MAX, random.unit())
  return new RetryPolicy(time, mayRepeat, Number.POSITIVE_INFINITY, pauseMs).run(attempt)
}
