/** Cassandra's own keyspaces. All the names are reserved, though only some have tables here. */
const SYSTEM_KEYSPACES: readonly string[] = Object.freeze([
  'system',
  'system_auth',
  'system_distributed',
  'system_schema',
  'system_traces',
  'system_views',
  'system_virtual_schema',
])

export function isSystemKeyspace(name: string): boolean {
  return SYSTEM_KEYSPACES.includes(name)
}
