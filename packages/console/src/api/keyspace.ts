export const DEFAULT_KEYSPACE = 'default'

/** Adds a keyspace to a path, unless it is the default keyspace. */
export function inKeyspace(keyspace: string, path: string): string {
  if (keyspace === DEFAULT_KEYSPACE) return path
  return `${path}${path.includes('?') ? '&' : '?'}keyspace=${encodeURIComponent(keyspace)}`
}
