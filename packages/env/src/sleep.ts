import type { Timers } from './ports/timers'

export function sleep(timers: Pick<Timers, 'after'>, ms: number): Promise<void> {
  return new Promise((resolve) => timers.after(ms, resolve))
}

/** Resolves in the next turn of the event loop, so that other work is served in between. */
export function nextTurn(timers: Pick<Timers, 'soon'>): Promise<void> {
  return new Promise((resolve) => timers.soon(resolve))
}

/** Resolves after `ms` milliseconds, or as soon as `signal` fires. */
export function pause(timers: Timers, ms: number, signal: AbortSignal | undefined): Promise<void> {
  return new Promise((resolve) => {
    if (signal?.aborted) return resolve()
    const end = (): void => {
      timer.cancel()
      signal?.removeEventListener('abort', end)
      resolve()
    }
    const timer = timers.after(Math.max(0, ms), end)
    signal?.addEventListener('abort', end)
  })
}

/**
 * Waits for `work`, but for at most `ms` milliseconds. The work is not cancelled.
 * @returns its result; undefined if it takes longer.
 * @throws the error of `work`, if that comes in time.
 */
export function within<Result>(
  timers: Pick<Timers, 'after'>,
  ms: number,
  work: Promise<Result>,
): Promise<Result | undefined> {
  return new Promise((resolve, reject) => {
    const timer = timers.after(ms, () => resolve(undefined))
    work.then(resolve, reject).finally(() => timer.cancel())
  })
}

/** A sleep that `wake` can end early. Only one caller may sleep at a time. */
export class Sleeper {
  private end: (() => void) | undefined

  constructor(private readonly timers: Pick<Timers, 'after'>) {}

  get isSleeping(): boolean {
    return this.end !== undefined
  }

  /** Resolves after `ms` milliseconds, or as soon as `wake` is called. */
  sleep(ms: number): Promise<void> {
    return new Promise((resolve) => {
      const end = (): void => {
        this.end = undefined
        timer.cancel()
        resolve()
      }
      const timer = this.timers.after(ms, end)
      this.end = end
    })
  }

  wake(): void {
    this.end?.()
  }
}
