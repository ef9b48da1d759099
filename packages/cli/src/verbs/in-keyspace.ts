import { DEFAULT_KEYSPACE, type Keyspace } from '@cassiopeia/protocol'
import type { VerbClient } from './client'

/** Returns a client whose calls on keys go to a keyspace. All other calls stay as they are. */
export function clientInKeyspace(client: VerbClient, name: string): VerbClient {
  if (name === DEFAULT_KEYSPACE) return client
  const keys = client.keyspace(name)
  return new Proxy(client, {
    get(whole, member) {
      const owner = member in keys ? keys : whole
      const value: unknown = Reflect.get(owner, member)
      return typeof value === 'function' ? value.bind(owner) : value
    },
  })
}

/** The keyspaces in the client's map that are not dropped; none before it has connected. */
export function knownKeyspaces(client: VerbClient): readonly Keyspace[] {
  try {
    return (client.clusterMap().keyspaces ?? []).filter(({ isDropped }) => !isDropped)
  } catch {
    return []
  }
}
