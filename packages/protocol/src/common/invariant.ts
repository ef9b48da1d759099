import { CassioError } from './errors'

const listeners = new Set<(error: CassioError) => void>()

/**
 * Throws if a condition that must always hold is false. The check also runs in production, because
 * a node must not answer from inconsistent state.
 *
 * The condition is about the program's own state, never about input from a client, a peer or a
 * file. Pass a constant message, so that a successful check costs one comparison.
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
