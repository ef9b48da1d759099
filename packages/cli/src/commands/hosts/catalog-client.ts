import { type ConnectSettings, type OpenClient, openClient } from '../connect'

export interface KeyspaceFlag {
  readonly keyspace?: string | undefined
}

/**
 * Opens a client for --keyspace, at QUORUM whatever the keyspace's default level. Records are
 * written under leases in the home datacenters, and a mirror at a lower level could miss them.
 */
export function openCatalogClient(
  settings: ConnectSettings,
  { keyspace }: KeyspaceFlag,
): OpenClient {
  return openClient(settings, keyspace === undefined ? {} : { keyspace, consistency: 'QUORUM' })
}
