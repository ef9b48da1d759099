import { CassioError, formatDuration } from '@cassiopeia/protocol'
import { retryAfterProcessPause } from '../connection/process-pause'
import type { AbortListeners } from '../dispatch/abort-listeners'
import type { ClientPorts } from '../options'

export interface WaitPorts extends Pick<ClientPorts, 'clock' | 'timers' | 'random'> {
  /** Lets many waits share one AbortSignal. */
  readonly aborts: AbortListeners<() => void>
}

/** Options of calls that wait for other programs. */
export interface WaitOptions {
  /** Milliseconds to wait before the call rejects with CASSIO_TIMEOUT. Default: no limit. */
  readonly waitMs?: number | undefined
  /** Ends the wait with CASSIO_ABORTED. */
  readonly signal?: AbortSignal | undefined
}

export const WAIT_NAMES: ReadonlySet<string> = new Set(['waitMs', 'signal'])
const POLL_MS = { min: 20, max: 250 }

/**
 * Calls `poll` until it finds something. The pauses between calls grow.
 * @throws CassioError CASSIO_TIMEOUT, CASSIO_ABORTED; what `poll` throws.
 */
export async function waitFor<Found>(
  ports: WaitPorts,
  { waitMs = Number.POSITIVE_INFINITY, signal }: WaitOptions,
  poll: () => Promise<Found | undefined>,
): Promise<Found> {
  const untilMs = ports.clock.monotonicMs() + waitMs
  for (let pauseMs = POLL_MS.min; ; pauseMs = Math.min(pauseMs * 1.5, POLL_MS.max)) {
    if (signal?.aborted) {
      const message = 'the wait was aborted by its signal'
      throw new CassioError('CASSIO_ABORTED', message, {}, { cause: signal.reason })
    }
    const found = await pollUntil(ports, untilMs, poll)
    if (found !== undefined && found !== ABOVE_RATE) return found
    const leftMs = untilMs - ports.clock.monotonicMs()
    if (leftMs <= 0) {
      const message = `it has not happened within ${formatDuration(waitMs)}`
      throw new CassioError('CASSIO_TIMEOUT', message, { advice: 'Wait longer.' })
    }
    const ms = Math.min(leftMs, pauseMs * (0.5 + ports.random.unit()))
    await pause(ports, ms, signal)
  }
}

/** The result of a poll that a node has refused because the user is over a limit. */
export const ABOVE_RATE: unique symbol = Symbol('above the rate')

/** Polls once. Returns `ABOVE_RATE` if a user's limit refuses the poll before `untilMs`. */
export async function pollUntil<Found>(
  ports: WaitPorts,
  untilMs: number,
  poll: () => Promise<Found>,
): Promise<Found | typeof ABOVE_RATE> {
  try {
    return await retryAfterProcessPause(ports, poll)
  } catch (error) {
    const isLimited = error instanceof CassioError && error.userLimit !== undefined
    if (isLimited && ports.clock.monotonicMs() < untilMs) return ABOVE_RATE
    throw error
  }
}

/** Resolves after this time, or when the signal fires. */
export function pause(
  { timers, aborts }: WaitPorts,
  ms: number,
  signal: AbortSignal | undefined,
): Promise<void> {
  if (signal?.aborted) return Promise.resolve()
  return new Promise((resolve) => {
    const end = () => {
      timer.cancel()
      if (signal !== undefined) aborts.remove(signal, end)
      resolve()
    }
    const timer = timers.after(ms, end)
    if (signal !== undefined) aborts.add(signal, end)
  })
}
