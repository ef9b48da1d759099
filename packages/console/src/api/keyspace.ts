export const DEFAULT_KEYSPACE = 'default'

/** Adds a keyspace to a path. Nodes of earlier releases know only the default one, without a name. */
export function inKeyspace(keyspace: string, path: string): string {
  if (keyspace === DEFAULT_KEYSPACE) return path
  return `${path}${path.includes('?') ? '&' : '?'}keyspace=${encodeURIComponent(keyspace)}`
}
