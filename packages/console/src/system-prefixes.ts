import type { KeyName } from './api/key-name'
import { DEFAULT_KEYSPACE } from './api/keyspace'
import { covers } from './permits'

/** The prefixes under which SQL and the agent store their records. Pure. */
export const SYSTEM_PREFIXES: ReadonlyMap<string, string> = new Map([
  ['sql/', 'SQL'],
  ...['services/', 'hosts/', 'maintenance/', 'renders/', '_consul/'].map(
    (prefix) => [prefix, 'services'] as const,
  ),
])

/** The system prefixes that are left out of a list of the keys with this prefix. */
export function systemPrefixesBelow(keyspace: string, prefix: KeyName): readonly string[] {
  return [...SYSTEM_PREFIXES.keys()]
    .filter((each) => each !== 'sql/' || keyspace === DEFAULT_KEYSPACE)
    .filter((each) => covers([prefix], each) && !covers([each], prefix))
}
