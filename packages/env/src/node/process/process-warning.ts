/**
 * Warns the program's developer of a mistake, as Node.js itself does: on stderr, or through the
 * event `warning`.
 */
export function emitWarning(message: string): void {
  process.emitWarning(message, 'CassiopeiaWarning')
}
