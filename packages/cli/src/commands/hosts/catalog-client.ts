import { type ConnectSettings, type OpenClient, openClient } from '../connect'

export interface KeyspaceFlag {
  readonly keyspace?: string | undefined
}

/**
 * Opens a client for the catalog of services and hosts. With --keyspace it uses QUORUM, whatever
 * the keyspace's default consistency level. Records are written under leases in the keyspace's home
 * datacenters, and a mirror that reads at a lower level could miss them.
 */
export function openCatalogClient(
  settings: ConnectSettings,
  { keyspace }: KeyspaceFlag,
): OpenClient {
  return openClient(settings, keyspace === undefined ? {} : { keyspace, consistency: 'QUORUM' })
}
