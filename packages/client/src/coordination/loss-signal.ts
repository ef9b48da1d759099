import { bindContext } from '@cassiopeia/env'

/**
 * The signal of a lock or lease. After a blocked event loop or a pause, the timer that reports the
 * loss has not run yet. So each look at the signal checks the time first.
 */
export class LossSignal {
  readonly signal: AbortSignal
  /** Fires the signal. Its listeners run in the async context in which it was made. */
  readonly fire: (reason: Error) => void
  /** Whether `fire` has been called. Unlike `signal.aborted`, this checks nothing. */
  hasFired = false

  /** @param check Calls `fire` if the time is up. */
  constructor(check: () => void) {
    const controller = new AbortController()
    const { signal } = controller
    this.signal = signal
    this.fire = bindContext((reason: Error) => {
      this.hasFired = true
      controller.abort(reason)
    })
    for (const name of ['aborted', 'reason', 'throwIfAborted']) {
      const get = (): unknown => {
        if (!this.hasFired) check()
        return Reflect.get(Object.getPrototypeOf(signal), name, signal)
      }
      Object.defineProperty(signal, name, { get, configurable: true })
    }
  }
}
