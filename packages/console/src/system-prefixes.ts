import { KEY_KINDS } from '@cassiopeia/protocol'
import type { KeyName } from './api/key-name'
import { DEFAULT_KEYSPACE } from './api/keyspace'
import { covers } from './permits'

/** The prefixes under which SQL and the agent store their records. Pure. */
export const SYSTEM_PREFIXES: ReadonlyMap<string, string> = new Map(
  Object.values(KEY_KINDS).flatMap(({ prefix, consoleLabel }) =>
    consoleLabel === undefined ? [] : [[prefix, consoleLabel]],
  ),
)

/** The system prefixes that are left out of a list of the keys with this prefix. */
export function systemPrefixesBelow(keyspace: string, prefix: KeyName): readonly string[] {
  return [...SYSTEM_PREFIXES.keys()]
    .filter((each) => each !== KEY_KINDS.sql.prefix || keyspace === DEFAULT_KEYSPACE)
    .filter((each) => covers([prefix], each) && !covers([each], prefix))
}
