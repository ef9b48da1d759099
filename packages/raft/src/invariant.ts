/** The node's own state is inconsistent, so it must stop. Only a bug causes this, never input. */
export class BrokenInvariant extends Error {
  override readonly name = 'BrokenInvariant'
}

/**
 * Checks a condition about this node's own state, never about a message.
 * @throws BrokenInvariant
 */
export function invariant(condition: boolean, message: string): asserts condition {
  if (!condition) throw new BrokenInvariant(message)
}
