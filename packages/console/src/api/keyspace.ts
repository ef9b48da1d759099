export const DEFAULT_KEYSPACE = 'default'

/** Adds a keyspace to a path. The default is left out: older nodes know no keyspace names. */
export function inKeyspace(keyspace: string, path: string): string {
  if (keyspace === DEFAULT_KEYSPACE) return path
  return `${path}${path.includes('?') ? '&' : '?'}keyspace=${encodeURIComponent(keyspace)}`
}
