import { AsyncResource } from 'node:async_hooks'

/**
 * Returns a function that runs `callback` in the present async context, wherever it is called from.
 * Bind an application's callback when it is handed over, so that it sees the `AsyncLocalStorage`
 * values of its own caller. This enables no hook, and so does not slow down promises.
 * @returns its argument if that is not a function, such as an option that was left out.
 */
export function bindContext<Callback>(callback: Callback): Callback {
  if (typeof callback !== 'function') return callback
  const resource = new AsyncResource('CassioCallback')
  const run = callback as (...args: unknown[]) => unknown
  return function (this: unknown, ...args: unknown[]): unknown {
    return resource.runInAsyncScope(run, this, ...args)
  } as Callback
}
