import { KEY_KINDS } from '@cassiopeia/protocol'
import type { KeyName } from './api/key-name'
import { DEFAULT_KEYSPACE } from './api/keyspace'
import { covers } from './permits'

/** The key prefixes under which SQL and the service agent store their records, with labels. */
export const SYSTEM_PREFIXES: ReadonlyMap<string, string> = new Map(
  Object.values(KEY_KINDS).flatMap(({ prefix, consoleLabel }) =>
    consoleLabel === undefined ? [] : [[prefix, consoleLabel]],
  ),
)

/** Returns the system prefixes to hide when the keys under `prefix` are listed. */
export function systemPrefixesBelow(keyspace: string, prefix: KeyName): readonly string[] {
  return [...SYSTEM_PREFIXES.keys()]
    .filter((each) => each !== KEY_KINDS.sql.prefix || keyspace === DEFAULT_KEYSPACE)
    .filter((each) => covers([prefix], each) && !covers([each], prefix))
}
