import { DEFAULT_KEYSPACE, type Keyspace, keyspaceByName } from '@cassiopeia/protocol'
import type { VerbClient } from './client'
import type { VerbCall } from './verb'

/** Wraps a client so that its key operations use the keyspace `name`. Nothing else changes. */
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

/** Returns an id for the cluster and keyspace, so that interrupted work resumes only there. */
export function placeOf({ client, keyspace }: Pick<VerbCall, 'client' | 'keyspace'>): string {
  const map = client.clusterMap()
  return keyspace === undefined
    ? map.clusterId
    : `${map.clusterId}-${keyspaceByName(map, keyspace)?.id}`
}

/** Returns the keyspaces that are not dropped. Empty until the client has connected. */
export function knownKeyspaces(client: VerbClient): readonly Keyspace[] {
  try {
    return (client.clusterMap().keyspaces ?? []).filter(({ isDropped }) => !isDropped)
  } catch {
    return []
  }
}
