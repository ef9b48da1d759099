import { CassioError } from './errors'

const listeners = new Set<(error: CassioError) => void>()

/**
 * Stops the operation when a condition that must always hold does not. Also checked in production:
 * a node whose state is inconsistent must not answer from it.
 *
 * The condition is about the program's own state, never about input from a client, a peer or a
 * file. Pass a constant message, so that a check that holds costs one comparison.
 *
 * @throws CassioError CASSIO_INTERNAL
 */
export function invariant(condition: boolean, message: string): asserts condition {
  if (!condition) throw brokenInvariant(message)
}

/**
 * Calls `listener` for each broken invariant of this process. Simulations listen here, because the
 * thrown error may be caught and end as one failed request among many.
 * @returns a function that removes the listener.
 */
export function onBrokenInvariant(listener: (error: CassioError) => void): () => void {
  listeners.add(listener)
  return () => listeners.delete(listener)
}

function brokenInvariant(message: string): CassioError {
  const error = new CassioError('CASSIO_INTERNAL', `broken invariant: ${message}`)
  for (const listener of listeners) listener(error)
  return error
}
