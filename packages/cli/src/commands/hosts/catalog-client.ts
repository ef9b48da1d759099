import { type ConnectSettings, type OpenClient, openClient } from '../connect'

export interface KeyspaceFlag {
  readonly keyspace?: string | undefined
}

/**
 * Opens a client in the keyspace of --keyspace. It ignores the keyspace's level: records are
 * written under leases in the home, and a copy at a lower level could miss them unnoticed.
 */
export function openCatalogClient(
  settings: ConnectSettings,
  { keyspace }: KeyspaceFlag,
): OpenClient {
  return openClient(settings, keyspace === undefined ? {} : { keyspace, consistency: 'QUORUM' })
}
