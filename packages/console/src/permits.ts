import type { Ability } from '@cassiopeia/protocol'
import type { Session } from './api/answers'
import type { KeyName } from './api/key-name'
import { DEFAULT_KEYSPACE } from './api/keyspace'

/**
 * What the user may do. The node checks each request itself; the page uses this only to hide what
 * would be refused. `read` and `write` are key prefixes.
 */
export interface Permits {
  readonly read: readonly KeyName[]
  readonly write: readonly KeyName[]
  readonly abilities: readonly Ability[]
}

/** Returns a session's permits, which are empty without a login. */
export function permitsOf(session: Session | undefined): Permits {
  const { read = [], write = [], abilities = [] } = session ?? {}
  return { read, write, abilities }
}

/** Returns the permits by keyspace name, for the keyspaces where the user may read or write. */
export function permitsByKeyspace(session: Session | undefined): ReadonlyMap<string, Permits> {
  const { abilities, ...own } = permitsOf(session)
  const all = [{ name: DEFAULT_KEYSPACE, ...own }, ...(session?.keyspaces ?? [])]
  const used = all.filter(({ read, write }) => read.length > 0 || write.length > 0)
  return new Map(used.map(({ name, read, write }) => [name, { read, write, abilities }]))
}

export function isReadOnly({ write, abilities }: Permits): boolean {
  return (
    write.length === 0 && abilities.every((each) => each === 'metrics' || each === 'read-files')
  )
}

/** Whether the key begins with one of the prefixes. */
export function covers(prefixes: readonly KeyName[], key: KeyName): boolean {
  const bytes = bytesOf(key)
  return prefixes.some((prefix) => bytesOf(prefix).every((byte, i) => bytes[i] === byte))
}

/** Whether a key can begin both with `prefix` and with one of `prefixes`. */
export function overlaps(prefixes: readonly KeyName[], prefix: KeyName): boolean {
  return covers(prefixes, prefix) || prefixes.some((each) => covers([prefix], each))
}

function bytesOf(key: KeyName): Uint8Array {
  if (typeof key === 'string') return new TextEncoder().encode(key)
  return Uint8Array.from(atob(key.$bytes), (character) => character.charCodeAt(0))
}
