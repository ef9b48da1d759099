import { constants } from 'node:os'
import { CassioError } from '@cassiopeia/protocol'
import { ExitCode } from './exit-codes'

export type StopSignal = 'SIGINT' | 'SIGTERM' | 'SIGHUP'

/**
 * Signals within this time count as one. One Ctrl-C can arrive twice: the terminal signals this
 * process, and npm or npx forwards the same signal.
 */
const ONE_KEY_PRESS_MS = 400

/**
 * Calls `stop` at the first signal. A second signal ends the process immediately.
 *
 * @returns a function that removes the listeners.
 */
export function onStopSignal(
  signals: readonly StopSignal[],
  stop: (signal: StopSignal) => void,
): () => void {
  let firstAtMs: number | undefined
  const onSignal = (signal: StopSignal) => {
    const nowMs = performance.now()
    if (firstAtMs === undefined) {
      firstAtMs = nowMs
      stop(signal)
    } else if (nowMs - firstAtMs > ONE_KEY_PRESS_MS) {
      process.exit(exitCodeOf(signal))
    }
  }
  for (const signal of signals) process.on(signal, onSignal)
  return () => {
    for (const signal of signals) process.off(signal, onSignal)
  }
}

/** The exit code with which shells report that a signal has ended a program. */
export function exitCodeOf(signal: NodeJS.Signals): number {
  return ExitCode.signal + constants.signals[signal]
}

/** The `reason` of an `AbortSignal` that was aborted by a process signal such as SIGINT. */
export class StoppedBySignal extends Error {
  override readonly name = 'AbortError'

  constructor(readonly signal: StopSignal) {
    super(`stopped by ${signal}`)
  }
}

/** Turns process signals into an `AbortSignal`. It listens until `forget` is called. */
export class StopRequest {
  stoppedBy: StopSignal | undefined
  private readonly aborter = new AbortController()
  private readonly removeListeners: () => void

  constructor(signals: readonly StopSignal[]) {
    this.removeListeners = onStopSignal(signals, (signal) => {
      this.stoppedBy = signal
      this.aborter.abort(new StoppedBySignal(signal))
    })
  }

  get signal(): AbortSignal {
    return this.aborter.signal
  }

  /** @returns `code`, or the signal's exit code if a signal arrived. */
  exitCode(code: number): number {
    return this.stoppedBy === undefined ? code : exitCodeOf(this.stoppedBy)
  }

  forget(): void {
    this.removeListeners()
  }
}

/**
 * Waits for `running`, but rejects once `signal` aborts, even if the work ignores the signal.
 *
 * @param applied Pass 'unknown' for a write, which may have been applied.
 * @throws CassioError CASSIO_ABORTED
 */
export function abortable<Value>(
  running: Promise<Value>,
  signal: AbortSignal,
  applied: 'none' | 'unknown' = 'none',
): Promise<Value> {
  return new Promise((resolve, reject) => {
    const onAbort = () => {
      // Reject a little later, so that a more specific error from `running` can come first.
      setImmediate(
        reject,
        new CassioError('CASSIO_ABORTED', 'the command was interrupted', { applied }),
      )
    }
    if (signal.aborted) onAbort()
    signal.addEventListener('abort', onAbort, { once: true })
    running.then(resolve, reject).finally(() => signal.removeEventListener('abort', onAbort))
  })
}
