import { type ConnectSettings, type OpenClient, openClient } from '../connect'

export interface KeyspaceFlag {
  readonly keyspace?: string | undefined
}

/**
 * Opens a client for the catalog of services and hosts. With --keyspace the client uses QUORUM,
 * whatever the keyspace's default consistency level. The catalog is written under leases in the
 * keyspace's home datacenters, which decide on QUORUM. A read at a lower level could miss records.
 */
export function openCatalogClient(
  settings: ConnectSettings,
  { keyspace }: KeyspaceFlag,
): OpenClient {
  return openClient(settings, keyspace === undefined ? {} : { keyspace, consistency: 'QUORUM' })
}
